//! The notification flags of `run`, `backup now` and `setup`.

use std::path::PathBuf;

use clap::Args;
use quorate_advice::Place;
use quorate_backup::error::Result;
use quorate_backup::notify::webhook::Webhook;
use quorate_backup::notify::{Format, Notifier};
use quorate_backup::system::host_name;
use quorate_backup::system::secret::{first_line, systemd_credential};
use quorate_context::connection::Connection;
use sha2::{Digest, Sha256};

use super::flags::{BackupFlags, StoreFlags};

const SYSTEMD_NOTIFY_URL: &str = "notify-url";

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Notifications")]
pub struct WebhookFlags {
    /// File whose first line is a webhook URL: Slack, DingTalk, WeCom, Feishu or your own. Failures, recoveries, failed drills, new
    /// timelines, key losses and the cluster's faults are posted to it. Default: the systemd credential "notify-url"
    #[arg(long, env = "QUORATE_BACKUP_NOTIFY_URL_FILE", value_name = "FILE")]
    pub notify_url_file: Option<PathBuf>,
    /// Message format of the webhook [default: chosen by the URL's host]
    #[arg(long, env = "QUORATE_BACKUP_NOTIFY_FORMAT", value_name = "FORMAT", ignore_case = true)]
    notify_format: Option<Format>,
}

impl WebhookFlags {
    pub fn open(&self) -> Result<Option<Webhook>> {
        let file = self.notify_url_file.clone().or_else(|| systemd_credential(SYSTEMD_NOTIFY_URL));
        let Some(file) = file else { return Ok(None) };
        let webhook = Webhook::new("notification", &first_line(&file)?)?;
        Ok(Some(webhook.with_format(self.notify_format)))
    }
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Notifications")]
pub struct NotifyFlags {
    #[command(flatten)]
    pub webhook: WebhookFlags,
    /// Shell command to run on a failure, a failed drill, a new timeline or a key loss. Event details are passed in QUORATE_NOTIFY_* variables
    #[arg(long, env = "QUORATE_BACKUP_ON_FAILURE", value_name = "COMMAND")]
    on_failure: Option<String>,
    /// Shell command to run after each successful backup and on recovery from a failure. Event details are passed in QUORATE_NOTIFY_* variables
    #[arg(long, env = "QUORATE_BACKUP_ON_SUCCESS", value_name = "COMMAND")]
    on_success: Option<String>,
}

impl NotifyFlags {
    pub fn notifier(
        &self,
        cluster: &Connection,
        store: &StoreFlags,
        backup: &BackupFlags,
        place: &Place,
    ) -> Result<Notifier> {
        Ok(Notifier {
            webhook: self.webhook.open()?,
            on_failure: self.on_failure.clone(),
            on_success: self.on_success.clone(),
            host: host_name(),
            store: store.describe(),
            place: place.clone(),
            failure_marker: state_file("failed", cluster, store, backup),
        })
    }
}

/// The path of an empty file in the spool directory that outlives the process. Each combination of user, cluster and
/// store has a separate file.
pub fn state_file(
    extension: &str,
    cluster: &Connection,
    store: &StoreFlags,
    backup: &BackupFlags,
) -> PathBuf {
    let user = rustix::process::geteuid().as_raw();
    let endpoints = cluster.flags().endpoints().join(",");
    let job = format!("{user} {endpoints} {}", store.describe());
    backup
        .spool_dir
        .join(format!("quorate-backup.{}.{extension}", hex::encode(&Sha256::digest(job)[..8])))
}

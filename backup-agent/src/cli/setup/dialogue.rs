//! The prompts of `setup`.

use std::sync::Arc;

use quorate_advice::{Flag, Place};
use quorate_backup::backup::local_member::LocalMember;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::store::{AccessKeys, KeyOrigin, SnapshotStore, StoreLocation};
use quorate_backup::system::spool::Spool;
use quorate_context::Ui;
use quorate_context::connection::Connection;
use quorate_files::durable::write_atomic;
use quorate_host::installation::Server;

use super::drills::Drills;
use super::policy_request::Preview;
use super::report::Report;
use super::s3_access::Question;
use super::settings::Settings;
use crate::cli::flags::{ServiceAccess, StoreFlags};

/// The state shared by all prompts.
pub(super) struct Dialogue {
    pub settings: Settings,
    /// The service's settings before this run.
    pub saved: Settings,
    /// The same, without the answers of a DaemonSet's failed trial.
    pub installed: Settings,
    /// The settings given as flags or variables. `setup` prompts for one of these only if its value turns out to be wrong.
    /// Answers that change the cluster's policy are added.
    pub given: Settings,
    /// Read once the store is known.
    pub policy: Preview,
    /// The settings are another host's, which may be stale, so they only fill the gaps of a policy.
    pub has_copied_settings: bool,
    /// Their key is a request all the same, if the policy has none.
    pub resumes_encryption: bool,
    pub is_interactive: bool,
    pub is_dry_run: bool,
    /// The cluster's member on this host.
    pub member: Option<LocalMember>,
    /// What the cluster runs.
    pub server: Server,
    pub drills: Drills,
    pub has_v2_keys: bool,
    pub s3: ServiceAccess,
    pub removes_webhook: bool,
    pub report: Report,
    pub place: Place,
    /// What the command line and the shell say about the cluster.
    pub connection: Connection,
    /// Holds typed secrets until they are installed.
    pub scratch: Spool,
}

impl Dialogue {
    pub fn may_ask(&self, flag: Flag) -> bool {
        self.is_interactive && self.given.get(flag).is_none()
    }

    /// Whether this host has used another store until now, or none.
    pub fn is_new_store(&self) -> bool {
        let used = self.installed.locations();
        self.settings.locations().iter().all(|place| !used.contains(place))
    }

    /// Whether these are the cluster's first backups to a bucket, which may be added to other stores.
    pub fn is_new_bucket(&self) -> bool {
        let used = self.installed.locations();
        let is_added = |place: &StoreLocation| {
            matches!(place, StoreLocation::S3 { .. }) && !used.contains(place)
        };
        self.policy.has_new_bucket && self.settings.locations().iter().any(is_added)
    }

    /// Asks for a setting, with its current value as the default, or else `fallback`. The answer `none` unsets the setting.
    pub fn ask(&mut self, flag: Flag, question: &str, fallback: Option<&str>) -> Result<()> {
        if self.may_ask(flag) {
            let default = self.settings.get(flag).or(fallback);
            let answer = self.report.ui.ask(question, default).ok_or(BackupError::Cancelled)?;
            let answer = quorate_input::tidy(&answer).value;
            self.settings.set(flag, if answer.eq_ignore_ascii_case("none") { "" } else { answer });
        }
        Ok(())
    }

    /// Like [`Self::ask`], for a question that `recover` asks too.
    pub fn ask_shared(&mut self, question: &Question) -> Result<()> {
        if self.may_ask(question.flag) {
            let answer = question.ask(&self.report.ui, self.settings.get(question.flag))?;
            self.settings.set(question.flag, answer.unwrap_or_default());
        }
        Ok(())
    }

    /// Asks whether to turn on what `flag` enables, unless the cluster has decided that.
    pub fn offer(&mut self, flag: Flag, question: &str, value: &str) -> Result<()> {
        if self.may_ask(flag) && self.policy.wanted.get(flag).is_none() {
            let is_wanted = ask_yes_or_no(&self.report.ui, question, Some("yes"))?;
            self.settings.set(flag, if is_wanted { value } else { "" });
            self.given.set(flag, if is_wanted { value } else { "off" });
        }
        Ok(())
    }

    pub fn set_secret(&mut self, flag: Flag, secret: &str) -> Result<()> {
        let file = self.scratch.path().join(flag.name());
        let secret = quorate_input::strip_line_ending(secret);
        write_atomic(&file, format!("{secret}\n").as_bytes())?;
        self.settings.set_path(flag, Some(&file));
        Ok(())
    }

    pub fn set_keys(&mut self, keys: &AccessKeys, origin: KeyOrigin) -> Result<()> {
        self.s3.key_origin = Some(origin);
        self.s3.unused_keys = None;
        self.set_secret(Flag::S3AccessKeyIdFile, &keys.id)?;
        self.set_secret(Flag::S3SecretAccessKeyFile, &keys.secret)
    }

    /// Opens the store of `settings` as the service will.
    pub async fn open_store(&self, settings: &Settings) -> Result<Arc<dyn SnapshotStore>> {
        settings.parse::<StoreFlags>()?.open_as_service(self.s3.clone()).await
    }

    /// Prints the error, and marks `flags` to be asked for again. Returns the error if prompts are disabled.
    pub fn retry(&mut self, error: BackupError, flags: &[Flag]) -> Result<()> {
        if !self.is_interactive || matches!(error, BackupError::Cancelled) {
            return Err(error);
        }
        self.report.ui.note(format!("✗ {error}"));
        if let Some(hint) = error.hint() {
            self.report.ui.note(format!("  {}", hint.render(&self.place)));
        }
        self.given.unset(flags);
        Ok(())
    }
}

pub(super) fn ask_yes_or_no(ui: &Ui, question: &str, default: Option<&str>) -> Result<bool> {
    loop {
        let answer =
            ui.ask(&format!("{question} (yes/no)"), default).ok_or(BackupError::Cancelled)?;
        match answer.to_lowercase().as_str() {
            "y" | "yes" => return Ok(true),
            "n" | "no" => return Ok(false),
            _ => {}
        }
    }
}

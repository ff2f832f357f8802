//! `backup now`: takes one backup and prints its manifest.

use std::time::Duration;

use clap::Args;
use quorate_advice::text::printable;
use quorate_backup::backup::{
    BackupOptions, disputed, included, take, take_with_quorum, v2_keys, within_deadline,
};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::succession::second_cluster_alert;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::manifest::{Manifest, Verdict};
use quorate_backup::format::timeline_name::selector;
use quorate_backup::health::{failing_stores, store_summaries};
use quorate_backup::notify::{Event, Kind, no_quorum};
use quorate_backup::policy::parse_seconds;
use quorate_context::{Context, Output, Ui};

use super::flags::{BackupFlags, StoreFlags};
use super::notify::NotifyFlags;
use super::print;

#[derive(Args, Debug)]
pub struct NowCommand {
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    backup: BackupFlags,
    #[command(flatten)]
    notify: NotifyFlags,
    /// Fail if the backup, including upload and verification, takes longer than this many seconds
    #[arg(long, env = "QUORATE_BACKUP_DEADLINE", default_value_t = 3600, help_heading = "Backup")]
    #[arg(value_parser = parse_seconds::<1>)]
    deadline: u64,
    /// Keep this backup until `unpin`, whatever the retention rules say
    #[arg(long, help_heading = "Backup")]
    pin: bool,
    /// Back up a member that has no quorum, such as the last survivor. It may lack changes that the others have accepted
    #[arg(long, help_heading = "Backup")]
    without_quorum: bool,
}

impl NowCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let place = &context.place;
        let notifier =
            self.notify.notifier(&context.connection, &self.store, &self.backup, place)?;
        let mut events = Vec::new();
        let result = Box::pin(self.back_up(context, &mut events)).await;
        events.extend(result.iter().flat_map(Event::findings));
        let failed = |error: &BackupError| Event::of_error(Kind::BackupFailed, error);
        events.push(match &result {
            Err(error) => failed(error),
            Ok(backup) if !backup.is_valid_backup() => failed(&disputed(backup)).about(backup),
            Ok(backup) if !backup.has_quorum() => failed(&no_quorum(backup)).about(backup),
            Ok(backup) => match require_complete(backup) {
                Ok(()) => Event::succeeded(backup),
                Err(error) => failed(&error).about(backup),
            },
        });
        for event in events {
            // The notifier logs its failures, and they do not change the exit code.
            let _ = notifier.send(event).await;
        }
        let manifest = result?;
        if manifest.is_valid_backup() {
            require_complete(&manifest)
        } else {
            Err(disputed(&manifest))
        }
    }

    /// Adds what it finds wrong with the stores to `events`.
    async fn back_up(&self, context: &Context, events: &mut Vec<Event>) -> Result<Manifest> {
        let ui = &context.ui;
        let heartbeat = self.backup.heartbeat()?;
        let client = super::cluster::connect(&context.connection).await?;
        let store = self.store.open().await?;
        let deadline = Duration::from_secs(self.deadline);
        let options = BackupOptions { pins: self.pin, ..self.backup.options(self.store.keys()?) };
        let backup = async {
            if self.without_quorum {
                Box::pin(take(&client, store.as_ref(), &options)).await
            } else {
                Box::pin(take_with_quorum(&client, store.as_ref(), &options)).await
            }
        };
        let manifest = within_deadline(deadline, backup).await?;
        match ui.format() {
            Output::Json => ui.json(&manifest),
            Output::Table => print_manifest(ui, &manifest, self.pin),
        }
        if let Ok(catalogue) = Catalogue::read(store.as_ref()).await {
            let timeline = &manifest.cluster_id;
            // The index speeds up later commands on a large store.
            catalogue.refresh_index(store.as_ref(), timeline).await;
            let stores = store_summaries(&store, &catalogue, Some(&selector(timeline))).await;
            let alerts = [
                (Kind::StoreFailed, failing_stores(&stores, &catalogue, timeline, None)),
                (Kind::NewTimeline, second_cluster_alert(&catalogue, &manifest)),
            ];
            for (kind, error) in alerts.into_iter().filter_map(|(kind, error)| Some((kind, error?)))
            {
                tracing::warn!("{error}");
                events.push(Event::of_error(kind, &error).about(&manifest));
            }
        }
        if let Some(heartbeat) = heartbeat
            && manifest.is_valid_backup()
            && manifest.has_quorum()
            && require_complete(&manifest).is_ok()
            && let Err(error) = heartbeat.call(None).await
        {
            tracing::warn!(%error, "backup stored, but the heartbeat URL is unreachable");
        }
        Ok(manifest)
    }
}

fn require_complete(backup: &Manifest) -> Result<()> {
    included::require_complete(backup)?;
    v2_keys::require_accepted(backup)
}

fn print_manifest(ui: &Ui, manifest: &Manifest, is_pinned: bool) {
    let Manifest { snapshot, source, proof, .. } = manifest;
    ui.print(format!(
        "backup {} stored{}",
        manifest.id,
        if is_pinned { " and pinned" } else { "" }
    ));
    ui.print(format!("  cluster   {}", manifest.cluster_id));
    let name = if source.member_id.is_empty() { "gRPC proxy" } else { &source.member_name };
    ui.print(format!("  from      {} ({})", source.endpoint, printable(name.as_bytes())));
    ui.print(format!("  revision  {}", snapshot.revision));
    ui.print(format!("  keys      {}", snapshot.total_keys));
    let stored = snapshot.stored.as_ref().map(|stored| print::bytes(stored.size_bytes));
    let stored = stored.map(|size| format!(", {size} stored")).unwrap_or_default();
    ui.print(format!("  size      {}{stored}", print::bytes(snapshot.size_bytes)));
    ui.print(format!("  sha256    {}", snapshot.sha256));
    ui.print(format!("  content   {}", verdict(manifest)));
    for answer in &proof.answers {
        let detail = answer.detail.as_deref().unwrap_or("same HashKV");
        match answer.member_id.as_str() {
            "" => ui.print(format!("            {}: {detail}", answer.endpoint)),
            id => ui.print(format!("            {}: {detail} (member ID {id})", answer.endpoint)),
        }
    }
    for answer in manifest.contradicting() {
        let (endpoint, id) = (&answer.endpoint, &answer.member_id);
        ui.print(format!(
            "corrupt: {endpoint}: its data differs from the majority of members (member ID {id})"
        ));
    }
}

/// One word for the result of cross-checking the snapshot's hash with the other members.
pub fn verdict(backup: &Manifest) -> &'static str {
    match backup.proof.verdict {
        _ if backup.v2_keys.is_incomplete() => "incomplete",
        Verdict::Confirmed => "confirmed",
        // A single-node cluster has no other member to ask, so the backup has passed every check that applies.
        Verdict::Unconfirmed if backup.members.len() == 1 => "verified",
        Verdict::Unconfirmed => "unconfirmed",
        Verdict::Disputed => "disputed",
    }
}

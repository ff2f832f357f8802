//! Plans and executes restores with `quorate-keyspace`, exactly as the agent's `restore-keys` does.
//!
//! The undo file, whose type is `Journal`, holds the replaced values and the progress, so a restore can be undone or
//! resumed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::Client;
use quorate_cluster::model::ClusterId;
use quorate_keyspace::restore::{self, Journal, Options, Outcome, Plan, Safeguards};
use quorate_keyspace::{Error, Progress, View};
use tokio::sync::watch;

use crate::commands::quoted;
use crate::past::{Activity, Impact, KeyRestore, KeySample};
use crate::style::{count, printable_path, several};
use crate::workers::tasks::throttled;

/// A restore that is waiting for its confirmation.
pub struct PlannedWrites {
    pub(super) steps: Steps,
    pub(super) safeguards: Safeguards,
}

/// The writes of a restore: newly planned, or left over from an interrupted one.
pub(super) enum Steps {
    New {
        plan: Box<Plan>,
        undo_file: PathBuf,
    },
    /// The undo file of an interrupted restore.
    Saved(Journal),
}

impl Steps {
    pub(super) async fn of_keys(
        restore: &KeyRestore,
        source: View,
        undo_file: PathBuf,
        client: &Client,
        progress: &Progress,
    ) -> Result<Self, Error> {
        let options = Options {
            overwrite: restore.overwrite,
            delete_extra: restore.delete_extra,
            leases: restore.leases,
            source_cluster: restore.from.cluster().map(|id| id.0),
        };
        let (source, selection) = (source.at(restore.revision)?, restore.selection.to_selection());
        let plan = Plan::new(&source, client, &selection, options, progress).await?;
        Ok(Self::New { plan: Box::new(plan), undo_file })
    }

    /// Plans the reversal of the restore whose undo file is `undone`. The reversal saves a new undo file, `undo_file`.
    pub(super) async fn of_undo(
        undone: &Path,
        undo_file: PathBuf,
        client: &Client,
        progress: &Progress,
    ) -> Result<Self, Error> {
        let plan = Plan::undo(Journal::open(undone)?, client, progress).await?;
        Ok(Self::New { plan: Box::new(plan), undo_file })
    }

    /// Runs the safety checks, and summarises the writes for the plan dialog.
    pub(super) async fn review(
        &mut self,
        client: &Client,
        safeguards: &Safeguards,
    ) -> Result<Impact, Error> {
        Ok(match self {
            Self::New { plan, undo_file } => Impact {
                review: plan.review(None, safeguards).await?,
                cluster: Some(ClusterId(plan.target.cluster_id())),
                n_writes: plan.steps.len() as u64,
                writes: KeySample::by_kind(
                    plan.steps.iter().map(|step| (step.action(), &step.key[..])),
                ),
                skipped: KeySample::by_kind(plan.skipped.iter().map(|(key, why)| (*why, &key[..]))),
                n_bytes: plan.added_bytes(),
                n_unchanged: plan.unchanged,
                undo_file: undo_file.clone(),
            },
            Self::Saved(journal) => Impact {
                n_writes: journal.remaining() as u64,
                review: journal.review(client, safeguards).await?,
                undo_file: journal.path().to_owned(),
                ..Impact::default()
            },
        })
    }
}

/// Saves the undo file and writes the keys, until `stop` is set. Returns a summary. The summary is an error if a key
/// was not written, another client deleted a restored key again, or two Kubernetes Services now share an address.
pub async fn execute(
    writes: PlannedWrites,
    client: &Client,
    report: impl Fn(String) + Clone + Send + Sync + 'static,
    mut stop: watch::Receiver<bool>,
) -> Result<String, String> {
    let phase = |what: &'static str| {
        report(what.to_owned());
        let report = report.clone();
        throttled(move |unit, done, total| report(Activity::counting(what, unit, done, total).text))
    };
    let mut journal = match writes.steps {
        Steps::Saved(journal) => journal,
        Steps::New { plan, undo_file } => {
            let (progress, is_new) = (phase("saving the undo file"), !undo_file.exists());
            let creating = Box::pin(Journal::create(&undo_file, &plan, &progress));
            match until_stopped(creating, &mut stop).await {
                Some(Ok(journal)) => journal,
                Some(Err(error)) => {
                    let hint = error.hint().unwrap_or("--undo-file names another file.");
                    return Err(format!("nothing was written: {error}. {hint}"));
                }
                None => {
                    if is_new {
                        // An unfinished undo file is useless. If it cannot be removed, it is rejected when it is
                        // opened.
                        let _ = std::fs::remove_file(&undo_file);
                    }
                    return Err("stopped before the first write".into());
                }
            }
        }
    };
    let progress = phase("writing");
    // After writing, the restore may watch whether another client deletes the keys again.
    let on_watch =
        |time: Duration| report(format!("watching the restored keys for {} s", time.as_secs()));
    let executing =
        Box::pin(restore::execute(&mut journal, client, &writes.safeguards, progress, on_watch));
    let cause = match until_stopped(executing, &mut stop).await {
        Some(Ok(outcome)) => return summary(&outcome, journal.path()),
        Some(Err(
            error @ (Error::OtherCluster { .. } | Error::RolledBack { .. } | Error::Undone),
        )) => {
            return Err(error.with_hint());
        }
        Some(Err(error)) => format!(": {}", error.with_hint().trim_end_matches('.')),
        None => String::new(),
    };
    Err(format!(
        "stopped with {} to go{cause}.\nTo continue, use :restore-keys --resume {}",
        several(journal.remaining() as u64, "key"),
        quoted(&printable_path(journal.path()))
    ))
}

/// Dropping a restore at any point is safe, because its undo file records each batch before it is sent.
async fn until_stopped<T>(
    work: impl Future<Output = T>,
    stop: &mut watch::Receiver<bool>,
) -> Option<T> {
    tokio::select! {
        biased;
        _ = stop.wait_for(|is_stopped| *is_stopped) => None,
        result = work => Some(result),
    }
}

fn summary(outcome: &Outcome, undo_file: &Path) -> Result<String, String> {
    let planned = several(outcome.written + outcome.skipped.len() as u64, "key");
    let mut lines = vec![match outcome.skipped.is_empty() {
        true => format!("wrote {planned}"),
        false => format!("wrote {} of {planned}", count(outcome.written)),
    }];
    let skipped = KeySample::by_kind(outcome.skipped.iter().map(|(key, why)| (*why, &key[..])));
    let describe = KeySample::describe;
    lines.extend(
        skipped.iter().map(|(why, keys)| describe(keys, "skipped", why.explain(), usize::MAX)),
    );
    let recreated = KeySample::of(&outcome.recreated);
    let detail = "that another client created and deleted just before";
    lines.extend(recreated.map(|keys| describe(&keys, "restored", detail, usize::MAX)));
    lines.extend(outcome.unchecked.map(|reason| {
        format!(
            "a key that another client created and deleted since the plan may exist again: {reason}"
        )
    }));
    let (vanished, setback) = (KeySample::of(&outcome.vanished), outcome.setback());
    lines.extend(vanished.map(|keys| describe(&keys, "lost", "again", usize::MAX)));
    lines.extend(setback.as_ref().map(ToString::to_string));
    lines.push(format!("undo file: {}", printable_path(undo_file)));
    if outcome.skipped.is_empty() && setback.is_none() {
        Ok(lines.join("\n"))
    } else {
        Err(lines.join("\n"))
    }
}

//! Plans and executes restores with `quorate-keyspace`, exactly as the agent's `restore-keys` does.
//!
//! The undo file, whose type is `Journal`, holds the replaced values and the progress, so a restore can be undone or
//! resumed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, prefix_end};
use quorate_cluster::plan::REGISTRY;
use quorate_keyspace::Error;
use quorate_keyspace::restore::{self, Journal, Outcome, Plan, Safeguards, Transfer};
use quorate_observe::ClusterId;
use tokio::sync::watch;

use super::leftovers::{Left, Leftovers};
use crate::commands::quoted;
use crate::past::{Activity, Impact, KeySample, KeyTransfer, NOTHING_WRITTEN};
use crate::style::{count, printable_path, several};
use crate::workers::tasks::throttled;

/// A restore that is waiting for its confirmation.
pub struct PlannedWrites {
    pub(super) steps: Steps,
    pub(super) safeguards: Safeguards,
    /// What the summary says was done to the keys, such as `wrote`.
    pub(super) verb: &'static str,
    pub(super) leftovers: Leftovers,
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
    /// Adds what only the plan of a deletion, copy or rename shows.
    pub(super) async fn describe_transfer(
        &self,
        keys: &KeyTransfer,
        client: &Client,
        impact: &mut Impact,
    ) {
        let Self::New { plan, .. } = self else { return };
        if keys.transfer == Transfer::Delete {
            let mut deleted = Vec::from_iter(plan.steps.iter().map(|step| &step.key[..]));
            deleted.sort_unstable();
            impact.parts = keys.selection.count_parts(&deleted);
            impact.deletes_kubernetes = deleted.iter().any(|key| key.starts_with(REGISTRY));
        }
        if let Some(key) = keys.selection.only()
            && keys.selection.prefixes.is_empty()
            && plan.steps.is_empty()
        {
            let request = pb::RangeRequest {
                key: key.to_vec().into(),
                range_end: prefix_end(key),
                count_only: true,
                ..Default::default()
            };
            // This only words the refusal, so an error does not matter.
            impact.is_key_a_prefix =
                client.kv().range(request).await.is_ok_and(|all| all.count > 0);
        }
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
                has_leases: plan
                    .steps
                    .iter()
                    .flat_map(|step| &step.wanted)
                    .any(|new| new.lease != 0),
                undo_file: undo_file.clone(),
                ..Impact::default()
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
                    return Err(format!("{NOTHING_WRITTEN}: {error}. {hint}"));
                }
                None => {
                    if is_new {
                        // An unfinished undo file is useless. If it cannot be removed, it is rejected when it is
                        // opened.
                        let _ = std::fs::remove_file(&undo_file);
                    }
                    return Err(format!("{NOTHING_WRITTEN}: stopped before the first write"));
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
        Some(Ok(outcome)) => {
            let verb = if journal.is_rename() { "renamed" } else { writes.verb };
            let left = Box::pin(writes.leftovers.describe(client)).await;
            return summary(verb, &outcome, left, journal.path())
                .map_err(|text| note_if_unwritten(text, &journal));
        }
        Some(Err(
            error @ (Error::OtherCluster { .. } | Error::RolledBack { .. } | Error::Undone),
        )) => {
            return Err(note_if_unwritten(error.with_hint(), &journal));
        }
        Some(Err(error)) => format!(": {}", error.with_hint().trim_end_matches('.')),
        None => String::new(),
    };
    let text = format!(
        "stopped with {} to go{cause}.\nTo continue, use :restore-keys --resume {}",
        several(journal.remaining() as u64, "key"),
        quoted(&printable_path(journal.path()))
    );
    Err(note_if_unwritten(text, &journal))
}

fn note_if_unwritten(text: String, journal: &Journal) -> String {
    if journal.has_written() { text } else { format!("{NOTHING_WRITTEN}: {text}") }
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

fn summary(verb: &str, outcome: &Outcome, left: Left, undo_file: &Path) -> Result<String, String> {
    let planned = several(outcome.written + outcome.skipped.len() as u64, "key");
    let mut lines = vec![match outcome.skipped.is_empty() {
        true => format!("{verb} {planned}"),
        false => format!("{verb} {} of {planned}", count(outcome.written)),
    }];
    let skipped = KeySample::by_kind(outcome.skipped.iter().map(|(key, why)| (*why, &key[..])));
    let describe = KeySample::describe;
    lines.extend(
        skipped.iter().map(|(why, keys)| describe(keys, "skipped", &why.to_string(), usize::MAX)),
    );
    lines.extend(left.lines);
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
    if outcome.skipped.is_empty() && setback.is_none() && !left.is_failure {
        Ok(lines.join("\n"))
    } else {
        Err(lines.join("\n"))
    }
}

//! Prints the plan and the result of `restore-keys`.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use quorate_advice::Place;
use quorate_advice::text::printable;
use quorate_backup::error::Result;
use quorate_cluster::plan::shell_word;
use quorate_context::{Output, Ui};
use quorate_keyspace::restore::{Action, Finding, Journal, Outcome, Plan, Review, SkipReason};
use serde_json::{Value, json};

use super::display::{count_keys, with_key};
use super::source::Source;
use crate::cli::print;

/// How many keys of each kind are listed before a confirmation.
const KEYS_SHOWN: usize = 10;

/// `source` is `None` for an undo.
pub fn print_plan(ui: &Ui, plan: &Plan, source: Option<&Source>, endpoint: &str, shows_all: bool) {
    let limit = if shows_all { usize::MAX } else { KEYS_SHOWN };
    match source {
        Some(source) => ui.print(format!("Restore from {}", source.facts)),
        None => ui.print("Undo a restore"),
    }
    let (cluster, revision) = (plan.target.cluster_id(), plan.target.revision());
    ui.print(format!("into cluster {cluster:x} at {endpoint}, now at revision {revision}."));
    if source.is_some_and(|source| source.cluster_id.is_none()) {
        ui.print("The source does not record its cluster. Check that this is the right one.");
    }
    if let Some(other) = source.and_then(|source| source.cluster_id).filter(|id| *id != cluster) {
        ui.print(format!("The source is of another cluster, {other:x}."));
    }
    let actions =
        [(Action::Create, "Create"), (Action::Overwrite, "Overwrite"), (Action::Delete, "Delete")];
    for (action, verb) in actions {
        let steps = plan.steps.iter().filter(|step| step.action() == action);
        let keys: Vec<_> = steps.map(|step| &step.key).collect();
        print_keys(ui, &format!("{verb} {}", count_keys(keys.len())), &keys, limit);
    }
    if plan.added_bytes() > 0 {
        ui.print(format!(
            "\nThis adds at least {} to the database.",
            print::bytes(plan.added_bytes())
        ));
    }
    print_skipped(ui, "Skip", &plan.skipped, limit);
    let n_differing = plan.steps.len() + plan.skipped.len();
    match (plan.unchanged, n_differing) {
        (0, 0) if source.is_some_and(|source| !source.facts.warnings.is_empty()) => {
            ui.print("\nNo key matches, but the source may be incomplete. See the warning above.");
        }
        (0, 0) if source.is_some() => ui.print("\nNo key matches, neither then nor now."),
        (0, _) => {}
        (count, _) => ui.print(format!("\nAlready as wanted: {}.", count_keys(count))),
    }
}

/// Fails with the review's first blocker, or adds its warnings to the plan. `restarts` is whether the command restarts
/// the controller manager.
pub fn enforce_review(review: Review, restarts: bool, document: &mut Value, ui: &Ui) -> Result<()> {
    if let Some(blocker) = review.blockers.into_iter().next() {
        return Err(blocker.into());
    }
    if ui.is_json() {
        document["warnings"] = json!(review.warnings);
        document["unverifiable"] = keys_json(&review.unverifiable);
        if restarts {
            document["restarts_controller_manager"] = true.into();
        }
        return Ok(());
    }
    for Finding { what, hint } in review.warnings {
        ui.print(format!("\nwarning: {what}\n{hint}"));
    }
    let heading = "warning: the history since the restore has been compacted. These keys will be created, even if another client has created and deleted them since";
    print_keys(ui, heading, &review.unverifiable, usize::MAX);
    if restarts {
        ui.print("\nkube-controller-manager is restarted first, because it would delete the restored objects again.\nWorkloads keep running, but no controller acts until it has a new leader, usually within 30 s.");
    }
    Ok(())
}

pub fn print_outcome(
    ui: &Ui,
    outcome: &Outcome,
    journal: &Journal,
    undo: &str,
    is_undo: bool,
    place: &Place,
) {
    print_skipped(ui, "Skipped", &outcome.skipped, usize::MAX);
    let heading = "Restored, although another client created and deleted them moments before";
    print_keys(ui, heading, &outcome.recreated, usize::MAX);
    if let Some(reason) = outcome.unchecked {
        ui.print(format!(
            "\nA key that another client created and deleted since the plan may exist again: {reason}."
        ));
    }
    print_keys(ui, "Deleted again after the restore", &outcome.vanished, usize::MAX);
    let undo = match journal.created_namespace() {
        Some(name) => place.kubectl(&format!("delete namespace {}", shell_word(name.as_bytes()))),
        None => undo.to_owned(),
    };
    let verb = if is_undo { "Reverted" } else { "Wrote" };
    ui.print(format!("\n{verb} {}. To undo this, run:\n  {undo}", count_keys(outcome.written)));
    ui.print("The undo file holds the values unencrypted. Delete it when you no longer need it.");
}

fn print_skipped(ui: &Ui, verb: &str, skipped: &[(Bytes, SkipReason)], limit: usize) {
    let mut by_reason: BTreeMap<SkipReason, Vec<&Bytes>> = BTreeMap::new();
    skipped.iter().for_each(|(key, reason)| by_reason.entry(*reason).or_default().push(key));
    for (reason, keys) in by_reason {
        let heading = format!("{verb} {} {reason}", count_keys(keys.len()));
        print_keys(ui, &heading, &keys, limit);
    }
}

fn print_keys(ui: &Ui, heading: &str, keys: &[impl AsRef<[u8]>], limit: usize) {
    if keys.is_empty() {
        return;
    }
    ui.print(format!("\n{heading}:"));
    keys.iter().take(limit).for_each(|key| ui.print(format!("  {}", printable(key.as_ref()))));
    if keys.len() > limit {
        ui.print(format!("  and {} more (--dry-run lists all)", keys.len() - limit));
    }
}

pub fn plan_json(plan: &Plan) -> Value {
    let steps = plan.steps.iter().map(|step| with_key(&step.key, json!({"action": step.action()})));
    json!({
        "cluster_id": format!("{:x}", plan.target.cluster_id()),
        "revision": plan.target.revision(),
        "steps": Value::from_iter(steps),
        "skipped": skipped_json(&plan.skipped),
        "unchanged": plan.unchanged,
        "added_bytes": plan.added_bytes(),
    })
}

pub fn outcome_json(outcome: &Outcome, undo_file: &Path, undo: &str) -> Value {
    json!({
        "written": outcome.written,
        "skipped": skipped_json(&outcome.skipped),
        "recreated": keys_json(&outcome.recreated),
        "unchecked": outcome.unchecked,
        "watched_seconds": outcome.watched.as_secs(),
        "vanished": keys_json(&outcome.vanished),
        "address_conflict": outcome.address_conflict,
        "lost_claims": Value::from_iter(outcome.lost_claims.iter().map(|claim| with_key(&claim.key, json!({"volume": claim.volume})))),
        "undo_file": undo_file.to_string_lossy(),
        "undo": undo,
    })
}

fn keys_json(keys: &[Bytes]) -> Value {
    keys.iter().map(|key| with_key(key, json!({}))).collect()
}

fn skipped_json(skipped: &[(Bytes, SkipReason)]) -> Value {
    skipped.iter().map(|(key, reason)| with_key(key, json!({"reason": reason}))).collect()
}

pub fn finish_unchanged(ui: &Ui, document: &Value, text: &str) {
    match ui.format() {
        Output::Json => ui.json(document),
        Output::Table => ui.print(format!("\n{text}")),
    }
}

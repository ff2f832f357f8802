//! `:compare`: has the members' hashes compared, and announces the result when a later snapshot brings it.

use quorate_cluster::audit::Comparison;
use quorate_cluster::findings::{Rule, evaluate};

use crate::app::{Effect, Request, World};
use crate::style::count;

pub fn start(world: &mut World) -> Vec<Request> {
    world.compare_requested_at = Some(world.now).filter(|_| world.playing.is_none());
    let text = "comparing the members' hashes".to_owned();
    vec![Request::Do(Effect::CompareData), Request::ShowMessage(text)]
}

/// The message for a requested comparison that has just ended.
pub fn announce(world: &mut World) -> Option<Request> {
    let requested_at = world.compare_requested_at?;
    let cluster = world.newest();
    let comparison = &cluster.audit.data.as_ref().filter(|data| data.at >= requested_at)?.result;
    // A periodic comparison that was already running can end first, and covers less.
    if comparison.stored_at.is_some() || !comparison.spared.is_empty() {
        return None;
    }
    let findings = evaluate(cluster, &world.settings.thresholds).findings;
    let text = match findings.into_iter().find(|finding| finding.rule == Rule::Consistency) {
        Some(finding) => finding.title,
        None => outcome(comparison),
    };
    world.compare_requested_at = None;
    Some(Request::ShowMessage(format!("compare: {text}")))
}

fn outcome(comparison: &Comparison) -> String {
    let gaps = comparison.gaps.iter().map(|gap| gap.reason.clone());
    let result = match &comparison.hashes[..] {
        [] | [_] => "fewer than two members were hashed".to_owned(),
        all @ [first, ..] if all.iter().all(|other| other.hash == first.hash) => {
            let revision = count(first.revision.unsigned_abs());
            format!("{} members have the same data at revision {revision}", all.len())
        }
        _ => "the hashes differ".to_owned(),
    };
    Vec::from_iter(std::iter::once(result).chain(gaps)).join("; ")
}

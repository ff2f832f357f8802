//! Sorts the examined hosts into those whose data may be recovered, and those whose data is of another history.
//!
//! A member that starts without data may found a new cluster, even with the old cluster ID and a higher term. Its log
//! cannot be compared with that of a survivor.

use quorate_backup::restore::data_dir::BUMP;
use quorate_cluster::membership::is_majority;

use crate::facts::{ClusterSurvey, Log};

/// Indexes of hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sorted {
    pub survivors: Vec<usize>,
    /// Their data is empty, was begun anew, or was replaced by a recovery. A quorum of theirs is no reason to refuse.
    pub strays: Vec<usize>,
    /// Two survivors of different clusters, of which neither is known to be obsolete.
    pub conflict: Option<(usize, usize)>,
}

/// `condemned` hosts are strays in any case. With `has_named_source`, a one-member cluster is no survivor.
pub fn sort(survey: &ClusterSurvey, condemned: &[usize], has_named_source: bool) -> Sorted {
    let all = survey.hosts.iter().enumerate();
    let logs = Vec::from_iter(all.filter_map(|(index, host)| Some((index, host.log()?))));
    let (mut kept, mut strays): (Vec<_>, Vec<_>) =
        logs.into_iter().partition(|(index, log)| !log.is_empty && !condemned.contains(index));
    let candidates = Vec::from_iter(kept.iter().map(|(_, log)| *log));
    let is_stray = |index: usize, log: &Log| {
        // The members of a working cluster were read at different moments.
        let is_still = survey.hosts[index].serving().is_none();
        candidates.iter().any(|other| {
            is_replaced(survey, log, other)
                || (is_still && has_other_history(log, other, &candidates))
        })
    };
    strays.extend(kept.extract_if(.., |(index, log)| is_stray(*index, log)));

    // One with a higher revision than the others may be the result of a recovery by hand.
    let others = kept.iter().filter(|(_, log)| log.n_members > 1);
    let highest = others.map(|(_, log)| log.reach()).max().unwrap_or(0);
    kept.retain(|(_, log)| log.n_members > 1 || (!has_named_source && log.reach() > highest));
    kept.sort_by_key(|(_, log)| log.n_members == 1);
    let conflict = kept.split_first().and_then(|((first, own), rest)| {
        let (other, _) = rest.iter().find(|(_, log)| log.n_members == 1 || differ(own, log))?;
        Some((*first, *other))
    });
    let indexes = |hosts: Vec<(usize, &Log)>| hosts.into_iter().map(|(index, _)| index).collect();
    Sorted { survivors: indexes(kept), strays: indexes(strays), conflict }
}

fn differ(one: &Log, other: &Log) -> bool {
    let ids = [&one.cluster_id, &other.cluster_id];
    ids[0] != ids[1] && ids.iter().all(|id| !id.is_empty())
}

/// Whether only a recovery can have led from `old` to `revision`. It raises the revision far beyond any write.
pub fn is_raised(revision: i64, old: i64) -> bool {
    revision - old >= (BUMP / 2).cast_signed()
}

/// Whether a recovery has made the cluster of `new` from that of `old`.
fn is_replaced(survey: &ClusterSurvey, old: &Log, new: &Log) -> bool {
    let is_recorded = survey.is_replaced(&old.cluster_id, &new.cluster_id);
    differ(old, new) && (is_recorded || is_raised(new.revision, old.reach()))
}

/// Whether `log` lacks writes that `other` has committed, in a way that Raft rules out within one history: its log is not
/// older, or a majority lacks them too.
fn has_other_history(log: &Log, other: &Log, all: &[&Log]) -> bool {
    let is_behind = |log: &Log| {
        let is_comparable = !differ(log, other) && log.n_members > 1 && other.n_members > 1;
        is_comparable && log.revision_max.is_some_and(|revision| revision < other.revision)
    };
    // A damaged disk may have lost what it had.
    let is_witness = |log: &Log| is_behind(log) && log.problem.is_none();
    let n_behind = all.iter().filter(|log| log.is_voter && is_witness(log)).count();
    let has_later_log = other.problem.is_none() && log.end >= other.end;
    is_witness(log) && (has_later_log || is_majority(n_behind, other.n_voters))
}

//! Compares the hashes that etcd stored during its last compaction, which pauses no member.
//!
//! A compaction hashes every key that is live at its revision, and the history since the previous compaction. HashKV
//! returns that hash for exactly that revision (`HashByRev` in `server/storage/mvcc/hash.go`). A member that lacks the
//! hash scans its database instead, so the request goes only to the voters whose metrics show that they have it.
//! The metrics can mislead, so the comparison also stops at the first member that has scanned.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_client::Client;

use super::hashes::{Source, fetch_hashes, responding_voters};
use super::method::run_doctor;
use super::{Comparison, Gap, HASH_TIMEOUT, MemberHash};
use quorate_advice::text::ago;
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot};

/// The first release that stores hashes.
const FIRST_RELEASE: [u32; 3] = [3, 5, 5];

/// Members finish the same compaction within this time of each other. A member whose last compaction is older than that
/// has received the newer compaction in a Raft snapshot, which carries no hash.
const SPREAD_MAX: SignedDuration = SignedDuration::from_mins(1);

/// An older hash says too little about the current data.
const AGE_MAX: Duration = Duration::from_hours(25);

/// This many unhashed revisions are accepted even if they span more than three compaction intervals.
const LATER_REVISIONS_FEW: i64 = 1_000;

/// A compaction whose hash at least two voters have stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Compaction {
    revision: i64,
    at: Timestamp,
    /// The voters that have stored the hash.
    pub(super) holders: Vec<MemberId>,
    /// Why each other responding voter is not asked.
    pub(super) left_out: Vec<String>,
}

/// Compares the holders' data as of the compaction.
pub(super) async fn compare(
    client: &Client,
    cluster: &ClusterSnapshot,
    compaction: &Compaction,
) -> Comparison {
    let Compaction { revision, at, ref holders, ref left_out } = *compaction;
    let asked = responding_voters(cluster).filter(|voter| holders.contains(&voter.id)).collect();
    let found =
        fetch_hashes(client, cluster, asked, Source::Compaction(revision), HASH_TIMEOUT).await;
    let Some(mut found) = found else {
        let reason = "the stored hashes are not comparable, because the members' last compactions cover different revisions";
        return Gap::new(reason, "Check again after the next compaction.").into();
    };
    let later = cluster.revision.last().map_or(0, |now| now - revision).max(0);
    if found.gaps.is_empty() && found.hashes.first().is_some_and(|hash| is_too_old(hash, later)) {
        found.gaps.push(Gap::new(
            format!("the stored hashes cover the data only up to revision {revision}, and {later} later revisions were not hashed"),
            run_doctor(cluster),
        ));
    }
    found.gaps.extend(left_out.iter().map(|reason| {
        Gap::new(
            format!("not every voter's stored hash was compared, because {reason}"),
            run_doctor(cluster),
        )
    }));
    Comparison { stored_at: Some(at), later_revisions: later, ..found }
}

/// Whether too many revisions (`later`) were written after `hash` for the check to pass. Even a recent compaction can
/// be to an old revision. The later revisions must be at most a quarter of the hashed ones. That limit is weak on an
/// old cluster, so they must also fit into three compaction intervals. Kubernetes compacts to the revision of one
/// interval ago, so it leaves up to two intervals unhashed.
fn is_too_old(hash: &MemberHash, later: i64) -> bool {
    let interval = hash.revision - hash.compact_revision;
    later > hash.revision / 4 || later > interval.saturating_mul(3).max(LATER_REVISIONS_FEW)
}

/// The compaction whose hash the most responding voters have stored. Of two such compactions, the later one.
///
/// # Errors
/// A lower-case reason why the stored hashes cannot be used.
pub(super) fn last_compaction(cluster: &ClusterSnapshot) -> Result<Compaction, String> {
    let candidates = responding_voters(cluster).filter_map(|member| stored_compaction(member).ok());
    let candidates = candidates.map(|(revision, at)| holders_of(cluster, revision, at));
    let Some(best) = candidates.max_by_key(|candidate| (candidate.holders.len(), candidate.at))
    else {
        let reason = responding_voters(cluster)
            .find_map(|voter| Some(no_hash_reason(voter, stored_compaction(voter).err()?)));
        return Err(reason.unwrap_or_else(|| "no voter responds".into()));
    };
    // A single holder has no other hash to be compared with.
    if let ([_], [reason, ..]) = (&best.holders[..], &best.left_out[..]) {
        return Err(reason.clone());
    }
    if cluster.at.duration_since(best.at).unsigned_abs() > AGE_MAX {
        return Err(format!("the last compaction was {}", ago(best.at, cluster.at)));
    }
    Ok(best)
}

/// Partitions the voters by whether they finished the compaction to `revision` at the time `at`, or shortly before.
fn holders_of(cluster: &ClusterSnapshot, revision: i64, at: Timestamp) -> Compaction {
    let mut found = Compaction { revision, at, holders: Vec::new(), left_out: Vec::new() };
    let is_together = |finished| finished <= at && at.duration_since(finished) <= SPREAD_MAX;
    for member in responding_voters(cluster) {
        let why = match stored_compaction(member) {
            Ok((stored, finished)) if stored == revision && is_together(finished) => {
                found.holders.push(member.id);
                continue;
            }
            Ok(_) => "it did not finish its last compaction together with the others",
            Err(why) => why,
        };
        found.left_out.push(no_hash_reason(member, why));
    }
    found
}

fn no_hash_reason(member: &MemberSnapshot, why: &str) -> String {
    format!("{} has no usable one: {why}", member.label())
}

/// The revision and time of the compaction whose hash the member has stored, or why it has no usable hash.
fn stored_compaction(member: &MemberSnapshot) -> Result<(i64, Timestamp), &str> {
    let version = member.version.last().map_or("", String::as_str);
    let numbers = version.split(['.', '-', '+']).map_while(|number| number.parse::<u32>().ok());
    if numbers.lt(FIRST_RELEASE) {
        return Err("that needs etcd 3.5.5");
    }
    let stored = member.stored_hash_revision.known().zip(member.last_compaction.known());
    let reason = || member.stored_hash_revision.reason().unwrap_or("its metrics are out of date");
    stored.map(|(revision, at)| (*revision, *at)).ok_or_else(reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::{Value, samples};

    #[test]
    fn a_hash_must_be_close_to_the_current_revision() {
        let is_old = |compact_revision, revision, later| {
            let member = samples::IDS[0];
            is_too_old(&MemberHash { member, revision, compact_revision, hash: 0 }, later)
        };
        assert!(!is_old(1_000_000, 1_010_000, 20_000), "Kubernetes, just before it compacts");
        assert!(!is_old(999, 1_000, 5));
        assert!(is_old(2, 3, 400));
        assert!(is_old(1_000_000_002, 1_000_000_003, 50_000), "after a restore with a bump");
    }

    #[test]
    fn only_voters_that_have_the_hash_are_asked() {
        let asked = |change: fn(&mut ClusterSnapshot)| {
            let mut cluster = samples::healthy();
            change(&mut cluster);
            last_compaction(&cluster).map(|compaction| compaction.holders).unwrap_or_default()
        };
        assert_eq!(asked(|_| {}), samples::IDS);
        assert_eq!(asked(|s| s.members[1].version = Value::Known("3.5.10".into())), samples::IDS);
        let others = [samples::IDS[0], samples::IDS[2]];
        assert_eq!(asked(|s| s.members[1].version = Value::Known("3.5.4".into())), others);
        assert_eq!(asked(|s| s.members[1].stored_hash_revision = Value::unknown("")), others);
        assert_eq!(asked(|s| s.members[1].stored_hash_revision = Value::Known(7)), others);
        assert_eq!(asked(|s| s.members[1].last_compaction = Value::Known(s.at)), others);
        assert!(asked(|s| s.at += SignedDuration::from_hours(2)).is_empty());
        let only_one = |s: &mut ClusterSnapshot| {
            s.members[1..].iter_mut().for_each(|m| m.stored_hash_revision = Value::unknown(""));
        };
        assert!(asked(only_one).is_empty());
    }
}

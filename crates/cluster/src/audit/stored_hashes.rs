//! Compares the hashes that etcd stored during its last compaction, which pauses no member.
//!
//! A compaction hashes every key that is live at its revision, and the history since the previous compaction. HashKV
//! returns that hash for exactly that revision (`HashByRev` in `server/storage/mvcc/hash.go`). A member that lacks the
//! hash scans its database instead, so the request is sent only if the metrics show that every voter has it.
//! The metrics can mislead, so the comparison also stops at the first member that has scanned.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_client::Client;

use super::hashes::{Source, attempt, voters};
use super::{Comparison, Gap, HASH_TIMEOUT, MemberHash};
use crate::model::{ClusterSnapshot, MemberSnapshot};
use crate::text::ago;

/// The first release that stores hashes.
const FIRST_RELEASE: [u32; 3] = [3, 5, 5];

/// Members finish the same compaction within this time. One whose last compaction is older has received the newer one
/// in a snapshot, which carries no hash.
const SPREAD_MAX: SignedDuration = SignedDuration::from_mins(1);

/// An older hash says too little about the current data.
const AGE_MAX: Duration = Duration::from_hours(25);

/// This many revisions after the hash are always few, compared with the interval between two compactions.
const LATER_REVISIONS_FEW: i64 = 1_000;

/// Compares the voters' data as of the compaction that [`last_compaction`] returned.
pub(super) async fn compare(
    client: &Client,
    cluster: &ClusterSnapshot,
    revision: i64,
    at: Timestamp,
) -> Comparison {
    let found = attempt(client, cluster, Source::Compaction(revision), HASH_TIMEOUT).await;
    let Some(mut found) = found else {
        let reason = "the stored hashes are not comparable, because the members' last compactions cover different revisions";
        return Gap::new(reason, "Check again after the next compaction.").into();
    };
    let later = cluster.revision.last().map_or(0, |now| now - revision).max(0);
    if found.gaps.is_empty() && found.hashes.first().is_some_and(|it| covers_little(it, later)) {
        found.gaps.push(Gap::new(
            format!("the stored hashes cover the data only up to revision {revision}, and {later} later revisions were not hashed"),
            "Run `quoratectl doctor --force-hashes` at a quiet time. It pauses each member in turn.",
        ));
    }
    Comparison { stored_at: Some(at), later_revisions: later, ..found }
}

/// Whether the `later` revisions are too many for a pass. A recent compaction can still be to an old revision.
///
/// They must be a small part of all revisions. That alone says little about an old cluster, so they must also fit
/// into three intervals between compactions. Kubernetes compacts to the revision of one interval ago, which leaves two.
fn covers_little(hash: &MemberHash, later: i64) -> bool {
    let interval = hash.revision - hash.compact_revision;
    later > hash.revision / 4 || later > interval.saturating_mul(3).max(LATER_REVISIONS_FEW)
}

/// The revision and time of the compaction whose hash every responding voter has stored.
///
/// # Errors
/// A lower-case reason why the stored hashes cannot be used.
pub(super) fn last_compaction(cluster: &ClusterSnapshot) -> Result<(i64, Timestamp), String> {
    let each = voters(cluster).map(|member| {
        stored_by(member).map_err(|why| format!("{} has no usable one: {why}", member.label()))
    });
    let each = each.collect::<Result<Vec<_>, _>>()?;
    let &(revision, at) = each.iter().min_by_key(|(_, at)| *at).ok_or("no voter responds")?;
    if each.iter().any(|other| other.0 != revision || other.1.duration_since(at) > SPREAD_MAX) {
        return Err("the members did not finish their last compaction together".into());
    }
    if cluster.at.duration_since(at).unsigned_abs() > AGE_MAX {
        return Err(format!("the last compaction was {}", ago(at, cluster.at)));
    }
    Ok((revision, at))
}

fn stored_by(member: &MemberSnapshot) -> Result<(i64, Timestamp), &str> {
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
    use crate::model::{Value, samples};

    #[test]
    fn a_hash_must_be_close_to_the_current_revision() {
        let little = |compact_revision, revision, later| {
            let member = samples::IDS[0];
            covers_little(&MemberHash { member, revision, compact_revision, hash: 0 }, later)
        };
        assert!(!little(1_000_000, 1_010_000, 20_000), "Kubernetes, just before it compacts");
        assert!(!little(999, 1_000, 5));
        assert!(little(2, 3, 400));
        assert!(little(1_000_000_002, 1_000_000_003, 50_000), "after a restore with a bump");
    }

    #[test]
    fn no_request_is_sent_unless_every_voter_has_the_hash() {
        let after = |change: fn(&mut ClusterSnapshot)| {
            let mut cluster = samples::healthy();
            change(&mut cluster);
            last_compaction(&cluster).map(|(revision, _)| revision)
        };
        assert_eq!(after(|_| {}), Ok(1_200_000));
        assert!(after(|it| it.members[1].version = Value::Known("3.5.10".into())).is_ok());
        assert!(after(|it| it.members[1].version = Value::Known("3.5.4".into())).is_err());
        assert!(after(|it| it.members[1].stored_hash_revision = Value::unknown("")).is_err());
        assert!(after(|it| it.members[1].stored_hash_revision = Value::Known(7)).is_err());
        assert!(after(|it| it.members[1].last_compaction = Value::Known(it.at)).is_err());
        assert!(after(|it| it.at += SignedDuration::from_hours(2)).is_err());
    }
}

//! Compares the hashes that etcd stored during its last compaction, which pauses no member.
//!
//! A compaction hashes every key that is live at its revision, and the history since the previous compaction. HashKV
//! returns that hash for exactly that revision (`HashByRev` in `server/storage/mvcc/hash.go`). A member that lacks the
//! hash scans its database instead, so the request is sent only if the metrics show that every voter has it.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_client::Client;

use super::hashes::{Source, attempt, voters};
use super::{Comparison, HASH_TIMEOUT};
use crate::model::{ClusterSnapshot, MemberSnapshot};
use crate::text::ago;

/// The first release that stores hashes.
const FIRST_RELEASE: [u32; 3] = [3, 5, 5];

/// Members finish the same compaction within this time. One whose last compaction is older has received the newer one
/// in a snapshot, which carries no hash.
const SPREAD_MAX: SignedDuration = SignedDuration::from_mins(1);

/// An older hash says too little about the current data.
const AGE_MAX: Duration = Duration::from_hours(25);

/// Compares the voters' data as of their last compaction.
///
/// # Errors
/// A lower-case reason why the stored hashes cannot be used.
pub async fn compare_stored_hashes(
    client: &Client,
    cluster: &ClusterSnapshot,
) -> Result<Comparison, String> {
    let (revision, at) = last_compaction(cluster)?;
    let found = attempt(client, cluster, Source::Compaction(revision), HASH_TIMEOUT).await;
    let found = found.ok_or("the members' last compactions cover different revisions")?;
    Ok(Comparison { stored_at: Some(at), ..found })
}

/// The revision and time of the compaction whose hash every responding voter has stored.
fn last_compaction(cluster: &ClusterSnapshot) -> Result<(i64, Timestamp), String> {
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

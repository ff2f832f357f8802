//! Checks that the voters hold the same data, by comparing their revisions and their hashes at one revision.
//!
//! Hashes alone are not enough. A member that was restored from an older snapshot has the same hash as the others at
//! every revision that it has. Learners are left out, because they reject HashKV.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use quorate_advice::Place;
use quorate_client::{ClientError, EtcdError, MemberClient};

use super::execute::{StepError, StepOutput};
use super::run::{RETRY_PAUSE, Runner};
use super::target::Target;
use crate::audit::{hash_data, simultaneous_revisions};
use quorate_observe::MemberId;

/// A compaction between two members' responses makes their hashes incomparable, so the comparison is repeated.
const ATTEMPTS: usize = 4;

/// Members hold the same data if their fingerprints are equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fingerprint {
    Hash {
        hash: u32,
        compact_revision: i64,
    },
    /// The member has applied the same entries as the majority, but has arrived at a different revision.
    Revision(i64),
    /// The member has already compacted the revision.
    Compacted,
}

/// The voters grouped by their data, the largest group first.
struct Comparison<'a> {
    place: Place,
    revision: i64,
    groups: Vec<Vec<&'a Target>>,
}

/// Compares all voters. If `suspect` is set, a majority must agree and that member must differ from it. Otherwise all
/// must agree.
pub(super) async fn compare(
    runner: &Runner,
    suspect: Option<MemberId>,
) -> Result<StepOutput, StepError> {
    let ctl = runner.place().ctl();
    let cluster = runner.poll().await;
    let leader = cluster.leader_member().map(|leader| leader.id);
    let mut targets: Vec<_> = cluster.voters().map(|voter| Target::of(&cluster, voter)).collect();
    // The leader is hashed last, because its pause also delays the lease renewals of all members.
    targets.sort_by_key(|target| Some(target.id()) == leader);
    if targets.is_empty() {
        return Err(StepError::Refused("no member is responding".into()));
    }
    let connections = targets.iter().map(|target| target.connect(runner.client()));
    let members = try_join_all(connections).await?;
    let (mut revision, mut fingerprints) = fingerprint_all(&targets, &members).await?;
    for _ in 1..ATTEMPTS {
        if !spans_a_compaction(&fingerprints) {
            break;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        (revision, fingerprints) = fingerprint_all(&targets, &members).await?;
    }
    if spans_a_compaction(&fingerprints) {
        return Err(StepError::Refused(format!(
            "the hashes are not comparable, because the members have compacted to different revisions. Try again \
             in a minute. If it persists, `{ctl} endpoint hashkv --cluster -w json` shows whose compact_revision \
             differs from the majority's. Replace that member with :member-replace in the dashboard"
        )));
    }
    let comparison = Comparison::new(runner.place(), revision, targets.iter().zip(fingerprints));
    let verdict = match suspect {
        Some(suspect) => comparison.confirm_suspect(suspect, leader),
        None => comparison.all_agree(),
    };
    verdict.map(StepOutput::Other).map_err(StepError::Refused)
}

/// The revision of the comparison, and each member's fingerprint.
async fn fingerprint_all(
    targets: &[Target],
    members: &[MemberClient],
) -> Result<(i64, Vec<Fingerprint>), StepError> {
    let revisions = simultaneous_revisions(members).await;
    let revisions = revisions
        .map_err(|error| StepError::Refused(format!("cannot compare the revisions: {error}")))?;
    let votes = |revision: &i64| revisions.iter().filter(|other| *other == revision).count();
    let common = revisions.iter().copied().max_by_key(votes).unwrap_or_default();
    let mut fingerprints = Vec::new();
    // One member at a time, because an etcd member serves no requests while it hashes.
    for ((target, member), revision) in targets.iter().zip(members).zip(revisions) {
        fingerprints.push(match revision == common {
            true => hash(member, common).await.map_err(|error| failed(target, &error))?,
            false => Fingerprint::Revision(revision),
        });
    }
    Ok((common, fingerprints))
}

async fn hash(member: &MemberClient, revision: i64) -> Result<Fingerprint, ClientError> {
    match hash_data(member, revision).await {
        Ok(found) if found.revision == revision => {
            Ok(Fingerprint::Hash { hash: found.hash, compact_revision: found.compact_revision })
        }
        Ok(_) => Ok(Fingerprint::Compacted),
        Err(error) if error.etcd() == Some(EtcdError::Compacted) => Ok(Fingerprint::Compacted),
        Err(error) => Err(error),
    }
}

fn failed(target: &Target, error: &ClientError) -> StepError {
    StepError::Refused(format!("cannot compare the data of {}: {error}", target.label()))
}

fn spans_a_compaction(fingerprints: &[Fingerprint]) -> bool {
    let mut seen = None;
    fingerprints.iter().any(|fingerprint| match *fingerprint {
        Fingerprint::Hash { compact_revision, .. } => {
            *seen.get_or_insert(compact_revision) != compact_revision
        }
        Fingerprint::Revision(_) => false,
        Fingerprint::Compacted => true,
    })
}

impl<'a> Comparison<'a> {
    fn new(
        place: &Place,
        revision: i64,
        members: impl Iterator<Item = (&'a Target, Fingerprint)>,
    ) -> Self {
        let mut groups: BTreeMap<Fingerprint, Vec<&Target>> = BTreeMap::new();
        for (target, fingerprint) in members {
            groups.entry(fingerprint).or_default().push(target);
        }
        let mut groups: Vec<_> = groups.into_values().collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
        Self { place: place.clone(), revision, groups }
    }

    fn all_agree(&self) -> Result<String, String> {
        let revision = self.revision;
        let (majority, others) = self.split()?;
        if others.is_empty() {
            return Ok(format!("all {} voters agree at revision {revision}", majority.len()));
        }
        Err(format!(
            "the data of {} differs from that of {} at revision {revision}. Repair {} first",
            names(&others),
            names(majority),
            others[0].label()
        ))
    }

    /// Succeeds with a summary if a majority agrees, `suspect` differs from it, and replacing `suspect` is safe.
    fn confirm_suspect(
        &self,
        suspect: MemberId,
        leader: Option<MemberId>,
    ) -> Result<String, String> {
        let ctl = self.place.ctl();
        let (majority, others) = self.split()?;
        let find = |id| others.iter().find(|target| target.id() == id);
        let Some(divergent) = find(suspect) else {
            // The suspect can be the wrong member: when the leader's data differs, etcd's periodic corruption check
            // raises the alarm for a follower.
            self.all_agree()
                .map_err(|why| format!("this member agrees with the majority: {why}"))?;
            let revision = self.revision;
            return Err(format!(
                "all voters have the same data at revision {revision}, so none needs replacing. If `doctor` reports \
                 different hashes from the last compaction, the keys that differed have since been overwritten or \
                 deleted, and only reads of older revisions can still differ. A compaction to revision {revision} or \
                 later ends that: wait for it, or run `{ctl} compaction {revision}`. Then check the member's disk, and \
                 disarm any CORRUPT alarm with `{ctl} alarm disarm --guarded`"
            ));
        };
        // The replacement gets its data from the leader, so the leader must hold the majority's data. The plan moves
        // leadership away from the suspect, but if several members have diverged, the new leader could be another one
        // of them.
        if others.len() > 1 && leader.and_then(find).is_some() {
            return Err(format!(
                "the data of {} differs from the majority's, and one of them is the leader. Transfer leadership to {} first",
                names(&others),
                majority[0].label()
            ));
        }
        let (label, revision) = (divergent.label(), self.revision);
        Ok(format!("{label} differs, while {} agree at revision {revision}", names(majority)))
    }

    /// The majority that agrees, and the other voters.
    fn split(&self) -> Result<(&[&'a Target], Vec<&'a Target>), String> {
        let doctor = self.place.doctor();
        let others: Vec<&Target> = self.groups.iter().skip(1).flatten().copied().collect();
        match self.groups.first() {
            Some(largest) if largest.len() > others.len() => Ok((largest, others)),
            _ => {
                let groups: Vec<String> = self.groups.iter().map(|group| names(group)).collect();
                Err(format!(
                    "no majority of the voters has the same data at revision {} ({}), so the correct data cannot be \
                     identified. Keep every data directory, and follow the advice of `{doctor} --force-hashes`",
                    self.revision,
                    groups.join(" | ")
                ))
            }
        }
    }
}

fn names(group: &[&Target]) -> String {
    let mut labels: Vec<&str> = group.iter().map(|target| target.label()).collect();
    labels.sort_unstable();
    labels.join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::samples;

    /// Compares five voters with these hashes, of which `n1` is the suspect.
    fn verdict(hashes: [u32; 5], leader: u64) -> Result<String, String> {
        let mut cluster = samples::healthy();
        cluster.members = (1..=5)
            .map(|n| quorate_observe::MemberSnapshot {
                id: MemberId(n),
                name: format!("n{n}"),
                ..samples::member(0)
            })
            .collect();
        let targets: Vec<_> = cluster.members.iter().map(|m| Target::of(&cluster, m)).collect();
        let hashes = hashes.map(|hash| Fingerprint::Hash { hash, compact_revision: 0 });
        Comparison::new(&Place::default(), 9, targets.iter().zip(hashes))
            .confirm_suspect(MemberId(1), Some(MemberId(leader)))
    }

    #[test]
    fn only_a_member_outside_an_agreeing_majority_is_replaced() {
        assert!(verdict([1, 0, 0, 0, 0], 1).is_ok());
        assert!(verdict([1, 2, 0, 0, 0], 3).is_ok());
        assert!(verdict([1, 2, 0, 0, 0], 2).unwrap_err().contains("Transfer leadership to n3"));
        assert!(verdict([1, 2, 2, 0, 0], 4).unwrap_err().contains("no majority"));
        assert!(verdict([0, 0, 0, 0, 1], 2).unwrap_err().contains("Repair n5"));
        assert!(verdict([0; 5], 2).unwrap_err().contains("none needs replacing"));
    }
}

//! Decides what a member does when its pod starts.
//!
//! Only positive evidence counts. Data is moved aside only if a quorum confirms that the cluster
//! does not need it, and a cluster is founded only if every pod has reported an empty volume.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use super::Volume;
use super::record::Bootstrap;
use super::situation::Situation;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Start the server on the data that the volume holds.
    Start,
    /// Move any data aside, remove the pod's old identity if it has one, and join as a learner.
    Join,
    /// Bootstrap a new cluster, with this pod as its first member.
    Found,
    Wait(Reason),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A recovery is under way in this pod.
    Recovery(String),
    /// The volume's data cannot be read, for this reason.
    Unreadable(String),
    /// The release is being scaled down, and this pod is about to be deleted.
    Surplus,
    /// The pod with this ordinal has yet to report its volume, or to found the cluster.
    Founding(u32),
    /// The release was installed with `restore.waitForFile`, and has no data yet.
    SnapshotFile,
    NoQuorum,
}

pub fn decide(situation: &Situation) -> Decision {
    use Decision::{Found, Join, Start, Wait};
    let Situation { ordinal, wanted_members, volume, record, quorum } = situation;
    if let Some(pod) = &record.recovering {
        return Wait(Reason::Recovery(pod.clone()));
    }
    // Without a quorum, only the cluster ID is compared: nobody can tell whether the member was removed,
    // and the others may need its vote.
    let is_member = |cluster_id, member_id| match quorum {
        Ok(quorum) => quorum.cluster_id == cluster_id && quorum.has_member(member_id),
        Err(_) => record.cluster_id.is_none_or(|recorded| recorded == cluster_id),
    };
    let unreported = (0..*wanted_members).find(|pod| !record.empty_volumes.contains(pod));
    match (volume, record.pending_bootstrap()) {
        (Volume::Data { cluster_id, member_id }, _) if is_member(*cluster_id, *member_id) => Start,
        (Volume::Unreadable(cause), _) => Wait(Reason::Unreadable(cause.clone())),
        _ if ordinal >= wanted_members => Wait(Reason::Surplus),
        _ if quorum.is_ok() => Join,
        (Volume::Empty, Some(Bootstrap::Found)) if *ordinal == 0 && unreported.is_none() => Found,
        (Volume::Empty, Some(Bootstrap::Found)) => Wait(Reason::Founding(unreported.unwrap_or(0))),
        (Volume::Empty, Some(Bootstrap::WaitForFile)) => Wait(Reason::SnapshotFile),
        _ => Wait(Reason::NoQuorum),
    }
}

#[cfg(test)]
mod tests {
    use quorate_cluster::model::{ClusterId, MemberId};
    use quorate_proto::etcdserverpb::Member;

    use super::Decision::{Found, Join, Start, Wait};
    use super::Reason::{Founding, NoQuorum, Recovery, SnapshotFile, Surplus, Unreadable};
    use super::Volume::{Empty, Remains};
    use super::*;
    use crate::pod::Record;
    use crate::pod::situation::{Quorum, Unconfirmed};

    const CLUSTER: ClusterId = ClusterId(0xc1);
    const OWN: Volume = Volume::Data { cluster_id: CLUSTER, member_id: MemberId(1) };
    const REMOVED: Volume = Volume::Data { cluster_id: CLUSTER, member_id: MemberId(9) };
    const FOREIGN: Volume = Volume::Data { cluster_id: ClusterId(0xc2), member_id: MemberId(1) };
    const QUORUM: bool = true;
    const NO_QUORUM: bool = false;

    #[test]
    fn table_of_cases() {
        let blank = Record::default();
        let bootstrap = Some(Bootstrap::Found);
        let new = Record { bootstrap, empty_volumes: [0, 1, 2].into(), ..blank.clone() };
        let unreported = Record { empty_volumes: [0, 1].into(), ..new.clone() };
        let from_file = Record { bootstrap: Some(Bootstrap::WaitForFile), ..new.clone() };
        let reinstalled = Record { has_had_data: true, ..new.clone() };
        let founded = Record { cluster_id: Some(CLUSTER), ..new.clone() };
        let recovering = Record { recovering: Some("r-1".into()), ..founded.clone() };
        let damaged = || Volume::Unreadable("crc".into());
        let cases = [
            ("restart", 0, OWN, &founded, QUORUM, Start),
            ("restart of all pods", 0, OWN, &founded, NO_QUORUM, Start),
            ("kept volume", 0, OWN, &reinstalled, NO_QUORUM, Start),
            ("deleted record", 0, OWN, &blank, NO_QUORUM, Start),
            ("surplus, but still a voter", 3, OWN, &founded, QUORUM, Start),
            ("removed", 0, REMOVED, &founded, QUORUM, Join),
            ("perhaps removed", 0, REMOVED, &founded, NO_QUORUM, Start),
            ("removed to scale down", 3, REMOVED, &founded, QUORUM, Wait(Surplus)),
            ("from before a recovery", 0, FOREIGN, &founded, QUORUM, Join),
            ("the same, in an outage", 0, FOREIGN, &founded, NO_QUORUM, Wait(NoQuorum)),
            ("wiped", 0, Empty, &founded, QUORUM, Join),
            ("wiped, with a reset record", 0, Empty, &new, QUORUM, Join),
            ("majority wiped", 0, Empty, &founded, NO_QUORUM, Wait(NoQuorum)),
            ("wiped while uninstalled", 0, Empty, &reinstalled, NO_QUORUM, Wait(NoQuorum)),
            ("wiped, with a deleted record", 0, Empty, &blank, NO_QUORUM, Wait(NoQuorum)),
            ("lost log", 0, Remains, &founded, QUORUM, Join),
            ("lost log, in a new release", 0, Remains, &new, NO_QUORUM, Wait(NoQuorum)),
            ("damaged", 0, damaged(), &founded, QUORUM, Wait(Unreadable("crc".into()))),
            ("first pod", 0, Empty, &new, NO_QUORUM, Found),
            ("second pod", 1, Empty, &new, NO_QUORUM, Wait(Founding(0))),
            ("a volume is unknown", 0, Empty, &unreported, NO_QUORUM, Wait(Founding(2))),
            ("migration", 0, Empty, &from_file, NO_QUORUM, Wait(SnapshotFile)),
            ("recovery", 0, OWN, &recovering, NO_QUORUM, Wait(Recovery("r-1".into()))),
        ];
        for (case, ordinal, volume, record, has_quorum, expected) in cases {
            let members = (1..=3).map(|id| Member { id, ..Member::default() }).collect();
            let quorum = has_quorum.then_some(Quorum { cluster_id: CLUSTER, members });
            let (record, quorum) = (record.clone(), quorum.ok_or(Unconfirmed::NoResponse));
            let situation = Situation { ordinal, wanted_members: 3, volume, record, quorum };
            assert_eq!(decide(&situation), expected, "{case}");
        }
    }
}

//! Decides what a member does when its pod starts.
//!
//! Only positive evidence counts. Data is moved aside only if a quorum confirms that the cluster
//! does not need it, and a cluster is founded only if every pod has reported an empty volume.
//! A quorum overrules the record, which may have been restored from a backup.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use quorate_observe::ClusterId;
use quorate_recovery::chart::{Bootstrap, Foreign, Volume};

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
    /// The volume's data was not written for this pod.
    Foreign(Foreign),
    /// The volume holds this cluster, and the record names another one.
    Unrecorded(ClusterId),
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
    let Situation { ordinal, name, peer_url, wanted_members, volume, foreign, record, quorum } =
        situation;
    let listed_urls = situation.listed_urls();
    let is_confirmed = listed_urls.is_some_and(|urls| urls.contains(peer_url));
    // The pod that runs a recovery waits despite a quorum, because its data may be moved any time.
    if let Some(pod) = record
        .recovering
        .as_ref()
        .filter(|pod| *pod == name || !is_confirmed || record.stops_quorum())
    {
        return Wait(Reason::Recovery(pod.clone()));
    }
    if is_confirmed {
        return Start;
    }
    // The quorum still counts on this data, but in another place.
    if let Some(urls) = listed_urls {
        return Wait(Reason::Foreign(Foreign::PeerUrl(urls.join(","))));
    }
    let unreported = (0..*wanted_members).find(|pod| !record.empty_volumes.contains(pod));
    match (volume, record.pending_bootstrap()) {
        (Volume::Data { cluster_id, .. }, _) if quorum.is_err() => match foreign {
            Some(foreign) => Wait(Reason::Foreign(foreign.clone())),
            // Nobody can tell whether the member was removed, and the others may need its vote.
            None if record.admits(*cluster_id) => Start,
            None => Wait(Reason::Unrecorded(*cluster_id)),
        },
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
    use quorate_observe::MemberId;
    use quorate_proto::etcdserverpb::Member;

    use super::Decision::{Found, Join, Start, Wait};
    use super::Reason::{
        Founding, NoQuorum, Recovery, SnapshotFile, Surplus, Unreadable, Unrecorded,
    };
    use super::Volume::{Empty, Remains};
    use super::*;
    use crate::pod::situation::{Quorum, Unconfirmed};
    use quorate_recovery::chart::Record;

    const CLUSTER: ClusterId = ClusterId(0xc1);
    const OWN: Volume = Volume::Data { cluster_id: CLUSTER, member_id: MemberId(1) };
    const REMOVED: Volume = Volume::Data { cluster_id: CLUSTER, member_id: MemberId(9) };
    const SWAPPED: Volume = Volume::Data { cluster_id: CLUSTER, member_id: MemberId(2) };
    const OLD_CLUSTER: ClusterId = ClusterId(0xc2);
    const OLD: Volume = Volume::Data { cluster_id: OLD_CLUSTER, member_id: MemberId(1) };
    const QUORUM: bool = true;
    const NO_QUORUM: bool = false;

    /// The pod has the peer URL of member 1, whatever its ordinal.
    fn situation(ordinal: u32, volume: Volume, record: &Record, has_quorum: bool) -> Situation {
        let member = |id| Member { id, peer_ur_ls: vec![format!("url-{id}")], ..Member::default() };
        let members = (1..=3).map(member).collect();
        let quorum = Quorum { cluster_id: CLUSTER, members, has_every_pod: false };
        let quorum = has_quorum.then_some(quorum).ok_or(Unconfirmed::NoResponse);
        let (name, peer_url, record) = (format!("r-{ordinal}"), "url-1".into(), record.clone());
        let (wanted_members, foreign) = (3, None);
        Situation { ordinal, name, peer_url, wanted_members, volume, foreign, record, quorum }
    }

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
        let outdated = Record { cluster_id: Some(OLD_CLUSTER), ..new.clone() };
        let misplaced = Reason::Foreign(Foreign::PeerUrl("url-2".into()));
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
            ("from before a recovery", 0, OLD, &founded, QUORUM, Join),
            ("the same, in an outage", 0, OLD, &founded, NO_QUORUM, Wait(Unrecorded(OLD_CLUSTER))),
            ("another pod's volume", 0, SWAPPED, &founded, QUORUM, Wait(misplaced)),
            ("old record", 0, OWN, &outdated, QUORUM, Start),
            ("old record, wiped", 0, Empty, &outdated, QUORUM, Join),
            ("old record of a recovery", 0, OWN, &recovering, QUORUM, Start),
            ("recovering pod", 1, OWN, &recovering, QUORUM, Wait(Recovery("r-1".into()))),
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
            assert_eq!(decide(&situation(ordinal, volume, record, has_quorum)), expected, "{case}");
        }
    }

    #[test]
    fn foreign_data_never_starts_and_yields_only_to_a_quorum() {
        let blank = Record::default();
        let new = Record { bootstrap: Some(Bootstrap::Found), ..blank.clone() };
        let copied = Record { cluster_id: Some(OLD_CLUSTER), ..blank.clone() };
        for foreign in [Foreign::PeerUrl("elsewhere".into()), Foreign::Server("etcd")] {
            for record in [&blank, &new, &copied] {
                let decide = |has_quorum| {
                    let foreign = Some(foreign.clone());
                    decide(&Situation { foreign, ..situation(0, OLD, record, has_quorum) })
                };
                assert_eq!(decide(NO_QUORUM), Wait(Reason::Foreign(foreign.clone())), "{record:?}");
                assert_eq!(decide(QUORUM), Join, "{record:?}");
            }
        }
    }
}

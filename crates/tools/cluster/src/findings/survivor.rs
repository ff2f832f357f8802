//! Recognises a sole voter whose cluster once had more members.
//!
//! The member list keeps no trace of removed members, but the survivor's `--initial-cluster` does. That may be years old, and
//! the removal intended, so it is only mentioned.

use std::collections::BTreeSet;

use quorate_observe::ClusterSnapshot;

/// [`quorate_observe::Reachability::headline`], and the former size of a cluster that has shrunk to one voter.
pub fn headline(cluster: &ClusterSnapshot) -> Option<String> {
    Some(cluster.reachability().headline()? + &former_size(cluster))
}

/// Such as `, down from 3 members`, or empty.
pub(super) fn former_size(cluster: &ClusterSnapshot) -> String {
    n_configured(cluster).map_or_else(String::new, |n| format!(", down from {n} members"))
}

fn n_configured(cluster: &ClusterSnapshot) -> Option<usize> {
    let [only] = Vec::from_iter(cluster.voters())[..] else { return None };
    // Servers that still run beside it may never have been members, and have their own finding.
    let local = cluster.local_member(only.id).filter(|local| local.foreign_peers.is_empty())?;
    // A member has one entry for each of its peer URLs.
    let names = BTreeSet::from_iter(local.examined.initial_cluster.iter().map(|(name, _)| name));
    (names.len() > cluster.members.len()).then_some(names.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::{ClusterState, Thresholds, evaluate};
    use quorate_observe::{HostMember, HostReport, Sighting, samples};

    fn sole_voter(configured: &[&str]) -> ClusterSnapshot {
        let mut local = HostMember {
            id: Some(samples::IDS[0]),
            is_meant: true,
            sighting: Sighting::Responds,
            ..HostMember::default()
        };
        let entries =
            configured.iter().map(|name| ((*name).to_owned(), format!("http://{name}:2380")));
        local.examined.initial_cluster = entries.collect();
        let mut cluster = samples::healthy();
        cluster.members.truncate(1);
        cluster.audit.host = Some(HostReport { members: vec![local], ..HostReport::default() });
        cluster
    }

    #[test]
    fn a_survivor_is_told_apart_without_an_alarm() {
        let survivor = sole_voter(&["n1", "n2", "n3"]);
        assert_eq!(headline(&survivor).unwrap(), "1 of 1 alive, can lose 0, down from 3 members");
        let report = evaluate(&survivor, &Thresholds::default());
        assert_eq!((report.state, report.exit_code(&survivor)), (ClusterState::Healthy, 0));
        assert!(report.findings.iter().any(|it| it.title.ends_with("down from 3 members")));
        for configured in [&[][..], &["n1"][..], &["n1", "n1"][..]] {
            assert_eq!(headline(&sole_voter(configured)).unwrap(), "1 of 1 alive, can lose 0");
        }
    }
}

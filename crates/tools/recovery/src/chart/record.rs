//! The state that a Helm release keeps outside its volumes, in the ConfigMap `RELEASE-cluster`.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_observe::ClusterId;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// Helm owns this, so it is a separate key of the ConfigMap.
    #[serde(skip)]
    pub bootstrap: Option<Bootstrap>,
    /// Set before the first server starts, and never cleared.
    pub has_had_data: bool,
    /// The ordinals of the pods that found their volume empty before the cluster was bootstrapped.
    pub empty_volumes: BTreeSet<u32>,
    /// The cluster that the release serves. A recovery replaces it, and so does a cluster in which
    /// every pod serves, because a ConfigMap can be restored to an older state.
    pub cluster_id: Option<ClusterId>,
    /// The pod in which a recovery is under way. No member starts without a quorum meanwhile.
    pub recovering: Option<String>,
    /// Until then, the recovery is a rollback, which stops a quorum too. It expires, so that a
    /// ConfigMap that is restored from a backup cannot stop a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_until: Option<Timestamp>,
    pub shrinking: Option<Shrinking>,
}

/// How `helm install` was asked to start the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bootstrap {
    /// Bootstrap (found) a new cluster, empty or from a backup.
    Found,
    /// Wait for a snapshot file to restore.
    WaitForFile,
}

/// Keeps removed members from joining again before Helm has scaled the StatefulSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shrinking {
    pub replicas: u32,
    /// The StatefulSet's generation before scaling. In any later one, its own size applies.
    pub generation: i64,
    /// When this expires, in case Helm is interrupted.
    pub until: Timestamp,
}

/// The size of the StatefulSet.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    pub replicas: u32,
    pub generation: i64,
}

impl Record {
    /// `None` unless this record shows that the cluster was never bootstrapped.
    pub fn pending_bootstrap(&self) -> Option<Bootstrap> {
        self.bootstrap.filter(|_| !self.has_had_data && self.cluster_id.is_none())
    }

    pub fn stops_quorum(&self) -> bool {
        self.recovering.is_some() && self.stop_until.is_some_and(|until| Timestamp::now() < until)
    }

    /// Whether the record has no objection to this cluster running.
    pub fn admits(&self, cluster_id: ClusterId) -> bool {
        self.recovering.is_none() && self.cluster_id.is_none_or(|recorded| recorded == cluster_id)
    }

    pub fn wanted_members(&self, scale: Scale, now: Timestamp) -> u32 {
        let applies = |shrinking: &Shrinking| {
            shrinking.generation == scale.generation && now < shrinking.until
        };
        self.shrinking.filter(applies).map_or(scale.replicas, |shrinking| shrinking.replicas)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrinking_ends_when_helm_has_scaled_or_given_up() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let shrinking = Some(Shrinking { replicas: 3, generation: 7, until: at(100) });
        let record = Record { shrinking, ..Record::default() };
        assert_eq!(record.wanted_members(Scale { replicas: 5, generation: 7 }, at(99)), 3);
        assert_eq!(record.wanted_members(Scale { replicas: 5, generation: 9 }, at(99)), 5);
        assert_eq!(record.wanted_members(Scale { replicas: 5, generation: 7 }, at(100)), 5);
    }
}

//! Decides whether a pod's journal still applies. Pods heal automatically, so the release may have
//! moved on since the journal was written.
//!
//! The record is the shared state of a Helm release's pods, in the ConfigMap `RELEASE-cluster`.

use quorate_observe::ClusterId;
use serde::{Deserialize, Serialize};

use super::Sidecar;
use crate::chart::Record;
use crate::error::Result;
use crate::host::kept_path;
use crate::journal::{Journal, Phase};
use crate::survivor::read_live;

/// How far an unfinished recovery got, in order. Among several pods, the furthest is resumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unfinished {
    /// The recovery has moved a survivor's data aside, but is no longer the one in the record.
    Displaced,
    /// The recovery keeps all members stopped, and can be rolled back.
    Holding,
    /// The record names the recovered cluster, so other pods may have joined it.
    #[serde(rename = "released")]
    Published,
}

impl Unfinished {
    /// `None` if there is nothing to resume or to roll back.
    pub async fn of(journal: &Journal, sidecar: &Sidecar, record: &Record) -> Result<Option<Self>> {
        let (pod, request, phase) = (&sidecar.pod, journal.request(), journal.phase());
        let is_pending = matches!(phase, Phase::Restoring | Phase::Serving | Phase::RollingBack);
        // A copy of a volume has the journal of the original pod.
        let is_own = request.first().endpoint() == pod.client_url();
        let Some(in_pods) = request.in_pods.as_deref().filter(|_| is_pending && is_own) else {
            return Ok(None);
        };
        // The record names the recovered cluster. Resume only if that is alive, and no later recovery has begun.
        if record.cluster_id == Some(request.cluster_id()?) {
            let is_starting = phase == Phase::Restoring
                && read_live(&pod.data_dir()).is_ok_and(|(facts, _)| facts.members.len() == 1);
            let is_alive =
                record.recovering.is_none() && (is_starting || sidecar.has_quorum().await?);
            return Ok(is_alive.then_some(Self::Published));
        }
        if record.recovering == Some(pod.name()) {
            return Ok(Some(Self::Holding));
        }
        let is_source = |id: ClusterId| id.to_string() == in_pods.inventory.cluster_id();
        // The recovery moved the source's data aside, and the release may still need that data.
        let hides_data = phase != Phase::Serving
            && record.cluster_id.is_none_or(is_source)
            && !pod.volume().cluster_id().is_some_and(is_source)
            && kept_path(&in_pods.id, in_pods).join("member").exists();
        Ok(hides_data.then_some(Self::Displaced))
    }
}

/// Whether the journal is of the rollback that created the release's cluster, or of an attempt to undo that one.
pub fn is_current_rollback(journal: &Journal, record: &Record) -> bool {
    let request = journal.request();
    request.rollback.as_ref().zip(record.cluster_id).is_some_and(|(rollback, recorded)| {
        request.cluster_id().ok() == Some(recorded)
            || (rollback.is_undo && rollback.cluster_id == recorded.to_string())
    })
}

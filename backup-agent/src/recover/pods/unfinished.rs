//! Decides whether a release needs a recovery, and whether a pod's journal still applies. Pods
//! heal automatically, so the release may have moved on since the journal was written.

use futures::future::join_all;
use quorate_cluster::connection::EtcdctlVariables;
use quorate_cluster::model::ClusterId;
use serde::{Deserialize, Serialize};

use crate::error::{AgentError, Result};
use crate::pod::{Kubernetes, Pod, Record};
use crate::recover::host::{cluster_on_volume, kept_path};
use crate::recover::preflight::probe;
use crate::recover::survivor::read_live;
use crate::recover::{Access, Journal, MemberTarget, Phase};

/// The state of an unfinished recovery. Among several pods, the greatest is continued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unfinished {
    /// It has moved a survivor's data aside, but the record no longer names its pod.
    Displaced,
    /// It keeps all members stopped, and can be rolled back.
    Holding,
    /// The record names its cluster, so other pods may have joined that.
    Released,
}

impl Unfinished {
    /// `None` if there is nothing to resume or to roll back.
    pub async fn of(journal: &Journal, pod: &Pod, record: &Record) -> Result<Option<Self>> {
        let (request, phase) = (journal.request(), journal.phase());
        let is_open = matches!(phase, Phase::Restoring | Phase::Serving | Phase::RollingBack);
        let Some(in_place) = request.in_place.as_ref().filter(|_| is_open) else { return Ok(None) };
        if record.cluster_id == Some(ClusterId(request.cluster_id()?)) {
            let is_starting = phase == Phase::Restoring
                && read_live(&pod.data_dir()).is_ok_and(|(facts, _)| facts.members.len() == 1);
            let is_alive = record.recovering.is_none() && (is_starting || has_quorum(pod).await?);
            return Ok(is_alive.then_some(Self::Released));
        }
        if record.recovering == Some(pod.name()) {
            return Ok(Some(Self::Holding));
        }
        let is_source = |id: ClusterId| format!("{:x}", id.0) == in_place.inventory.cluster_id();
        let hides_data = phase != Phase::Serving
            && record.cluster_id.is_none_or(is_source)
            && !cluster_on_volume(pod).is_some_and(is_source)
            && kept_path(&in_place.id, in_place.first()).join("member").exists();
        Ok(hides_data.then_some(Self::Displaced))
    }
}

/// The members that the release's other pods run, or should run.
pub async fn other_members(pod: &Pod) -> Result<Vec<MemberTarget>> {
    let release = &pod.release;
    let replicas = Kubernetes::in_cluster(release)?.scale().await?.replicas;
    let members = (0..replicas).map(|ordinal| MemberTarget {
        name: release.pod_name(ordinal),
        peer_urls: vec![release.peer_url(ordinal)],
        client_url: Some(release.client_url(ordinal)),
    });
    Ok(members.filter(|member| member.name != pod.name()).collect())
}

/// Asks every pod's member, because it may serve although its kubelet does not respond.
pub async fn has_quorum(pod: &Pod) -> Result<bool> {
    let EtcdctlVariables { tls, credentials, .. } = EtcdctlVariables::from_env();
    let access = Access { tls, credentials };
    let others = other_members(pod).await?.into_iter().filter_map(|member| member.client_url);
    let urls: Vec<_> = others.chain([pod.client_url()]).collect();
    let probes = join_all(urls.iter().map(|url| probe(&access, url))).await;
    Ok(probes.iter().any(|probe| probe.has_quorum))
}

const NOT_LOST: &str = "A pod that has lost its volume rejoins automatically. To return to \
    older data, install a new release with restore.store or restore.waitForFile.";

pub fn not_lost() -> AgentError {
    AgentError::refused("the cluster is not lost: it has a quorum", NOT_LOST)
}

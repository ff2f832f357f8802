//! Finds out whether the old cluster has a quorum, or has members that a recovery cannot stop.

use std::time::Duration;

use futures::future::{join, join_all};
use quorate_client::proto::etcdserverpb::RangeRequest;
use quorate_client::{Client, ClientError, EtcdError};
use quorate_cluster::connection::EtcdctlVariables;
use quorate_cluster::model::ClusterId;
use quorate_host::is_loopback;

use crate::error::{AgentError, Result};
use crate::format::manifest::MemberFacts;
use crate::pod::{Kubernetes, Pod};
use crate::recover::access::{CONNECT_TIMEOUT, accepts_connections};
use crate::recover::{Access, InPlace, MemberTarget};
use crate::restore::loopback_server::is_auth_error;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, Default)]
pub struct Probe {
    /// `None` if the member does not return its status.
    pub cluster_id: Option<ClusterId>,
    pub has_quorum: bool,
    /// 0 if the member does not return its status.
    pub revision: i64,
}

pub async fn probe(access: &Access, url: &str) -> Probe {
    let mut config = access.config([url]);
    (config.dial_timeout, config.request_timeout) = (CONNECT_TIMEOUT, Some(REQUEST_TIMEOUT));
    if !accepts_connections(url).await {
        return Probe::default();
    }
    let Ok(client) = Client::connect(config).await else { return Probe::default() };
    let is_auth_rejection =
        |error: &ClientError| is_auth_error(error) || error.etcd() == Some(EtcdError::AuthFailed);
    let (header, may_have_leader) = match client.maintenance().status().await {
        Ok(status) => (status.header, status.leader != 0),
        Err(error) => (None, is_auth_rejection(&error)),
    };
    // A member remembers its leader for a while, so only a linearizable read proves a quorum. A permission error also
    // proves it, because permissions are checked after the read index.
    let request =
        RangeRequest { key: "health".into(), count_only: true, ..RangeRequest::default() };
    let has_quorum = may_have_leader
        && client.kv().range(request).await.err().is_none_or(|error| is_auth_rejection(&error));
    let cluster_id = header.map(|header| ClusterId(header.cluster_id));
    Probe { cluster_id, has_quorum, revision: header.unwrap_or_default().revision }
}

/// Whether anything listens on one of the member's ports.
pub async fn responds(member: &MemberFacts) -> bool {
    let urls = member.peer_urls.iter().chain(&member.client_urls);
    // A loopback URL would reach this host instead of the member.
    let is_remote = |url: &&String| !is_loopback(url);
    let urls: Vec<_> = urls.collect();
    let has_remote = urls.iter().any(is_remote);
    let urls = urls.into_iter().filter(|url| !has_remote || is_remote(url));
    join_all(urls.map(|url| accepts_connections(url))).await.contains(&true)
}

/// The old members that respond although the recovery does not control their hosts.
pub async fn returned_members<'a>(
    access: &Access,
    in_place: &'a InPlace,
) -> Vec<(&'a MemberFacts, Probe)> {
    let probes = in_place.unreached().into_iter().map(|member| async move {
        let url = member.client_urls.iter().find(|url| !is_loopback(url));
        match (responds(member).await, url) {
            (false, _) => None,
            (true, None) => Some((member, Probe::default())),
            (true, Some(url)) => Some((member, probe(access, url).await)),
        }
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Fails if the cluster has a quorum, or if an old member runs that the recovery cannot stop.
/// `is_fenced` (`--others-are-off`) skips the second check.
pub async fn check_lost(access: &Access, in_place: &InPlace, is_fenced: bool) -> Result<String> {
    if in_place.first().is_pod() {
        let has_quorum = pods_have_quorum(&Pod::current()?).await?;
        return if has_quorum { Err(pods_not_lost()) } else { Ok("no pod has a quorum".into()) };
    }
    let managed = in_place.members().filter(|(host, _)| !host.is_standalone);
    let managed = managed.filter_map(|(_, member)| Some((member.name(), member.client_url()?)));
    let managed: Vec<_> = managed.collect();
    let probes = join_all(managed.iter().map(|(_, url)| probe(access, url)));
    let returned =
        async { if is_fenced { Vec::new() } else { returned_members(access, in_place).await } };
    let (probes, returned) = join(probes, returned).await;

    if let Some(((name, _), _)) = managed.iter().zip(probes).find(|(_, probe)| probe.has_quorum) {
        return Err(not_lost(name));
    }
    if let Some((member, probe)) = returned.iter().find(|(_, probe)| probe.has_quorum) {
        return Err(match is_only_member(access, member).await {
            true => {
                separate_cluster(&member.name, probe.revision, in_place.inventory.revision_max())
            }
            false => not_lost(&member.name),
        });
    }
    if !returned.is_empty() {
        let names: Vec<_> = returned.iter().map(|(member, _)| member.name.as_str()).collect();
        return Err(AgentError::refused(
            format!("old members are still running on other hosts: {}", names.join(", ")),
            "Add their hosts to --ssh, so that their data is compared too, or stop them. If the ports belong to another service, pass \
             --others-are-off.",
        ));
    }
    Ok(match is_fenced {
        true => "no quorum; other hosts were not probed (--others-are-off)".to_owned(),
        false => "no quorum, and no old member responds on another host".to_owned(),
    })
}

pub fn not_lost(name: &str) -> AgentError {
    AgentError::refused(
        format!("the cluster is not lost: {name} has a quorum"),
        "To replace a failed member, or to add a host to a recovered cluster, run `quorate-backup-agent rejoin` on that host. To \
         replace the data of a working cluster, stop its members first.",
    )
}

async fn is_only_member(access: &Access, member: &MemberFacts) -> bool {
    let urls: Vec<_> = member.client_urls.iter().filter(|url| !is_loopback(url)).cloned().collect();
    let Ok(client) = access.connect(urls).await else { return false };
    client.cluster().member_list_local().await.is_ok_and(|list| list.members.len() == 1)
}

/// kubeadm's first node lists only itself as the initial cluster. If it loses its data, it bootstraps an empty cluster with a quorum.
fn separate_cluster(name: &str, revision: i64, source_revision: i64) -> AgentError {
    let recover = format!("stop {name} or add its host to --ssh, and run this command again");
    AgentError::refused(
        format!(
            "{name} runs a single-member cluster at revision {revision}, and the source of this recovery reaches {source_revision}"
        ),
        match revision < source_revision {
            true => format!(
                "{name} has probably lost its data and started an empty cluster. Do not join it. Instead, {recover}."
            ),
            false => format!(
                "If that cluster is the result of an earlier recovery, run `quorate-backup-agent rejoin` on this host. If {name} was \
                 started without its data, do not join it: {recover}."
            ),
        },
    )
}

/// The members that the release's other pods run, or should run.
pub async fn other_pods(pod: &Pod) -> Result<Vec<MemberTarget>> {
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
pub async fn pods_have_quorum(pod: &Pod) -> Result<bool> {
    let EtcdctlVariables { tls, credentials, .. } = EtcdctlVariables::from_env();
    let access = Access { tls, credentials };
    let others = other_pods(pod).await?.into_iter().filter_map(|member| member.client_url);
    let urls: Vec<_> = others.chain([pod.client_url()]).collect();
    let probes = join_all(urls.iter().map(|url| probe(&access, url))).await;
    Ok(probes.iter().any(|probe| probe.has_quorum))
}

const NOT_LOST: &str = "A pod that has lost its volume rejoins automatically. To return to \
    older data, install a new release with restore.store or restore.waitForFile.";

pub fn pods_not_lost() -> AgentError {
    AgentError::refused("the cluster is not lost: it has a quorum", NOT_LOST)
}

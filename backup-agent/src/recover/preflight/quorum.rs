//! Finds out whether the old cluster has a quorum, or has members that a recovery cannot stop.

use std::time::Duration;

use futures::future::{join, join_all};
use quorate_client::proto::etcdserverpb::RangeRequest;
use quorate_client::{Client, ClientError, EtcdError};

use crate::error::{AgentError, Result};
use crate::format::manifest::MemberFacts;
use crate::recover::in_place::{HostPlan, unreached};
use crate::recover::urls::{accepts_connections, is_loopback};
use crate::recover::workspace::Access;
use crate::restore::loopback_server::is_auth_error;

/// Kept short, because every check waits this long for each lost host, which extends the outage.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, Default)]
pub struct Probe {
    /// `None` if the member does not return its status.
    pub cluster_id: Option<u64>,
    pub has_quorum: bool,
}

pub async fn probe(access: &Access, url: &str) -> Probe {
    let mut config = access.config([url]);
    (config.dial_timeout, config.request_timeout) = (CONNECT_TIMEOUT, Some(REQUEST_TIMEOUT));
    if !accepts_connections(url, CONNECT_TIMEOUT).await {
        return Probe::default();
    }
    let Ok(client) = Client::connect(config).await else { return Probe::default() };
    let is_rejection =
        |error: &ClientError| is_auth_error(error) || error.etcd() == Some(EtcdError::AuthFailed);
    let (cluster_id, may_have_leader) = match client.maintenance().status().await {
        Ok(status) => (status.header.map(|header| header.cluster_id), status.leader != 0),
        Err(error) => (None, is_rejection(&error)),
    };
    // A member remembers its leader for a while, so only a linearizable read is proof. Permissions are checked after the read index.
    let request =
        RangeRequest { key: "health".into(), count_only: true, ..RangeRequest::default() };
    let has_quorum = may_have_leader
        && client.kv().range(request).await.err().is_none_or(|it| is_rejection(&it));
    Probe { cluster_id, has_quorum }
}

/// Whether anything listens on one of the member's ports.
pub async fn responds(member: &MemberFacts) -> bool {
    let urls = member.peer_urls.iter().chain(&member.client_urls);
    // Such a URL would reach this host instead of the member.
    let is_remote = |url: &&String| !is_loopback(url);
    let urls: Vec<_> = urls.collect();
    let has_remote = urls.iter().any(is_remote);
    let urls = urls.into_iter().filter(|url| !has_remote || is_remote(url));
    join_all(urls.map(|url| accepts_connections(url, CONNECT_TIMEOUT))).await.contains(&true)
}

/// The old members that respond although the recovery does not control their hosts.
pub async fn returned_members<'a>(
    access: &Access,
    old: &'a [MemberFacts],
    hosts: &[HostPlan],
) -> Vec<(&'a MemberFacts, Probe)> {
    let probes = unreached(old, hosts).map(|member| async move {
        let url = member.client_urls.iter().find(|url| !is_loopback(url));
        match (responds(member).await, url) {
            (false, _) => None,
            (true, None) => Some((member, Probe::default())),
            (true, Some(url)) => Some((member, probe(access, url).await)),
        }
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Fails if the cluster has a quorum, or if an old member runs that the recovery cannot stop. `is_fenced` skips the second check.
pub async fn check_lost(
    access: &Access,
    old: &[MemberFacts],
    hosts: &[HostPlan],
    is_fenced: bool,
) -> Result<String> {
    let managed =
        hosts.iter().filter(|host| !host.is_standalone).filter_map(|it| it.member.as_ref());
    let managed = managed.filter_map(|member| Some((member.name(), member.client_url()?)));
    let managed = managed.map(|(name, url)| async move { (name, probe(access, url).await) });
    let old = if is_fenced { &[] } else { old };
    let (managed, returned) = join(join_all(managed), returned_members(access, old, hosts)).await;
    let returned: Vec<_> =
        returned.into_iter().map(|(it, probe)| (it.name.as_str(), probe)).collect();
    if let Some((name, _)) = managed.iter().chain(&returned).find(|(_, probe)| probe.has_quorum) {
        return Err(AgentError::refused(
            format!("the cluster is not lost: {name} has a quorum"),
            "To replace a failed member, or to add a host to a recovered cluster, run `quorate-backup-agent rejoin` on that host. To \
             replace the data of a working cluster, stop its members first.",
        ));
    }
    if !returned.is_empty() {
        let names: Vec<_> = returned.iter().map(|(name, _)| *name).collect();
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

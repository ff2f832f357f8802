//! Finds out whether the members serve a client that has neither a password nor a certificate.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{Client, Config, EtcdError, Obstacle, Patience, Tls, diagnose};
use quorate_proto::etcdserverpb as pb;

use super::{AnonymousAccess, Gap};
use crate::model::{ClusterSnapshot, MemberSnapshot};

pub(super) async fn probe(
    config: &Config,
    cluster: &ClusterSnapshot,
    timeout: Duration,
) -> AnonymousAccess {
    let members: Vec<_> = cluster.members.iter().filter(|m| m.revision.known().is_some()).collect();
    let results = join_all(members.iter().map(|member| is_open(config, member, timeout))).await;
    let mut access = AnonymousAccess::default();
    for (member, result) in members.into_iter().zip(results) {
        match result {
            Ok(true) => access.open.push(member.id),
            Ok(false) => access.closed.push(member.id),
            Err(cause) => access.gaps.push(Gap::new(
                format!("{} neither served nor rejected the request: {cause}", member.label()),
                "Check again in a moment.",
            )),
        }
    }
    access
}

/// Counts the keys named `health`, which transfers no data and needs no quorum.
async fn is_open(
    config: &Config,
    member: &MemberSnapshot,
    timeout: Duration,
) -> Result<bool, String> {
    let endpoint = member.endpoint.clone().unwrap_or_default();
    let config = Config {
        endpoints: vec![endpoint.clone()],
        credentials: None,
        tls: config.tls.clone().map(|tls| Tls { cert: None, key: None, ..tls }),
        request_timeout: Some(timeout),
        patience: Patience::OneRound,
        ..config.clone()
    };
    let request = pb::RangeRequest {
        key: "health".into(),
        count_only: true,
        serializable: true,
        ..Default::default()
    };
    let read = async { Client::connect(config.clone()).await?.kv().range(request).await };
    let Err(error) = read.await else { return Ok(true) };
    if matches!(error.etcd(), Some(EtcdError::UserNameIsEmpty | EtcdError::PermissionDenied)) {
        return Ok(false);
    }
    // A server that requires a certificate often just closes the connection.
    match diagnose(&config, &endpoint, timeout).await {
        Some(Obstacle::OurCertificateRefused) => Ok(false),
        _ => Err(error.message()),
    }
}

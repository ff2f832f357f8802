//! Revokes the permission of an election observer, compared with etcd 3.7.4.

use super::pair::{accounts, grant, revoke};
use crate::support::requests::b;
use crate::wire::{AuthCall, Call, Caller};
use AuthCall::Enable;
use quorate_proto::authpb::permission::Type::Read;
use quorate_proto::v3electionpb::LeaderRequest;
use quorate_proto::v3electionpb::election_client::ElectionClient;
use std::path::Path;
use std::time::Duration;
use testbed::{Cluster, Version, programs, reference};

const TIMEOUT: Duration = Duration::from_secs(60);

fn proclaimed(value: &str) -> Call {
    Call::put("e/1", value)
}

/// Returns what an observer receives: the leader, and then whatever follows a proclamation made after the revocation.
async fn responses(program: &Path, dir: &Path) -> (String, Option<String>) {
    let cluster = Cluster::launch(program, dir, 1, &["--bcrypt-cost=4"]);
    let open = Caller::to(&cluster.client_urls()[0]).await;
    let mut calls = accounts("root", "u", vec![grant("r", Read, "e/", "e0")]);
    calls.push(Call::Auth(Enable));
    for call in calls {
        assert!(open.call(call).await.contains("header"));
    }
    let root = open.as_user("root", "root").await;
    let user = open.as_user("u", "u").await;
    root.call(proclaimed("first")).await;
    let mut election = ElectionClient::new(user.channel.clone());
    let request = user.request(LeaderRequest { name: b("e") });
    let mut observer = election.observe(request).await.unwrap().into_inner();
    let first = tokio::time::timeout(TIMEOUT, observer.message()).await.unwrap();
    let first = first.unwrap().unwrap().kv.unwrap().value;
    assert!(root.call(revoke("r", "e/", "e0")).await.contains("header"));
    root.call(proclaimed("secret")).await;
    let next = tokio::time::timeout(Duration::from_secs(5), observer.message()).await.ok();
    let next = next.map(|next| match next {
        Ok(Some(answer)) => String::from_utf8_lossy(&answer.kv.unwrap().value).into_owned(),
        Ok(None) => "the end".to_owned(),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    });
    (String::from_utf8_lossy(&first).into_owned(), next)
}

/// etcd keeps sending to an observer whose permission was revoked, unless the observer's watch was still being opened.
/// Quorate ends the stream with etcd's usual error, and sends nothing that was written after the revocation.
#[tokio::test]
async fn an_observer_ends_when_its_permission_is_revoked() {
    let dir = tempfile::tempdir().unwrap();
    let quorate = programs::server();
    let our = responses(quorate, &dir.path().join("ours")).await;
    let their = responses(&reference(Version::V3_7_4, "etcd"), &dir.path().join("etcd")).await;
    println!("etcd: {their:?}");
    assert_eq!(our.0, "first");
    assert_eq!(our.1.as_deref(), Some("Unknown: election: observe closed early"));
    assert_eq!(their.0, "first");
    assert!(matches!(their.1.as_deref(), Some("secret" | "the end")), "{their:?}");
}

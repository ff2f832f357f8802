//! Authentication stays enforced across crashes, snapshots and leader changes.

use super::fixture::{Caller, Fixture, TIMEOUT, permission};
use crate::support::requests::range;
use quorate_proto::authpb::permission::Type::Readwrite;
use quorate_proto::etcdserverpb as pb;
use std::time::{Duration, Instant};
use testbed::programs;
use testbed::wait::{require, until};

async fn auth_revision(caller: &Caller) -> (bool, u64) {
    let request = caller.request(pb::AuthStatusRequest {});
    let status = caller.auth().auth_status(request).await.unwrap().into_inner();
    (status.enabled, status.auth_revision)
}

/// Checks alice's permissions, and that anonymous requests are rejected.
async fn check_permissions(anonymous: &Caller) {
    let refused = anonymous.put("a", "x").await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: user name is empty");
    let alice = anonymous.as_user("alice", "alice").await;
    alice.put("a", "x").await.unwrap();
    let refused = alice.get("secret").await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: permission denied");
}

/// A member is killed right after authentication is enabled, before the change is flushed. It restarts with the same users,
/// permissions and auth revision.
#[tokio::test]
async fn auth_survives_a_kill_right_after_it_is_enabled() {
    let mut fixture = Fixture::start(programs::server(), 1, &[]);
    fixture.with_alice(&[permission(Readwrite, "a", "")]).await;
    for _ in 0..3 {
        let before = auth_revision(&fixture.anonymous()).await;
        assert!(before.0);
        let process = &mut fixture.cluster.members[0].process;
        process.kill().unwrap();
        process.start_and_wait(TIMEOUT).unwrap();
        assert_eq!(auth_revision(&fixture.anonymous()).await, before);
        check_permissions(&fixture.anonymous()).await;
        let root = fixture.anonymous().as_user("root", "root").await;
        root.auth().auth_disable(root.request(pb::AuthDisableRequest {})).await.unwrap();
        fixture.anonymous().auth().auth_enable(pb::AuthEnableRequest {}).await.unwrap();
    }
}

/// A member that was down while authentication was enabled catches up by snapshot. Until the snapshot is installed, the
/// member serves only its old state. Afterwards it rejects anonymous reads.
#[tokio::test]
async fn permissions_arrive_with_a_snapshot() {
    // The log is trimmed only as far as the database is committed.
    let flags = [
        "--snapshot-count=20",
        "--experimental-snapshot-catchup-entries=5",
        "--backend-batch-limit=10",
    ];
    let mut fixture = Fixture::start(programs::server(), 3, &flags);
    fixture.cluster.members[2].process.kill().unwrap();
    // A write that is relayed to a killed leader times out. A linearizable read waits for the next leader.
    fixture.anonymous().get("any").await.unwrap();
    let (root, _) = fixture.with_alice(&[permission(Readwrite, "a", "")]).await;
    // Until the leader has purged its log, the member would catch up from it.
    let deadline = Instant::now() + TIMEOUT;
    while !fixture
        .cluster
        .members
        .iter()
        .any(|member| member.process.log_text().contains("no longer keeping the log"))
    {
        assert!(Instant::now() < deadline, "the leader never purged its log");
        root.put("filler", "x").await.unwrap();
    }
    // The purge waits until the leader's pending attempt to reach the member has failed.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let process = &mut fixture.cluster.members[2].process;
    process.start_and_wait(TIMEOUT).unwrap();
    let late = fixture.anonymous_at(2);
    let local = pb::RangeRequest { serializable: true, ..range("secret", "") };
    until("the member to enable authentication", TIMEOUT, async || {
        match late.kv().range(late.request(local.clone())).await {
            Err(status) => {
                require(status.message() == "etcdserver: user name is empty", status.to_string())
            }
            Ok(answer) => {
                let kvs = answer.into_inner().kvs;
                assert!(kvs.is_empty(), "served data before it had the permissions");
                Err("an anonymous read succeeds".to_owned())
            }
        }
    })
    .await;
    check_permissions(&late).await;
    assert_eq!(auth_revision(&late).await, auth_revision(&root).await);
    let process = &fixture.cluster.members[2].process;
    until("a snapshot", TIMEOUT, async || process.has_logged("applied snapshot")).await;
}

/// A simple token stays valid after a leader change, unless its user was deleted.
#[tokio::test]
async fn tokens_outlive_their_leader() {
    let mut fixture = Fixture::start(programs::server(), 3, &[]);
    let (root, alice) = fixture.with_alice(&[permission(Readwrite, "a", "")]).await;
    root.add_user("mallory").await;
    root.grant_role("mallory", "r").await;
    let mallory = fixture.anonymous().as_user("mallory", "mallory").await;
    let delete = pb::AuthUserDeleteRequest { name: "mallory".into() };
    root.auth().user_delete(root.request(delete)).await.unwrap();
    let status = root.maintenance().status(root.request(pb::StatusRequest {})).await.unwrap();
    let leader = status.into_inner().leader;
    let mut others = Vec::new();
    for member in 0..3 {
        let there = Caller { token: root.token.clone(), ..fixture.anonymous_at(member) };
        let status = there.maintenance().status(there.request(pb::StatusRequest {})).await.unwrap();
        if status.into_inner().header.unwrap().member_id == leader {
            fixture.cluster.members[member].process.kill().unwrap();
        } else {
            others.push(fixture.anonymous_at(member));
        }
    }
    assert_eq!(others.len(), 2);
    for anonymous in others {
        let alice = Caller { token: alice.token.clone(), ..anonymous.clone() };
        let start = Instant::now();
        while let Err(status) = alice.put("a", "x").await {
            let text = status.message();
            assert!(!text.contains("token") && start.elapsed() < TIMEOUT, "{text}");
        }
        let mallory = Caller { token: mallory.token.clone(), ..anonymous };
        let refused = mallory.put("a", "x").await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: invalid auth token");
    }
}

//! Provokes every error that etcd's clients know, on Quorate and etcd 3.7.4, and compares codes and messages. Errors that cannot
//! be provoked are listed with the reason.

use super::fixture::{Caller, POLLING, TIMEOUT, configure_member, until_logged};
use crate::support::requests::{always, b, put, range};
use quorate_proto::authpb::{Permission, UserAddOptions};
use quorate_proto::errors::EtcdError as E;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use std::path::{Path, PathBuf};
use testbed::wait::until;
use testbed::{Cluster, Version, programs, reference};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// Errors of etcd's table that a client cannot trigger reliably.
const UNPROVOKABLE: &[(E, &str)] = &[
    (E::WatchCanceled, "sent only to a client that has closed its own stream"),
    (E::MemberExists, "IDs hash the URLs and the time; duplicate URLs are rejected first"),
    (E::ClusterIdMismatch, "used only between members; clients send no cluster ID"),
    (E::TooManyRequests, "5000 entries must be waiting to be applied, which depends on timing"),
    (E::RevisionOfAuthStoreIsOld, "permissions must change between check and apply"),
    (E::LeaderChanged, "the leader must change while a read index is under way"),
    (E::NotCapable, "the cluster version must be older than the feature; 3.7 supports all"),
    (E::Stopped, "a request must arrive just as the member stops"),
    (E::TimeoutDueToLeaderFail, "the leader must die within two election timeouts of the request"),
    (E::TimeoutDueToConnectionLost, "the connections must be lost while the request is in flight"),
    (E::TimeoutWaitAppliedIndex, "the leader's apply must lag by a second"),
    (E::ClusterVersionUnavailable, "occurs only in a new cluster's first seconds"),
    (E::NoInflightDowngrade, "logged only; the call succeeds"),
    (E::RequestCanceled, "returned by etcd's own client library"),
    (E::DeadlineExceeded, "returned by the client's gRPC library at its deadline"),
];

/// Each expected error with the actual response.
type Outcomes = Vec<(E, String)>;

fn outcome<T>(expected: E, answer: Result<T, Status>) -> (E, String) {
    match answer {
        Ok(_) => (expected, "no error".to_owned()),
        Err(status) => (expected, format!("{:?}: {}", status.code(), status.message())),
    }
}

fn puts(keys: impl IntoIterator<Item = String>) -> pb::TxnRequest {
    always(keys.into_iter().map(|key| Op::RequestPut(put(&key, "v"))).collect())
}

async fn keys(on: &Caller) -> Outcomes {
    let mut kv = on.kv();
    let mut outcomes = Vec::new();
    outcomes.push(outcome(E::EmptyKey, kv.range(range("", "")).await));
    let missing = pb::PutRequest { ignore_value: true, ..put("missing", "") };
    outcomes.push(outcome(E::KeyNotFound, kv.put(missing).await));
    let with_value = pb::PutRequest { ignore_value: true, ..put("k", "v") };
    outcomes.push(outcome(E::ValueProvided, kv.put(with_value).await));
    let with_lease = pb::PutRequest { ignore_lease: true, lease: 5, ..put("k", "v") };
    outcomes.push(outcome(E::LeaseProvided, kv.put(with_lease).await));
    let many = puts((0..129).map(|n| n.to_string()));
    outcomes.push(outcome(E::TooManyOps, kv.txn(many).await));
    let twice = puts(["a".to_owned(), "a".to_owned()]);
    outcomes.push(outcome(E::DuplicateKey, kv.txn(twice).await));
    let mut old = Request::new(range("k", ""));
    let version = MetadataValue::try_from(&b"\xff\xfe"[..]).unwrap();
    old.metadata_mut().insert("client-api-version", version);
    outcomes.push(outcome(E::InvalidClientApiVersion, kv.range(old).await));
    let sorted = pb::RangeRequest { sort_order: 9, ..range("k", "") };
    outcomes.push(outcome(E::InvalidSortOption, kv.range(sorted).await));
    for _ in 0..5 {
        kv.put(put("k", "v")).await.unwrap();
    }
    kv.compact(pb::CompactionRequest { revision: 4, physical: true }).await.unwrap();
    let past = pb::RangeRequest { revision: 2, ..range("k", "") };
    outcomes.push(outcome(E::Compacted, kv.range(past).await));
    let future = pb::RangeRequest { revision: 9999, ..range("k", "") };
    outcomes.push(outcome(E::FutureRevision, kv.range(future).await));
    let large = pb::PutRequest { value: vec![b'x'; 1_600_000].into(), ..put("k", "v") };
    outcomes.push(outcome(E::RequestTooLarge, kv.put(large).await));
    let leased = pb::PutRequest { lease: 999, ..put("k", "v") };
    outcomes.push(outcome(E::LeaseNotFound, kv.put(leased).await));
    let mut lease = on.lease();
    let grant = |id, ttl| pb::LeaseGrantRequest { id, ttl };
    lease.lease_grant(grant(7, 100)).await.unwrap();
    outcomes.push(outcome(E::LeaseExists, lease.lease_grant(grant(7, 100)).await));
    outcomes.push(outcome(E::LeaseTtlTooLarge, lease.lease_grant(grant(8, 9_000_000_001)).await));
    outcomes
}

async fn maintenance_errors(on: &Caller) -> Outcomes {
    let mut outcomes = Vec::new();
    let mut maintenance = on.maintenance();
    let alarm = |action, alarm| pb::AlarmRequest { action, member_id: 77, alarm };
    for (kind, error) in [(1, E::NoSpace), (2, E::CorruptCluster)] {
        maintenance.alarm(alarm(1, kind)).await.unwrap();
        outcomes.push(outcome(error, on.kv().put(put("k", "v")).await));
        maintenance.alarm(alarm(2, kind)).await.unwrap();
    }
    let to = |target_id| pb::MoveLeaderRequest { target_id };
    outcomes.push(outcome(E::BadLeaderTransferee, maintenance.move_leader(to(99)).await));
    until("the cluster version", POLLING, async || {
        let version = pb::DowngradeRequest { action: 0, version: "3.6".to_owned() };
        on.maintenance().downgrade(version).await
    })
    .await;
    for (action, version, error) in [
        (0, "x", E::WrongDowngradeTargetVersionFormat),
        (0, "3.1", E::InvalidDowngradeTargetVersion),
        (1, "3.6", E::DowngradeInProgress),
        (1, "3.6", E::DowngradeInProgress),
    ] {
        let request = pb::DowngradeRequest { action, version: version.to_owned() };
        outcomes.push(outcome(error, maintenance.downgrade(request).await));
    }
    outcomes
}

async fn members(on: &Caller) -> Outcomes {
    let mut outcomes = Vec::new();
    let mut cluster = on.cluster();
    let first = on.members(true).await.remove(0);
    let add = |url: &str, is_learner| pb::MemberAddRequest {
        peer_ur_ls: vec![url.to_owned()],
        is_learner,
    };
    let remove = |id| pb::MemberRemoveRequest { id };
    let promote = |id| pb::MemberPromoteRequest { id };
    outcomes.push(outcome(E::MemberBadUrls, cluster.member_add(add("x", false)).await));
    let taken = add(&first.peer_ur_ls[0], false);
    outcomes.push(outcome(E::PeerUrlExists, cluster.member_add(taken).await));
    outcomes.push(outcome(E::MemberNotFound, cluster.member_remove(remove(99)).await));
    let last = remove(first.id);
    outcomes.push(outcome(E::MemberNotEnoughStarted, cluster.member_remove(last).await));
    outcomes.push(outcome(E::MemberNotLearner, cluster.member_promote(promote(first.id)).await));
    let learner = cluster.member_add(add("http://127.0.0.1:9", true)).await.unwrap();
    let id = learner.into_inner().member.unwrap().id;
    outcomes.push(outcome(E::LearnerNotReady, cluster.member_promote(promote(id)).await));
    let second = cluster.member_add(add("http://127.0.0.1:10", true)).await;
    outcomes.push(outcome(E::TooManyLearners, second));
    cluster.member_remove(remove(id)).await.unwrap();
    outcomes
}

async fn learner(on: &Caller, program: &Path, dir: &Path) -> Outcomes {
    let first = on.members(true).await.remove(0);
    let second = configure_member(program, dir, "learner", &[]);
    on.add_learner(&second.peer_url).await;
    let initial = format!("{}={},learner={}", first.name, first.peer_ur_ls[0], second.peer_url);
    let mut second = second.joining(&initial);
    second.process.start_and_wait(TIMEOUT).unwrap();
    let learner = Caller::to(&second.client_url).await;
    let serializable = pb::RangeRequest { serializable: true, ..range("k", "") };
    let health = tonic_health::pb::HealthCheckRequest::default();
    let mut doctor = tonic_health::pb::health_client::HealthClient::new(learner.channel.clone());
    let list = pb::MemberListRequest { linearizable: false };
    let error = E::NotSupportedForLearner;
    vec![
        outcome(error, learner.kv().put(put("k", "v")).await),
        outcome(error, learner.kv().range(range("k", "")).await),
        outcome(error, learner.kv().range(serializable.clone()).await),
        outcome(error, learner.kv().range_stream(serializable).await),
        outcome(error, learner.maintenance().status(pb::StatusRequest {}).await),
        outcome(error, learner.maintenance().hash_kv(pb::HashKvRequest { revision: 0 }).await),
        outcome(error, learner.maintenance().snapshot(pb::SnapshotRequest {}).await),
        outcome(error, learner.cluster().member_list(list).await),
        outcome(error, doctor.check(health).await),
    ]
}

fn user(name: &str) -> pb::AuthUserAddRequest {
    let options = Some(UserAddOptions { no_password: false });
    pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: "p".to_owned(),
        options,
        ..Default::default()
    }
}

fn role(name: &str) -> pb::AuthRoleAddRequest {
    pb::AuthRoleAddRequest { name: name.to_owned() }
}

fn grant(user: &str, role: &str) -> pb::AuthUserGrantRoleRequest {
    pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() }
}

async fn permission_errors(on: &Caller) -> Outcomes {
    let mut outcomes = Vec::new();
    let mut auth = on.auth();
    let enable = pb::AuthEnableRequest {};
    outcomes.push(outcome(E::AuthenticationIsNotEnabled, on.login("root", "p").await));
    outcomes.push(outcome(E::RootUserDoesNotExist, auth.auth_enable(enable).await));
    auth.user_add(user("root")).await.unwrap();
    outcomes.push(outcome(E::RootUserDoesNotHaveRootRole, auth.auth_enable(enable).await));
    outcomes.push(outcome(E::UserNameAlreadyExists, auth.user_add(user("root")).await));
    outcomes.push(outcome(E::UserNameIsEmpty, auth.user_add(user("")).await));
    let unknown = pb::AuthUserGetRequest { name: "nobody".to_owned() };
    outcomes.push(outcome(E::UserNameNotFound, auth.user_get(unknown).await));
    auth.role_add(role("r")).await.unwrap();
    outcomes.push(outcome(E::RoleNameAlreadyExists, auth.role_add(role("r")).await));
    outcomes.push(outcome(E::RoleNameIsEmpty, auth.role_add(role("")).await));
    let unknown = pb::AuthRoleGetRequest { role: "none".to_owned() };
    outcomes.push(outcome(E::RoleNameNotFound, auth.role_get(unknown).await));
    let bare = pb::AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm: None };
    outcomes.push(outcome(E::PermissionNotGiven, auth.role_grant_permission(bare).await));
    let revoke = pb::AuthUserRevokeRoleRequest { name: "root".to_owned(), role: "r".to_owned() };
    outcomes.push(outcome(E::RoleIsNotGrantedToTheUser, auth.user_revoke_role(revoke).await));
    let revoke =
        pb::AuthRoleRevokePermissionRequest { role: "r".to_owned(), key: b("k"), range_end: b("") };
    let revoked = auth.role_revoke_permission(revoke).await;
    outcomes.push(outcome(E::PermissionIsNotGrantedToTheRole, revoked));
    auth.role_add(role("root")).await.unwrap();
    auth.user_grant_role(grant("root", "root")).await.unwrap();
    auth.user_add(user("u")).await.unwrap();
    auth.user_grant_role(grant("u", "r")).await.unwrap();
    let perm = Some(Permission { perm_type: 0, key: b("k"), range_end: b("") });
    let read = pb::AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm };
    auth.role_grant_permission(read).await.unwrap();
    auth.auth_enable(enable).await.unwrap();
    outcomes.push(outcome(E::AuthFailed, on.login("u", "wrong").await));
    let reader = on.as_user("u", "p").await;
    outcomes.push(outcome(E::PermissionDenied, reader.put("k", "v").await));
    outcomes.push(outcome(E::InvalidAuthToken, on.with_token("nonsense.1").put("k", "v").await));
    let root = on.as_user("root", "p").await;
    let delete = root.request(pb::AuthUserDeleteRequest { name: "root".to_owned() });
    outcomes.push(outcome(E::InvalidAuthManagement, auth.user_delete(delete).await));
    outcomes
}

/// Kills one of three members, and then a second.
async fn quorum(program: &Path, dir: &Path) -> Outcomes {
    let mut cluster = Cluster::launch(program, dir, 3, &[]);
    let urls = cluster.client_urls();
    let mut outcomes = Vec::new();
    let mut following = Vec::new();
    for (n, url) in urls.iter().enumerate() {
        let status = Caller::to(url).await.status().await;
        if status.leader != status.header.unwrap().member_id {
            following.push((n, Caller::to(url).await));
        }
    }
    let (survivor, dying) = (&following[0].1, following[1].0);
    let leading = 3 - following[0].0 - dying;
    let to = pb::MoveLeaderRequest { target_id: 99 };
    outcomes.push(outcome(E::NotLeader, survivor.maintenance().move_leader(to).await));
    // If the members have been connected for five seconds, the addition is accepted until the leader notices the kill.
    until_logged(&cluster.members[leading].process, "peer became active", 2).await;
    cluster.members[dying].process.kill().unwrap();
    until_logged(&cluster.members[leading].process, "peer became inactive", 1).await;
    let leader = Caller::to(&urls[leading]).await;
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec!["http://127.0.0.1:9".to_owned()],
        is_learner: false,
    };
    outcomes.push(outcome(E::UnhealthyCluster, leader.cluster().member_add(add).await));
    cluster.members[leading].process.kill().unwrap();
    until("the end of leadership", POLLING, async || survivor.status().await.leader == 0).await;
    let mut led = Request::new(pb::StatusRequest {});
    led.metadata_mut().insert("hasleader", "true".parse().unwrap());
    outcomes.push(outcome(E::NoLeader, survivor.maintenance().status(led).await));
    // Wait until the timeout is no longer attributed to the leader's failure.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    let list = pb::MemberListRequest { linearizable: true };
    outcomes.push(outcome(E::Timeout, survivor.cluster().member_list(list).await));
    outcomes
}

async fn all(program: PathBuf, dir: PathBuf) -> Outcomes {
    let cluster = Cluster::launch(&program, &dir.join("one"), 1, &[]);
    let on = Caller::to(&cluster.client_urls()[0]).await;
    let mut outcomes = keys(&on).await;
    outcomes.extend(members(&on).await);
    outcomes.extend(maintenance_errors(&on).await);
    let second = Cluster::launch(&program, &dir.join("other"), 1, &[]);
    let other = Caller::to(&second.client_urls()[0]).await;
    outcomes.extend(learner(&other, &program, &dir.join("learner")).await);
    outcomes.extend(permission_errors(&on).await);
    drop((cluster, second));
    outcomes.extend(quorum(&program, &dir.join("three")).await);
    outcomes
}

/// Every error in etcd's table either matches etcd's or is listed as impossible to provoke.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_error_equals_etcds() {
    let dir = tempfile::tempdir().unwrap();
    let quorate = all(PathBuf::from(programs::server()), dir.path().join("quorate"));
    let etcd = all(reference(Version::V3_7_4, "etcd"), dir.path().join("etcd"));
    let (our, their) = tokio::join!(quorate, etcd);
    assert_eq!(our.len(), their.len());
    let mut wrong = Vec::new();
    for ((error, our), (_, their)) in our.iter().zip(&their) {
        if our != their {
            wrong.push(format!("{error:?}\n  etcd:    {their}\n  quorate: {our}"));
        }
    }
    for error in E::ALL {
        let ends = |(_, outcomes): &&(E, String)| {
            outcomes.split_once(": ").is_some_and(|(_, text)| text == error.text())
        };
        let is_seen = our.iter().any(|outcomes| ends(&outcomes));
        let is_out_of_reach = UNPROVOKABLE.iter().any(|(known, _)| known == error);
        if is_seen == is_out_of_reach {
            wrong.push(format!(
                "{error:?}: provoked {is_seen}, listed as unprovokable {is_out_of_reach}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
    println!("{} responses are equal, {} errors cannot be provoked", our.len(), UNPROVOKABLE.len());
}

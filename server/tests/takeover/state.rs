//! What a migration keeps besides keys: leases, users and roles with authentication enabled, alarms, member names, a separate
//! WAL directory, and a database received from a leader.

use std::fs;

use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::{AuthDisableRequest, AuthEnableRequest, MemberListRequest};
use testbed::wait::until;
use testbed::{Version, programs, reference};

use super::content::{alarm, alarms, fill, leased_keys, save, write_more};
use super::fixture::{Fixture, READY_MAX};
use super::load::Load;
use super::query;
use super::single_node::SingleNode;
use crate::support::caller::Caller;
use crate::support::requests;

/// Migrates a single member that has every kind of data and a separate WAL directory.
async fn migrate_full_state(version: Version) {
    let mut node = SingleNode::new();
    let wal = node.dir.path().join("elsewhere").join("wal");
    fs::create_dir(wal.parent().unwrap()).unwrap();
    node.flags.push(format!("--wal-dir={}", wal.display()));
    let mut etcd = node.start(&reference(version, "etcd"));
    fill(&node.url).await;
    alarm(&node.url, AlarmAction::Activate, 0x77).await;
    let state = node.state().await;
    let etcd_status = query::status(&node.url).await.unwrap();
    let before = save(&node.url, &node.dir.path().join("before")).await;
    let anonymous = Caller::over(query::channel(&node.url, READY_MAX));
    anonymous.auth().auth_enable(AuthEnableRequest {}).await.unwrap();
    // etcd 3.5.1 can acknowledge a write before it logs it. A linearizable read waits for that before it checks the login.
    query::get(&node.url, "k1", false, READY_MAX).await.unwrap_err();
    etcd.kill().unwrap();

    let _quorate = node.start(programs::server());
    // Requests still need a login, with the password that etcd hashed.
    let mut kv = query::kv(&node.url, READY_MAX);
    kv.put(requests::put("k1", "nobody's")).await.unwrap_err();
    anonymous.login("root", "wrong").await.unwrap_err();
    let root = anonymous.as_user("root", "secret").await;
    root.auth().auth_disable(root.request(AuthDisableRequest {})).await.unwrap();

    assert_eq!(node.state().await, state, "{}", version.name());
    assert_eq!(alarms(&node.url).await, [0x77]);
    assert_eq!(leased_keys(&node.url).await, ["leased"]);
    let quorate_status = query::status(&node.url).await.unwrap();
    assert_eq!(quorate_status.header.unwrap().member_id, etcd_status.header.unwrap().member_id);
    // The term increases, as after any restart.
    assert!(
        quorate_status.raft_term > etcd_status.raft_term,
        "term {} after {}",
        quorate_status.raft_term,
        etcd_status.raft_term
    );
    assert!(
        quorate_status.raft_index > etcd_status.raft_index,
        "{} after {}",
        quorate_status.raft_index,
        etcd_status.raft_index
    );
    let after = save(&node.url, &node.dir.path().join("after")).await;
    for bucket in ["alarm", "authRoles", "authUsers", "lease"] {
        let [a, b] =
            [&before, &after].map(|f| super::content::rows(&f.database().unwrap(), bucket));
        assert_eq!(a, b, "{} {bucket}", version.name());
    }
    let kept = fs::read_dir(wal.parent().unwrap()).unwrap();
    let names = kept.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.filter(|name| name.starts_with("wal.etcd-")).count(), 1);
    alarm(&node.url, AlarmAction::Deactivate, 0x77).await;
    write_more(&node.url, 20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_of_3_7_is_kept() {
    migrate_full_state(Version::V3_7_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_of_3_5_is_kept() {
    migrate_full_state(Version::V3_5_1).await;
}

/// 3.4 stores alarms and members in the same rows as later releases.
#[tokio::test(flavor = "multi_thread")]
async fn everything_of_3_4_is_kept() {
    migrate_full_state(Version::V3_4_23).await;
}

/// A member that received a snapshot has a WAL that does not start at the first entry. Its membership comes from the `.snap` file.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_wal_that_starts_at_a_snapshot_is_migrated() {
    let mut fixture =
        Fixture::start(Version::V3_7_4, &["--snapshot-count=50", "--snapshot-catchup-entries=5"]);
    let identity = fixture.identity().await;
    let load = Load::start(&fixture.urls, "load", None).await;
    fixture.cluster.kill(&[2]);
    load.more(400).await;
    fixture.cluster.start_again(&[2]);
    let process = &fixture.cluster.members[2].process;
    until("a snapshot", READY_MAX, async || process.has_logged("applied snapshot")).await;
    load.more(50).await;
    fixture.cluster.kill(&[0, 1, 2]);
    fixture.switch_to_quorate();
    assert_eq!(fixture.identity().await, identity);
    load.more(50).await;
    let puts = load.stop().await;
    query::members_agree(&fixture.urls).await;
    for url in &fixture.urls {
        super::load::assert_all_present(url, &puts).await;
        let mut cluster = ClusterClient::new(query::channel(url, READY_MAX));
        let members = cluster.member_list(MemberListRequest::default()).await.unwrap();
        let members = members.into_inner().members;
        let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        assert_eq!(members.len(), 3);
        assert!(members.iter().all(|member| fixture.urls.contains(&member.client_ur_ls[0])));
        for name in ["m1", "m2", "m3"] {
            assert!(names.contains(&name), "{names:?}");
        }
    }
}

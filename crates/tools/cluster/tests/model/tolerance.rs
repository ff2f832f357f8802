//! A voter that looks alive but cannot acknowledge writes adds no fault tolerance, and no plan relies on it.

use std::time::Duration;

use quorate_client::{Client, Config};
use quorate_cluster::plan::{Operation, plan};
use quorate_observe::{ClusterSnapshot, Collector, MemberState};
use testbed::free_port;
use testbed::temporary::Setup;

use crate::forwarder::{ForwardMode, Forwarder, behind_proxies};
use crate::liveness::servers;
use crate::{PROBE_TIMEOUT, is_healthy, named, put, rules, start, until_healthy, wait_for, watch};

/// The indexes of the leader and of the two followers.
fn roles(snapshot: &ClusterSnapshot) -> (usize, [usize; 2]) {
    let leader = snapshot.leader_member().expect("a leader").id;
    let at = snapshot.members.iter().position(|member| member.id == leader).expect("a member");
    (at, [(at + 1) % 3, (at + 2) % 3])
}

fn is_removal_blocked(snapshot: &ClusterSnapshot, at: usize) -> bool {
    plan(snapshot, &Operation::Remove { member: snapshot.members[at].id }).is_blocked()
}

/// The follower responds to clients, but receives no entries, like one that waits for a snapshot. Only Quorate can be
/// cut off at its peer URL, because an etcd follower opens the replication stream itself.
#[tokio::test]
#[ignore = "long"]
async fn a_follower_without_the_log_is_not_relied_on() {
    let [_, server] = servers();
    // After about two election timeouts, the leader uses the follower's tunnel. It must count as stalled before that.
    let mut cluster = start(&server, 3, &["--election-timeout=4000"]);
    let collector = watch(cluster.endpoints());
    let snapshot = until_healthy(&collector).await;
    let (leader, [behind, healthy]) = roles(&snapshot);
    let client = Client::connect(Config::new([cluster.endpoint(leader)])).await.expect("a client");
    let member = &snapshot.members[behind];
    let link =
        Forwarder::open(free_port(), member.peer_urls[0].trim_start_matches("http://")).await;
    client.cluster().member_update(member.id.0, vec![link.endpoint()]).await.expect("an update");
    // The leader uses the new URL for its next connection.
    cluster.kill(behind);
    wait_for(&collector, "the kill", |snapshot| !is_healthy(snapshot)).await;
    cluster.start_member(behind);
    wait_for(&collector, "the restart", |snapshot| {
        is_healthy(snapshot) && !is_removal_blocked(snapshot, healthy)
    })
    .await;
    link.set(ForwardMode::Silent);
    tokio::task::yield_now().await;
    put(&client, "missed".into()).await;
    let once = Collector::poll_once(Config::new(cluster.endpoints()), PROBE_TIMEOUT).await;
    assert!(is_removal_blocked(&once, healthy), "{once:#?}");
    assert!(!is_removal_blocked(&once, behind), "{once:#?}");
    wait_for(&collector, "no fault tolerance", |snapshot| {
        snapshot.fault_tolerance() == Some(0) && rules(snapshot).contains(&"quorum")
    })
    .await;
}

/// The proxy accepts each connection and then closes it.
#[tokio::test]
async fn a_dead_member_behind_a_proxy_is_not_alive() {
    for server in servers() {
        let (mut cluster, proxies) =
            behind_proxies(&Setup { server, n_members: 3, flags: vec![] }).await;
        let collector = watch(proxies.iter().map(Forwarder::endpoint).collect());
        let snapshot = until_healthy(&collector).await;
        let (_, [dead, healthy]) = roles(&snapshot);
        cluster.kill(dead);
        let snapshot = wait_for(&collector, "a lost member", |snapshot| {
            matches!(snapshot.members[dead].state, MemberState::Lost { .. })
        })
        .await;
        assert_eq!(snapshot.fault_tolerance(), Some(0));
        assert!(is_removal_blocked(&snapshot, healthy));
    }
}

/// A member in a crash loop refuses our connections although its peers hear from it. So does a healthy one behind a
/// firewall, which is why a member counts again once the contact has lasted.
#[tokio::test]
#[ignore = "long"]
async fn a_member_that_just_restarted_is_not_relied_on() {
    for server in servers() {
        let (mut cluster, mut proxies) =
            behind_proxies(&Setup { server, n_members: 3, flags: vec![] }).await;
        let collector = watch(proxies.iter().map(Forwarder::endpoint).collect());
        let snapshot = until_healthy(&collector).await;
        let (_, [restarted, healthy]) = roles(&snapshot);
        let name = &snapshot.members[restarted].name;
        drop(proxies.remove(restarted));
        cluster.kill(restarted);
        wait_for(&collector, "a dead member", |snapshot| named(snapshot, name).state.is_gone())
            .await;
        cluster.start_member(restarted);
        let snapshot = wait_for(&collector, "a member that is not ready", |snapshot| {
            matches!(named(snapshot, name).state, MemberState::NotReady { .. })
        })
        .await;
        assert!(is_removal_blocked(&snapshot, healthy));
        wait_for(&collector, "lasting contact", |snapshot| snapshot.reachability().votes().up == 3)
            .await;
    }
}

/// A proposal that stayed pending would make an idle leader look stalled.
#[tokio::test]
#[ignore = "long"]
async fn an_abandoned_write_is_not_pending() {
    for server in servers() {
        let cluster = start(&server, 3, &[]);
        let collector = watch(cluster.endpoints());
        let snapshot = until_healthy(&collector).await;
        let (leader, followers) = roles(&snapshot);
        let client =
            Client::connect(Config::new([cluster.endpoint(leader)])).await.expect("a client");
        let pending = |snapshot: &ClusterSnapshot| {
            snapshot.members.get(leader)?.load.known()?.pending_proposals
        };
        followers.iter().for_each(|at| cluster.pause(*at));
        let write = tokio::time::timeout(Duration::from_secs(1), put(&client, "k".into()));
        assert!(write.await.is_err(), "the write has no quorum");
        followers.iter().for_each(|at| cluster.resume(*at));
        let later = watch(cluster.endpoints());
        wait_for(&later, "no pending proposal", |snapshot| pending(snapshot) == Some(0.0)).await;
    }
}

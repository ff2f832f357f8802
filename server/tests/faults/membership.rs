//! Membership changes combined with crashes, pauses and each other.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::{
    MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
};
use rustix::process::Signal;
use testbed::free_url;
use testbed::wait::until;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::disk::Component;
use super::fixture::{Fixture, READY_MAX, STABLE_LEADER, TIMEOUT};
use super::pause::put;
use super::{query, rpc};
use crate::support::requests;

/// Disables the strict check, which rejects changes until all members have been connected for five seconds.
const FLAGS: &[&str] = &["--strict-reconfig-check=false"];

/// The member ids that one member has applied.
async fn member_ids(url: &str) -> Vec<u64> {
    let list = rpc::cluster(url).member_list(MemberListRequest { linearizable: false }).await;
    list.unwrap().into_inner().members.iter().map(|member| member.id).collect()
}

async fn peer_urls(url: &str, id: u64) -> Vec<String> {
    let list = rpc::cluster(url).member_list(MemberListRequest { linearizable: false }).await;
    let mut members = list.unwrap().into_inner().members.into_iter();
    members.find(|member| member.id == id).unwrap().peer_ur_ls
}

/// Adds a learner through the leader, starts it and waits until it has caught up. Returns its index and id.
async fn start_learner(fixture: &mut Fixture, leader: usize, flags: &[&str]) -> (usize, u64) {
    let added = rpc::add_member(&fixture.urls[leader], true).await;
    let id = added.member.as_ref().unwrap().id;
    // The new member compares its flags with the member list of any peer.
    for url in &fixture.urls {
        let is_listed = async || member_ids(url).await.contains(&id).then_some(());
        until("the learner to be listed", TIMEOUT, is_listed).await;
    }
    let n = fixture.join(&added, flags);
    fixture.cluster.members[n].process.wait_ready(READY_MAX).unwrap();
    put(&fixture.urls[leader], "k", "v").await;
    query::same_revision(&fixture.urls, TIMEOUT).await;
    (n, id)
}

/// The leader of a two-member cluster is removed. One voter remains, but it is the other member, so the old
/// leader must not skip the quorum check for reads as a sole voter would. etcd can serve a stale read in this
/// situation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_leader_of_two_serves_no_stale_read() {
    for _ in 0..3 {
        let fixture = Fixture::with_members(2, FLAGS);
        let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
        let url = &fixture.urls[leader];
        put(url, "k", "old").await;
        let channels = join_all((0..8).map(|_| rpc::connect(url))).await;
        let id = rpc::member_id(url).await;
        let survivor = fixture.urls_except(leader);
        let mut observer = ClusterClient::new(rpc::connect(&survivor[0]).await);
        // A member that is shutting down may lose the response to its own removal.
        let _ = rpc::cluster(url).member_remove(MemberRemoveRequest { id }).await;
        // Polls without sleeping: the removed leader steps down within about 100 ms.
        let removal_is_applied = async {
            let request = MemberListRequest { linearizable: false };
            while observer.member_list(request).await.unwrap().get_ref().members.len() > 1 {}
        };
        timeout(TIMEOUT, removal_is_applied).await.expect("the other member applies the removal");
        fixture.process(leader).signal(Signal::STOP).unwrap();
        query::leader(&survivor, TIMEOUT).await;
        put(&survivor[0], "k", "new").await;
        let reads = channels.into_iter().map(|channel| async {
            timeout(rpc::ATTEMPT, KvClient::new(channel).range(requests::range("k", ""))).await
        });
        let resume = async {
            sleep(Duration::from_millis(100)).await;
            fixture.process(leader).signal(Signal::CONT).unwrap();
        };
        let (reads, ()) = tokio::join!(join_all(reads), resume);
        for response in reads.into_iter().flatten().flatten() {
            assert_eq!(response.get_ref().kvs[0].value, "new", "stale linearizable read");
        }
    }
}

/// Adds a third voter to two, and kills one of the two before the third starts.
async fn replace_one_of_two(kills_leader: bool) {
    let mut fixture = Fixture::with_members(2, FLAGS);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let (killed, survivor) = if kills_leader { (leader, 1 - leader) } else { (1 - leader, leader) };
    let added = rpc::add_member(&fixture.urls[leader], false).await;
    let is_listed = async || (member_ids(&fixture.urls[survivor]).await.len() == 3).then_some(());
    until("the new member to be listed", TIMEOUT, is_listed).await;
    fixture.cluster.kill(&[killed]);
    fixture.join(&added, FLAGS);
    let mut kv = query::kv(&fixture.urls[survivor], rpc::ATTEMPT);
    let write = async || kv.put(requests::put("k", "v")).await.ok();
    until("a write with two of three voters running", TIMEOUT, write).await;
    query::members_agree(&fixture.urls_except(killed)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_voter_restores_quorum_after_the_leader_died() {
    replace_one_of_two(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_voter_restores_quorum_after_the_follower_died() {
    replace_one_of_two(false).await;
}

/// Grows a cluster from one member to three, since the second voter is a special case.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promoted_member_can_lead_at_once() {
    let flags = [FLAGS, &[STABLE_LEADER]].concat();
    let mut fixture = Fixture::with_members(1, &flags);
    for _ in 0..2 {
        let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
        let (n, id) = start_learner(&mut fixture, leader, &flags).await;
        let mut client = rpc::cluster(&fixture.urls[leader]);
        let promote = async || client.member_promote(MemberPromoteRequest { id }).await.ok();
        until("the promotion", TIMEOUT, promote).await;
        rpc::move_leader(&fixture.urls[leader], id).await.unwrap();
        assert_eq!(query::leader(&fixture.urls, TIMEOUT).await.0, n);
    }
}

/// etcd loses quorum in this situation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_stays_writable_if_the_second_never_starts() {
    let mut fixture = Fixture::with_members(1, &[]);
    let id = rpc::add_member(&fixture.urls[0], false).await.member.unwrap().id;
    put(&fixture.urls[0], "k", "after the addition").await;
    fixture.cluster.kill(&[0]);
    fixture.cluster.start_again(&[0]);
    put(&fixture.urls[0], "k", "after a restart").await;
    rpc::cluster(&fixture.urls[0]).member_remove(MemberRemoveRequest { id }).await.unwrap();
}

/// Queues the removal of `id` and then `change` behind a slow, unrelated membership change.
///
/// Both pass validation while the member still exists, and `change` is ordered after the removal.
async fn race_with_removal<T>(
    fixture: &Fixture,
    id: u64,
    change: impl Future<Output = Result<T, Status>>,
) {
    let url = &fixture.urls[0];
    let own_id = rpc::member_id(url).await;
    let unrelated = MemberUpdateRequest { id: own_id, peer_ur_ls: peer_urls(url, own_id).await };
    let remove = async || rpc::cluster(url).member_remove(MemberRemoveRequest { id }).await;
    let disk = fixture.disk(0, Component::Wal);
    disk.slow_down(Duration::from_millis(900));
    put(url, "k", "before").await;
    let (_, removal, change) = tokio::join!(
        async { rpc::cluster(url).member_update(unrelated).await },
        sleep(Duration::from_millis(300)).then(|()| remove()),
        sleep(Duration::from_millis(600)).then(|()| change),
    );
    disk.recover();
    // etcd drops a membership change that is proposed while another is pending.
    if removal.is_err() && member_ids(url).await.contains(&id) {
        remove().await.unwrap();
    }
    println!("the concurrent change returned {:?}", change.map(drop));
    assert!(!member_ids(url).await.contains(&id), "the removed member is listed");
}

/// Asserts that the leader does not connect to `peer_url`. The member list does not show raft's own
/// configuration, but the leader connects to every member in that configuration, so a connection would reveal a
/// leftover entry.
async fn assert_not_contacted(peer_url: &str) {
    // Connection attempts that began before the removal may still be under way.
    sleep(Duration::from_secs(1)).await;
    let listener = TcpListener::bind(peer_url.trim_start_matches("http://")).await.unwrap();
    let connection = timeout(Duration::from_secs(3), listener.accept()).await;
    assert!(connection.is_err(), "the leader still connects to the removed member");
}

/// If the member came back as a voter, the cluster would lose quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_does_not_bring_back_a_removed_member() {
    let fixture = Fixture::with_faulty_disks(1, FLAGS);
    let id = rpc::add_member(&fixture.urls[0], true).await.member.unwrap().id;
    let peer_url = free_url();
    let update = MemberUpdateRequest { id, peer_ur_ls: vec![peer_url.clone()] };
    race_with_removal(&fixture, id, rpc::cluster(&fixture.urls[0]).member_update(update)).await;
    let write = query::kv(&fixture.urls[0], TIMEOUT).put(requests::put("k", "after")).await;
    write.expect("the only member must have quorum");
    assert_not_contacted(&peer_url).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_does_not_bring_back_a_removed_member() {
    let mut fixture = Fixture::with_faulty_disks(1, FLAGS);
    let (n, id) = start_learner(&mut fixture, 0, FLAGS).await;
    let mut client = rpc::cluster(&fixture.urls[0]);
    let peer_url = peer_urls(&fixture.urls[0], id).await.remove(0);
    // A learner counts as caught up once it has 90% of the log, so the log must be much longer than the number of
    // entries in flight.
    for _ in 0..50 {
        put(&fixture.urls[0], "k", "v").await;
    }
    race_with_removal(&fixture, id, client.member_promote(MemberPromoteRequest { id })).await;
    fixture.cluster.kill(&[n]);
    let write = query::kv(&fixture.urls[0], TIMEOUT).put(requests::put("k", "after")).await;
    write.expect("the only member must have quorum");
    assert_not_contacted(&peer_url).await;
}

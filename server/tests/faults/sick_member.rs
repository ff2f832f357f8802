//! One member is sick, slow, dead or from another cluster. The others must not suffer, and it must catch up if it can.

use std::time::Duration;

use quorate_proto::etcdserverpb::{MemberAddRequest, RangeRequest};
use testbed::free_url;
use testbed::wait::until;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::disk::Component;
use super::fixture::{Fixture, READY_MAX, STABLE_LEADER, TIMEOUT};
use super::{query, rpc};
use crate::support::requests;

const MIB: usize = 1 << 20;
const SHORT_LOG: [&str; 3] = ["--snapshot-count=8", "--snapshot-catchup-entries=4", "--max-wals=1"];
const RELEASED: &str = "no longer keeping the log for a lagging member; it will need a snapshot";
const SENDING: &str = "sending a snapshot";

async fn put(url: &str, key: &str, bytes: usize) {
    let mut kv = query::kv(url, TIMEOUT);
    let write = async || kv.put(requests::put(key, vec![b'v'; bytes])).await.ok();
    until("a put", READY_MAX, write).await;
}

fn count_logged(fixture: &Fixture, message: &str) -> usize {
    (0..fixture.urls.len()).map(|n| fixture.logged(n, message).len()).sum()
}

fn first_segment(fixture: &Fixture, n: usize) -> std::path::PathBuf {
    let wal = fixture.process(n).log.with_extension("").join("member/wal");
    wal.join("0000000000000000-0000000000000000.wal")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_hung_follower_does_not_stop_the_leader_from_purging() {
    let fixture = Fixture::with_faulty_disks(3, &SHORT_LOG);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let (hung, healthy) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    let disk = fixture.disk(hung, Component::Wal);
    disk.hang();
    assert!(first_segment(&fixture, leader).exists());
    for _ in 0..80 {
        put(&fixture.urls[leader], "large", MIB).await;
    }
    let is_purged = async || {
        put(&fixture.urls[leader], "small", 1).await;
        healthy.iter().all(|n| !first_segment(&fixture, *n).exists()).then_some(())
    };
    until("the purge", 2 * READY_MAX, is_purged).await;

    disk.recover();
    query::same_revision(&fixture.urls, READY_MAX).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_follower_gets_no_snapshot_until_it_returns() {
    let mut fixture = Fixture::start(&[&SHORT_LOG[..], &[STABLE_LEADER]].concat());
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let dead = (leader + 1) % 3;
    fixture.cluster.kill(&[dead]);
    let writer = rpc::keep_writing(&fixture.urls[leader]);
    assert_eq!(fixture.wait_for_log(leader, RELEASED).await["reason"], "it does not respond");
    // Several of the leader's retries.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(count_logged(&fixture, SENDING), 0);

    fixture.cluster.start_again(&[dead]);
    drop(writer);
    query::same_revision(&fixture.urls, READY_MAX).await;
    assert!(count_logged(&fixture, SENDING) > 0);
}

/// Forwards connections from `listener` to `url`, each at `rate` bytes per second.
async fn throttle(listener: TcpListener, url: String, rate: u32) {
    let mut connections = JoinSet::new();
    while let Ok((mut near, _)) = listener.accept().await {
        let Ok(mut far) = TcpStream::connect(url.trim_start_matches("http://")).await else {
            continue;
        };
        connections.spawn(async move {
            let ((mut requests, mut near), (mut responses, mut far)) = (near.split(), far.split());
            let forward = async {
                let mut buffer = vec![0; 32 << 10];
                while let Ok(length @ 1..) = requests.read(&mut buffer).await {
                    far.write_all(&buffer[..length]).await.ok()?;
                    tokio::time::sleep(Duration::from_secs(length as u64) / rate).await;
                }
                Some(())
            };
            tokio::select! {
                _ = forward => {}
                _ = tokio::io::copy(&mut responses, &mut near) => {}
            }
        });
    }
}

/// The snapshot takes far longer than the log's retention and than a ping's timeout, and the sender's buffers hold all
/// of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_learner_on_a_slow_link_catches_up_with_one_snapshot_while_clients_write() {
    let mut fixture = Fixture::with_members(1, &SHORT_LOG);
    let url = fixture.urls[0].clone();
    for n in 0..30 {
        put(&url, &format!("key{n}"), MIB / 10).await;
    }
    // A restart purges the log at once, so that the learner needs a snapshot.
    fixture.cluster.members[0].process.stop(TIMEOUT).unwrap();
    fixture.cluster.start_again(&[0]);
    let writer = rpc::keep_writing(&url);
    let (listener, behind_proxy) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), free_url());
    let peer_ur_ls = vec![format!("http://{}", listener.local_addr().unwrap())];
    let mut proxy = JoinSet::new();
    proxy.spawn(throttle(listener, behind_proxy.clone(), 250_000));
    let request = MemberAddRequest { peer_ur_ls, is_learner: true };
    let added = rpc::cluster(&url).member_add(request).await.unwrap().into_inner();
    let listen = format!("--listen-peer-urls={behind_proxy}");
    let learner = fixture.join(&added, &[&listen]);

    // A member serves once it has applied an entry that it proposed after joining.
    let is_serving = async || query::status(&fixture.urls[learner]).await;
    until("the learner to serve", 2 * READY_MAX, is_serving).await;
    drop(writer);
    query::same_revision(&fixture.urls, READY_MAX).await;
    assert_eq!(count_logged(&fixture, SENDING), 1);
}

async fn local_keys(url: &str) -> Vec<String> {
    let (key, range_end) = ("a".into(), "z".into());
    let all = RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() };
    let mut kv = query::kv(url, TIMEOUT);
    let response = until("a read", READY_MAX, async || kv.range(all.clone()).await);
    let kvs = response.await.into_inner().kvs;
    kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect()
}

/// Two members lose their data and bootstrap again. The third then returns with the only copy of the old data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_different_foundings_reject_each_other() {
    let mut fixture = Fixture::start(&[]);
    put(&fixture.urls[2], "old", 1).await;
    fixture.cluster.members[2].process.stop(TIMEOUT).unwrap();
    fixture.cluster.kill(&[0, 1]);
    for n in [0, 1] {
        std::fs::remove_dir_all(fixture.process(n).log.with_extension("")).unwrap();
    }
    fixture.cluster.start_again(&[0, 1]);
    for _ in 0..20 {
        put(&fixture.urls[0], "new", 1).await;
    }
    fixture.cluster.members[2].process.start().unwrap();
    for n in 0..3 {
        let says_so = async || fixture.process(n).log_text().find("founded with the same flags");
        until("the rejection", TIMEOUT, says_so).await;
    }
    put(&fixture.urls[0], "newer", 1).await;
    assert_eq!(local_keys(&fixture.urls[0]).await, ["new", "newer"]);

    // The survivor still has its data, and nothing else.
    let survivor = &mut fixture.cluster.members[2].process;
    survivor.stop(TIMEOUT).unwrap();
    survivor.add_argument("--force-new-cluster");
    fixture.cluster.start_again(&[2]);
    assert_eq!(local_keys(&fixture.urls[2]).await, ["old"]);
}

/// Only two members have a write. One of them is wiped, and returns before the other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_member_does_not_elect_one_that_lacks_a_write() {
    let mut fixture = Fixture::start(&[]);
    let [wiped, intact, behind] = [0, 1, 2];
    put(&fixture.urls[behind], "first", 1).await;
    fixture.cluster.kill(&[behind]);
    put(&fixture.urls[intact], "second", 1).await;
    fixture.cluster.kill(&[wiped, intact]);
    std::fs::remove_dir_all(fixture.process(wiped).log.with_extension("")).unwrap();
    let members = &mut fixture.cluster.members;
    members[wiped].process.add_argument("--initial-cluster-state=existing");
    members[behind].process.start().unwrap();
    let is_rejected = async || {
        let process = &mut members[wiped].process;
        let outcome = process.has_logged("the other members have no leader");
        // It also exits while the other member does not listen yet.
        if outcome.is_err() && !process.is_running() {
            process.start().unwrap();
        }
        outcome
    };
    until("the rejection", TIMEOUT, is_rejected).await;

    // With a leader, it catches up as in etcd.
    fixture.cluster.start_again(&[intact]);
    put(&fixture.urls[behind], "third", 1).await;
    fixture.cluster.start_again(&[wiped]);
    query::same_revision(&fixture.urls, READY_MAX).await;
    assert_eq!(local_keys(&fixture.urls[wiped]).await, ["first", "second", "third"]);
}

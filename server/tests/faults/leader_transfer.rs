//! Leadership transfer on shutdown and on request. It must be fast and take exactly one term.

use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_proto::etcdserverpb::MoveLeaderRequest;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use rustix::process::Signal;
use testbed::wait::until;

use super::fixture::{Fixture, STABLE_LEADER};
use super::query;
use super::rpc::member_id;
use crate::support::requests;

/// Without a transfer, no follower campaigns until this long after the last heartbeat.
const SLOW_ELECTION: &str = "--election-timeout=5000";
/// The goal is a new leader within 500 ms of SIGTERM, and process exit within 1.5 s. The limits allow for a stalled
/// host, but not for waiting out the election timeout.
const NEW_LEADER_MAX: Duration = Duration::from_secs(4);
const GONE_MAX: Duration = Duration::from_millis(4500);

/// Waits until the members agree on a leader other than `old`; returns it with its term.
async fn next_leader(urls: &[String], old: u64) -> (u64, u64) {
    until("a new leader", Duration::from_secs(10), async || {
        let mut seen = Vec::new();
        for url in urls {
            let status = query::status(url).await?;
            seen.push((status.leader, status.raft_term));
        }
        (seen[0].0 != 0 && seen[0].0 != old && seen.iter().all(|s| *s == seen[0]))
            .then_some(seen[0])
    })
    .await
}

/// Another member leads in the next term, and the process exits by the signal, as etcd does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sigterm_transfers_leadership() {
    let mut fixture = Fixture::start(&[SLOW_ELECTION]);
    let (n, term) = query::leader(&fixture.urls, Duration::from_secs(20)).await;
    query::same_revision(&fixture.urls, Duration::from_secs(20)).await;
    let old = member_id(&fixture.urls[n]).await;
    let others = fixture.urls_except(n);
    let start = Instant::now();
    fixture.cluster.members[n].process.signal(Signal::TERM).unwrap();
    let mut process = fixture.cluster.members.remove(n).process;
    let gone = tokio::task::spawn_blocking(move || (process.wait(), start.elapsed()));
    let (_, new_term) = next_leader(&others, old).await;
    let new_leader = start.elapsed();
    let (status, gone) = gone.await.unwrap();
    println!("SIGTERM: new leader after {new_leader:.0?}, process gone after {gone:.0?}");
    assert_eq!(status.unwrap().signal(), Some(Signal::TERM.as_raw()));
    assert_eq!(new_term, term + 1);
    assert!(new_leader <= NEW_LEADER_MAX, "{new_leader:?}");
    assert!(gone <= GONE_MAX, "{gone:?}");
}

/// `MoveLeader` makes the target the leader in the next term. A follower rejects the request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_leader_transfers_leadership() {
    let fixture = Fixture::start(&[SLOW_ELECTION]);
    let (n, term) = query::leader(&fixture.urls, Duration::from_secs(20)).await;
    let target = member_id(&fixture.urls[(n + 1) % 3]).await;
    let old = member_id(&fixture.urls[n]).await;
    let request = MoveLeaderRequest { target_id: target };
    let client = |n: usize| {
        MaintenanceClient::new(query::channel(&fixture.urls[n], Duration::from_secs(10)))
    };
    let refused = client((n + 2) % 3).move_leader(request).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: not leader");
    let start = Instant::now();
    client(n).move_leader(request).await.unwrap();
    let (new, new_term) = next_leader(&fixture.urls, old).await;
    let took = start.elapsed();
    println!("MoveLeader: new leader after {took:.0?}");
    assert_eq!((new, new_term), (target, term + 1));
    assert!(took <= NEW_LEADER_MAX, "{took:?}");
}

/// A follower that gets SIGTERM under load completes the requests it has accepted. No client gets a "stopped" error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_member_completes_accepted_requests() {
    let mut fixture = Fixture::start(&[STABLE_LEADER]);
    for _ in 0..3 {
        let (leader, _) = query::leader(&fixture.urls, Duration::from_secs(20)).await;
        let follower = (leader + 1) % 3;
        let n_written = Arc::new(AtomicUsize::new(0));
        let writers: Vec<_> = (0..8)
            .map(|n| {
                tokio::spawn(write_until_error(
                    fixture.urls[follower].clone(),
                    n,
                    n_written.clone(),
                ))
            })
            .collect();
        until("some writes", Duration::from_secs(30), async || {
            n_written.load(Ordering::Relaxed) > 100
        })
        .await;
        fixture.cluster.members[follower].process.signal(Signal::TERM).unwrap();
        for writer in writers {
            // The connection closes, which makes an etcd client try another member.
            let error = writer.await.unwrap();
            assert!(!error.message().contains("etcdserver:"), "{error}");
        }
        fixture.cluster.members[follower].process.wait().unwrap();
        fixture.cluster.start_again(&[follower]);
    }
}

/// Writes until a write fails, and returns why.
async fn write_until_error(url: String, n: usize, n_written: Arc<AtomicUsize>) -> tonic::Status {
    let mut client = query::kv(&url, Duration::from_secs(10));
    loop {
        if let Err(status) = client.put(requests::put(&format!("writer/{n}"), "v")).await {
            return status;
        }
        n_written.fetch_add(1, Ordering::Relaxed);
    }
}

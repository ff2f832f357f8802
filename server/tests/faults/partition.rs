//! Partitions members from their peers while clients can still reach them.

use std::time::{Duration, Instant};

use testbed::wait::until;

use super::fixture::seeded_rng;
use super::load::Load;
use super::namespaces::IsolatedCluster;
use super::pause::put;
use super::{journal, linearizable, query};
use crate::support::requests;

/// A member without quorum must fail a request within etcd's timeout (5 s plus two elections), plus a margin.
/// The margin is too short for a second such timeout.
const REJECT_TIMEOUT: Duration = Duration::from_secs(13);

/// Partitions the leader and then a follower. Each fails writes and linearizable reads in bounded time, and serves serializable
/// reads. The other two continue, electing a leader if needed. After healing, all members agree, the histories are consistent,
/// and watchers that stayed open have missed nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_minority_fails_requests_and_the_majority_continues() {
    let mut rng = seeded_rng("partition");
    let all = IsolatedCluster::start("min");
    query::leader(&all.urls, Duration::from_secs(20)).await;
    let mut watches = Vec::new();
    for url in &all.urls {
        watches.push(query::watch(url).await);
    }
    let load = Load::start(&all.urls, &mut rng);
    for is_leader in [true, false, true] {
        load.next_epoch();
        load.more_writes(50).await;
        let (leader, term) = query::leader(&all.urls, Duration::from_secs(20)).await;
        let minority = if is_leader { leader } else { (leader + 1) % 3 };
        put(&all.urls[leader], "canary", "before").await;
        until("the canary key on every member", Duration::from_secs(10), async || {
            let found =
                query::get(&all.urls[minority], "canary", true, REJECT_TIMEOUT).await.ok()?;
            (found.as_deref() == Some("before")).then_some(())
        })
        .await;
        all.cut_off(minority);
        let cut = Instant::now();
        let others: Vec<String> =
            (0..3).filter(|n| *n != minority).map(|n| all.urls[n].clone()).collect();
        let (_, new_term) = query::leader(&others, Duration::from_secs(20)).await;
        assert_eq!(new_term > term, is_leader, "{term} {new_term}");
        put(&others[0], "canary", "after").await;
        println!(
            "leader cut off: {is_leader}; the majority writes again after {:.0?}",
            cut.elapsed()
        );
        assert_no_quorum(&all.urls[minority]).await;
        load.more_writes(50).await;
        all.heal(minority);
        until("the healed member's linearizable read", Duration::from_secs(30), async || {
            let found =
                query::get(&all.urls[minority], "canary", false, REJECT_TIMEOUT).await.ok()?;
            assert_eq!(found.as_deref(), Some("after"), "a stale linearizable read");
            Some(())
        })
        .await;
    }
    load.more_writes(50).await;
    let history = load.stop().await;
    let revision = query::members_agree(&all.urls).await;
    let writes = history.writes();
    for (url, watch) in all.urls.iter().zip(&mut watches) {
        let lived = journal::read(&query::watched(watch, revision).await)
            .unwrap_or_else(|e| panic!("{url}: {e}"));
        let later = query::watched(&mut query::watch(url).await, revision).await;
        let later = journal::read(&later).unwrap_or_else(|error| panic!("{url}: {error}"));
        assert!(lived == later, "a watcher of {url} saw a history that differs from the store's");
        journal::holds(&lived, &writes).unwrap_or_else(|error| panic!("{url}: {error}"));
    }
    let calls = linearizable::check_histories(&history.calls());
    println!(
        "{} acknowledged writes, {} unknown, {calls} calls checked",
        writes.len(),
        history.unknown()
    );
}

/// Asserts that requests that need a quorum fail in time, and that the others succeed.
async fn assert_no_quorum(url: &str) {
    let start = Instant::now();
    let timeout = REJECT_TIMEOUT + Duration::from_secs(5);
    let read = query::get(url, "canary", false, timeout);
    let mut kv = query::kv(url, timeout);
    let read = async { (read.await, start.elapsed()) };
    let write = async { (kv.put(requests::put("lonely", "1")).await, start.elapsed()) };
    let ((read, read_took), (write, write_took)) = tokio::join!(read, write);
    let (read, write) = (read.unwrap_err(), write.unwrap_err());
    println!("without a quorum: read {:?} after {read_took:.0?}", read.message());
    println!("without a quorum: write {:?} after {write_took:.0?}", write.message());
    for refusal in [&read, &write] {
        assert!(refusal.message().starts_with("etcdserver: "), "{refusal:?}");
    }
    assert!(read_took.max(write_took) <= REJECT_TIMEOUT, "{read_took:?} {write_took:?}");
    let stale = query::get(url, "canary", true, REJECT_TIMEOUT).await.unwrap();
    assert_eq!(stale.as_deref(), Some("before"), "a serializable read returns the local state");
}

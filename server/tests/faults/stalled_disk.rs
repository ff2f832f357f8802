//! A member whose WAL or backend stops making progress reports it, bounds its memory and gives up leadership.

use std::time::Duration;

use quorate_proto::etcdserverpb::PutRequest;
use testbed::wait::until;

use super::disk::Component;
use super::fixture::{Fixture, READY_MAX, TIMEOUT};
use super::{query, rpc};
use crate::support::requests;

const MIB: u64 = 1 << 20;

/// A new lease can be renewed, and expires with its key once the renewals stop.
async fn assert_leases_work(url: &str) {
    let mut kv = query::kv(url, rpc::ATTEMPT);
    // On a loaded host a short lease can expire before its first use.
    until("a lease to be renewed", TIMEOUT, async || {
        let lease = rpc::grant(url, 2).await;
        kv.put(PutRequest { lease, ..requests::put("leased", "v") }).await.ok()?;
        rpc::renew(query::channel(url, rpc::ATTEMPT), lease).await.ok().filter(|ttl| *ttl > 0)
    })
    .await;
    until("the lease to expire", TIMEOUT, async || {
        query::get(url, "leased", false, rpc::ATTEMPT).await.ok()?.is_none().then_some(())
    })
    .await;
}

async fn wait_until_ready(url: &str) {
    let is_ready = async || (rpc::http(url, "GET", "/readyz", "").await.0 == 200).then_some(());
    until("/readyz to succeed", READY_MAX, is_ready).await;
}

async fn leader_steps_down_and_recovers(component: Component) {
    let fixture = Fixture::with_faulty_disks(3, &[]);
    let (stalled, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let (url, healthy) = (&fixture.urls[stalled], fixture.urls_except(stalled));
    wait_until_ready(url).await;
    let disk = fixture.disk(stalled, component);
    disk.hang();
    // This write is too large to be synced on raft's thread. Its sync blocks a writer thread instead, so
    // heartbeats continue.
    let mut kv = query::kv(&healthy[0], rpc::ATTEMPT);
    let _ = kv.put(requests::put("large", vec![b'x'; MIB as usize])).await;
    let writer = rpc::keep_writing(&healthy[0]);

    until("a blocked sync", TIMEOUT, async || disk.delayed_syncs().pop()).await;
    let is_replaced = async || {
        let status = query::status(&healthy[0]).await?;
        let ids = [status.header?.member_id, rpc::member_id(&healthy[1]).await];
        ids.contains(&status.leader).then_some(())
    };
    until("the stalled leader to give up leadership", TIMEOUT, is_replaced).await;
    let record = fixture.wait_for_log(stalled, "disk is stalled").await;
    assert_eq!(record["level"], "warn", "{record}");
    assert_eq!(record["component"], component.name(), "{record}");
    let ((ready, checks), (live, _), ()) = tokio::join!(
        rpc::http(url, "GET", "/readyz", ""),
        rpc::http(url, "GET", "/livez", ""),
        assert_leases_work(&healthy[0]),
    );
    assert_eq!((ready, live), (503, 200), "{checks}");
    assert!(checks.contains("[-]disk_progress failed"), "{checks}");
    assert!(fixture.logged(stalled, "disk has recovered").is_empty());

    drop(writer);
    disk.recover();
    fixture.wait_for_log(stalled, "disk has recovered").await;
    wait_until_ready(url).await;
    query::members_agree(&fixture.urls).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_hung_wal_steps_aside_and_recovers() {
    leader_steps_down_and_recovers(Component::Wal).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_leader_with_a_hung_backend_steps_aside_and_recovers() {
    leader_steps_down_and_recovers(Component::Backend).await;
}

async fn write_mebibytes(url: &str, count: u64) {
    let mut kv = query::kv(url, Duration::from_secs(10));
    let value = vec![b'x'; MIB as usize];
    for _ in 0..count {
        let write = async || kv.put(requests::put("large", &value)).await.ok();
        until("a large write", TIMEOUT, write).await;
    }
}

/// Memory must level off. Its absolute size depends on caches and the allocator, so only the growth is checked.
async fn memory_is_bounded(hangs_leader: bool) {
    /// Twice the limit for unsynced entries. Writing this much fills every queue.
    const FILL_MIB: u64 = 64;
    const MEASURED_MIB: u64 = 96;
    let fixture = Fixture::with_faulty_disks(3, &[]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let stalled = if hangs_leader { leader } else { (leader + 1) % 3 };
    let healthy = &fixture.urls[(leader + 2) % 3];
    let resident_mib = || fixture.process(stalled).usage().unwrap().rss_bytes / MIB;
    let disk = fixture.disk(stalled, Component::Wal);
    disk.hang();

    let idle = resident_mib();
    write_mebibytes(healthy, FILL_MIB).await;
    let filled = resident_mib();
    write_mebibytes(healthy, MEASURED_MIB).await;
    let end = resident_mib();
    let sizes = format!("{idle} MiB when idle, {filled} MiB with full queues, then {end} MiB");
    println!("{sizes}");
    assert!(end < filled + MEASURED_MIB / 2, "memory grows with every write: {sizes}");
    assert_eq!(fixture.wait_for_log(stalled, "disk is stalled").await["component"], "wal");

    disk.recover();
    wait_until_ready(&fixture.urls[stalled]).await;
    query::same_revision(&fixture.urls, READY_MAX).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn memory_of_a_leader_with_a_hung_wal_is_bounded() {
    memory_is_bounded(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn memory_of_a_follower_with_a_hung_wal_is_bounded() {
    memory_is_bounded(false).await;
}

//! The limits on how much of the log a leader holds for a follower. The `faults` suite and the simulator cover the rest.

use std::sync::atomic::Ordering;

use super::cluster::{Cluster, eventually};
use super::faults::others;
use crate::RaftConfig;

fn short_log(config: &mut RaftConfig) {
    config.snapshot_count = 5;
    config.snapshot_catchup_entries = 2;
    // A minute of patience.
    config.election = std::time::Duration::from_secs(2);
}

/// Writes 60 entries while a follower's acknowledgements are held up. Returns the cluster, its leader and that follower.
async fn with_lagging_follower(settings: fn(&mut RaftConfig)) -> (Cluster, u64, u64) {
    let cluster = Cluster::start_with(3, settings, 1).await;
    let leader = cluster.leader().await;
    cluster.fill(leader, 0..1).await;
    cluster.settled().await;
    let lagging = others(leader)[0];
    cluster.net.hold(lagging, leader, true);
    cluster.fill(leader, 1..61).await;
    (cluster, leader, lagging)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_held_until_a_follower_has_caught_up() {
    let (cluster, leader, lagging) = with_lagging_follower(short_log).await;
    let healthy = others(leader)[1];
    eventually("a follower's purge", || (cluster.purged(healthy) > 50).then_some(())).await;
    assert!(cluster.purged(leader) < 10);
    cluster.net.hold(lagging, leader, false);
    eventually("the leader's purge", || (cluster.purged(leader) > 50).then_some(())).await;
    assert_eq!(cluster.settled().await.keys.len(), 61);
    assert_eq!(cluster.net.snapshots.load(Ordering::Relaxed), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_beyond_the_limit_in_bytes_is_cut_off() {
    let settings = |config: &mut RaftConfig| {
        short_log(config);
        config.wal_limits.held_bytes_max = 20 << 10;
    };
    let (cluster, leader, lagging) = with_lagging_follower(settings).await;
    // Not further: the follower may already have a snapshot, and the entries after it are held again.
    eventually("the leader's purge", || (cluster.purged(leader) > 20).then_some(())).await;
    cluster.net.hold(lagging, leader, false);
    assert_eq!(cluster.settled().await.keys.len(), 61);
    cluster.stop().await;
}

//! A minority has one long fault under heavy writes. The other members must keep serving, with a bounded WAL.

use anyhow::{Context, Result, ensure};

use crate::cluster::{Cluster, Machine, Settings};
use crate::failover::{FAILOVER, LEADER_FAULTS};
use crate::faults::{ActiveFault, BACKEND, BOTH, Fault, WAL};
use crate::scenario;
use crate::workload::{self, Clients};
use crate::world::disk::DiskFault;
use crate::world::random::{between, chance, pick};
use crate::world::{self, now};

/// Long enough for the clients to write more than `WAL_BYTES_MAX` or `WAL_CAPACITY`.
const FAULT_MS: u64 = 12_000;
const BYTES_PER_SECOND: u64 = 80 << 10;
const HELD_BYTES_MAX: u64 = 64 << 10;
/// Covers `HELD_BYTES_MAX`, the segments that `--max-wals` retains, and what is written while a purge waits for a flush.
const WAL_BYTES_MAX: u64 = 512 << 10;
/// The size of the WAL's device in runs where only the lack of space makes the leader purge.
const WAL_CAPACITY: u64 = 768 << 10;

/// Faults for followers only, because a leader may keep leading with them. A slow link is listed twice: such a follower
/// makes progress, so the leader retains entries for it up to `held_bytes_max`.
const FOLLOWER_FAULTS: [Fault; 7] = [
    Fault::Disk(DiskFault::Hung, BOTH),
    Fault::SlowLink,
    Fault::SlowLink,
    Fault::Disk(DiskFault::Slow, BOTH),
    Fault::Disk(DiskFault::Full, WAL),
    Fault::Disk(DiskFault::Full, BACKEND),
    Fault::PartialPartition,
];

pub async fn run() -> Result<()> {
    let (mut settings, has_small_disks) = (Settings::steady().with_short_log(), chance(50));
    // The leader's reserve of free space is a few segments, and must last until its next purge.
    settings.wal_limits.segments.segment_bytes = if has_small_disks { 64 << 10 } else { 8 << 10 };
    if !has_small_disks {
        settings.wal_limits.held_bytes_max = HELD_BYTES_MAX;
    }
    let cluster = scenario::start(pick(&[3, 3, 5]), settings).await?;
    let leader = cluster.leader().context("there is no leader")?;
    let mut healthy = cluster.machines();
    // The leader sorts last. The sick minority is either the leader alone, or the first followers.
    healthy.sort_by_key(|machine| machine.number == leader.number);
    let (sick, fault, grace) = match chance(25) {
        true => (healthy.split_off(healthy.len() - 1), pick(&LEADER_FAULTS), FAILOVER),
        false => {
            let fault = if chance(60) { pick(&FOLLOWER_FAULTS) } else { pick(&LEADER_FAULTS) };
            (healthy.drain(..healthy.len() / 2).collect(), fault, 0)
        }
    };
    if has_small_disks {
        for machine in &healthy {
            machine.disk.limit_wal(cluster.config.wal_path(), WAL_CAPACITY);
        }
    }
    let mut clients = Clients::start();
    clients.add_bulk_writer(&healthy, BYTES_PER_SECOND);
    world::sleep(between(0..=500)).await;

    let faults: Vec<_> = sick.iter().map(|machine| ActiveFault::inject(fault, machine)).collect();
    let bytes_max = if has_small_disks { WAL_CAPACITY } else { WAL_BYTES_MAX };
    tokio::select! {
        () = world::sleep(FAULT_MS) => {}
        failed = keep_serving(&healthy, grace) => failed?,
        failed = monitor_wal_size(cluster, &healthy, bytes_max) => failed?,
    }
    drop(faults);
    scenario::recovered(cluster).await?;
    scenario::finish(cluster, clients).await
}

/// Waits `grace` milliseconds, then probes the members with writes and reads. Returns only if a probe fails.
pub(super) async fn keep_serving(healthy: &[&'static Machine], grace: u64) -> Result<()> {
    world::sleep(grace).await;
    loop {
        let machine = pick(healthy);
        workload::write_and_read(machine).await.with_context(|| {
            format!("m{} is in a healthy majority, but does not serve", machine.number)
        })?;
        world::sleep(300).await;
    }
}

async fn monitor_wal_size(cluster: &Cluster, healthy: &[&Machine], bytes_max: u64) -> Result<()> {
    let start = now();
    loop {
        for machine in healthy {
            let (number, bytes) =
                (machine.number, machine.disk.bytes_in(&cluster.config.wal_path()));
            ensure!(
                bytes <= bytes_max && !machine.process().is_dead(),
                "m{number} is healthy, but its WAL grew to {bytes} bytes in {} ms",
                now() - start
            );
        }
        world::sleep(20).await;
    }
}

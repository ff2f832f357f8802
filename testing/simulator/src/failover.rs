//! Injects one fault into the leader of a healthy cluster. Clients of the other members must see only a delay.

use anyhow::{Context, Result, ensure};
use tower::Service;

use crate::check::HISTORY;
use crate::cluster::{Channel, Cluster, ELECTION, Machine};
use crate::faults::{ActiveFault, BACKEND, Fault, WAL};
use crate::scenario::SHORT_TIMEOUT;
use crate::workload::{self, Lease};
use crate::world::disk::DiskFault;
use crate::world::{self, random};

/// Longer than the server's request timeout, so that the server decides the outcome.
const LONG_TIMEOUT: u64 = 8000;
/// Milliseconds after the fault within which the other members must have a working leader.
pub const FAILOVER: u64 = 10 * ELECTION;
/// Seconds. The lease must outlive any failover.
const LONG_TTL: i64 = 8;

/// Faults after which a leader must be replaced.
pub const LEADER_FAULTS: [Fault; 6] = [
    Fault::Kill,
    Fault::PowerLoss,
    Fault::Pause,
    Fault::Isolate,
    Fault::Disk(DiskFault::Hung, WAL),
    Fault::Disk(DiskFault::Hung, BACKEND),
];

/// Checks that the leader is replaced in time, that a lease renewal sent to a follower meanwhile
/// succeeds, and that leases still expire afterwards.
pub async fn survives_one_fault(cluster: &Cluster, voters: &[&'static Machine]) -> Result<()> {
    // A leader that has just been removed is about to exit anyway.
    let is_voter = |leader: &&Machine| voters.iter().any(|voter| voter.number == leader.number);
    let Some(leader) = cluster.leader().filter(is_voter) else { return Ok(()) };
    let others: Vec<_> =
        voters.iter().copied().filter(|voter| voter.number != leader.number).collect();
    let follower = random::pick(&others);
    let Ok(lease) = Lease::grant(follower, LONG_TTL).await else { return Ok(()) };
    let fault = random::pick(&LEADER_FAULTS);
    let _active = ActiveFault::inject(fault, leader);
    let deadline = world::now() + FAILOVER;

    let (renewed, ()) = tokio::join!(lease.renew(follower, LONG_TIMEOUT), async {
        // Writes expose a hung disk, and fill the queues in front of it.
        while !has_failed_over(follower, leader).await && world::now() < deadline {
            world::sleep(50).await;
        }
    });
    ensure!(
        renewed.context("a renewal failed during a failover")?,
        "a lease was lost in a failover"
    );
    ensure!(
        has_failed_over(follower, leader).await,
        "m{} was not replaced as leader",
        leader.number
    );
    if matches!(fault, Fault::Disk(..)) {
        ensure!(!is_ready(leader).await?, "m{} passes /readyz with a hung disk", leader.number);
    }

    lease.revoke(follower).await.context("a revocation failed after a failover")?;
    let short = Lease::grant(follower, 1).await.context("a grant failed after a failover")?;
    short.attach_key(follower).await.context("a put failed after a failover")?;
    let deadline = world::now() + 1000 + 3 * ELECTION;
    while !HISTORY.lock().has_ended(short.id) {
        ensure!(world::now() < deadline, "leases do not expire after a failover");
        world::sleep(50).await;
    }
    Ok(())
}

async fn has_failed_over(follower: &'static Machine, old: &Machine) -> bool {
    let leader = follower.context().and_then(|context| context.raft.leader());
    workload::write_and_read(follower).await.is_ok() && leader.is_some_and(|id| id != old.member_id)
}

async fn is_ready(machine: &'static Machine) -> Result<bool> {
    let request = http::Request::get("/readyz").header("host", "member").body(Default::default())?;
    let response = Channel(machine).call(request);
    let limit = std::time::Duration::from_millis(SHORT_TIMEOUT);
    Ok(tokio::time::timeout(limit, response).await.context("/readyz hangs")??.status().is_success())
}

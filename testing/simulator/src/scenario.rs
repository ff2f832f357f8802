//! The phases of most runs: random faults under load, recovery, one leader failover, and the final checks.
//! The other seeds run a scenario of `targeted`.

use anyhow::{Context, Result, ensure};
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::{HashKvRequest, MemberListRequest, StatusRequest};

use crate::check::{self, HISTORY};
use crate::cluster::{CLUSTER, Channel, Cluster, Machine, Settings, call};
use crate::failover;
use crate::faults::Nemesis;
use crate::targeted::{self, LeaderFault, Silence};
use crate::workload::{self, Clients};
use crate::world::random::{between, chance, pick};
use crate::world::{self, trace};

/// Milliseconds after the last fault within which every member must serve reads and writes.
const RECOVERY: u64 = 10_000;
/// Milliseconds for one request to a healthy cluster.
pub const SHORT_TIMEOUT: u64 = 1000;

/// The scenarios that `tests/simulation.rs` runs by name.
#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Named {
    LeaderLoss,
    BlackholedLeader,
    DistantMembers,
    HostPause,
    NoNewConnections,
    RenewalBurst,
    Rollback,
    SilentLoss,
    IdleFirewall,
    MovedMember,
    OneWay,
}

pub async fn run(named: Option<Named>) {
    let result = match named {
        Some(Named::LeaderLoss) => targeted::failover_time(LeaderFault::Killed).await,
        Some(Named::BlackholedLeader) => targeted::failover_time(LeaderFault::Blackholed).await,
        Some(Named::DistantMembers) => targeted::distant_members().await,
        Some(Named::HostPause) => targeted::host_pause().await,
        Some(Named::NoNewConnections) => targeted::no_new_connections().await,
        Some(Named::RenewalBurst) => targeted::renewal_burst().await,
        Some(Named::Rollback) => targeted::rollback().await,
        Some(Named::SilentLoss) => targeted::silent_network(Silence::Loss).await,
        Some(Named::IdleFirewall) => targeted::silent_network(Silence::IdleFirewall).await,
        Some(Named::MovedMember) => targeted::silent_network(Silence::Move).await,
        Some(Named::OneWay) => targeted::silent_network(Silence::OneWay).await,
        None => chosen_by_seed().await,
    };
    if let Err(error) = result {
        trace::fail(&format!("{error:#}"));
    }
    if !CLUSTER.wait().settings.has_rollbacks {
        check::check_history();
    }
}

async fn chosen_by_seed() -> Result<()> {
    match between(0..=99) {
        0..=4 => targeted::sick_minority().await,
        5..=7 => targeted::new_member().await,
        8..=13 => targeted::lost_files().await,
        14..=15 => targeted::refounding().await,
        16..=25 => targeted::rollback().await,
        26..=27 => targeted::host_pause().await,
        _ => random_faults().await,
    }
}

/// Starts a cluster, and waits until all members serve.
pub async fn start(size: usize, settings: Settings) -> Result<&'static Cluster> {
    let cluster = Cluster::create(size, settings)?;
    tokio::spawn(cluster.supervise());
    eventually("the cluster did not start", || serving_voters(cluster)).await?;
    Ok(cluster)
}

async fn random_faults() -> Result<()> {
    let cluster = start(pick(&[1, 2, 2, 3, 3, 3, 3, 4, 5]), Settings::random()).await?;
    let (clients, nemesis) = (Clients::start(), Nemesis::random());
    tokio::select! {
        () = world::sleep(between(3000..=7000)) => {}
        () = nemesis.run() => {}
        () = workload::maintain(&nemesis) => {}
        () = workload::reconfigure(&nemesis), if chance(50) => {}
    }
    nemesis.heal().await;
    trace::milestone("all faults have ended".to_owned());
    if recovered(cluster).await?.len() >= 3 && chance(40) {
        // The operator's last membership change may still be in flight.
        world::sleep(SHORT_TIMEOUT).await;
        let voters = recovered(cluster).await?;
        if voters.len() >= 3 {
            failover::survives_one_fault(cluster, &voters).await?;
            recovered(cluster).await?;
        }
    }
    finish(cluster, clients).await
}

/// Waits until every voter serves, and returns the voters.
pub async fn recovered(cluster: &Cluster) -> Result<Vec<&'static Machine>> {
    eventually("the cluster did not recover", || serving_voters(cluster)).await
}

pub async fn finish(cluster: &Cluster, clients: Clients) -> Result<()> {
    trace::milestone("stopping the clients".to_owned());
    clients.stop_writing().await;
    eventually("the cluster did not settle", || check_settled(cluster)).await
}

/// Retries `attempt` for [`RECOVERY`].
pub async fn eventually<T, F: Future<Output = Result<T>>>(
    failure: &str,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let deadline = world::now() + RECOVERY;
    loop {
        match attempt().await {
            Err(_) if world::now() < deadline => world::sleep(200).await,
            result => return result.with_context(|| format!("{failure} within {RECOVERY} ms")),
        }
    }
}

/// The current members, and whether each is a voter.
async fn members(cluster: &Cluster) -> Result<Vec<(&'static Machine, bool)>> {
    let mut client = ClusterClient::new(Channel(cluster.leader().context("there is no leader")?));
    let list =
        call(SHORT_TIMEOUT, client.member_list(MemberListRequest { linearizable: true })).await?;
    let machine = |id| cluster.machine(id).context("a member has not been started yet");
    list.members.iter().map(|member| Ok((machine(member.id)?, !member.is_learner))).collect()
}

/// The voters, if every one of them serves writes and reads and counts towards the quorum.
async fn serving_voters(cluster: &Cluster) -> Result<Vec<&'static Machine>> {
    let members = members(cluster).await?;
    let voters: Vec<_> =
        members.iter().filter(|(_, is_voter)| *is_voter).map(|(voter, _)| *voter).collect();
    for voter in &voters {
        let name = format!("m{}", voter.number);
        workload::write_and_read(voter).await.context(name.clone())?;
        let raft = voter.context().context("a member is down")?.raft.clone();
        ensure!(raft.stall().is_none(), "{name} is still stalled");
        let counting = raft.membership().membership.counting().count();
        ensure!(counting == voters.len(), "{name} counts {counting} voters");
    }
    Ok(voters)
}

/// Checks that all leases have expired, all watchers are up to date, all queues are empty and all members hold the same data.
async fn check_settled(cluster: &Cluster) -> Result<()> {
    let mut hashes = Vec::new();
    for (machine, is_voter) in members(cluster).await? {
        let name = format!("m{}", machine.number);
        let context = machine.context().context("a member is down")?;
        ensure!(context.state.lessor.is_empty(), "{name} still has leases");
        let queues = context.raft.status();
        ensure!(queues.pending_proposals + queues.unsynced_bytes == 0, "{name}: {queues:?}");
        let mut client = MaintenanceClient::new(Channel(machine));
        let status = call(SHORT_TIMEOUT, client.status(StatusRequest {})).await?;
        ensure!(status.errors.is_empty(), "{name} reports {:?}", status.errors);
        let revision = status.header.map_or(0, |header| header.revision);
        ensure!(revision == HISTORY.lock().latest_revision(), "{name} is at revision {revision}");
        // Learners do not serve HashKV.
        if is_voter {
            let hash = call(SHORT_TIMEOUT, client.hash_kv(HashKvRequest { revision: 0 })).await?;
            hashes.push((hash.hash, hash.compact_revision));
        }
    }
    ensure!(hashes.iter().all(|hash| *hash == hashes[0]), "hashes differ: {hashes:?}");
    ensure!(HISTORY.lock().watchers_are_current(), "a watcher is missing events");
    Ok(())
}

//! Injects a scenario's fault into one server's cluster, and times the recovery.

use std::path::Path;
use std::sync::Barrier;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

use super::cluster::{Cluster, MEMBERS};
use super::gateway::Watch;
use super::network::{Network, SPARE_HOST};
use super::scenario::{Fault, Names, Scenario};

/// Time for members to open the connections that a write does not need, such as those between followers.
const SETTLE: Duration = Duration::from_secs(4);
/// How long a member that moves is away.
const ABSENCE: Duration = Duration::from_secs(3);

/// One scenario with one server.
#[derive(Clone, Copy)]
pub struct Trial<'a> {
    pub scenario: Scenario,
    pub program: &'a Path,
    pub flags: &'a [String],
}

/// The time until the cluster served again. If it did not within the scenario's limit, the ends of the members' logs.
pub type Recovery = Result<Duration, String>;

/// Runs each trial in its own network. They mostly wait, and no fault begins until all clusters have started.
pub fn run_side_by_side(trials: &[Trial<'_>]) -> Result<Vec<Recovery>> {
    let all_started = Barrier::new(trials.len());
    let run = |trial: Trial<'_>| {
        let started = Cluster::start(trial);
        all_started.wait();
        let mut cluster = started?;
        sleep(SETTLE);
        Ok(inject(trial.scenario, &mut cluster)?.ok_or_else(|| cluster.log_ends()))
    };
    thread::scope(|scope| {
        let threads: Vec<_> = trials.iter().map(|&trial| scope.spawn(move || run(trial))).collect();
        let results = threads.into_iter().zip(trials).map(|(thread, trial)| {
            let result: Result<Recovery> =
                thread.join().unwrap_or_else(|_| Err(anyhow!("panicked")));
            result.with_context(|| format!("{} with {}", trial.scenario, trial.program.display()))
        });
        results.collect()
    })
}

fn inject(scenario: Scenario, cluster: &mut Cluster<'_>) -> Result<Option<Duration>> {
    let limit = scenario.limit();
    if scenario.fault.names() == Names::Fail {
        MEMBERS.into_iter().try_for_each(|host| cluster.network.ignore_lookups_from(host))?;
    }
    match scenario.fault {
        Fault::SilentLoss(_) => {
            cluster.network.lose_everything_for(scenario.silence())?;
            Ok(cluster.time_to_write(&MEMBERS, limit))
        }
        Fault::IdlePeers(_) => {
            cluster.network.outwait_the_firewall()?;
            let (leader, followers) = cluster.roles()?;
            cluster.kill(leader)?;
            Ok(cluster.time_to_write(&followers, limit))
        }
        Fault::IdleWatch(_) => idle_watch(cluster, limit),
        Fault::NewAddress(_) => {
            let (_, [follower, _]) = cluster.roles()?;
            cluster.network.cut_off(follower)?;
            cluster.kill(follower)?;
            sleep(ABSENCE);
            cluster.restart_on(follower, SPARE_HOST)?;
            Ok(cluster.time_to_write(&[follower], limit))
        }
        Fault::ClosedPeerPort => fail_over_one_way(cluster, Network::close_peer_port, limit),
        Fault::UnresolvedPeers => fail_over_one_way(cluster, Network::ignore_lookups_from, limit),
    }
}

fn idle_watch(cluster: &Cluster<'_>, limit: Duration) -> Result<Option<Duration>> {
    let member = cluster.address(0);
    let mut watch = cluster.network.hosts[SPARE_HOST].within(|| Watch::open(member))?;
    cluster.network.outwait_the_firewall()?;
    let start = Instant::now();
    let has_arrived =
        cluster.time_to_write(&[0], limit).is_some() && watch.receives("events", limit)?;
    Ok(has_arrived.then(|| start.elapsed()))
}

/// Restarts a follower on a host where `restrict` lets connections open in only one direction, and then kills the leader.
fn fail_over_one_way(
    cluster: &mut Cluster<'_>,
    restrict: fn(&Network, usize) -> Result<()>,
    limit: Duration,
) -> Result<Option<Duration>> {
    let (leader, followers @ [restricted, _]) = cluster.roles()?;
    cluster.kill(restricted)?;
    restrict(&cluster.network, restricted)?;
    cluster.restart_on(restricted, restricted)?;
    sleep(SETTLE);
    cluster.kill(leader)?;
    Ok(cluster.time_to_write(&followers, limit))
}

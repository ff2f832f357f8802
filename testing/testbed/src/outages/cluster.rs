//! Three members on the hosts of a [`Network`], which know each other by name.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::gateway::{CLIENT_PORT, is_leader, time_to_write};
use super::network::{DOMAIN, Network, PEER_PORT, address};
use super::scenario::Fault;
use super::trial::Trial;
use crate::{Member, wait_for};

pub(super) const MEMBERS: [usize; 3] = [0, 1, 2];
const START_MAX: Duration = Duration::from_secs(180);

pub(super) struct Cluster<'a> {
    trial: Trial<'a>,
    members: Vec<Member>,
    /// Where each member runs.
    hosts: [usize; 3],
    pub network: Network,
    dir: TempDir,
}

fn host_name(member: usize) -> String {
    format!("m{member}.{DOMAIN}")
}

fn url(host: &str, port: u16) -> String {
    format!("http://{host}:{port}")
}

impl<'a> Cluster<'a> {
    /// Moves this thread into a new network, and returns once every member there serves.
    pub fn start(trial: Trial<'a>) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let network = Network::enter(dir.path())?;
        if matches!(trial.scenario.fault, Fault::IdlePeers(_) | Fault::IdleWatch(_)) {
            network.forget_idle_connections()?;
        }
        let mut cluster = Self { trial, members: Vec::new(), hosts: MEMBERS, network, dir };
        cluster.members = MEMBERS.map(|member| cluster.place(member)).into();
        for member in &mut cluster.members {
            member.process.start()?;
        }
        for member in &mut cluster.members {
            member.process.wait_ready(START_MAX)?;
        }
        let started = cluster.time_to_write(&MEMBERS, START_MAX);
        started.with_context(|| format!("the cluster did not start\n{}", cluster.log_ends()))?;
        Ok(cluster)
    }

    /// Points the member's name to its host, and configures it to run there.
    fn place(&self, member: usize) -> Member {
        let name = host_name(member);
        self.network.dns.set_address(&name, self.address(member));
        let namespace = self.network.hosts[self.hosts[member]].path();
        let mut wrapper = vec![format!("--net={namespace}"), "unshare".to_owned()];
        wrapper.extend(self.network.dns.arguments(self.trial.program));
        let peers = MEMBERS.map(|n| format!("m{n}={}", url(&host_name(n), PEER_PORT)));
        let election_ms = self.trial.scenario.election_timeout.as_millis();
        let [client_url, peer_url] = [CLIENT_PORT, PEER_PORT].map(|port| url(&name, port));
        Member::at(
            Path::new("nsenter"),
            self.dir.path(),
            &format!("m{member}"),
            &client_url,
            &peer_url,
        )
        .with_flag("listen-client-urls", url("0.0.0.0", CLIENT_PORT))
        .with_flag("listen-peer-urls", url("0.0.0.0", PEER_PORT))
        .with_flag("initial-cluster", peers.join(","))
        .with_flag("election-timeout", election_ms)
        .with_flag("heartbeat-interval", (election_ms / 20).max(100))
        .with_arguments(self.trial.flags)
        .with_leading_arguments(&wrapper)
    }

    pub fn address(&self, member: usize) -> Ipv4Addr {
        address(self.hosts[member])
    }

    /// The leader, and the two followers.
    pub fn roles(&self) -> Result<(usize, [usize; 2])> {
        let leads = |member: &usize| is_leader(self.address(*member)).unwrap_or(false);
        let leader =
            wait_for("a leader", || MEMBERS.into_iter().find(leads).context("none leads"))?;
        Ok((leader, [1, 2].map(|n| (leader + n) % MEMBERS.len())))
    }

    pub fn kill(&mut self, member: usize) -> Result<()> {
        self.members[member].process.kill()
    }

    /// Starts a killed member with its data, and does not wait for it.
    pub fn restart_on(&mut self, member: usize, host: usize) -> Result<()> {
        self.hosts[member] = host;
        self.members[member] = self.place(member);
        self.members[member].process.start()
    }

    pub fn time_to_write(&self, members: &[usize], limit: Duration) -> Option<Duration> {
        let addresses: Vec<_> = members.iter().map(|&member| self.address(member)).collect();
        time_to_write(&addresses, limit)
    }

    pub fn log_ends(&self) -> String {
        let end = |member: &Member| format!("{}:\n{}", member.name, member.process.log_end());
        self.members.iter().map(end).collect::<Vec<_>>().join("\n")
    }
}

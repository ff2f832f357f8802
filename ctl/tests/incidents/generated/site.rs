//! A cluster whose members each have a network namespace, joined by a router that can drop traffic.
//!
//! Host N has the subnet `10.0.N.0/24`, in which the router is `.254`. The operator's host comes after the members'.
//! The router has a namespace too, so that sites run side by side and nothing reaches the real network.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use testbed::wait::require;
use testbed::{NetworkNamespace, Pki, Printed, Process, programs};

use super::member::{Member, entering};
use super::scenario::{Scenario, Step, Vantage};
use crate::lab::{PASSWORDS, PATIENCE, Server, eventually};

/// Rules that drop all packets come before those that drop only large ones.
const DROP_ALL: &str = "priority 100 blackhole";

pub struct Site {
    pub members: Vec<Member>,
    /// The directions in which the router drops peer connections.
    blocked: BTreeSet<(usize, usize)>,
    /// The members whose links drop large packets.
    narrow: BTreeSet<usize>,
    has_users: bool,
    /// The operator's certificate and CA.
    tls_flags: Vec<String>,
    hosts: Vec<NetworkNamespace>,
    router: NetworkNamespace,
    dir: TempDir,
}

fn subnet(host: usize) -> String {
    format!("10.0.{host}.0/24")
}

impl Site {
    pub fn start(scenario: &Scenario) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let router = NetworkNamespace::create().unwrap();
        let hosts: Vec<_> =
            (0..=scenario.size).map(|_| NetworkNamespace::create().unwrap()).collect();
        router.run("echo 1 >/proc/sys/net/ipv4/ip_forward").unwrap();
        for (at, host) in hosts.iter().enumerate() {
            let link = format!(
                "ip link add name host{at} up type veth peer name eth0 netns {}",
                host.path()
            );
            router.run(&format!("{link}; ip address add 10.0.{at}.254/24 dev host{at}")).unwrap();
            host.run(&format!("ip link set eth0 up; {}", assign(at, 1))).unwrap();
        }
        let pki = scenario.has_tls().then(|| Pki::new(&dir.path().join("pki")).unwrap());
        let tls_flags =
            pki.iter().flat_map(|pki| pki.client("operator").unwrap().client_flags(pki)).collect();
        let start = |at: usize| Member::start(scenario, at, &hosts[at], dir.path(), pki.as_ref());
        let members = (0..scenario.size).map(start).collect();
        let (blocked, narrow) = Default::default();
        let mut site =
            Self { members, blocked, narrow, has_users: false, tls_flags, hosts, router, dir };
        for member in &mut site.members {
            member.process.wait_ready(PATIENCE).unwrap();
        }
        if scenario.vantage == Vantage::NonRootUser {
            for line in PASSWORDS {
                site.ctl(0, "60s", &Vec::from_iter(line.split(' '))).ok();
            }
            site.has_users = true;
        }
        // Each member has then applied the complete member list.
        for at in 0..scenario.size {
            eventually("a write", || site.write(at));
        }
        site
    }

    pub fn apply(&mut self, step: Step) {
        match step {
            Step::Kill(at) => self.members[at].kill(),
            Step::PowerOff(at) => {
                // At the priority of a cut, the kernel would take these rules for duplicates of it.
                for direction in ["to", "from"] {
                    self.set_rule(&format!("{direction} {} priority 90 blackhole", subnet(at)));
                }
                self.members[at].kill();
            }
            Step::Pause(at) => self.members[at].set_paused(true),
            Step::Restart(at) => self.members[at].restart(),
            Step::PowerCut(at) => {
                self.members.iter_mut().for_each(Member::kill);
                self.members[at].restart();
            }
            Step::MovePort(at) => self.move_member(at, 2381),
            Step::MoveHost(at) => {
                self.members[at].kill();
                self.hosts[at]
                    .run(&format!("ip address flush dev eth0; {}", assign(at, 2)))
                    .unwrap();
                self.members[at].address = format!("10.0.{at}.2");
                self.move_member(at, 2380);
            }
            Step::Isolate(at) => {
                for other in (0..self.members.len()).filter(|other| *other != at) {
                    self.apply(Step::Cut(at, other));
                }
            }
            Step::Cut(one, other) => {
                self.block(one, other, "");
                self.block(other, one, "");
            }
            Step::CutOneWay(from, to) => self.block(from, to, "ipproto tcp dport 2380"),
            Step::NarrowNetwork => (0..self.members.len()).for_each(|at| self.narrow_links(at)),
            Step::NarrowFollower => {
                self.follower().into_iter().for_each(|at| self.narrow_links(at))
            }
            Step::SlowDisk(at) => self.members[at].delay_syncs(),
            Step::WrongId(at) => self.estrange(at, |member| {
                // An earlier step may have killed it before it had created any.
                drop(std::fs::remove_dir_all(member.root.join("data")));
                member.set("initial-cluster-token", format!("other-{at}"));
            }),
            Step::ForeignCa(at) => self.estrange(at, |member| {
                member.install_certificates(&Pki::new(&member.root.join("pki")).unwrap());
            }),
        }
    }

    fn estrange(&mut self, at: usize, change: impl FnOnce(&mut Member)) {
        let member = &mut self.members[at];
        member.kill();
        change(member);
        member.is_rejected = true;
        member.restart();
    }

    fn follower(&self) -> Option<usize> {
        (0..self.members.len()).find(|at| self.is_leader(*at) == Some(false))
    }

    /// `None` if the member does not respond.
    pub fn is_leader(&self, at: usize) -> Option<bool> {
        let output = self.ctl(at, "2s", &["endpoint", "status", "-w", "json"]);
        let statuses: Value = serde_json::from_str(&output.stdout).ok()?;
        let status = &statuses.get(0)?["Status"];
        Some(status["leader"] == status["header"]["member_id"])
    }

    /// The router lowers the MTU between the member and its peers, and does not tell the senders.
    fn narrow_links(&mut self, at: usize) {
        let mut script =
            "ip rule add iif lo ipproto icmp priority 50 blackhole 2>/dev/null || true".to_owned();
        for other in (0..self.members.len()).filter(|other| *other != at) {
            for (from, to) in [(at, other), (other, at)] {
                let (source, target) = (subnet(from), subnet(to));
                script += &format!(
                    "; ip route replace {target} dev host{to} mtu lock 1300 table 7; \
                     ip rule add from {source} to {target} priority 200 table 7 2>/dev/null || true"
                );
            }
        }
        self.router.run(&script).unwrap();
        self.narrow.insert(at);
    }

    pub fn is_narrow(&self, one: usize, other: usize) -> bool {
        self.narrow.contains(&one) || self.narrow.contains(&other)
    }

    fn move_member(&mut self, at: usize, peer_port: u16) {
        let member = &mut self.members[at];
        member.has_moved = true;
        member.set_addresses(peer_port);
        member.restart();
    }

    fn block(&mut self, from: usize, to: usize, filter: &str) {
        let rule = format!("from {} to {} {filter} {DROP_ALL}", subnet(from), subnet(to));
        self.set_rule(&rule);
        self.blocked.insert((from, to));
    }

    fn set_rule(&self, rule: &str) {
        self.router
            .run(&format!("ip rule del {rule} 2>/dev/null || true; ip rule add {rule}"))
            .unwrap();
    }

    /// Whether one member can connect to the other's registered peer URL.
    pub fn can_connect(&self, from: usize, to: usize) -> bool {
        self.members[from].is_running()
            && self.members[to].is_running()
            && !self.members[to].has_moved
            && !(self.members[from].is_rejected || self.members[to].is_rejected)
            && !self.blocked.contains(&(from, to))
    }

    fn ctl(&self, at: usize, timeout: &str, words: &[&str]) -> Printed {
        let mut ctl = quorate_in(&self.router);
        ctl.args(["ctl", "--endpoints", &self.members[at].client_url()]);
        ctl.args(["--command-timeout", timeout, "--dial-timeout", timeout]);
        ctl.args(self.has_users.then_some("--user=root:secret")).args(&self.tls_flags);
        Printed::of(ctl.args(words))
    }

    /// Writes through one member, from the router, which no fault separates from a running member.
    pub fn write(&self, at: usize) -> Result<(), String> {
        self.put(at, "value")
    }

    /// Like [`Site::write`], with a value of this size.
    pub fn write_large(&self, at: usize, n_bytes: usize) -> Result<(), String> {
        self.put(at, &"x".repeat(n_bytes))
    }

    fn put(&self, at: usize, value: &str) -> Result<(), String> {
        let output = self.ctl(at, "2s", &["put", "key", value]);
        require(output.code == Some(0), format!("no write succeeds: {output:?}"))
    }

    /// The JSON report of `doctor`.
    pub fn diagnose(&self, vantage: Vantage) -> Value {
        let operator = self.members.len();
        let all = self.members.iter().map(Member::client_url).collect::<Vec<_>>().join(",");
        let gateway = format!("10.0.{operator}.254:2379");
        let (host, endpoints, _gateway) = match vantage {
            Vantage::Outside | Vantage::NonRootUser => (operator, all, None),
            Vantage::Host(at) => (at, "127.0.0.1:2379".to_owned(), None),
            Vantage::SickHost { at, has_initial_flags } => {
                self.members[at].write_unit(has_initial_flags);
                return self.doctor(at, &self.members[at].root, &[]);
            }
            Vantage::Tunnel(at) => {
                let process = self.start_gateway(&gateway, &self.members[at].client_url());
                (operator, gateway, Some(process))
            }
            Vantage::Balancer => {
                let process = self.start_gateway(&gateway, &all);
                (operator, gateway, Some(process))
            }
        };
        let mut flags = vec!["--endpoints", &endpoints];
        flags.extend(self.has_users.then_some("--user=guest:secret"));
        flags.extend(self.tls_flags.iter().map(String::as_str));
        self.doctor(host, self.dir.path(), &flags)
    }

    /// `root` hides the processes of the other hosts, and of other sites.
    fn doctor(&self, host: usize, root: &Path, flags: &[&str]) -> Value {
        let mut doctor = quorate_in(&self.hosts[host]);
        doctor.env("QUORATE_HOST_ROOT", root).env("PATH", programs::path());
        let output =
            Printed::of(doctor.args(["doctor", "-w", "json", "--skip-hashes"]).args(flags));
        serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
    }

    /// Makes a TCP proxy on the router the operator's only way to the members.
    fn start_gateway(&self, address: &str, targets: &str) -> Process {
        let rule = format!("iif host{} blackhole", self.members.len());
        self.set_rule(&rule);
        let mut arguments = entering(&self.router, &Server::Etcd37.program());
        arguments.extend(
            ["gateway", "start", "--listen-addr", address, "--endpoints", targets]
                .map(String::from),
        );
        let mut process =
            Process::new("gateway", self.dir.path(), Path::new("nsenter"), &arguments);
        process.start().unwrap();
        eventually("the gateway", || process.has_logged("ready to proxy"));
        process
    }
}

fn quorate_in(namespace: &NetworkNamespace) -> Command {
    let mut nsenter = Command::new("nsenter");
    nsenter.args(entering(namespace, programs::quorate()));
    nsenter
}

/// The commands that give a host its address.
fn assign(host: usize, last_octet: u8) -> String {
    format!(
        "ip address add 10.0.{host}.{last_octet}/24 dev eth0; ip route replace default via 10.0.{host}.254"
    )
}

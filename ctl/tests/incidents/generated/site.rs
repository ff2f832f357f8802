//! A cluster whose members each have a network namespace, joined by a router that can drop traffic.
//!
//! Host N has the subnet `10.0.N.0/24`, in which the router is `.254`. The operator's host comes after the members'.
//! The router has a namespace too, so that sites run side by side and nothing reaches the real network.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Output};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use testbed::Process;

use super::scenario::{Scenario, Step, Vantage};
use crate::lab::{PATIENCE, Server, built, eventually};

/// A process that keeps a network namespace alive, and exits by itself if the test is killed.
struct Namespace(Process);

impl Namespace {
    fn new(dir: &Path) -> Self {
        let arguments =
            ["--net", "sh", "-c", "ip link set lo up && echo created && exec sleep 900"];
        let name = format!("namespace-{}", std::fs::read_dir(dir).unwrap().count());
        let mut process =
            Process::new(&name, dir, Path::new("unshare"), &arguments.map(String::from));
        process.start().unwrap();
        Self(process)
    }

    /// The arguments of `nsenter` that run `program` here.
    fn enter(&self, program: &Path) -> Vec<String> {
        eventually("the namespace", || self.0.has_logged("created"));
        vec![format!("--net=/proc/{}/ns/net", self.0.pid().unwrap()), program.display().to_string()]
    }

    fn run(&self, program: &Path, arguments: &[&str]) -> Output {
        Command::new("nsenter").args(self.enter(program)).args(arguments).output().unwrap()
    }

    fn shell(&self, script: &str) {
        let output = self.run(Path::new("sh"), &["-ec", script]);
        assert!(output.status.success(), "{script}: {output:?}");
    }
}

pub struct Member {
    process: Process,
    address: String,
    is_started: bool,
    is_paused: bool,
    has_moved: bool,
}

impl Member {
    pub fn is_running(&self) -> bool {
        self.is_started && !self.is_paused
    }

    fn kill(&mut self) {
        self.process.kill().unwrap();
        (self.is_started, self.is_paused) = (false, false);
    }

    fn restart(&mut self, flags: &[String]) {
        self.kill();
        flags.iter().for_each(|flag| self.process.add_argument(flag));
        self.process.start().unwrap();
        self.is_started = true;
    }

    pub fn set_paused(&mut self, is_paused: bool) {
        if self.is_started {
            self.process.signal(if is_paused { Signal::STOP } else { Signal::CONT }).unwrap();
            self.is_paused = is_paused;
        }
    }

    fn client_url(&self) -> String {
        format!("http://{}:2379", self.address)
    }
}

pub struct Site {
    pub members: Vec<Member>,
    /// The directions in which the router drops peer connections.
    blocked: BTreeSet<(usize, usize)>,
    has_users: bool,
    hosts: Vec<Namespace>,
    router: Namespace,
    dir: TempDir,
}

fn subnet(host: usize) -> String {
    format!("10.0.{host}.0/24")
}

impl Site {
    pub fn start(scenario: &Scenario) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let router = Namespace::new(dir.path());
        let hosts: Vec<_> = (0..=scenario.size).map(|_| Namespace::new(dir.path())).collect();
        router.shell("echo 1 >/proc/sys/net/ipv4/ip_forward");
        for (at, host) in hosts.iter().enumerate() {
            host.shell("true");
            router.shell(&format!(
                "ip link add name host{at} up type veth peer name eth0 netns {}; ip address add 10.0.{at}.254/24 dev host{at}",
                host.0.pid().unwrap()
            ));
            host.shell(&format!("ip link set eth0 up; {}", assign(at, 1)));
        }
        let members = (0..scenario.size).map(|at| member(scenario, at, &hosts[at], dir.path()));
        let members = members.collect();
        let mut site =
            Self { members, blocked: BTreeSet::new(), has_users: false, hosts, router, dir };
        for member in &mut site.members {
            member.process.wait_ready(PATIENCE).unwrap();
        }
        if scenario.vantage == Vantage::NonRootUser {
            for line in [
                "user add root:secret",
                "user grant-role root root",
                "user add guest:secret",
                "auth enable",
            ] {
                let output = site.ctl(0, "60s", &line.split(' ').collect::<Vec<_>>());
                assert!(output.status.success(), "{line}: {output:?}");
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
                let subnet = subnet(at);
                self.router.shell(&format!(
                    "ip rule add to {subnet} blackhole; ip rule add from {subnet} blackhole"
                ));
                self.members[at].kill();
            }
            Step::Pause(at) => self.members[at].set_paused(true),
            Step::Restart(at) => self.members[at].restart(&[]),
            Step::PowerCut(at) => {
                self.members.iter_mut().for_each(Member::kill);
                self.members[at].restart(&[]);
            }
            Step::MovePort(at) => self.move_member(at, 2381),
            Step::MoveHost(at) => {
                self.members[at].kill();
                self.hosts[at].shell(&format!("ip address flush dev eth0; {}", assign(at, 2)));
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
        }
    }

    fn move_member(&mut self, at: usize, peer_port: u16) {
        let member = &mut self.members[at];
        member.has_moved = true;
        member.restart(&addresses(&member.address, peer_port));
    }

    fn block(&mut self, from: usize, to: usize, filter: &str) {
        let rule = format!("from {} to {} {filter} blackhole", subnet(from), subnet(to));
        self.router.shell(&format!("ip rule del {rule} 2>/dev/null || true; ip rule add {rule}"));
        self.blocked.insert((from, to));
    }

    /// Whether one member can connect to the other's registered peer URL.
    pub fn can_connect(&self, from: usize, to: usize) -> bool {
        self.members[from].is_running()
            && self.members[to].is_running()
            && !self.members[to].has_moved
            && !self.blocked.contains(&(from, to))
    }

    fn ctl(&self, at: usize, timeout: &str, words: &[&str]) -> Output {
        let url = self.members[at].client_url();
        let mut arguments =
            vec!["--endpoints", &url, "--command-timeout", timeout, "--dial-timeout", timeout];
        arguments.extend(self.has_users.then_some("--user=root:secret"));
        self.router.run(&built("quoratectl"), &[&arguments, words].concat())
    }

    /// Writes through one member, from the router, which no fault separates from a running member.
    pub fn write(&self, at: usize) -> Result<(), String> {
        let output = self.ctl(at, "2s", &["put", "key", "value"]);
        output
            .status
            .success()
            .then_some(())
            .ok_or_else(|| format!("no write succeeds: {output:?}"))
    }

    /// The JSON report of `doctor`.
    pub fn diagnose(&self, vantage: Vantage) -> Value {
        let operator = self.members.len();
        let all = self.members.iter().map(Member::client_url).collect::<Vec<_>>().join(",");
        let gateway = format!("10.0.{operator}.254:2379");
        let (host, endpoints, _gateway) = match vantage {
            Vantage::Outside | Vantage::NonRootUser => (operator, all, None),
            Vantage::Host(at) => (at, "127.0.0.1:2379".to_owned(), None),
            Vantage::Tunnel(at) => {
                let process = self.start_gateway(&gateway, &self.members[at].client_url());
                (operator, gateway, Some(process))
            }
            Vantage::Balancer => {
                let process = self.start_gateway(&gateway, &all);
                (operator, gateway, Some(process))
            }
        };
        let mut arguments =
            vec!["doctor", "-w", "json", "--skip-hashes", "--endpoints", &endpoints];
        arguments.extend(self.has_users.then_some("--user=guest:secret"));
        let output = self.hosts[host].run(&built("quoratectl"), &arguments);
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
    }

    /// Makes a TCP proxy on the router the operator's only way to the members.
    fn start_gateway(&self, address: &str, targets: &str) -> Process {
        let rule = format!("iif host{} blackhole", self.members.len());
        self.router.shell(&format!("ip rule del {rule} 2>/dev/null || true; ip rule add {rule}"));
        let mut arguments = self.router.enter(&Server::Etcd37.program());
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

/// The commands that give a host its address.
fn assign(host: usize, last_octet: u8) -> String {
    format!(
        "ip address add 10.0.{host}.{last_octet}/24 dev eth0; ip route replace default via 10.0.{host}.254"
    )
}

fn addresses(address: &str, peer_port: u16) -> [String; 3] {
    [
        format!("--advertise-client-urls=http://{address}:2379"),
        format!("--listen-peer-urls=http://{address}:{peer_port}"),
        format!("--initial-advertise-peer-urls=http://{address}:{peer_port}"),
    ]
}

fn member(scenario: &Scenario, at: usize, host: &Namespace, dir: &Path) -> Member {
    let (name, address) = (format!("m{at}"), format!("10.0.{at}.1"));
    let initial: Vec<_> =
        (0..scenario.size).map(|at| format!("m{at}=http://10.0.{at}.1:2380")).collect();
    let mut arguments = host.enter(&scenario.server.program());
    arguments.extend([
        format!("--name={name}"),
        format!("--data-dir={}", dir.join(&name).display()),
        format!("--initial-cluster={}", initial.join(",")),
        "--listen-client-urls=http://0.0.0.0:2379".into(),
        "--unsafe-no-fsync".into(),
        "--bcrypt-cost=4".into(),
    ]);
    let process = Process::new(&name, dir, Path::new("nsenter"), &arguments);
    let flags = addresses(&address, 2380);
    let mut member =
        Member { process, address, is_started: false, is_paused: false, has_moved: false };
    member.restart(&flags);
    member
}

//! Real test clusters, of etcd or any server that accepts its flags. Each has its own temporary directory and ports.
//! Members can be killed, paused and restarted, and are all killed on drop. The dashboard's tests use this too.

#![allow(dead_code, reason = "each test program uses its part")]

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use testbed::{Process, Version, free_ports, reference};

/// Generous, because the host may be busy with other tests.
const START_LIMIT: Duration = Duration::from_secs(40);

/// A port that was free a moment ago.
pub fn free_port() -> u16 {
    free_ports(1).expect("a port")[0]
}

pub struct Setup {
    /// The server binary: etcd, or one that accepts its flags.
    pub server: PathBuf,
    pub n_members: usize,
    /// Added to every member's command line.
    pub flags: Vec<String>,
}

/// A running cluster with members `n1`, `n2`, ….
pub struct Cluster {
    members: Vec<Member>,
    /// Also given to members that join later.
    flags: Vec<String>,
    // Declared after the members, so the directory is deleted once nothing writes to it.
    dir: tempfile::TempDir,
}

struct Member {
    port: u16,
    process: Process,
}

impl Cluster {
    /// Starts etcd 3.7.4 with this many members and waits until all serve.
    pub fn start(n_members: usize) -> Self {
        let server = reference(Version::V3_7_4, "etcd");
        Self::start_as(Setup { server, n_members, flags: Vec::new() })
    }

    /// Starts a cluster and waits until all members serve.
    pub fn start_as(setup: Setup) -> Self {
        let mut cluster = Self::lay_out(&setup, |_, client| client.to_owned());
        for at in 0..setup.n_members {
            cluster.start_member(at);
        }
        for at in 0..setup.n_members {
            cluster.wait_until_serving(at);
        }
        cluster
    }

    /// Prepares a cluster without starting it. `advertise` maps a member's index and client URL to its advertised URLs.
    pub fn lay_out(setup: &Setup, advertise: impl Fn(usize, &str) -> String) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let ports: Vec<(u16, u16)> =
            (0..setup.n_members).map(|_| (free_port(), free_port())).collect();
        let peers = ports.iter().enumerate();
        let initial: Vec<String> =
            peers.map(|(at, (_, peer))| format!("n{}={}", at + 1, url(*peer))).collect();
        let member = |(at, (port, peer)): (usize, &(u16, u16))| {
            let (name, client, peer) = (format!("n{}", at + 1), url(*port), url(*peer));
            let flags = [
                ("data-dir", dir.path().join(&name).display().to_string()),
                ("name", name.clone()),
                ("logger", "zap".to_owned()),
                ("listen-client-urls", client.clone()),
                ("advertise-client-urls", advertise(at, &client)),
                ("listen-peer-urls", peer.clone()),
                ("initial-advertise-peer-urls", peer),
                ("initial-cluster", initial.join(",")),
            ];
            let mut flags: Vec<String> =
                flags.iter().map(|(flag, value)| format!("--{flag}={value}")).collect();
            flags.extend(setup.flags.iter().cloned());
            let process = Process::new(&name, dir.path(), &setup.server, &flags);
            Member { port: *port, process }
        };
        let members = ports.iter().enumerate().map(member).collect();
        Self { members, flags: setup.flags.clone(), dir }
    }

    /// Starts a member that was already added to a running cluster, with an empty data directory.
    pub fn join(&mut self, server: &Path, name: &str, peer_url: &str, initial: &str) -> usize {
        let port = free_port();
        let client = format!("http://127.0.0.1:{port}");
        let flags = [
            ("data-dir", self.dir.path().join(name).display().to_string()),
            ("name", name.to_owned()),
            ("logger", "zap".to_owned()),
            ("listen-client-urls", client.clone()),
            ("advertise-client-urls", client),
            ("listen-peer-urls", peer_url.to_owned()),
            ("initial-advertise-peer-urls", peer_url.to_owned()),
            ("initial-cluster", initial.to_owned()),
            ("initial-cluster-state", "existing".to_owned()),
        ];
        let flags = flags.iter().map(|(flag, value)| format!("--{flag}={value}"));
        let flags: Vec<String> = flags.chain(self.flags.iter().cloned()).collect();
        let process = Process::new(name, self.dir.path(), server, &flags);
        self.members.push(Member { port, process });
        let at = self.members.len() - 1;
        self.restart(at);
        at
    }

    /// The directory that holds each member's data directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn endpoint(&self, at: usize) -> String {
        format!("127.0.0.1:{}", self.members[at].port)
    }

    pub fn endpoints(&self) -> Vec<String> {
        (0..self.members.len()).map(|at| self.endpoint(at)).collect()
    }

    /// Kills a member as a crash would.
    pub fn kill(&mut self, at: usize) {
        self.members[at].process.kill().expect("the process can be signalled");
    }

    /// Stops a member gracefully.
    pub fn stop(&mut self, at: usize) {
        self.members[at].process.stop(START_LIMIT).expect("the member stops");
    }

    /// Starts a member, for the first time or again.
    pub fn restart(&mut self, at: usize) {
        self.start_member(at);
        self.wait_until_serving(at);
    }

    /// Starts a member without waiting, since it only serves once a quorum is running.
    pub fn start_member(&mut self, at: usize) {
        self.members[at].process.start().expect("the server starts");
    }

    /// Suspends a member with SIGSTOP: it stops responding, but its connections stay open.
    pub fn pause(&self, at: usize) {
        self.members[at].process.signal(Signal::STOP).expect("the process can be signalled");
    }

    pub fn resume(&self, at: usize) {
        self.members[at].process.signal(Signal::CONT).expect("the process can be signalled");
    }

    /// Waits until a member serves requests.
    pub fn wait_until_serving(&self, at: usize) {
        let deadline = Instant::now() + START_LIMIT;
        // etcd 3.4 to 3.7 all log this.
        while !self.members[at].process.log_text().contains("serving client traffic") {
            let end = self.members[at].process.log_end();
            assert!(Instant::now() < deadline, "n{} does not start:\n{end}", at + 1);
            std::thread::sleep(Duration::from_millis(30));
        }
    }
}

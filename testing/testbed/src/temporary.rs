//! A cluster in a temporary directory, whose members can be killed, paused, restarted and added. Every failure panics.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;

use super::wait::block_until;
use super::{Member, Process, Version, free_url, member_flags, reference};

/// Generous, because the host may be busy with other tests.
const START_LIMIT: Duration = Duration::from_secs(40);

pub struct Setup {
    /// The server binary: etcd, or one that accepts its flags.
    pub server: PathBuf,
    pub n_members: usize,
    /// Added to every member's command line, also of those that join later.
    pub flags: Vec<String>,
}

/// Members `n1`, `n2`, …, which are killed on drop.
pub struct Cluster {
    inner: super::Cluster,
    flags: Vec<String>,
    // Declared after the members, so the directory is deleted once nothing writes to it.
    dir: tempfile::TempDir,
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
        (0..setup.n_members).for_each(|at| cluster.start_member(at));
        (0..setup.n_members).for_each(|at| cluster.wait_until_serving(at));
        cluster
    }

    /// Prepares a cluster without starting it. `advertise` maps a member's index and client URL to its advertised URLs.
    pub fn lay_out(setup: &Setup, advertise: impl Fn(usize, &str) -> String) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let inner = super::Cluster { members: Vec::new() };
        let mut cluster = Self { inner, flags: setup.flags.clone(), dir };
        let peers: Vec<_> = (1..=setup.n_members).map(|n| (format!("n{n}"), free_url())).collect();
        let initial: Vec<_> = peers.iter().map(|(name, peer)| format!("{name}={peer}")).collect();
        let initial = [format!("--initial-cluster={}", initial.join(","))];
        for (at, (name, peer)) in peers.iter().enumerate() {
            cluster.add(&setup.server, name, peer, &initial, |client| advertise(at, client));
        }
        cluster
    }

    /// Starts a member that was already added to a running cluster, with an empty data directory.
    pub fn join(&mut self, server: &Path, name: &str, peer_url: &str, initial: &str) -> usize {
        let bootstrap =
            [format!("--initial-cluster={initial}"), "--initial-cluster-state=existing".to_owned()];
        self.add(server, name, peer_url, &bootstrap, str::to_owned);
        let at = self.inner.members.len() - 1;
        self.restart(at);
        at
    }

    fn add(
        &mut self,
        server: &Path,
        name: &str,
        peer_url: &str,
        bootstrap: &[String],
        advertise: impl Fn(&str) -> String,
    ) {
        let client_url = free_url();
        let mut flags = member_flags(name, &self.dir().join(name), &client_url, peer_url);
        flags.retain(|flag| !flag.starts_with("--advertise-client-urls="));
        flags.push(format!("--advertise-client-urls={}", advertise(&client_url)));
        flags.push("--logger=zap".to_owned());
        flags.extend(bootstrap.iter().chain(&self.flags).cloned());
        let process = Process::new(name, self.dir(), server, &flags);
        self.inner.members.push(Member { process, client_url });
    }

    /// The directory that holds each member's data directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The member's client address, without a scheme.
    pub fn endpoint(&self, at: usize) -> String {
        self.inner.members[at].client_url.replace("http://", "")
    }

    pub fn endpoints(&self) -> Vec<String> {
        (0..self.inner.members.len()).map(|at| self.endpoint(at)).collect()
    }

    /// Kills a member as a crash would.
    pub fn kill(&mut self, at: usize) {
        self.inner.members[at].process.kill().expect("the process can be signalled");
    }

    /// Stops a member gracefully.
    pub fn stop(&mut self, at: usize) {
        self.inner.members[at].process.stop(START_LIMIT).expect("the member stops");
    }

    /// Starts a member, for the first time or again.
    pub fn restart(&mut self, at: usize) {
        self.start_member(at);
        self.wait_until_serving(at);
    }

    /// Starts a member without waiting, since it only serves once a quorum is running.
    pub fn start_member(&mut self, at: usize) {
        self.inner.members[at].process.start().expect("the server starts");
    }

    /// Suspends a member with SIGSTOP: it stops responding, but its connections stay open.
    pub fn pause(&self, at: usize) {
        self.inner.members[at].process.signal(Signal::STOP).expect("the process can be signalled");
    }

    pub fn resume(&self, at: usize) {
        self.inner.members[at].process.signal(Signal::CONT).expect("the process can be signalled");
    }

    pub fn wait_until_serving(&self, at: usize) {
        // etcd 3.4 to 3.7 all log this.
        let is_serving = || self.inner.members[at].process.has_logged("serving client traffic");
        block_until(&format!("n{} to serve", at + 1), START_LIMIT, is_serving);
    }
}

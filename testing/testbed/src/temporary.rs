//! A cluster in a temporary directory, whose members can be killed, paused, restarted and added. Every failure panics.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::wait::block_until;
use super::{Member, Version, free_url, initial_cluster, reference};

/// How long a member may take to start or stop. Generous, because the host may be busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(40);

pub struct Setup {
    /// The server binary: etcd, or one that accepts its flags.
    pub server: PathBuf,
    pub n_members: usize,
    /// Added to every member's command line, including members that join later.
    pub flags: Vec<String>,
}

/// Members `n1`, `n2`, …, which are killed on drop.
pub struct Cluster {
    members: Vec<Member>,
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
        (0..setup.n_members).for_each(|index| cluster.start_member(index));
        (0..setup.n_members).for_each(|index| cluster.wait_until_serving(index));
        cluster
    }

    /// Prepares a cluster without starting it. `advertise` maps a member's index and client URL to its advertised URLs.
    pub fn lay_out(setup: &Setup, advertise: impl Fn(usize, &str) -> String) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let members =
            (1..=setup.n_members).map(|n| Member::new(&setup.server, dir.path(), &format!("n{n}")));
        let members: Vec<Member> = members.collect();
        let initial = initial_cluster(&members);
        let mut cluster = Self { members: Vec::new(), flags: setup.flags.clone(), dir };
        for (index, member) in members.into_iter().enumerate() {
            let advertised = advertise(index, &member.client_url);
            let member = member.with_flag("advertise-client-urls", advertised);
            cluster.add(member.with_flag("initial-cluster", &initial));
        }
        cluster
    }

    /// Starts a member that was already added to a running cluster, with an empty data directory, and returns its index.
    pub fn join(&mut self, server: &Path, name: &str, peer_url: &str, initial: &str) -> usize {
        self.add(Member::at(server, self.dir(), name, &free_url(), peer_url).joining(initial));
        let index = self.members.len() - 1;
        self.restart(index);
        index
    }

    fn add(&mut self, member: Member) {
        self.members.push(member.with_flag("logger", "zap").with_arguments(&self.flags));
    }

    /// The directory that holds each member's data directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The member's client address, without a scheme.
    pub fn endpoint(&self, index: usize) -> String {
        self.members[index].client_url.replace("http://", "")
    }

    pub fn endpoints(&self) -> Vec<String> {
        (0..self.members.len()).map(|index| self.endpoint(index)).collect()
    }

    /// Kills a member as a crash would.
    pub fn kill(&mut self, index: usize) {
        self.members[index].kill();
    }

    /// Stops a member gracefully.
    pub fn stop(&mut self, index: usize) {
        self.members[index].process.stop(TIMEOUT).expect("the member stops");
    }

    /// Starts a member that is not running, and waits until it serves.
    pub fn restart(&mut self, index: usize) {
        self.start_member(index);
        self.wait_until_serving(index);
    }

    /// Starts a member without waiting, since it only serves once a quorum is running.
    pub fn start_member(&mut self, index: usize) {
        self.members[index].start();
    }

    /// Suspends a member with SIGSTOP: it stops responding, but its connections stay open.
    pub fn pause(&self, index: usize) {
        self.members[index].pause();
    }

    pub fn resume(&self, index: usize) {
        self.members[index].resume();
    }

    pub fn wait_until_serving(&self, index: usize) {
        // etcd 3.4 to 3.7 all log this.
        let is_serving = || self.members[index].process.has_logged("serving client traffic");
        block_until(&format!("n{} to serve", index + 1), TIMEOUT, is_serving);
    }
}

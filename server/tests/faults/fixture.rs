//! The fixture for fault tests: a reproducible seed, a temporary directory and a cluster whose members can be restarted.

use std::path::PathBuf;
use std::time::Duration;

use quorate_proto::etcdserverpb::MemberAddResponse;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::Value;
use tempfile::TempDir;
use testbed::wait::until;
use testbed::{Cluster, Member, Plan, Process, free_url, programs};

use super::disk::{self, Component, Disk};

/// Timeout for a member to serve again on a loaded host.
pub const READY_MAX: Duration = Duration::from_secs(60);
/// Time limit for something that takes a few seconds on an idle host.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// For tests that an unplanned election would fail. A loaded host can stall a member for longer than the default timeout.
pub const STABLE_LEADER: &str = "--election-timeout=3000";

/// A seeded random generator. The seed is printed, and `FAULT_SEED` sets it.
pub fn seeded_rng(test: &str) -> StdRng {
    let given = std::env::var("FAULT_SEED").ok();
    let seed = given
        .map_or_else(|| rand::rng().random(), |seed| seed.parse().expect("FAULT_SEED is a number"));
    println!("{test}: FAULT_SEED={seed}");
    StdRng::seed_from_u64(seed)
}

/// The server under test: `FAULT_SERVER` if it is set, otherwise this build.
fn program() -> PathBuf {
    std::env::var_os("FAULT_SERVER").map_or_else(|| programs::server().into(), PathBuf::from)
}

/// A running cluster and its temporary directory.
pub struct Fixture {
    pub cluster: Cluster,
    pub urls: Vec<String>,
    dir: TempDir,
}

impl Fixture {
    /// Starts three members.
    pub fn start(extra: &[&str]) -> Fixture {
        Fixture::with_members(3, extra)
    }

    pub fn with_members(members: usize, extra: &[&str]) -> Fixture {
        Fixture::start_in(tempfile::tempdir().unwrap(), members, extra, &[])
    }

    /// Starts members whose syncs can be delayed or blocked with [`Fixture::disk`].
    pub fn with_faulty_disks(members: usize, extra: &[&str]) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        // The shim compares this prefix with paths from /proc, which have no symbolic links.
        let root = dir.path().canonicalize().unwrap();
        let shim = disk::compile_shim(&root);
        let variables =
            [("LD_PRELOAD", shim.to_str().unwrap()), ("DISK_FAULT_DIR", root.to_str().unwrap())];
        let fixture = Fixture::start_in(dir, members, extra, &variables);
        let maps = format!("/proc/{}/maps", fixture.cluster.members[0].process.pid().unwrap());
        let is_loaded = std::fs::read_to_string(maps).unwrap().contains(shim.to_str().unwrap());
        assert!(is_loaded, "a static server ignores LD_PRELOAD, so no fault could be injected");
        fixture
    }

    fn start_in(
        dir: TempDir,
        members: usize,
        extra: &[&str],
        variables: &[(&str, &str)],
    ) -> Fixture {
        let extra: Vec<String> = extra.iter().map(|&flag| flag.to_owned()).collect();
        let plan = Plan { program: &program(), members, dir: dir.path(), extra: &extra };
        let cluster = Cluster::start_with_variables(&plan, variables).unwrap();
        let urls = cluster.client_urls();
        Fixture { cluster, urls, dir }
    }

    pub fn process(&self, n: usize) -> &Process {
        &self.cluster.members[n].process
    }

    pub fn disk(&self, n: usize, component: Component) -> Disk {
        Disk::new(self.dir.path(), &self.process(n).name, component)
    }

    /// Client URLs of all members except `n`.
    pub fn urls_except(&self, n: usize) -> Vec<String> {
        self.urls.iter().filter(|url| **url != self.urls[n]).cloned().collect()
    }

    /// Starts the member that `added` announced, with the same `extra` flags as the others, and
    /// returns its index. Does not wait until it is ready.
    pub fn join(&mut self, added: &MemberAddResponse, extra: &[&str]) -> usize {
        let (n, new) = (self.urls.len(), added.member.as_ref().unwrap());
        let name = format!("m{}", n + 1);
        let peers = added.members.iter().map(|member| {
            let name = if member.id == new.id { &name } else { &member.name };
            format!("{name}={}", member.peer_ur_ls[0])
        });
        let mut member =
            Member::at(&program(), self.dir.path(), &name, &free_url(), &new.peer_ur_ls[0])
                .joining(&peers.collect::<Vec<_>>().join(","))
                .with_arguments(extra);
        member.start();
        self.urls.push(member.client_url.clone());
        self.cluster.members.push(member);
        n
    }

    /// The JSON log records of member `n` whose message is `message`.
    pub fn logged(&self, n: usize, message: &str) -> Vec<Value> {
        let log = self.process(n).log_text();
        let records = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        records.filter(|record| record["msg"] == message).collect()
    }

    /// Waits until member `n` has logged `message`, and returns the first such record.
    pub async fn wait_for_log(&self, n: usize, message: &str) -> Value {
        let what = format!("{} to log `{message}`", self.process(n).name);
        until(&what, TIMEOUT, async || self.logged(n, message).into_iter().next()).await
    }
}

impl Drop for Fixture {
    /// The logs are deleted with the directory, so a failed test prints their last lines.
    fn drop(&mut self) {
        if std::thread::panicking() {
            for member in &self.cluster.members {
                println!("--- {}\n{}", member.process.name, member.process.log_end());
            }
        }
    }
}

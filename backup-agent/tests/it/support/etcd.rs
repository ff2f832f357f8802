//! Real etcd processes on free loopback ports. They are killed when their `Cluster` is dropped.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_client::Client;
use rustix::process::Signal;
use tempfile::TempDir;
pub use testbed::reference_by_name as tool;
use testbed::wait::{Polling, until};
use testbed::{Member, initial_cluster, programs};

use super::{client, temp_dir};

/// Selects quorate-server in place of an etcd version.
pub const QUORATE: &str = "quorate";

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Path of a server: a real etcd by its version, or [`QUORATE`].
pub fn server_binary(version: &str) -> PathBuf {
    if version == QUORATE { programs::server().to_owned() } else { tool(version, "etcd") }
}

/// Ports that were free a moment ago.
pub fn free_ports<const N: usize>() -> [u16; N] {
    testbed::free_ports(N).expect("free ports").try_into().expect("as many as asked for")
}

/// A cluster of real etcd members.
pub struct Cluster {
    pub members: Vec<Member>,
    binary: PathBuf,
    directory: TempDir,
}

impl Cluster {
    /// Starts `n` members and waits until all answer.
    pub async fn start(version: &str, n: usize) -> Self {
        Self::start_with(version, n, &[]).await
    }

    /// Like `start`, with extra server flags.
    pub async fn start_with(version: &str, n: usize, extra: &[&str]) -> Self {
        let directory = temp_dir();
        let binary = server_binary(version);
        let member = |number| Member::new(&binary, directory.path(), &format!("m{number}"));
        let mut cluster = Self { members: (1..=n).map(member).collect(), binary, directory };
        for index in 0..n {
            cluster.spawn(index, extra);
        }
        cluster.wait_ready().await;
        cluster
    }

    /// Restarts a killed member.
    pub async fn restart(&mut self, index: usize) {
        self.restart_all(&[index]).await;
    }

    pub async fn restart_with(&mut self, index: usize, extra: &[&str]) {
        self.spawn(index, extra);
        self.wait_ready().await;
    }

    /// Restarts several members together, because they may need each other for quorum.
    pub async fn restart_all(&mut self, indexes: &[usize]) {
        for index in indexes {
            self.spawn(*index, &[]);
        }
        self.wait_ready().await;
    }

    /// Stops a member with SIGTERM, and starts it with this version.
    pub async fn restart_as(&mut self, index: usize, version: &str) {
        let process = &mut self.members[index].process;
        process.signal(Signal::TERM).expect("signalled");
        until("the member to stop", START_TIMEOUT, async || !process.is_running()).await;
        self.binary = server_binary(version);
        self.restart(index).await;
    }

    /// Turns authentication on, with the user root and this password.
    pub async fn enable_auth(&self, password: &str) {
        let auth = self.client().await.auth();
        auth.user_add("root", Some(password)).await.expect("a user");
        auth.user_grant_role("root", "root").await.expect("granted");
        auth.enable().await.expect("enabled");
    }

    /// Starts a single-node cluster on an existing data directory.
    pub async fn boot(version: &str, data_dir: &Path, name: &str) -> Self {
        let directory = temp_dir();
        let binary = server_binary(version);
        let member = Member::new(&binary, directory.path(), name).with_data_dir(data_dir);
        let mut cluster = Self { members: vec![member], binary, directory };
        cluster.spawn(0, &[]);
        cluster.wait_ready().await;
        cluster
    }

    pub fn initial_cluster(&self) -> String {
        initial_cluster(&self.members)
    }

    pub fn endpoints(&self) -> String {
        let urls: Vec<_> = self.members.iter().map(|m| m.client_url.as_str()).collect();
        urls.join(",")
    }

    /// A client of all members.
    pub async fn client(&self) -> Client {
        client(&self.endpoints()).await
    }

    /// Runs etcdctl 3.7.4 with these arguments, which are split at spaces.
    pub fn etcdctl(&self, line: &str) -> String {
        let mut etcdctl = Command::new(tool("3.7.4", "etcdctl"));
        etcdctl.args(["--endpoints", &self.endpoints()]).args(line.split(' '));
        testbed::output(&mut etcdctl).expect(line)
    }

    /// Saves a snapshot with etcdctl.
    pub fn save(&self, file: &Path) {
        self.etcdctl(&format!("snapshot save {}", file.display()));
    }

    /// Replaces the data of the first member, which is stopped, with etcdutl's restore of a snapshot.
    pub fn replace_data(&self, snapshot: &Path) {
        let member = &self.members[0];
        std::fs::remove_dir_all(&member.data_dir).expect("removed");
        let mut restore = Command::new(tool("3.7.4", "etcdutl"));
        restore.args(["snapshot", "restore"]).arg(snapshot).args(["--name", &member.name]);
        restore.arg("--data-dir").arg(&member.data_dir);
        restore.args(["--initial-cluster", &self.initial_cluster()]);
        restore.args(["--initial-advertise-peer-urls", &member.peer_url]);
        testbed::output(&mut restore).expect("restored");
    }

    /// Rebuilds the command line, so a restart drops earlier extra flags and picks up another binary.
    fn spawn(&mut self, index: usize, extra: &[&str]) {
        let Member { name, data_dir, client_url, peer_url, .. } = &self.members[index];
        self.members[index] =
            Member::at(&self.binary, self.directory.path(), name, client_url, peer_url)
                .with_data_dir(data_dir)
                .with_flag("initial-cluster", self.initial_cluster())
                .with_arguments(extra);
        self.members[index].start();
    }

    async fn wait_ready(&self) {
        for member in self.members.iter().filter(|member| member.process.pid().is_ok()) {
            let client = client(&member.client_url).await;
            let what = format!("{} to have a leader", member.name);
            until(&what, Polling::new(START_TIMEOUT).every_ms(30), async || {
                client.maintenance().status().await.is_ok_and(|status| status.leader != 0)
            })
            .await;
        }
    }

    /// Kills a member as a power cut would.
    pub fn kill(&mut self, index: usize) {
        self.members[index].kill();
    }

    pub fn kill_all(&mut self) {
        self.members.iter_mut().for_each(Member::kill);
    }

    /// Kills a member, and starts it again without its data.
    pub async fn restart_empty(&mut self, index: usize) {
        self.kill(index);
        std::fs::remove_dir_all(&self.members[index].data_dir).expect("wiped");
        self.restart(index).await;
    }

    /// Index of the leader. Waits if an election is in progress.
    pub async fn leader(&self) -> usize {
        until("a leader", Polling::new(START_TIMEOUT).every_ms(100), async || {
            for (index, member) in self.members.iter().enumerate() {
                let status = client(&member.client_url).await.maintenance().status().await;
                let status = status.expect("a status");
                if status.header.expect("a header").member_id == status.leader {
                    return Some(index);
                }
            }
            None
        })
        .await
    }
}

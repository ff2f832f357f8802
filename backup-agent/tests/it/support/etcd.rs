//! Real etcd processes on free loopback ports. They are killed when their `Cluster` is dropped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use rustix::process::Signal;
use tempfile::TempDir;
pub use testbed::reference_by_name as tool;
use testbed::wait::{Polling, until};
use testbed::{Member, initial_cluster, programs};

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
        let directory = tempfile::tempdir().expect("a temporary directory");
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
        let auth = client(&self.endpoints()).await.auth();
        auth.user_add("root", Some(password)).await.expect("a user");
        auth.user_grant_role("root", "root").await.expect("granted");
        auth.enable().await.expect("enabled");
    }

    /// Starts a single-node cluster on an existing data directory.
    pub async fn boot(version: &str, data_dir: &Path, name: &str) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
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

/// A client of these endpoints.
pub async fn client(endpoints: &str) -> Client {
    Client::connect(Config::new(endpoints.split(','))).await.expect("a client")
}

/// Writes `n` keys of about `size` bytes; returns the last revision.
pub async fn put_many(client: &Client, prefix: &str, n: usize, size: usize) -> i64 {
    let mut revision = 0;
    for index in 0..n {
        let request = pb::PutRequest {
            key: format!("{prefix}/{index:05}").into(),
            value: format!("{index}-{}", "v".repeat(size)).into(),
            ..Default::default()
        };
        let answer = client.kv().put(request).await.expect("a put");
        revision = answer.header.expect("a header").revision;
    }
    revision
}

/// Every key with its value and mod revision, and the store's revision.
pub async fn get_all(client: &Client) -> (BTreeMap<Vec<u8>, (Vec<u8>, i64)>, i64) {
    let request =
        pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let answer = client.kv().range(request).await.expect("a range");
    let pair = |kv: quorate_client::proto::mvccpb::KeyValue| {
        (kv.key.to_vec(), (kv.value.to_vec(), kv.mod_revision))
    };
    (answer.kvs.into_iter().map(pair).collect(), answer.header.expect("a header").revision)
}

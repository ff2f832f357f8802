//! Real etcd processes on free loopback ports. They are killed when their `Cluster` is dropped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use rustix::process::Signal;
use tempfile::TempDir;
use testbed::wait::{Polling, until};
use testbed::{Process, free_url, member_flags};

/// Selects quorate-server in place of an etcd version.
pub const QUORATE: &str = "quorate";

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The path of a binary from a real etcd release, as installed by `cargo xtask reference`.
pub fn tool(version: &str, program: &str) -> PathBuf {
    let path = testbed::reference_home().join(version).join(program);
    assert!(path.exists(), "{} is missing: run `cargo xtask reference`", path.display());
    path
}

/// Path of a server: a real etcd by its version, or [`QUORATE`].
pub fn server_binary(version: &str) -> PathBuf {
    if version != QUORATE {
        return tool(version, "etcd");
    }
    let beside =
        Path::new(env!("CARGO_BIN_EXE_quorate-backup-agent")).with_file_name("quorate-server");
    let path = std::env::var_os("QUORATE_TEST_SERVER").map_or(beside, PathBuf::from);
    assert!(path.exists(), "{} is missing: run `cargo build -p quorate-server`", path.display());
    path
}

/// Ports that were free a moment ago.
pub fn free_ports<const N: usize>() -> [u16; N] {
    testbed::free_ports(N).expect("free ports").try_into().expect("as many as asked for")
}

pub struct Member {
    pub name: String,
    pub client_url: String,
    pub peer_url: String,
    pub data_dir: PathBuf,
    process: Option<Process>,
}

impl Member {
    fn new(name: &str, data_dir: &Path) -> Self {
        let (name, data_dir) = (name.to_owned(), data_dir.to_owned());
        Self { name, client_url: free_url(), peer_url: free_url(), data_dir, process: None }
    }

    /// Stops the process with SIGSTOP. It still accepts connections.
    pub fn pause(&self) {
        self.process.as_ref().expect("a process").signal(Signal::STOP).expect("paused");
    }

    pub fn resume(&self) {
        self.process.as_ref().expect("a process").signal(Signal::CONT).expect("resumed");
    }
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
        let names = (1..=n).map(|number| format!("m{number}"));
        let members = names.map(|name| Member::new(&name, &directory.path().join(&name))).collect();
        let mut cluster = Self { members, binary: server_binary(version), directory };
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

    /// Restarts several members together, because they may need each other for quorum.
    pub async fn restart_all(&mut self, indexes: &[usize]) {
        for index in indexes {
            self.spawn(*index, &[]);
        }
        self.wait_ready().await;
    }

    /// Stops a member with SIGTERM, and starts it with this version.
    pub async fn restart_as(&mut self, index: usize, version: &str) {
        let process = self.members[index].process.as_mut().expect("a process");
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
        let member = Member::new(name, data_dir);
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut cluster = Self { members: vec![member], binary: server_binary(version), directory };
        cluster.spawn(0, &[]);
        cluster.wait_ready().await;
        cluster
    }

    pub fn initial_cluster(&self) -> String {
        let one = |member: &Member| format!("{}={}", member.name, member.peer_url);
        self.members.iter().map(one).collect::<Vec<_>>().join(",")
    }

    pub fn endpoints(&self) -> String {
        let urls: Vec<_> = self.members.iter().map(|m| m.client_url.as_str()).collect();
        urls.join(",")
    }

    fn spawn(&mut self, index: usize, extra: &[&str]) {
        let Member { name, data_dir, client_url, peer_url, .. } = &self.members[index];
        let mut flags = member_flags(name, data_dir, client_url, peer_url);
        flags.push(format!("--initial-cluster={}", self.initial_cluster()));
        flags.extend(extra.iter().map(|&flag| flag.to_owned()));
        let mut process =
            Process::new(&index.to_string(), self.directory.path(), &self.binary, &flags);
        process.start().expect("etcd starts");
        self.members[index].process = Some(process);
    }

    async fn wait_ready(&self) {
        for member in self.members.iter().filter(|member| member.process.is_some()) {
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
        if let Some(mut process) = self.members[index].process.take() {
            process.kill().expect("a process to kill");
        }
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

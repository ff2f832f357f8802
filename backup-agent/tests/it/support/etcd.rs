//! Real etcd processes on free loopback ports. They are killed when their `Cluster` is dropped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use tempfile::TempDir;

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
    process: Option<Child>,
}

impl Member {
    /// Stops the process with SIGSTOP. It still accepts connections.
    pub fn pause(&self) {
        let pid = rustix::process::Pid::from_child(self.process.as_ref().expect("a process"));
        rustix::process::kill_process(pid, rustix::process::Signal::STOP).expect("paused");
    }

    pub fn resume(&self) {
        let process = self.process.as_ref().expect("a process");
        super::running::send_signal(process, rustix::process::Signal::CONT);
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
        let members = (1..=n)
            .map(|number| {
                let [client, peer] = free_ports();
                Member {
                    name: format!("m{number}"),
                    client_url: format!("http://127.0.0.1:{client}"),
                    peer_url: format!("http://127.0.0.1:{peer}"),
                    data_dir: directory.path().join(format!("m{number}")),
                    process: None,
                }
            })
            .collect();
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
        super::running::send_signal(process, rustix::process::Signal::TERM);
        let deadline = Instant::now() + START_TIMEOUT;
        while process.try_wait().expect("a status").is_none() {
            assert!(Instant::now() < deadline, "the member does not stop");
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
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
        let [client, peer] = free_ports();
        let member = Member {
            name: name.to_owned(),
            client_url: format!("http://127.0.0.1:{client}"),
            peer_url: format!("http://127.0.0.1:{peer}"),
            data_dir: data_dir.to_owned(),
            process: None,
        };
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
        let initial_cluster = self.initial_cluster();
        let log = std::fs::File::create(self.directory.path().join(format!("{index}.log")))
            .expect("a log file");
        let member = &mut self.members[index];
        let process = Command::new(&self.binary)
            .args(["--name", &member.name])
            .arg("--data-dir")
            .arg(&member.data_dir)
            .args(["--listen-client-urls", &member.client_url])
            .args(["--advertise-client-urls", &member.client_url])
            .args(["--listen-peer-urls", &member.peer_url])
            .args(["--initial-advertise-peer-urls", &member.peer_url])
            .args(["--initial-cluster", &initial_cluster])
            .args(extra)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("etcd starts");
        member.process = Some(process);
    }

    async fn wait_ready(&self) {
        let deadline = Instant::now() + START_TIMEOUT;
        for member in self.members.iter().filter(|member| member.process.is_some()) {
            let client = client(&member.client_url).await;
            loop {
                let status = client.maintenance().status().await;
                if status.is_ok_and(|status| status.leader != 0) {
                    break;
                }
                assert!(Instant::now() < deadline, "{} did not become ready", member.name);
                tokio::time::sleep(Duration::from_millis(30)).await;
            }
        }
    }

    /// Kills a member as a power cut would.
    pub fn kill(&mut self, index: usize) {
        if let Some(mut process) = self.members[index].process.take() {
            process.kill().expect("a process to kill");
            process.wait().expect("a process to wait for");
        }
    }

    /// Index of the leader. Waits if an election is in progress.
    pub async fn leader(&self) -> usize {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            for (index, member) in self.members.iter().enumerate() {
                let status = client(&member.client_url).await.maintenance().status().await;
                let status = status.expect("a status");
                if status.header.expect("a header").member_id == status.leader {
                    return index;
                }
            }
            assert!(Instant::now() < deadline, "no leader");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in 0..self.members.len() {
            self.kill(index);
        }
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

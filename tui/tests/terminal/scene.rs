//! What most tests start with: a cluster, a terminal, and a home directory for the dashboard's files.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use tempfile::TempDir;
use testbed::temporary::{Cluster, Setup};
use testbed::{Version, programs, reference};
use tokio::runtime::Runtime;

use crate::start_in;
use crate::tmux::Terminal;

/// It has the methods of its terminal.
pub struct Scene {
    pub terminal: Terminal,
    pub cluster: Cluster,
    home: TempDir,
}

impl Deref for Scene {
    type Target = Terminal;

    fn deref(&self) -> &Terminal {
        &self.terminal
    }
}

impl Scene {
    /// The terminal shows its shell.
    pub fn new(cluster: Cluster, width: u16, height: u16) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        Self { terminal: Terminal::open(width, height), cluster, home }
    }

    /// The terminal shows the dashboard in write mode.
    pub fn open(cluster: Cluster) -> Self {
        let scene = Self::new(cluster, 120, 44);
        scene.connect("--write");
        scene.wait_for("WRITE");
        scene
    }

    pub fn start(&self, arguments: &str) {
        start_in(self, self.home(), arguments);
    }

    /// Starts the dashboard on the cluster, and waits until it has seen every member.
    pub fn connect(&self, flags: &str) {
        let endpoints = self.cluster.endpoints();
        self.start(&format!("--endpoints {} {flags}", endpoints.join(",")));
        self.wait_for(&format!("{0} of {0} alive", endpoints.len()));
    }

    pub fn home(&self) -> &Path {
        self.home.path()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.home().join(name)
    }

    /// Writes a file in the home directory, and returns its path.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(&path, content).expect("a file");
        path
    }

    /// Single spaces separate the words of `line`.
    pub fn etcdctl(&self, line: &str) -> String {
        etcdctl(&self.cluster.endpoint(0), &Vec::from_iter(line.split(' ')))
    }

    /// With etcdctl's newline, or empty if the key does not exist.
    pub fn value(&self, key: &str) -> String {
        self.etcdctl(&format!("get --print-value-only {key}"))
    }

    /// The keys under a prefix and their values, on one line.
    pub fn keys(&self, prefix: &str) -> String {
        self.etcdctl(&format!("get --prefix {prefix}")).trim().replace('\n', " ")
    }

    /// Returns the ID of a new lease.
    pub fn grant_lease(&self) -> String {
        self.etcdctl("lease grant 600").split_whitespace().nth(1).expect("an ID").to_owned()
    }

    pub fn put_all<K: Into<Vec<u8>>, V: Into<Vec<u8>>>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) {
        let runtime = Runtime::new().expect("a runtime");
        let client = client(&runtime, &self.cluster);
        for (key, value) in pairs {
            runtime.block_on(put(&client, key, value));
        }
    }
}

/// The newest etcd, and Quorate.
pub fn both_servers() -> [PathBuf; 2] {
    [reference(Version::V3_7_4, "etcd"), programs::server().to_owned()]
}

pub fn one_member(server: &Path) -> Cluster {
    Cluster::start_as(Setup { server: server.to_owned(), n_members: 1, flags: Vec::new() })
}

/// One etcd member that advertises a proxy's URL instead of its real one.
pub fn behind_proxy(url: &str) -> Cluster {
    let server = reference(Version::V3_7_4, "etcd");
    let setup = Setup { server, n_members: 1, flags: Vec::new() };
    let mut cluster = Cluster::lay_out(&setup, |_, _| url.to_owned());
    cluster.restart(0);
    cluster
}

pub fn client(runtime: &Runtime, cluster: &Cluster) -> Client {
    runtime.block_on(Client::connect(Config::new(cluster.endpoints()))).expect("a client")
}

/// Returns the revision of the write.
pub async fn put(client: &Client, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> i64 {
    let key = key.into().into();
    let request = pb::PutRequest { key, value: value.into().into(), ..Default::default() };
    client.kv().put(request).await.expect("a put").header.expect("a header").revision
}

/// Runs `etcdctl` and returns its output, even if it fails.
pub fn etcdctl(endpoint: &str, words: &[&str]) -> String {
    let mut command = Command::new(reference(Version::V3_7_4, "etcdctl"));
    let output = command.args(["--endpoints", endpoint]).args(words).output();
    String::from_utf8(output.expect("etcdctl runs").stdout).expect("text")
}

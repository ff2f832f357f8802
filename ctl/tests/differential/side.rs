//! One side of a comparison: a client and a fresh server. Each side has its own loopback address
//! but the same ports and peer URL, so that IDs match.

use crate::script::{Invocation, Run};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use testbed::wait::{block_until, require};
use testbed::{Leaf, Member, Pki, Process, Version, reference};

/// Generous, because other tests may be loading the host.
const START_LIMIT: Duration = Duration::from_secs(60);

/// Maximum number of concurrent sides: `127.0.0.1` to `127.0.0.4`.
const SIDES_MAX: usize = 4;

/// An etcd binary of the version that Quorate emulates.
pub fn program(name: &str) -> PathBuf {
    reference(Version::V3_7_4, name)
}

/// An etcd binary of the last release whose etcdctl supports the v2 API.
pub fn v2_program(name: &str) -> PathBuf {
    reference(Version::V3_4_23, name)
}

/// The ports of all sides.
#[derive(Clone, Copy)]
pub struct Ports {
    port: u16,
    peer_port: u16,
}

impl Ports {
    /// Ports that were free a moment ago on the addresses of all sides.
    pub fn choose() -> Ports {
        loop {
            let first = TcpListener::bind("127.0.0.1:0").unwrap();
            let second = TcpListener::bind("127.0.0.1:0").unwrap();
            let [port, peer_port] =
                [&first, &second].map(|listener| listener.local_addr().unwrap().port());
            let is_free = |number: &usize| {
                let free = |port| TcpListener::bind((address(*number), port)).is_ok();
                free(port) && free(peer_port)
            };
            if (1..SIDES_MAX).all(|number| is_free(&number)) {
                return Ports { port, peer_port };
            }
        }
    }
}

fn address(number: usize) -> String {
    format!("127.0.0.{}", number + 1)
}

/// Mutual TLS with one CA for both sides. The client certificate's name is `alice`.
pub struct Security {
    server_flags: Vec<String>,
    /// `--cacert`, `--cert`, `--key`.
    pub client_flags: Vec<String>,
    _dir: tempfile::TempDir,
}

impl Security {
    pub fn make() -> Security {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path()).unwrap();
        let addresses: Vec<String> = (0..SIDES_MAX).map(address).collect();
        // `m0.quorate.test` is the host name that the tests in `discovery.rs` find in DNS.
        let names: Vec<&str> =
            addresses.iter().map(String::as_str).chain(["m0.quorate.test"]).collect();
        let leaf = Leaf { file: "server", names: &names, ..Leaf::default() };
        let server = pki.issue(&leaf).unwrap();
        let client = pki.client("alice").unwrap();
        Security {
            server_flags: server.server_flags(&pki, ""),
            client_flags: client.client_flags(&pki),
            _dir: dir,
        }
    }

    /// The file that a client flag names.
    pub fn file(&self, flag: &str) -> &str {
        let values = self.client_flags.iter().filter_map(|text| text.split_once('='));
        values.into_iter().find(|(name, _)| *name == flag).map_or("", |(_, file)| file)
    }
}

pub struct Server {
    process: Process,
    /// `127.0.0.x:port`.
    pub endpoint: String,
    pub peer_url: String,
    /// TLS settings, if enabled.
    pub security: Option<Arc<Security>>,
    is_v2: bool,
    data_dir: PathBuf,
    dir: tempfile::TempDir,
}

impl Server {
    /// Starts a fresh server of side `number` and waits until it serves.
    pub fn start(
        server: &Path,
        ports: Ports,
        number: usize,
        security: Option<Arc<Security>>,
    ) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let endpoint = format!("{}:{}", address(number), ports.port);
        let scheme = if security.is_some() { "https" } else { "http" };
        let client = format!("{scheme}://{endpoint}");
        let listen = format!("http://{}:{}", address(number), ports.peer_port);
        // All sides advertise the same peer URL, because the member and cluster IDs derive from it.
        // A single member never dials that URL.
        let peer = format!("http://{}:{}", address(0), ports.peer_port);
        // The v2 scripts need `--enable-v2`, which etcd 3.7 no longer has. The other servers skip
        // fsync to save time.
        let is_v2 = server == v2_program("etcd");
        let own = if is_v2 { "--enable-v2=true" } else { "--unsafe-no-fsync" };
        let Member { mut process, data_dir, .. } =
            Member::at(server, dir.path(), "default", &client, &peer)
                .without_flag("name")
                .with_data_dir(&dir.path().join("data"))
                .with_flag("listen-peer-urls", listen)
                .single_node()
                .with_arguments(&[
                    "--heartbeat-interval=20",
                    "--election-timeout=200",
                    "--logger=zap",
                    // On a busy host, hashing a password at the default cost outlasts etcdctl's timeouts.
                    "--bcrypt-cost=4",
                    own,
                ])
                .with_arguments(
                    security.as_ref().map_or(&[][..], |security| &security.server_flags),
                );
        process.start().unwrap();
        let server = Server { process, endpoint, peer_url: peer, security, is_v2, data_dir, dir };
        server.wait_until_it_writes();
        server
    }

    /// The endpoint with its scheme, which the v2 API requires.
    pub fn url(&self) -> String {
        let scheme = if self.security.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.endpoint)
    }

    fn etcdctl(&self) -> Command {
        let mut command = Command::new(program("etcdctl"));
        command.args(["--endpoints", &self.endpoint]);
        command.args(self.security.iter().flat_map(|security| &security.client_flags));
        command
    }

    /// Waits until `endpoint health` succeeds, which works on every release, unlike log matching.
    fn wait_until_it_writes(&self) {
        block_until("the server to start", START_LIMIT, || {
            let mut probe = self.etcdctl();
            probe.args(["--command-timeout", "1s", "endpoint", "health"]);
            require(probe.output().unwrap().status.success(), self.process.log_end())
        });
    }

    /// Waits until the server has set its cluster version. From 3.6 on, the storage version in the
    /// status shows that it has. In 3.4, the index of the v2 store reaches 3.
    pub fn wait_until_decided(&self) {
        let sign = if self.is_v2 { "\nIndex: 3\n" } else { "\"storageVersion\":\"3.7.0\"" };
        block_until("the cluster version", START_LIMIT, || {
            let mut probe = if self.is_v2 { self.v2_status() } else { self.etcdctl() };
            if !self.is_v2 {
                probe.args(["endpoint", "status", "-w", "json"]);
            }
            String::from_utf8_lossy(&probe.output().unwrap().stdout).contains(sign)
        });
    }

    /// Shows the index of the v2 store.
    fn v2_status(&self) -> Command {
        let mut command = Command::new(v2_program("etcdctl"));
        command.env("ETCDCTL_API", "2").args(["--endpoints", &self.url(), "-o", "extended"]);
        if let Some(security) = &self.security {
            for (flag, file) in
                [("--ca-file", "--cacert"), ("--cert-file", "--cert"), ("--key-file", "--key")]
            {
                command.args([flag, security.file(file)]);
            }
        }
        command.arg("ls");
        command
    }

    /// Stops the server. Returns its data directory and the temporary directory that contains it.
    pub fn stop(mut self) -> (PathBuf, tempfile::TempDir) {
        self.process.stop(START_LIMIT).unwrap();
        (self.data_dir, self.dir)
    }
}

/// A client with its own server.
pub struct Side {
    /// The client.
    pub program: PathBuf,
    /// The server to start.
    pub server: PathBuf,
    /// TLS settings, if enabled.
    pub security: Option<Arc<Security>>,
}

impl Side {
    /// Runs a script. `number` distinguishes concurrent sides.
    pub fn run(&self, invocations: &[Invocation], ports: Ports, number: usize) -> Vec<Run> {
        let server = Server::start(&self.server, ports, number, self.security.clone());
        server.wait_until_decided();
        let dir = tempfile::Builder::new().prefix("side").rand_bytes(6).tempdir().unwrap();
        let runs = run_all(invocations, &self.program, &server, dir.path());
        // Mask the directory and the addresses, which are different for each side.
        let own = server.endpoint.clone();
        let (ip, path) = (address(number), dir.path().display().to_string());
        let first = address(0);
        runs.into_iter()
            .map(|run| run.replace(&[(&path, "<folder>"), (&own, "<endpoint>"), (&ip, &first)]))
            .collect()
    }
}

/// Runs invocations in order, and adjacent `&` lines concurrently.
pub fn run_all(
    invocations: &[Invocation],
    program: &Path,
    server: &Server,
    dir: &Path,
) -> Vec<Run> {
    let mut made = Vec::new();
    let mut runs = Vec::new();
    for group in invocations.chunk_by(|a, b| a.is_concurrent && b.is_concurrent) {
        if let [one] = group {
            runs.push(one.run(program, server, dir, &mut made));
            continue;
        }
        let known = &made;
        let group: Vec<Run> = std::thread::scope(|scope| {
            let start = |one: &'_ Invocation| {
                let (one, mut known) = (one.clone(), Vec::clone(known));
                scope.spawn(move || one.run(program, server, dir, &mut known))
            };
            let threads: Vec<_> = group.iter().map(start).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        runs.extend(group);
    }
    runs
}

//! What a started server does: which addresses answer, its member list, and where its files are.

use super::cases::Settings;
use super::lab::Lab;
use crate::fixture::TIMEOUT;
use quorate_client::{Client, ClientError, Config, Tls, http_get};
use quorate_proto::etcdserverpb as pb;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use testbed::Process;

const HOSTS: [&str; 5] = ["127.0.0.1", "127.0.0.2", "10.9.0.1", "[::1]", "[fd00::1]"];

#[derive(Default)]
pub struct Outcome {
    /// Empty if the server did not start.
    facts: BTreeSet<String>,
    /// The revision of a write, if a client port was found.
    revision: Option<i64>,
    pub log: String,
}

impl Outcome {
    pub fn rejected(log: String) -> Outcome {
        Outcome { log, ..Outcome::default() }
    }

    /// Also writes one key, and stops the server.
    pub fn observe(lab: &Lab, settings: &Settings, mut process: Process) -> Outcome {
        let mut outcome = Outcome::default();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let called = runtime.block_on(outcome.call(lab, settings));
        // etcd waits for open connections before it exits.
        drop(runtime);
        // etcd reads the certificate of a client port only after it has reported readiness, and exits if it cannot. If the
        // revocation list is unreadable, it keeps running and rejects every client.
        let has_tls_port = settings["listen-client-urls"].starts_with("https://127.0.0.1:2379");
        if called.is_err() || (has_tls_port && outcome.revision.is_none()) {
            return Outcome::rejected(format!("{}{called:?}", process.log_text()));
        }
        if settings.contains_key("cors") || settings.contains_key("host-whitelist") {
            outcome.facts.extend(["127.0.0.1", "localhost", "LOCALHOST", "[::1]"].map(access_of));
        }
        process.stop(TIMEOUT).unwrap();
        outcome.facts.extend(walk(&lab.work).iter().filter_map(|path| describe(lab, path)));
        outcome
    }

    pub fn has_started(&self) -> bool {
        !self.facts.is_empty()
    }

    /// How this differs from etcd's outcome, if `n_writes` more have been made since then.
    pub fn difference(&self, etcd: &Outcome, n_writes: i64) -> Option<String> {
        let expected = etcd.revision.map(|revision| revision + n_writes);
        let only = |one: &Outcome, other: &Outcome| match one.has_started() {
            true => format!("{:?}", Vec::from_iter(one.facts.difference(&other.facts))),
            false => format!("exits: {}", one.log.lines().last().unwrap_or_default()),
        };
        (self.facts != etcd.facts || self.revision != expected).then(|| {
            let (theirs, ours) = (only(etcd, self), only(self, etcd));
            format!("  etcd {expected:?} {theirs}\n  Quorate {:?} {ours}", self.revision)
        })
    }

    async fn call(&mut self, lab: &Lab, settings: &Settings) -> Result<(), ClientError> {
        let file = |name: &str| Some(PathBuf::from(lab.expand(name)));
        let (cert, key) = (file("$PKI/server.pem"), file("$PKI/server.key"));
        let tls = Some(Tls { cert, key, skip_verify: true, ..Tls::default() });
        let (dial_timeout, request_timeout) = (TIMEOUT, Some(TIMEOUT));
        let mut config = Config { tls, dial_timeout, request_timeout, ..Config::default() };
        // If HTTP has its own ports, the usual one answers only gRPC.
        let is_split = settings.get("listen-client-http-urls").is_some_and(|urls| !urls.is_empty());
        let mut endpoint = is_split.then(|| settings["listen-client-urls"].clone());
        let suffixes: &[&str] = if settings.contains_key("cert-file") { &["", "s"] } else { &[""] };
        for (scheme, address) in open_addresses(&lab.work) {
            for url in suffixes.iter().map(|suffix| format!("{scheme}{suffix}://{address}")) {
                let role = role_of(&config, &url).await;
                self.facts.insert(format!("{url} serves {role}"));
                endpoint = endpoint.or((role == "clients").then_some(url));
            }
        }
        let Some(endpoint) = endpoint else { return Ok(()) };
        config.endpoints = vec![endpoint];
        let client = Client::connect(config).await?;
        let list = client.cluster().member_list().await?;
        self.facts.insert(format!(
            "cluster {:x}: {:?}",
            list.header.unwrap().cluster_id,
            list.members
        ));
        let written =
            client.kv().put(pb::PutRequest { key: "k".into(), ..Default::default() }).await?;
        self.revision = written.header.map(|header| header.revision);
        Ok(())
    }
}

/// The scheme without TLS, and the address, of every port and socket that accepts connections.
fn open_addresses(work: &Path) -> Vec<(&'static str, String)> {
    let ports =
        HOSTS.iter().flat_map(|host| (2379..=2382).map(move |port| format!("{host}:{port}")));
    let ports = ports.filter(|address| TcpStream::connect(address).is_ok());
    let is_socket =
        |path: &PathBuf| path.metadata().is_ok_and(|about| about.file_type().is_socket());
    let sockets = walk(work).into_iter().filter(is_socket);
    let sockets = sockets.map(|path| ("unix", path.display().to_string()));
    ports.map(|address| ("http", address)).chain(sockets).collect()
}

async fn role_of(config: &Config, url: &str) -> &'static str {
    let status =
        async |path| http_get(config, url, path, TIMEOUT).await.map(|answer| answer.status);
    match status("/members").await {
        Ok(200) => "peers",
        Ok(404) if status("/version").await.is_ok_and(|status| status == 404) => "metrics",
        // 421 is for a host that is not on the whitelist.
        Ok(404 | 421) => "clients",
        _ => "no HTTP",
    }
}

/// The status and the allowed origin for a browser that names the server and its own page by `host`.
fn access_of(host: &str) -> String {
    let mut stream = TcpStream::connect("127.0.0.1:2379").unwrap();
    let headers = format!("Host: {host}:2379\r\nOrigin: http://{host}:2379\r\nConnection: close");
    stream.write_all(format!("GET /version HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let response = response.to_lowercase();
    let origin = response.lines().find(|line| line.starts_with("access-control-allow-origin"));
    format!("{host} gets {:?} and {origin:?}", response.split(' ').nth(1))
}

/// Every path below `dir`, without following links, and without the originals that a migration keeps.
pub fn walk(dir: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        if !entry.file_name().to_string_lossy().contains(".etcd-") {
            paths.push(entry.path());
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                paths.extend(walk(&entry.path()));
            }
        }
    }
    paths
}

/// A fact about a path. The servers differ in what they keep inside `member` and beside the WAL.
fn describe(lab: &Lab, path: &Path) -> Option<String> {
    let name = path.strip_prefix(&lab.work).unwrap();
    let is_own = name.iter().any(|part| part == "member" || part == "FOUNDING");
    match name.extension().and_then(|extension| extension.to_str()) {
        Some("wal") => Some(format!("WAL in {:?}", name.parent()?)),
        Some("tmp") if path.is_file() => None,
        _ if name.ends_with("member/snap") => Some(format!("database in {name:?}")),
        _ => (path.is_file() && !path.is_symlink() && !is_own).then(|| format!("file {name:?}")),
    }
}

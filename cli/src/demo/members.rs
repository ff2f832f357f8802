//! The demo's three members on loopback, and the queries that its steps make of them.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};

use quorate_client::proto::etcdserverpb::RangeRequest;
use quorate_client::proto::mvccpb::KeyValue;
use quorate_client::{Client, Config, prefix_end};

use super::deadline::{Deadline, WAIT_MAX};
use super::error::{DemoError, Result};
use super::process::Process;
use super::server::Server;
use super::variables;

pub const N_MEMBERS: usize = 3;
/// Small enough to fill up during the demo.
const QUOTA_BYTES: u64 = 48 << 20;
/// Below the ephemeral range. Otherwise a client that retries a stopped member could be assigned that member's port.
const PORTS: Range<u16> = 12_000..22_000;

pub struct Member {
    pub name: String,
    pub url: String,
    pub data_dir: PathBuf,
    /// Connects only to this member.
    pub client: Client,
    pub process: Process,
}

impl Member {
    /// Waits until the member serves linearizable reads.
    pub async fn wait_ready(&mut self) -> Result<()> {
        let deadline = Deadline::new("a member to start");
        loop {
            self.process.check_running()?;
            if self.is_ready().await {
                return Ok(());
            }
            deadline.pause().await?;
        }
    }

    async fn is_ready(&self) -> bool {
        // Another server may have taken the port, and nothing must be written to it.
        let Ok(list) = self.client.cluster().member_list().await else {
            return false;
        };
        list.members.iter().any(|member| member.name == self.name)
            && self.client.kv().get("ready").await.is_ok()
    }

    async fn is_leader(&self) -> bool {
        self.client.maintenance().status().await.is_ok_and(|status| {
            status.header.is_some_and(|header| header.member_id == status.leader)
        })
    }
}

pub struct Cluster {
    pub members: Vec<Member>,
    /// Fails over between the members. Its timeout allows for a defragmentation on a busy host.
    pub client: Client,
}

impl Cluster {
    pub async fn start(server: &Server, dir: &Path) -> Result<Self> {
        // The wizard selects a member by name, so no other member on this host may have the same one.
        let random = RandomState::new().hash_one(dir) as u16;
        let names = Vec::from_iter((1..=N_MEMBERS).map(|n| format!("m{n}-{random:04x}")));
        let urls = free_urls(2 * N_MEMBERS, random).map_err(|error| {
            let hint = "bring the interface up, as root: ip link set lo up";
            DemoError::unmet(format!("cannot listen on loopback: {error}"), hint)
        })?;
        let (client_urls, peer_urls) = urls.split_at(N_MEMBERS);
        let peers = names.iter().zip(peer_urls).map(|(name, url)| format!("{name}={url}"));
        let peers = Vec::from_iter(peers).join(",");

        let mut members = Vec::new();
        for ((name, url), peer_url) in names.into_iter().zip(client_urls).zip(peer_urls) {
            let data_dir = dir.join(&name);
            let mut command = variables::command(&server.path);
            command.args([
                format!("--name={name}"),
                format!("--data-dir={}", data_dir.display()),
                format!("--listen-client-urls={url}"),
                format!("--advertise-client-urls={url}"),
                format!("--listen-peer-urls={peer_url}"),
                format!("--initial-advertise-peer-urls={peer_url}"),
                format!("--initial-cluster={peers}"),
                "--initial-cluster-state=new".to_owned(),
                format!("--quota-backend-bytes={QUOTA_BYTES}"),
            ]);
            let process = Process::start(&name, command, dir)?;
            let client = Client::connect(Config::new([url])).await?;
            members.push(Member { name, url: url.clone(), data_dir, client, process });
        }
        for member in &mut members {
            member.wait_ready().await?;
        }
        let client = Client::connect(Config::new(client_urls)).await?;
        Ok(Self { members, client: client.with_timeout(Some(WAIT_MAX)) })
    }

    pub fn endpoints(&self) -> String {
        Vec::from_iter(self.members.iter().map(|member| member.url.as_str())).join(",")
    }

    /// Waits for a leader, and returns its index.
    pub async fn leader(&self) -> Result<usize> {
        let deadline = Deadline::new("a leader");
        loop {
            for (index, member) in self.members.iter().enumerate() {
                if member.is_leader().await {
                    return Ok(index);
                }
            }
            deadline.pause().await?;
        }
    }

    /// Compares the members' hashes at the current revision.
    pub async fn check_hashes(&self) -> Result<()> {
        let revision = self.client.kv().get("ready").await?.header.unwrap_or_default().revision;
        let mut hashes = Vec::new();
        for member in &self.members {
            // After a linearizable read, the member has applied that revision.
            member.client.kv().get("ready").await?;
            hashes.push(member.client.maintenance().hash_kv(revision).await?.hash);
        }
        if hashes.windows(2).any(|pair| pair[0] != pair[1]) {
            let message = format!("the members' hashes differ at revision {revision}: {hashes:?}");
            return Err(DemoError::failed(message));
        }
        Ok(())
    }
}

/// A linearizable read of all keys under `prefix` at `revision`, or with 0 at the current one.
pub async fn keys(client: &Client, prefix: &'static str, revision: i64) -> Result<Vec<KeyValue>> {
    let range_end = prefix_end(prefix.as_bytes());
    let range = RangeRequest { key: prefix.into(), range_end, revision, ..RangeRequest::default() };
    Ok(client.kv().range(range).await?.kvs)
}

fn free_urls(n_urls: usize, random: u16) -> io::Result<Vec<String>> {
    let ip = quorate_net::loopback_address();
    let first = PORTS.start + random % (PORTS.end - PORTS.start);
    let mut urls = Vec::new();
    for port in (first..PORTS.end).chain(PORTS.start..first) {
        let address = SocketAddr::new(ip, port);
        match TcpListener::bind(address) {
            // Binding succeeds even if the interface is down.
            Ok(_listener) => drop(std::net::TcpStream::connect(address)?),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => continue,
            Err(error) => return Err(error),
        }
        urls.push(format!("http://{address}"));
        if urls.len() == n_urls {
            return Ok(urls);
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

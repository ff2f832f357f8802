//! A cluster of real processes that an incident can break, and everything else that runs beside it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config, Patience, Tls};
use tempfile::TempDir;
use testbed::wait::{Outcome, Polling, block_until};
use testbed::{Member, Pki, Process, Version, free_port, initial_cluster, programs, reference};
use tokio::runtime::Runtime;

/// How long any condition may take. Generous, because the host may be busy.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Turns on authentication, with the users `root` and `guest`, who has no role.
pub const PASSWORDS: [&str; 4] =
    ["user add root:secret", "user grant-role root root", "user add guest:secret", "auth enable"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Etcd35,
    Etcd37,
    Quorate,
}

impl Server {
    pub const ALL: [Server; 3] = [Server::Etcd35, Server::Etcd37, Server::Quorate];

    pub fn program(self) -> PathBuf {
        match self {
            Server::Etcd35 => reference(Version::V3_5_1, "etcd"),
            Server::Etcd37 => reference(Version::V3_7_4, "etcd"),
            Server::Quorate => programs::server().to_owned(),
        }
    }
}

pub fn free_url(scheme: &str) -> String {
    format!("{scheme}://127.0.0.1:{}", free_port())
}

/// The host and port of a URL.
pub fn address(url: &str) -> &str {
    url.split_once("://").unwrap().1
}

/// Waits with this suite's limit and pause. Most attempts run a tool.
#[track_caller]
pub fn eventually<O: Outcome>(what: &str, attempt: impl FnMut() -> O) -> O::Value {
    block_until(what, Polling::new(PATIENCE).every_ms(500), attempt)
}

pub struct Lab {
    pub server: Server,
    /// The process that causes the incident, if there is one. It is dropped before the members, because a member that
    /// strace has suspended cannot exit.
    pub culprit: Option<Process>,
    /// Named `m1`, `m2` and so on.
    pub members: Vec<Member>,
    /// What the operator passes as `--endpoints`. Empty means every member's client URL.
    pub endpoints: Vec<String>,
    /// The operator's other flags for both tools.
    pub tool_flags: Vec<String>,
    pub tool_variables: Vec<(String, String)>,
    pub pki: Option<Pki>,
    /// How the test's own clients connect.
    pub tls: Option<Tls>,
    /// Balancers, and members that printed commands have started.
    pub bystanders: Vec<Process>,
    /// The clients that cause the incident.
    pub clients: tokio::task::JoinSet<()>,
    /// Controls the network to `m3`, if peer traffic passes through proxies.
    pub link: Option<crate::network::Link>,
    pub runtime: Runtime,
    // Last, so that it is deleted once nothing writes to it.
    dir: TempDir,
}

impl Drop for Lab {
    /// The logs are deleted with the directory, and only they show why a member has exited.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for member in &mut self.members {
            if !member.process.is_running() {
                println!("== {} is not running:\n{}", member.name, member.process.log_end());
            }
        }
    }
}

impl Lab {
    pub fn new(server: Server) -> Lab {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        Lab {
            server,
            members: Vec::new(),
            endpoints: Vec::new(),
            tool_flags: Vec::new(),
            tool_variables: Vec::new(),
            pki: None,
            tls: None,
            culprit: None,
            bystanders: Vec::new(),
            clients: tokio::task::JoinSet::new(),
            link: None,
            runtime: runtime.worker_threads(1).enable_all().build().unwrap(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Starts `n` members with these flags.
    pub fn cluster(&mut self, n: usize, flags: &[&str]) {
        self.lay_out(n, "http", flags);
        self.start_all();
    }

    /// Configures `n` members without starting them.
    pub fn lay_out(&mut self, n: usize, scheme: &str, flags: &[&str]) {
        for _ in 0..n {
            self.configure_member(scheme, flags);
        }
        let initial = self.initial_cluster();
        self.members.iter_mut().for_each(|member| member.set("initial-cluster", &initial));
    }

    fn configure_member(&mut self, scheme: &str, flags: &[&str]) -> &mut Member {
        let name = format!("m{}", self.members.len() + 1);
        let (client_url, peer_url) = (free_url(scheme), free_url(scheme));
        let member = Member::at(&self.server.program(), self.dir(), &name, &client_url, &peer_url);
        self.members.push(member.with_arguments(flags));
        self.members.last_mut().unwrap()
    }

    pub fn initial_cluster(&self) -> String {
        initial_cluster(&self.members)
    }

    /// Starts the members that are not running, and waits until all are ready.
    pub fn start_all(&mut self) {
        for member in &mut self.members {
            if !member.process.is_running() {
                member.start();
            }
        }
        for member in &mut self.members {
            member.process.wait_ready(PATIENCE).unwrap();
        }
    }

    /// Adds a member to the running cluster without starting it.
    pub fn add_member(&mut self, is_learner: bool, flags: &[&str]) {
        let cluster = self.client(0).cluster();
        let urls = vec![self.configure_member("http", flags).peer_url.clone()];
        let initial = self.initial_cluster();
        let member = self.members.last_mut().unwrap();
        member.set("initial-cluster", initial);
        member.set("initial-cluster-state", "existing");
        // Rejected until all members have been connected for five seconds.
        eventually("the new member", || {
            if is_learner {
                self.runtime.block_on(cluster.member_add_learner(urls.clone()))
            } else {
                self.runtime.block_on(cluster.member_add(urls.clone()))
            }
        });
    }

    pub fn member(&mut self, name: &str) -> &mut Member {
        self.members.iter_mut().find(|member| member.name == name).unwrap()
    }

    pub fn client_urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client_url.clone()).collect()
    }

    /// A client of the member at this index.
    pub fn client(&self, at: usize) -> Client {
        let config = Config {
            tls: self.tls.clone(),
            patience: Patience::UntilTimeout,
            request_timeout: Some(PATIENCE),
            ..Config::new([&self.members[at].client_url])
        };
        self.runtime.block_on(Client::connect(config)).unwrap()
    }

    pub fn status(&self, at: usize) -> pb::StatusResponse {
        self.runtime.block_on(self.client(at).maintenance().status()).unwrap()
    }

    pub fn is_leader(&self, at: usize) -> bool {
        let status = self.status(at);
        status.leader == status.header.unwrap().member_id
    }

    /// Writes a key through `m1` this often, all at once.
    pub fn put_many(&self, count: usize, key: &str, value: &[u8]) {
        let kv = self.client(0).kv();
        let puts = (0..count).map(|_| kv.put(put_request(key, value.to_vec())));
        self.runtime.block_on(futures::future::try_join_all(puts)).unwrap();
    }

    /// Writes a key through `m1`, and returns the revision.
    pub fn put(&self, key: &str, value: Vec<u8>) -> quorate_client::Result<i64> {
        let response = self.runtime.block_on(self.client(0).kv().put(put_request(key, value)))?;
        Ok(response.header.unwrap().revision)
    }

    /// The names of the members that have raised an alarm.
    pub fn alarmed(&self) -> Vec<String> {
        let alarms =
            self.runtime.block_on(self.client(0).maintenance().alarm_list()).unwrap().alarms;
        let has_alarm = |at: &usize| {
            let id = self.status(*at).header.unwrap().member_id;
            alarms.iter().any(|alarm| alarm.member_id == id)
        };
        (0..self.members.len()).filter(has_alarm).map(|at| self.members[at].name.clone()).collect()
    }

    /// Waits until a write succeeds.
    pub fn assert_writable(&self) {
        eventually("a write", || self.put("/writable", Vec::new()));
    }

    /// Waits until a write succeeds at each voter's advertised URL.
    pub fn assert_advertised_urls_work(&self) {
        let client = self.client(0);
        let members = self.runtime.block_on(client.cluster().member_list()).unwrap().members;
        for url in members.iter().filter(|it| !it.is_learner).flat_map(|it| &it.client_ur_ls) {
            let write =
                || async { client.at(url)?.kv().put(put_request("/writable", Vec::new())).await };
            eventually(url, || self.runtime.block_on(write()));
        }
    }

    /// The keys that `m1` has.
    pub fn keys(&self) -> Result<BTreeSet<Vec<u8>>, String> {
        let all = pb::RangeRequest {
            key: "/".into(),
            range_end: "0".into(),
            keys_only: true,
            serializable: true,
            ..Default::default()
        };
        let kv = self.client(0).with_timeout(Some(Duration::from_secs(3))).kv();
        let found = self.runtime.block_on(kv.range(all)).map_err(|error| error.to_string())?;
        Ok(found.kvs.iter().map(|pair| pair.key.to_vec()).collect())
    }

    /// Makes the member at this index the leader.
    pub fn elect(&self, at: usize) {
        let id = self.status(at).header.unwrap().member_id;
        eventually("the leadership transfer", || {
            let leader = (0..self.members.len())
                .find(|at| self.is_leader(*at))
                .ok_or("there is no leader")?;
            let moved = self.runtime.block_on(self.client(leader).maintenance().move_leader(id));
            moved.map_err(|error| error.to_string())
        });
    }

    /// Starts a process whose output goes to a log in the lab's directory.
    pub fn spawn(&self, name: &str, program: &Path, arguments: &[&str]) -> Process {
        let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        let mut process = Process::new(name, self.dir(), program, &arguments);
        process.start().unwrap();
        process
    }

    /// Makes `etcd gateway` the operator's only endpoint.
    pub fn use_balancer(&mut self) {
        self.start_balancer(free_url("http"));
    }

    /// Starts three members that all advertise one load balancer, so that the tools have no other way to reach them.
    pub fn cluster_advertising_a_balancer(&mut self) {
        let url = free_url("http");
        self.lay_out(3, "http", &[]);
        self.members.iter_mut().for_each(|member| member.set("advertise-client-urls", &url));
        self.start_all();
        self.start_balancer(url);
    }

    /// Starts members that advertise addresses at which nothing listens.
    pub fn cluster_advertising_nothing(&mut self, n: usize, flags: &[&str]) {
        self.lay_out(n, "http", flags);
        for member in &mut self.members {
            member.set("advertise-client-urls", free_url("http"));
        }
        self.start_all();
    }

    fn start_balancer(&mut self, url: String) {
        let members = format!("--endpoints={}", self.client_urls().join(","));
        let listen = format!("--listen-addr={}", address(&url));
        let arguments = ["gateway", "start", &members, &listen, "--retry-delay=1s"];
        self.bystanders.push(self.spawn("gateway", &Server::Etcd37.program(), &arguments));
        eventually("the gateway", || std::net::TcpStream::connect(address(&url)));
        self.endpoints = vec![url];
    }
}

pub fn put_request(key: &str, value: Vec<u8>) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() }
}

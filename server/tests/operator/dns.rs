//! Peer URLs and certificates with host names, against a DNS server on loopback. Members run in a mount namespace, which
//! requires root.

use super::fixture::{Caller, POLLING, TIMEOUT};
use crate::support::servers::curl_as;
use quorate_proto::etcdserverpb as pb;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testbed::wait::until;
use testbed::{Dns, Leaf, Member, Pki, Process, Version, free_ports, programs, reference};

/// A DNS server and up to three members that use it.
struct Network {
    program: PathBuf,
    dir: tempfile::TempDir,
    dns: Dns,
    ports: Vec<u16>,
    /// Peer TLS flags, if any.
    tls: Vec<String>,
}

impl Network {
    fn new(program: &Path) -> Network {
        let dir = tempfile::tempdir().unwrap();
        let dns = Dns::start(dir.path(), "quorate.test", Vec::new()).unwrap();
        let ports = free_ports(6).unwrap();
        Network { program: program.to_owned(), dir, dns, ports, tls: Vec::new() }
    }

    fn for_both_servers() -> [Network; 2] {
        [Network::new(programs::server()), Network::new(&reference(Version::V3_7_4, "etcd"))]
    }

    /// Gives all members one peer certificate with these SANs.
    fn use_tls(&mut self, names: &[&str]) -> Pki {
        let pki = Pki::new(&self.dir.path().join("pki")).unwrap();
        let pair = pki.issue(&Leaf { file: "peer", names, ..Leaf::default() }).unwrap();
        self.tls = pair.server_flags(&pki, "peer-");
        pki
    }

    fn client_url(&self, n: usize) -> String {
        format!("http://127.0.0.1:{}", self.ports[3 + n])
    }

    fn peer_url(&self, n: usize, host: &str) -> String {
        let scheme = if self.tls.is_empty() { "http" } else { "https" };
        format!("{scheme}://{host}:{}", self.ports[n])
    }

    fn by_address(&self, n: usize) -> String {
        self.peer_url(n, "127.0.0.1")
    }

    fn by_name(&self, n: usize) -> String {
        self.peer_url(n, &format!("m{n}.quorate.test"))
    }

    fn start(&self, n: usize, advertised: &str, cluster: &str, state: &str) -> Process {
        let (name, dir) = (format!("m{n}"), self.dir.path());
        let mut member =
            Member::at(Path::new("unshare"), dir, &name, &self.client_url(n), advertised)
                .with_leading_arguments(&self.dns.arguments(&self.program))
                .with_flag("listen-peer-urls", self.by_address(n))
                .with_flag("initial-cluster", cluster)
                .with_flag("initial-cluster-state", state)
                .with_arguments(&self.tls);
        member.start();
        member.process
    }

    /// Starts three members whose peer URLs are `urls(n)`.
    fn start_cluster(&self, urls: impl Fn(usize) -> Vec<String>) -> Vec<Process> {
        let entries = |n| urls(n).into_iter().map(move |url| format!("m{n}={url}"));
        let cluster = (0..3).flat_map(entries).collect::<Vec<_>>().join(",");
        let start = |n| self.start(n, &urls(n).join(","), &cluster, "new");
        let mut members: Vec<Process> = (0..3).map(start).collect();
        for member in &mut members {
            member.wait_ready(TIMEOUT).unwrap();
        }
        members
    }

    /// A tool that uses this DNS server.
    fn command(&self, tool: &Path) -> Command {
        let mut command = Command::new("unshare");
        command.args(self.dns.arguments(tool)).current_dir(&self.dir);
        command
    }

    /// Runs a tool with this DNS server, and returns whether it succeeded, and its standard error.
    fn run(&self, tool: &Path, line: &str) -> (bool, String) {
        let output = self.command(tool).args(line.split(' ')).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    }

    async fn wait_for_write(&self, n: usize) {
        let caller = Caller::to(&self.client_url(n)).await;
        until("a successful write", POLLING, async || caller.put("k", "v").await).await;
    }

    async fn restart_with_slow_dns(&self, members: &mut [Process], delay: Duration) {
        self.dns.set_delay(delay);
        members[0].kill().unwrap();
        self.wait_for_write(1).await;
        members[0].start().unwrap();
        let took = members[0].wait_ready(TIMEOUT).unwrap();
        println!("{} was ready after {took:?}", self.program.display());
        self.wait_for_write(0).await;
    }
}

/// A wildcard certificate is accepted if it matches any PTR record of the peer's address.
#[test]
fn every_ptr_record_counts() {
    for mut network in Network::for_both_servers() {
        let pki = network.use_tls(&["127.0.0.1"]);
        let url = network.by_address(0);
        let mut member = network.start(0, &url, &format!("m0={url}"), "new");
        member.wait_ready(TIMEOUT).unwrap();
        let is_accepted = |zone: &str| {
            let names = &[&*format!("*.{zone}.quorate.test")];
            let pair = pki.issue(&Leaf { file: zone, names, ..Leaf::default() }).unwrap();
            let mut curl = curl_as(&pair, &pki);
            curl.args(["-sf", "--http1.1", "--max-time", "60", &format!("{url}/members")]);
            curl.output().unwrap().status.success()
        };
        let accepted = ["first", "second", "other", "third"].map(is_accepted);
        assert_eq!(accepted, [true, true, false, true], "{}", member.log_end());
    }
}

/// Lookups that take longer than the election timeout do not prevent a restarted member from rejoining.
#[tokio::test]
async fn a_member_rejoins_with_slow_dns() {
    for network in Network::for_both_servers() {
        let mut members = network.start_cluster(|n| vec![network.by_name(n)]);
        network.restart_with_slow_dns(&mut members, Duration::from_millis(1300)).await;
    }
}

/// The leader's host can take DNS with it.
#[tokio::test]
async fn a_failover_needs_no_dns() {
    let network = Network::new(programs::server());
    let mut members = network.start_cluster(|n| vec![network.by_name(n)]);
    for member in &members {
        let count = |text| member.log_text().matches(text).count();
        let are_active = async || count("peer became active") == count("peer became inactive") + 2;
        until("two active peers", POLLING, are_active).await;
    }
    network.dns.set_empty(true);
    let caller = Caller::to(&network.client_url(0)).await;
    let (listed, leader) = (caller.members(true).await, caller.status().await.leader);
    let is_leader =
        |n: &usize| listed.iter().any(|it| it.id == leader && it.name == format!("m{n}"));
    let leader = (0..3).find(is_leader).unwrap();
    members[leader].kill().unwrap();
    for survivor in (0..3).filter(|n| *n != leader) {
        network.wait_for_write(survivor).await;
    }
}

/// The member responds at its address, but clients that use its name do not reach it.
#[test]
fn doctor_reports_a_name_that_fails_while_its_member_serves() {
    let network = Network::new(programs::server());
    let address = network.client_url(0);
    let name = address.replace("127.0.0.1", "m0.quorate.test");
    let member =
        Member::at(programs::server(), network.dir.path(), "m0", &address, &network.by_address(0));
    let _member = member.single_node().with_flag("advertise-client-urls", &name).started();
    network.dns.set_empty(true);
    for (endpoints, is_reported) in [(format!("{name},{address}"), true), (address, false)] {
        let mut doctor = network.command(programs::quorate());
        doctor.args(["doctor", "--endpoints", &endpoints]);
        let report = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
        assert_eq!(report.contains("host name does not resolve"), is_reported, "{report}");
    }
}

/// The dial timeout neither restarts a lookup, nor makes the client go from one slow name to the next.
#[test]
fn a_slow_lookup_may_outlast_the_dial_timeout() {
    let network = Network::new(programs::server());
    let address = network.client_url(0);
    let member =
        Member::at(programs::server(), network.dir.path(), "m0", &address, &network.by_address(0));
    let _member = member.single_node().started();
    let names =
        ["a", "b", "c"].map(|name| address.replace("127.0.0.1", &format!("{name}.quorate.test")));
    let succeeds = |line: String| {
        let (is_success, errors) = network.run(programs::quorate(), &line);
        assert!(is_success, "{line}: {errors}");
    };
    network.dns.set_delay(Duration::from_millis(1200));
    let one = format!("--endpoints={}", names[0]);
    succeeds(format!("ctl {one} --dial-timeout=1s --command-timeout=60s put k v"));
    succeeds(format!(
        "backup now {one} --dial-timeout=1 --store={}",
        network.dir.path().join("store").display()
    ));
    // Giving each of the first two names 3 s would leave too little for the third.
    network.dns.set_delay(Duration::from_millis(4200));
    let all = format!("--endpoints={} --dial-timeout=3s --command-timeout=10s", names.join(","));
    succeeds(format!("ctl {all} put k v"));
}

#[test]
fn a_timeout_names_the_pending_lookup() {
    let network = Network::new(programs::server());
    network.dns.set_delay(TIMEOUT);
    let one = "--endpoints=a.quorate.test:2379";
    let two = format!("{one},b.quorate.test:2379");
    let mut lines = Vec::new();
    for (endpoints, command) in
        [(one, "get k"), (&two, "put k v"), (one, "lease keep-alive --once 1")]
    {
        lines.push(format!("ctl {endpoints} --command-timeout=1s {command}"));
    }
    let store = network.dir.path().join("store");
    lines.push(format!("backup now {one} --store={}", store.display()));
    for line in lines {
        let (is_success, errors) = network.run(programs::quorate(), &line);
        assert!(
            !is_success && errors.contains("lookup ") && errors.contains(".quorate.test"),
            "{line}: {errors}"
        );
        let has_etcdctls_text = errors.contains("Error: context deadline exceeded\n");
        assert!(has_etcdctls_text || line.starts_with("backup"), "{line}: {errors}");
    }
}

/// Switching between a peer's URLs does not cancel slow connection attempts, and skips a URL that does not resolve.
#[tokio::test]
async fn slow_dns_works_with_several_peer_urls() {
    let network = Network::new(programs::server());
    let urls = |n| vec![network.peer_url(n, "gone.other.test"), network.by_name(n)];
    let mut members = network.start_cluster(urls);
    network.restart_with_slow_dns(&mut members, Duration::from_millis(1300)).await;
}

/// A member rejoins even if the DNS lookups of the SAN check take longer than the connecting peer waits for its first
/// response.
#[tokio::test]
#[ignore = "long"]
async fn slow_dns_works_with_peer_tls() {
    let mut network = Network::new(programs::server());
    network.use_tls(&["*.quorate.test"]);
    let mut members = network.start_cluster(|n| vec![network.by_name(n)]);
    network.restart_with_slow_dns(&mut members, Duration::from_secs(4)).await;
}

/// A host name in one flag matches its IP address in another flag. This holds at bootstrap and when joining, even if
/// the DNS record appears late.
#[tokio::test]
#[ignore = "long"]
async fn peer_urls_are_compared_by_address() {
    for network in Network::for_both_servers() {
        network.dns.set_empty(true);
        let cluster = format!("m0={}", network.by_name(0));
        let mut first = network.start(0, &network.by_address(0), &cluster, "new");
        let is_retrying = || first.log_text().contains("failed to resolve URL Host");
        until("a failed lookup", POLLING, async || is_retrying()).await;
        network.dns.set_empty(false);
        first.wait_ready(TIMEOUT).unwrap();
        let caller = Caller::to(&network.client_url(0)).await;
        assert_eq!(caller.members(true).await[0].peer_ur_ls, [network.by_name(0)]);

        let add = pb::MemberAddRequest { peer_ur_ls: vec![network.by_name(1)], is_learner: false };
        caller.cluster().member_add(add).await.unwrap();
        let cluster = format!("m0={},m1={}", network.by_address(0), network.by_address(1));
        let mut second = network.start(1, &network.by_name(1), &cluster, "existing");
        second.wait_ready(TIMEOUT).unwrap();
        network.wait_for_write(1).await;

        let cluster = format!("m2={}", network.by_name(2));
        let mut other = network.start(2, &network.peer_url(2, "127.0.0.2"), &cluster, "new");
        let error = other.wait_ready(TIMEOUT).unwrap_err().to_string();
        assert!(error.contains("but missing from --initial-advertise-peer-urls"), "{error}");
    }
}

/// `restore` compares the two flags in the same way.
#[tokio::test]
async fn restore_compares_peer_urls_by_address() {
    let network = Network::new(programs::server());
    let (url, cluster) = (network.by_address(0), format!("m0={}", network.by_name(0)));
    let mut member = network.start(0, &url, &cluster, "new");
    member.wait_ready(TIMEOUT).unwrap();
    let mut save = Command::new(reference(Version::V3_7_4, "etcdctl"));
    save.args(["--endpoints", &network.client_url(0), "snapshot", "save", "backup.db"]);
    assert!(save.env_clear().current_dir(&network.dir).output().unwrap().status.success());
    let mut restore = network.command(&network.program);
    restore.args(["restore", "backup.db", "--name=m0", "--initial-cluster", &cluster]);
    restore.args(["--bump-revision=1_000", "--mark-compacted=true"]);
    let output = restore.args(["--initial-advertise-peer-urls", &url]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("at revision 1000"), "{output:?}");
}

//! Three members in separate network namespaces, each with a peer link and a client link. A member can be partitioned from its
//! peers (packets are dropped, not rejected) while clients still reach it.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use testbed::{Member, Process, programs};

use super::fixture::READY_MAX;

/// One member in its namespace.
pub struct IsolatedMember {
    pub process: Process,
    namespace: String,
    /// The host's end of the peer link.
    peer_link: String,
}

/// The members and the two bridges that connect them. Dropping it removes all of them.
pub struct IsolatedCluster {
    pub members: Vec<IsolatedMember>,
    pub urls: Vec<String>,
    peer_bridge: String,
    client_bridge: String,
    _dir: TempDir,
}

fn run(command: &str) {
    let mut words = command.split(' ');
    let program = words.next().expect("a command has a program");
    let output = Command::new(program).args(words).output();
    let output = output.unwrap_or_else(|error| panic!("{command}: {error}. Install iproute2."));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command}: {errors}. Partitions are tested as root.");
}

impl IsolatedCluster {
    /// Starts three members and waits until they are ready. `mark` (up to three letters) makes the names unique per test.
    pub fn start(mark: &str) -> IsolatedCluster {
        let default_route = Command::new("ip").args(["route", "show", "default"]).output().unwrap();
        // Require that there is no default route. With one, client traffic would be routed to a real host with the same
        // address once a bridge is removed.
        assert!(
            default_route.stdout.is_empty(),
            "partitions are tested as root, in a network with no default route: `cargo xtask test` creates one"
        );
        let dir = tempfile::tempdir().unwrap();
        // Interface names are limited to 15 bytes. The process ID also keeps the subnets of concurrent runs apart.
        let id = std::process::id() % 10_000;
        let net = std::process::id() % 200 + 20;
        let third = mark.bytes().map(u32::from).sum::<u32>() % 250;
        let (peer_bridge, client_bridge) = (format!("qp{mark}{id}"), format!("qc{mark}{id}"));
        let mut all = IsolatedCluster {
            members: Vec::new(),
            urls: Vec::new(),
            peer_bridge,
            client_bridge,
            _dir: dir,
        };
        let (peer, client) = (format!("10.{net}.{third}"), format!("10.{}.{third}", net + 1));
        let initial: Vec<String> =
            (1..=3).map(|n| format!("m{n}=http://{peer}.{n}:2380")).collect();
        for bridge in [&all.peer_bridge, &all.client_bridge] {
            run(&format!("ip link add {bridge} type bridge"));
            run(&format!("ip link set {bridge} up"));
        }
        run(&format!("ip addr add {client}.254/24 dev {}", all.client_bridge));
        // Namespace names are global and survive a killed run.
        let run_at = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
        for n in 1..=3 {
            let namespace = format!("q{mark}{id}-{run_at}-{n}");
            run(&format!("ip netns add {namespace}"));
            run(&format!("ip -n {namespace} link set lo up"));
            let peer_link = all.join(&namespace, n, 'p', &format!("{peer}.{n}"));
            all.join(&namespace, n, 'c', &format!("{client}.{n}"));
            let url = format!("http://{client}.{n}:2379");
            let process = all.member(
                &namespace,
                n,
                &initial.join(","),
                &format!("http://{peer}.{n}:2380"),
                &url,
            );
            all.urls.push(url);
            all.members.push(IsolatedMember { process, namespace, peer_link });
        }
        for isolated in &mut all.members {
            isolated.process.start().unwrap();
        }
        for isolated in &mut all.members {
            isolated.process.wait_ready(READY_MAX).unwrap();
        }
        all
    }

    /// Connects a namespace to a bridge with a veth pair, and returns the host's end.
    fn join(&self, namespace: &str, n: usize, kind: char, address: &str) -> String {
        let bridge = if kind == 'p' { &self.peer_bridge } else { &self.client_bridge };
        let (ours, theirs) = (format!("{bridge}{n}"), format!("eth{kind}"));
        run(&format!("ip link add {ours} type veth peer name {theirs} netns {namespace}"));
        run(&format!("ip -n {namespace} addr add {address}/24 dev {theirs}"));
        run(&format!("ip -n {namespace} link set {theirs} up"));
        run(&format!("ip link set {ours} master {bridge} up"));
        ours
    }

    fn member(
        &self,
        namespace: &str,
        n: usize,
        initial: &str,
        peer: &str,
        client: &str,
    ) -> Process {
        // `ip netns exec` execs the server, so signals reach it.
        Member::at(Path::new("ip"), self._dir.path(), &format!("m{n}"), client, peer)
            .with_leading_arguments(&[
                "netns",
                "exec",
                namespace,
                programs::server().to_str().unwrap(),
            ])
            .with_flag("initial-cluster", initial)
            .process
    }

    /// Drops all packets between the member and its peers.
    pub fn cut_off(&self, n: usize) {
        run(&format!("ip link set {} nomaster", self.members[n].peer_link));
    }

    pub fn heal(&self, n: usize) {
        run(&format!("ip link set {} master {}", self.members[n].peer_link, self.peer_bridge));
    }
}

impl Drop for IsolatedCluster {
    fn drop(&mut self) {
        for isolated in &mut self.members {
            isolated.process.kill().ok();
            Command::new("ip").args(["netns", "del", &isolated.namespace]).output().ok();
        }
        for bridge in [&self.peer_bridge, &self.client_bridge] {
            Command::new("ip").args(["link", "del", bridge]).output().ok();
        }
    }
}

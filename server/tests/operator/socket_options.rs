//! Compares the options of live sockets with those of etcd and `etcdctl`. Borrowing another process's sockets needs root.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;

use rustix::net::sockopt;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use testbed::wait::{block_until, require};
use testbed::{Member, Process, Version, free_port, initial_cluster, output, programs, reference};

use super::fixture::{POLLING, TIMEOUT};
use super::network::enter_new_network;

/// Unlike the kernel's defaults, these equal no value that a program might set.
const SYSTEM_SETTINGS: &str = "cd /proc/sys/net
    echo 5000 >core/somaxconn; echo 1 >ipv6/bindv6only
    echo 7001 >ipv4/tcp_keepalive_time; echo 71 >ipv4/tcp_keepalive_intvl; echo 7 >ipv4/tcp_keepalive_probes";

/// One line for each distinct kind of socket: its role, and its options.
type Sockets = BTreeSet<String>;

#[test]
fn a_members_sockets_have_etcds_options() {
    enter_new_network(SYSTEM_SETTINGS);
    for flags in [&[][..], &["--socket-reuse-port"]] {
        let expected = sockets_of_member(&reference(Version::V3_7_4, "etcd"), flags);
        assert_eq!(sockets_of_member(programs::server(), flags), expected);
    }
}

#[test]
fn the_tools_sockets_have_etcds_options() {
    enter_new_network(SYSTEM_SETTINGS);
    let dir = tempfile::tempdir().unwrap();
    let etcd = reference(Version::V3_7_4, "etcd");
    let etcds_metrics = free_port();
    let member = Member::new(&etcd, dir.path(), "m").single_node();
    let member = member.with_flag("listen-metrics-urls", wildcard_url(etcds_metrics)).started();
    let client = [("client", port_of(&member.client_url))];
    let endpoints = format!("--endpoints={}", member.client_url);
    let watching = |program: &Path, flags: &str| {
        let watch = start(dir.path(), program, &format!("{flags} {endpoints} watch key"));
        // gRPC sets its options after it has connected, so they are final only once an event arrives.
        block_until("an event", POLLING, || {
            output(Command::new(programs::quorate()).args(["ctl", &endpoints, "put", "key", "v"]))
                .unwrap();
            watch.has_logged("PUT")
        });
        sockets(&watch, &[], &client)
    };
    let etcdctl = reference(Version::V3_7_4, "etcdctl");
    for flags in ["", "--keepalive-timeout=17s"] {
        let expected = watching(&etcdctl, flags);
        assert_eq!(expected.len(), 1, "{expected:#?}");
        assert_eq!(watching(programs::quorate(), &format!("ctl {flags}")), expected);
    }

    let port = free_port();
    let store = dir.path().join("store");
    std::fs::create_dir(&store).unwrap();
    let store = store.display();
    let line = format!("backup run {endpoints} --store={store} --metrics-address=0.0.0.0:{port}");
    let agent = start(dir.path(), programs::quorate(), &line);
    let _connections = [etcds_metrics, port].map(connect);
    block_until("etcd's options on the agent's port", POLLING, || {
        let expected = sockets(&member.process, &[("metrics", etcds_metrics)], &[]);
        let found = sockets(&agent, &[("metrics", port)], &[]);
        require(found.len() == 2 && found == expected, format!("{found:#?}\n{expected:#?}"))
    });
}

/// The sockets of one of two members: three listeners, what each has accepted, and the connections to the peer.
fn sockets_of_member(program: &Path, flags: &[&str]) -> Sockets {
    let dir = tempfile::tempdir().unwrap();
    let members = ["a", "b"].map(|name| Member::new(program, dir.path(), name));
    let cluster = initial_cluster(&members);
    let [first, second] = members.map(|member| member.with_flag("initial-cluster", &cluster));
    let metrics = free_port();
    let client = port_of(&first.client_url);
    let listeners = [("client", client), ("peer", port_of(&first.peer_url)), ("metrics", metrics)];
    let peer = [("peer", port_of(&second.peer_url))];
    let first = first.with_flag("listen-metrics-urls", wildcard_url(metrics)).with_arguments(flags);
    let mut members = [first, second];
    members.iter_mut().for_each(Member::start);
    members[0].process.wait_ready(TIMEOUT).unwrap();
    let _scraper = connect(metrics);
    let line = format!("--endpoints={} lock name", members[0].client_url);
    let holder = start(dir.path(), &reference(Version::V3_7_4, "etcdctl"), &line);
    block_until("an open gRPC connection", POLLING, || holder.has_logged("name/"));
    // A connection that is only just being set up can show other options, but not twice.
    let mut previous = Sockets::new();
    block_until("one set of options for each role", POLLING, || {
        let found = sockets(&members[0].process, &listeners, &peer);
        let is_settled = std::mem::replace(&mut previous, found.clone()) == found;
        require(is_settled && found.len() == 7, format!("{found:#?}")).map(|()| found)
    })
}

fn start(dir: &Path, program: &Path, line: &str) -> Process {
    let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let mut process = Process::new("tool", dir, program, &arguments);
    process.start().unwrap();
    process
}

fn connect(port: u16) -> TcpStream {
    block_until("a listener", POLLING, || TcpStream::connect(("127.0.0.1", port)))
}

fn wildcard_url(port: u16) -> String {
    format!("http://0.0.0.0:{port}")
}

fn port_of(url: &str) -> u16 {
    url.rsplit_once(':').unwrap().1.parse().unwrap()
}

/// Describes the process's sockets on the named `local` ports, and those that lead to the `remote` ones.
fn sockets(process: &Process, local: &[(&str, u16)], remote: &[(&str, u16)]) -> Sockets {
    let pid = process.pid().unwrap();
    let handle = pidfd_open(Pid::from_raw(pid as i32).unwrap(), PidfdFlags::empty()).unwrap();
    let entries = std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
    let numbers = entries.map(|entry| entry.file_name().to_str().unwrap().parse().unwrap());
    let borrowed = numbers.filter_map(|fd| pidfd_getfd(&handle, fd, PidfdGetfdFlags::empty()).ok());
    borrowed.filter_map(|socket| describe(socket, local, remote)).collect()
}

fn describe(socket: OwnedFd, local: &[(&str, u16)], remote: &[(&str, u16)]) -> Option<String> {
    let socket = TcpStream::from(socket);
    let name = |ports: &[(&str, u16)], address: SocketAddr| {
        ports.iter().find(|(_, port)| *port == address.port()).map(|(name, _)| (*name).to_owned())
    };
    let address = socket.local_addr().ok()?;
    let role = match name(local, address) {
        Some(name) if sockopt::socket_acceptconn(&socket).unwrap() => {
            return Some(format!("{name} listener: {}", listener_options(&socket, address)));
        }
        Some(name) => format!("accepted from {name}"),
        None => format!("dialled to {}", name(remote, socket.peer_addr().ok()?)?),
    };
    Some(format!(
        "{role}: nodelay {}, keepalive {} after {:?} every {:?} {} times, user timeout {} ms, linger {:?}",
        sockopt::tcp_nodelay(&socket).unwrap(),
        sockopt::socket_keepalive(&socket).unwrap(),
        sockopt::tcp_keepidle(&socket).unwrap(),
        sockopt::tcp_keepintvl(&socket).unwrap(),
        sockopt::tcp_keepcnt(&socket).unwrap(),
        sockopt::tcp_user_timeout(&socket).unwrap(),
        sockopt::socket_linger(&socket).unwrap(),
    ))
}

fn listener_options(socket: &TcpStream, address: SocketAddr) -> String {
    // For a listener, the column `Send-Q` has the backlog.
    let filter = format!("sport = :{}", address.port());
    let listed = output(Command::new("ss").args(["-Hltn", &filter])).unwrap();
    format!(
        "{}, backlog {}, reuse address {}, reuse port {}, IPv6 only {:?}",
        address.ip(),
        listed.split_whitespace().nth(2).unwrap(),
        sockopt::socket_reuseaddr(socket).unwrap(),
        sockopt::socket_reuseport(socket).unwrap(),
        // Go's Multipath TCP listeners report this option for IPv4 too, where it means nothing.
        address.is_ipv6().then(|| sockopt::ipv6_v6only(socket).unwrap()),
    )
}

//! Has each program connect to a name, and notes at which address it arrives. The namespaces need root.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::path::Path;

use testbed::wait::{Polling, block_until};
use testbed::{Process, Version, programs, reference};

use super::name_server::{NameServer, Reply};
use super::set_up::{HOST_NAME, SetUp, generate, observed};
use crate::network::enter_new_network;

/// A member that joins asks its peer for the member list, and exits if it cannot within 10 s. The dial timeout derives
/// from the election timeout. By default, it would end etcd's lookup while a silent name server is still awaited.
const JOIN: &str = "--name=a --initial-cluster-state=existing --unsafe-no-fsync --election-timeout=10000 \
    --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379 \
    --listen-peer-urls=http://127.0.0.1:2380 --initial-advertise-peer-urls=http://127.0.0.1:2380 \
    --initial-cluster=a=http://127.0.0.1:2380,b=URL";

#[test]
fn names_that_the_c_library_missed_resolve() {
    for set_up in observed() {
        assert!(compare(&set_up).is_some(), "etcd finds nothing with {set_up:#?}");
    }
}

/// `QUORATE_TEST_SEED` is the first seed, and `QUORATE_TEST_SEEDS` their number.
#[test]
fn generated_names_resolve_as_in_etcd() {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    let first = variable("QUORATE_TEST_SEED").unwrap_or(0);
    let count = variable("QUORATE_TEST_SEEDS").unwrap_or_else(|| testbed::thorough(8, 80));
    for seed in first..first + count {
        print!("seed {seed}: ");
        println!("{:?}", compare(&generate(seed)));
    }
}

/// Go would wait out the timeout, but this works with musl, and so with 0.2.0.
#[test]
fn a_silent_first_server_does_not_outlast_the_dial_timeout() {
    let ip = [127, 1, 1, 1].into();
    let servers = [[Reply::Silence; 2], [Reply::Address(ip), Reply::Silence]].map(serving).into();
    let resolv_conf = "options timeout:30".to_owned();
    let set_up = SetUp { name: "m.dc", servers, resolv_conf, ..SetUp::default() };
    start_name_servers(&set_up);
    let (address, log) =
        run(&set_up, programs::quorate(), "ctl --endpoints=URL --command-timeout=20s get a");
    assert_eq!(address, Some(ip), "{log}");
}

#[test]
fn doctor_names_a_failed_lookup() {
    for server in [Some(NameServer::default()), None, serving([Reply::Silence; 2])] {
        let set_up = SetUp { name: "m.dc", servers: vec![server], ..SetUp::default() };
        start_name_servers(&set_up);
        let (_, report) = run(&set_up, programs::quorate(), "doctor --endpoints=URL");
        assert!(report.contains("host name does not resolve"), "{set_up:?}\n{report}");
        assert!(report.contains("lookup m.dc"), "{report}");
    }
}

fn serving(replies: [Reply; 2]) -> Option<NameServer> {
    Some(NameServer { replies: [("m.dc.".to_owned(), replies)].into(), ..NameServer::default() })
}

/// Returns the address on which all programs agree.
fn compare(set_up: &SetUp) -> Option<IpAddr> {
    start_name_servers(set_up);
    let (expected, log) = run(set_up, &reference(Version::V3_7_4, "etcd"), JOIN);
    assert!(expected.is_some() || log.contains("dial tcp: lookup"), "{log}");
    // The tools retry until their timeout.
    let limit = if expected.is_some() { 60 } else { 1 };
    let ctl =
        format!("ctl --endpoints=URL --dial-timeout={limit}s --command-timeout={limit}s get a");
    let agent = format!(
        "backup list --store=s3://b/p --s3-region=r --s3-endpoint=URL --store-timeout={limit}"
    );
    let ours =
        [(programs::server(), JOIN), (programs::quorate(), &ctl), (programs::quorate(), &agent)];
    for (program, line) in ours {
        let (address, log) = run(set_up, program, line);
        assert_eq!(address, expected, "{} with {set_up:?}\n{log}", program.display());
    }
    expected
}

fn address_of(server: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 53, 1 + server as u8)
}

fn start_name_servers(set_up: &SetUp) {
    enter_new_network("");
    for (n, server) in set_up.servers.iter().enumerate() {
        server.iter().for_each(|server| server.start(address_of(n)));
    }
}

/// Runs the program until it connects or exits, and also returns its output. `URL` in `line` gets the set-up's name.
fn run(set_up: &SetUp, program: &Path, line: &str) -> (Option<IpAddr>, String) {
    let dir = tempfile::tempdir().unwrap();
    let servers = (0..set_up.servers.len()).map(|n| format!("nameserver {}\n", address_of(n)));
    let write = |name, text: &str| fs::write(dir.path().join(name), text).unwrap();
    write("resolv.conf", &(String::from_iter(servers) + &set_up.resolv_conf));
    write("hosts", &set_up.hosts);
    write("nsswitch.conf", set_up.nsswitch_conf);
    let listener = TcpListener::bind("[::]:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}:{}", set_up.name, listener.local_addr().unwrap().port());
    // etcd's releases are static, so they always use Go's own resolver.
    let script = format!(
        "cd \"$0\"; hostname {HOST_NAME}; mount --bind . /etc
         exec env -i GODEBUG=netdns=go AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b \"$1\" {}",
        line.replace("URL", &url)
    );
    let paths = [dir.path(), program].map(|path| path.to_str().unwrap());
    let arguments =
        ["--mount", "--uts", "sh", "-ec", &script, paths[0], paths[1]].map(String::from);
    let mut process = Process::new("program", dir.path(), Path::new("unshare"), &arguments);
    process.start().unwrap();
    let address = block_until("a connection or the exit", Polling::secs(90).every_ms(5), || {
        let is_running = process.is_running();
        match listener.accept() {
            Ok((stream, _)) => Ok(Some(stream.local_addr().unwrap().ip().to_canonical())),
            Err(_) if is_running => Err(process.log_end()),
            Err(_) => Ok(None),
        }
    });
    (address, process.log_text())
}

//! Compares certificate name checks with etcd 3.7.4: allowed host names for clients and peers, and the rule that a peer's
//! certificate must match its source address. Names resolve through a private hosts file in a mount namespace, which needs root.

use super::fixture::{etcd, ours, run};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use testbed::{Leaf, Pair, Pki, Process, free_ports};

const HOSTS: &str =
    "127.0.0.1 node1.cluster.test localhost node1.alias.test\n127.0.0.2 node2.cluster.test\n";

/// A member that requires client certificates on both ports.
struct Member {
    _process: Process,
    client: u16,
    peer: u16,
}

fn member(program: &Path, dir: &Path, name: &str, extra: &[String]) -> Member {
    let ports = free_ports(2).unwrap();
    let (client, peer) = (ports[0], ports[1]);
    let hosts = dir.join("hosts");
    std::fs::write(&hosts, HOSTS).unwrap();
    // No DNS server listens there, so only names in the hosts file resolve.
    let resolver = dir.join("resolv.conf");
    std::fs::write(&resolver, "nameserver 127.0.0.1\noptions timeout:1 attempts:1\n").unwrap();
    let mount = format!(
        "mount --bind {} /etc/hosts && mount --bind {} /etc/resolv.conf && exec \"$0\" \"$@\"",
        hosts.display(),
        resolver.display()
    );
    let flags = [
        format!("--name={name}"),
        format!("--data-dir={}", dir.join(name).display()),
        format!("--listen-client-urls=https://127.0.0.1:{client}"),
        format!("--advertise-client-urls=https://127.0.0.1:{client}"),
        format!("--listen-peer-urls=https://127.0.0.1:{peer}"),
        format!("--initial-advertise-peer-urls=https://127.0.0.1:{peer}"),
        format!("--initial-cluster={name}=https://127.0.0.1:{peer}"),
    ];
    let words = ["-m", "sh", "-c", &mount, &program.to_string_lossy()].map(str::to_owned);
    let arguments = [&words[..], &flags[..], extra].concat();
    let mut process = Process::new(name, dir, Path::new("unshare"), &arguments);
    process.start().unwrap();
    process.wait_ready(Duration::from_secs(60)).unwrap();
    Member { _process: process, client, peer }
}

/// Whether this certificate can fetch a page from this port.
fn is_accepted(pki: &Pki, port: u16, page: &str, pair: &Pair) -> bool {
    let mut words: Vec<String> = ["-sS", "--http1.1", "--max-time", "30"].map(str::to_owned).into();
    words.extend(["--cacert".to_owned(), pki.ca().display().to_string()]);
    words.extend(["--cert".to_owned(), pair.cert.display().to_string()]);
    words.extend(["--key".to_owned(), pair.key.display().to_string()]);
    words.push(format!("https://127.0.0.1:{port}{page}"));
    let answer = run(Path::new("curl"), &words);
    answer.code == 0 && answer.out.starts_with(['[', '{'])
}

/// Labelled certificates with their names.
type NamedCertificates<'a> = &'a [(&'a str, &'a str, &'a [&'a str])];

const CLIENTS: NamedCertificates<'_> = &[
    ("the name", "", &["a.example.com"]),
    ("the name in capitals", "", &["A.EXAMPLE.COM"]),
    ("a wildcard over it", "", &["*.example.com"]),
    ("a wildcard below it", "", &["*.a.example.com"]),
    ("a wildcard two levels up", "", &["*.com"]),
    ("a name below it", "", &["x.a.example.com"]),
    ("the name as common name alone", "a.example.com", &[]),
    ("the name as common name beside another", "a.example.com", &["b.example.com"]),
    ("an address", "", &["127.0.0.1"]),
    ("an address and the name", "", &["10.1.2.3", "a.example.com"]),
    ("no name", "someone", &[]),
];

const PEERS: NamedCertificates<'_> = &[
    ("its address", "", &["127.0.0.1"]),
    ("another address", "", &["10.1.2.3"]),
    ("a name of its address", "", &["node1.cluster.test"]),
    ("another address and a separate name", "", &["10.1.2.3", "node1.cluster.test"]),
    ("a name of another address", "", &["node2.cluster.test"]),
    ("a name that nobody knows", "", &["node3.cluster.test"]),
    ("two names, one of them its own", "", &["node2.cluster.test", "node1.cluster.test"]),
    ("a wildcard over the name of its address", "", &["*.cluster.test"]),
    ("a wildcard over an alias of its address", "", &["*.alias.test"]),
    ("a wildcard over other names", "", &["*.other.test"]),
    ("its address and a name of another", "", &["127.0.0.1", "node2.cluster.test"]),
    ("its address and an allowed name", "", &["127.0.0.1", "node1.cluster.test"]),
    ("an allowed name as common name", "node1.cluster.test", &["127.0.0.1"]),
    ("no name", "someone", &[]),
];

fn issue(pki: &Pki, named: NamedCertificates<'_>, kind: &str) -> Vec<Pair> {
    let issue = |(n, (_, common_name, names)): (usize, &(&str, &str, &[&str]))| {
        let file = format!("{kind}{n}");
        pki.issue(&Leaf { file: &file, common_name, names, ..Leaf::default() }).unwrap()
    };
    named.iter().enumerate().map(issue).collect()
}

/// Whether each certificate is accepted under each rule.
fn acceptance_matrix(program: &Path, dir: &Path, pki: &Pki) -> BTreeMap<String, bool> {
    std::fs::create_dir_all(dir).unwrap();
    let (clients, peers) = (issue(pki, CLIENTS, "client"), issue(pki, PEERS, "peer"));
    let tls = pki.server_flags().unwrap();
    let with = |flags: &[&str]| {
        let flags = flags.iter().map(|flag| (*flag).to_owned());
        tls.iter().cloned().chain(flags).collect::<Vec<String>>()
    };
    let mut results = BTreeMap::new();
    let mut note =
        |rule: &str, port: u16, page: &str, named: NamedCertificates<'_>, pairs: &[Pair]| {
            for ((word, ..), pair) in named.iter().zip(pairs) {
                results.insert(format!("{rule}: {word}"), is_accepted(pki, port, page, pair));
            }
        };
    let plain = member(program, dir, "plain", &with(&[]));
    note("any client", plain.client, "/version", CLIENTS, &clients);
    note("any peer", plain.peer, "/members", PEERS, &peers);
    let strict = [
        "--client-cert-allowed-hostname=a.example.com",
        "--peer-cert-allowed-hostname=node1.cluster.test",
    ];
    let strict = member(program, dir, "strict", &with(&strict));
    note("client with a name", strict.client, "/version", CLIENTS, &clients);
    note("peer with a name", strict.peer, "/members", PEERS, &peers);
    let lax = [
        "--peer-cert-allowed-hostname=x.test,node1.cluster.test",
        "--peer-skip-client-san-verification",
    ];
    let lax = member(program, dir, "lax", &with(&lax));
    note("peer with one of two names, wherever it is", lax.peer, "/members", PEERS, &peers);
    results
}

/// Both servers accept the same certificates under every rule.
#[test]
fn certificate_names_are_checked_as_in_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let results =
        |kind: &str, program: PathBuf| acceptance_matrix(&program, &dir.path().join(kind), &pki);
    let (our, their) = (results("ours", ours()), results("etcd", etcd()));
    for (case, is_accepted) in &their {
        println!("{case}: {is_accepted}");
    }
    let differ: Vec<_> = their.iter().filter(|(case, is)| our[*case] != **is).collect();
    assert!(differ.is_empty(), "etcd differs: {differ:#?}");
    for (case, is_accepted) in [
        ("client with a name: the name", true),
        ("client with a name: a wildcard over it", true),
        ("client with a name: the name as common name alone", false),
        ("any peer: a wildcard over the name of its address", true),
        ("any peer: a wildcard over an alias of its address", true),
        ("any peer: a name of another address", false),
        ("peer with a name: its address", false),
        ("peer with a name: its address and an allowed name", true),
    ] {
        assert_eq!(their[case], is_accepted, "{case}");
    }
}

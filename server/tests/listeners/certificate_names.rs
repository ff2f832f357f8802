//! Compares certificate name checks with etcd 3.7.4: allowed host names for clients and peers, and the rule that a peer's
//! certificate must match its source address. Names resolve through a private hosts file in a mount namespace, which needs root.

use super::fixture::{SingleNode, etcd, private_hosts, run};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use testbed::{Leaf, Member, Pair, Pki, free_ports, programs};

const HOSTS: &str =
    "127.0.0.1 node1.cluster.test localhost node1.alias.test\n127.0.0.2 node2.cluster.test\n";

/// A member that requires client certificates on both ports.
fn member(program: &Path, dir: &Path, name: &str, extra: &[String]) -> SingleNode {
    let ports = free_ports(2).unwrap();
    let (client, peer) = (ports[0], ports[1]);
    let [client_url, peer_url] = [client, peer].map(|port| format!("https://127.0.0.1:{port}"));
    let member = Member::at(Path::new("unshare"), dir, name, &client_url, &peer_url)
        .with_leading_arguments(&[program.to_string_lossy()])
        .with_leading_arguments(&private_hosts(dir, HOSTS))
        .single_node()
        .with_arguments(extra);
    SingleNode { process: member.started().process, client, peer }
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
    ("exact SAN", "", &["a.example.com"]),
    ("uppercase SAN", "", &["A.EXAMPLE.COM"]),
    ("matching wildcard", "", &["*.example.com"]),
    ("subdomain wildcard", "", &["*.a.example.com"]),
    ("top-level wildcard", "", &["*.com"]),
    ("subdomain SAN", "", &["x.a.example.com"]),
    ("matching CN without SAN", "a.example.com", &[]),
    ("matching CN with other SAN", "a.example.com", &["b.example.com"]),
    ("IP SAN only", "", &["127.0.0.1"]),
    ("IP SAN and exact SAN", "", &["10.1.2.3", "a.example.com"]),
    ("no SAN", "someone", &[]),
];

const PEERS: NamedCertificates<'_> = &[
    ("source IP", "", &["127.0.0.1"]),
    ("other IP", "", &["10.1.2.3"]),
    ("source hostname", "", &["node1.cluster.test"]),
    ("other IP and source hostname", "", &["10.1.2.3", "node1.cluster.test"]),
    ("other hostname", "", &["node2.cluster.test"]),
    ("unresolvable hostname", "", &["node3.cluster.test"]),
    ("other hostname and source hostname", "", &["node2.cluster.test", "node1.cluster.test"]),
    ("wildcard matching source hostname", "", &["*.cluster.test"]),
    ("wildcard matching source alias", "", &["*.alias.test"]),
    ("non-matching wildcard", "", &["*.other.test"]),
    ("source IP and other hostname", "", &["127.0.0.1", "node2.cluster.test"]),
    ("source IP and allowed hostname", "", &["127.0.0.1", "node1.cluster.test"]),
    ("source IP and allowed hostname as CN", "node1.cluster.test", &["127.0.0.1"]),
    ("no SAN", "someone", &[]),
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
    let mut record =
        |rule: &str, port: u16, page: &str, named: NamedCertificates<'_>, pairs: &[Pair]| {
            for ((label, ..), pair) in named.iter().zip(pairs) {
                results.insert(format!("{rule}: {label}"), is_accepted(pki, port, page, pair));
            }
        };
    let plain = member(program, dir, "plain", &with(&[]));
    record("client, default", plain.client, "/version", CLIENTS, &clients);
    record("peer, default", plain.peer, "/members", PEERS, &peers);
    let strict = [
        "--client-cert-allowed-hostname=a.example.com",
        "--peer-cert-allowed-hostname=node1.cluster.test",
    ];
    let strict = member(program, dir, "strict", &with(&strict));
    record("client, allowed hostname", strict.client, "/version", CLIENTS, &clients);
    record("peer, allowed hostname", strict.peer, "/members", PEERS, &peers);
    let lax = [
        "--peer-cert-allowed-hostname=x.test,node1.cluster.test",
        "--peer-skip-client-san-verification",
    ];
    let lax = member(program, dir, "lax", &with(&lax));
    record("peer, two allowed hostnames, no address check", lax.peer, "/members", PEERS, &peers);
    results
}

/// Both servers accept the same certificates under every rule.
#[test]
fn certificate_names_are_checked_as_in_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let results =
        |kind: &str, program: PathBuf| acceptance_matrix(&program, &dir.path().join(kind), &pki);
    let (our, their) = (results("ours", programs::server().to_owned()), results("etcd", etcd()));
    for (case, is_accepted) in &their {
        println!("{case}: {is_accepted}");
    }
    let differ: Vec<_> = their.iter().filter(|(case, is)| our[*case] != **is).collect();
    assert!(differ.is_empty(), "etcd differs: {differ:#?}");
    for (case, is_accepted) in [
        ("client, allowed hostname: exact SAN", true),
        ("client, allowed hostname: matching wildcard", true),
        ("client, allowed hostname: matching CN without SAN", false),
        ("peer, default: wildcard matching source hostname", true),
        ("peer, default: wildcard matching source alias", true),
        ("peer, default: other hostname", false),
        ("peer, allowed hostname: source IP", false),
        ("peer, allowed hostname: source IP and allowed hostname", true),
    ] {
        assert_eq!(their[case], is_accepted, "{case}");
    }
}

//! `--discovery-srv`: both clients find their server through a DNS server on loopback. Making that
//! the system resolver needs a mount namespace, so these tests require root.

use crate::script::{self, Invocation, Run};
use crate::side::{Ports, Security, Server, program, run_all, v2_program};
use crate::{Rules, differences, mask, must_agree, v2};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use testbed::{Dns, Service, programs};

/// Writes a wrapper script that runs `inner` with `dns` as the system resolver.
fn within(dns: &Dns, inner: &Path, path: PathBuf) -> PathBuf {
    let args: Vec<String> = dns.arguments(inner).iter().map(|word| format!("'{word}'")).collect();
    let text = format!("#!/bin/sh\nexec unshare {} \"$@\"\n", args.join(" "));
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// Runs the script with one client against a fresh server that is registered in DNS.
fn run_with(
    client: &Path,
    (server, ports): (&Path, Ports),
    invocations: &[Invocation],
    security: Option<Arc<Security>>,
) -> Vec<Run> {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(server, ports, 0, security.clone());
    let port: u16 = server.endpoint.rsplit_once(':').unwrap().1.parse().unwrap();
    let service = if security.is_some() { "etcd-client-ssl" } else { "etcd-client" };
    let services = ["", "-prod"].map(|suffix| Service {
        name: format!("_{service}{suffix}._tcp.quorate.test"),
        targets: vec![("m0.quorate.test".to_owned(), port)],
    });
    let dns = Dns::start(dir.path(), "quorate.test", services.into()).unwrap();
    let client = within(&dns, client, dir.path().join("client"));
    let runs = run_all(invocations, &client, &server, dir.path());
    let (address, port) = (dns.address.to_string(), format!(":{port}"));
    runs.into_iter().map(|run| run.replace(&[(&address, "<dns>"), (&port, ":<port>")])).collect()
}

fn compare_on(server: &Path, text: &str, security: Option<&Arc<Security>>) {
    let theirs = program("etcdctl");
    compare([server, &theirs], &script::parse(text), security, differences::apply);
}

/// Compares etcdctl with Quorate, both on the same kind of server.
fn compare(
    [server, theirs]: [&Path; 2],
    invocations: &[Invocation],
    security: Option<&Arc<Security>>,
    rules: Rules,
) {
    let ports = Ports::choose();
    let run = |client: &Path| run_with(client, (server, ports), invocations, security.cloned());
    let runs = [run(theirs), run(&programs::standing_in_for("etcdctl"))];
    must_agree(invocations, runs, |invocation, run| rules(invocation, mask::apply(&run)));
}

/// Without TLS, against both etcd and Quorate.
#[test]
fn endpoints_come_from_dns() {
    for server in [program("etcd"), programs::server().to_owned()] {
        compare_on(&server, include_str!("scripts/discovery.txt"), None);
    }
}

#[test]
fn endpoints_come_from_dns_with_tls() {
    let security = Arc::new(Security::make());
    for server in [program("etcd"), programs::server().to_owned()] {
        compare_on(&server, include_str!("scripts/discovery_tls.txt"), Some(&security));
    }
}

/// The v2 commands have different discovery flags.
#[test]
fn endpoints_of_api_2_come_from_dns() {
    let invocations = v2::parse(include_str!("scripts/v2_discovery.txt"));
    let (server, theirs) = (v2_program("etcd"), v2_program("etcdctl"));
    compare([&server, &theirs], &invocations, None, v2::apply);
}

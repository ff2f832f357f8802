//! Tests k3s's datastore library against Quorate, with the flags from `docs/server.md`.

use testbed::{Client, docs};

use super::guide::{GUIDE, Hosts};

/// The guide's flags with the test's addresses.
fn flags(nodes: &Hosts) -> Vec<String> {
    let page = docs::read(GUIDE);
    let (_, rest) = page.split_once("k3s server ").unwrap();
    let (manual, _) = rest.split_once("```").unwrap();
    let network = nodes.hosts[0].strip_suffix('1').unwrap();
    let certs = nodes.dir.path().join("certs").display().to_string();
    let manual = manual.replace('\\', " ").replace("10.0.0.", network);
    manual.replace("/etc/quorate", &certs).split_whitespace().map(str::to_owned).collect()
}

/// k3s uses the endpoints directly, and stores its CAs once, whichever server starts first.
#[test]
#[ignore = "long"]
fn k3s_uses_the_cluster() {
    let nodes = Hosts::new();
    nodes.install();
    let output = Client::K3s.command().args(flags(&nodes)).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let members = String::from_utf8(output.stdout).unwrap();
    let expected: Vec<_> = nodes.hosts.iter().map(|host| format!("https://{host}:2379")).collect();
    assert_eq!(members.lines().collect::<Vec<_>>(), expected);
}

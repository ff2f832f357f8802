//! Runs Quorate's tools against TLS clusters: Quorate with client certificates, and etcd with `--auto-tls`.

use super::fixture::{CommandOutput, HTTP, HTTPS, SingleNode, run};
use crate::support::servers::launch_tls;
use testbed::{Pki, both_servers, programs};

fn quorate(args: &[String]) -> CommandOutput {
    run(programs::quorate(), args)
}

/// Every tool reads the cluster with these flags.
fn all_tools(endpoints: &str, members: usize, access: &[String], store: &std::path::Path) {
    let with = |line: &str| {
        let words = line.split(' ').map(str::to_owned);
        let mut args: Vec<String> = words.collect();
        args.push(format!("--endpoints={endpoints}"));
        args.extend(access.iter().cloned());
        args
    };
    assert_eq!(quorate(&with("ctl put tools work")).assert_success(), "OK\n");
    assert_eq!(quorate(&with("ctl get tools")).assert_success(), "tools\nwork\n");
    let status = quorate(&with("ctl endpoint status")).assert_success();
    assert_eq!(status.lines().count(), members, "{status}");
    let screen = quorate(&with("--once")).assert_success();
    for n in 1..=members {
        assert!(screen.contains(&format!("m{n}")), "{screen}");
    }
    let store = format!("--store=file://{}", store.display());
    let backup = [with("backup now"), vec![store.clone()]].concat();
    quorate(&backup).assert_success();
    let list = ["backup".to_owned(), "list".to_owned(), store];
    assert!(quorate(&list).assert_success().contains("confirmed") || members == 1);
}

/// `quorate ctl`, the dashboard and the backup agent connect with a client certificate.
#[test]
#[ignore = "long"]
fn tools_connect_with_a_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let cluster = launch_tls(programs::server(), dir.path(), 3, &[], &pki);
    let access = pki.client("root").unwrap().client_flags(&pki);
    let endpoints = cluster.client_urls().join(",");
    all_tools(&endpoints, 3, &access, &dir.path().join("store"));
}

/// etcd's self-signed certificates have P-521 keys and are their own CA. The tools trust one if it is passed as the CA.
#[test]
fn tools_trust_etcds_self_signed_certificate() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, program) in both_servers() {
        let dir = dir.path().join(kind);
        let args = ["--auto-tls"];
        let member = SingleNode::start(&program, &dir, "m1", (&[HTTPS], HTTP), &args);
        let cert = dir.join("m1/fixtures/client/cert.pem");
        let access = [format!("--cacert={}", cert.display())];
        let endpoint = format!("https://127.0.0.1:{}", member.client);
        all_tools(&endpoint, 1, &access, &dir.join("store"));
    }
}

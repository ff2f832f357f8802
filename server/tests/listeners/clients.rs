//! Clients that must be accepted: three etcdctl releases with certificates, and both protocols on one port.

use super::fixture::{HTTP, HTTPS, SingleNode, certificate_flags, curl, etcdctl, flags};
use crate::support::servers::launch_tls;
use testbed::{Pki, Version, both_servers, free_port, programs};

const VERSIONS: [Version; 3] = [Version::V3_7_4, Version::V3_5_1, Version::V3_4_23];

/// With client and peer TLS, every etcdctl release writes and reads through each of three members.
#[test]
fn etcdctl_connects_with_a_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let cluster = launch_tls(programs::server(), dir.path(), 3, &[], &pki);
    let client = pki.client("root").unwrap();
    for (n, version) in VERSIONS.into_iter().enumerate() {
        for (m, url) in cluster.client_urls().into_iter().enumerate() {
            let flags = flags(&[url], &pki, Some(&client));
            let (key, value) = (format!("k{n}{m}"), format!("v{n}{m}"));
            assert_eq!(
                etcdctl(version, &flags, &format!("put {key} {value}")).assert_success(),
                "OK\n"
            );
            let read = etcdctl(version, &flags, &format!("get {key}")).assert_success();
            assert_eq!(read, format!("{key}\n{value}\n"));
        }
    }
    let all = flags(&cluster.client_urls(), &pki, Some(&client));
    let members = etcdctl(Version::V3_7_4, &all, "member list").assert_success();
    assert_eq!(members.matches("https://127.0.0.1").count(), 6, "{members}");
}

/// A client without a certificate is rejected only if certificates are required. etcd behaves the same.
#[test]
#[ignore = "long"]
fn a_certificate_is_required_only_if_configured() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let certificate = certificate_flags(&pki);
    for (name, extra, is_served) in [
        ("open", String::new(), true),
        // Setting a trusted CA is enough to require a certificate.
        ("ca", format!("--trusted-ca-file={}", pki.ca().display()), false),
    ] {
        for (kind, program) in both_servers() {
            let mut args = certificate.to_vec();
            args.extend(Some(extra.clone()).filter(|extra| !extra.is_empty()));
            let label = format!("{name}-{kind}");
            let member = SingleNode::start(&program, dir.path(), &label, (&[HTTPS], HTTP), &args);
            let url = format!("https://127.0.0.1:{}", member.client);
            let mut flags = flags(&[url], &pki, None);
            flags[1] = "--dial-timeout=2s".to_owned();
            flags[2] = "--command-timeout=2s".to_owned();
            for version in VERSIONS {
                let answer = etcdctl(version, &flags, "put a b");
                assert_eq!(answer.code == 0, is_served, "{kind} {name} {version:?}: {answer:?}");
            }
            if !is_served {
                let log = member.process.log_text();
                let reported =
                    log.lines().filter(|l| l.contains("rejected connection on client endpoint"));
                let reported: Vec<_> = reported.collect();
                assert!(!reported.is_empty(), "{kind}: {log}");
                let reason = "tls: client didn't provide a certificate";
                assert!(reported.iter().any(|line| line.contains(reason)), "{kind}: {reported:?}");
            }
        }
    }
}

fn fetch(args: &[&str]) -> String {
    curl(&[&["-sS", "--max-time", "20"], args].concat()).assert_success()
}

/// An address listed under both schemes serves plaintext and TLS, with gRPC, HTTP/1.1 and HTTP/2. The metrics port uses TLS
/// and serves only metrics and health.
#[test]
fn one_port_serves_plaintext_and_tls() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let certificate = certificate_flags(&pki);
    let metrics = free_port();
    let ca = pki.ca();
    let ca = ca.to_str().unwrap();
    for (kind, program) in both_servers() {
        let both = ["http://localhost", "https://localhost"];
        let mut args = certificate.to_vec();
        args.push(format!("--listen-metrics-urls=https://localhost:{metrics}"));
        let member = SingleNode::start(&program, dir.path(), kind, (&both, HTTP), &args);
        for scheme in ["http", "https"] {
            let url = format!("{scheme}://localhost:{}", member.client);
            let flags = match scheme {
                "http" => vec![format!("--endpoints={url}")],
                _ => flags(std::slice::from_ref(&url), &pki, None),
            };
            assert_eq!(
                etcdctl(Version::V3_7_4, &flags, "put a b").assert_success(),
                "OK\n",
                "{kind}"
            );
            let health = format!("{url}/health");
            let healthy = r#"{"health":"true","reason":""}"#;
            assert_eq!(fetch(&["--cacert", ca, "--http1.1", &health]), healthy, "{kind} {scheme}");
            if scheme == "https" {
                let version = ["--cacert", ca, "--http2", "-w", " %{http_version}", &health];
                assert_eq!(fetch(&version), format!("{healthy} 2"), "{kind}");
            }
        }
        let url = format!("https://localhost:{metrics}");
        let text = fetch(&["--cacert", ca, &format!("{url}/metrics")]);
        assert!(text.contains("etcd_server_has_leader 1"), "{kind}: {text}");
        let code = ["--cacert", ca, "-o", "/dev/null", "-w", "%{http_code}"];
        let version = format!("{url}/version");
        assert_eq!(fetch(&[&code[..], &[&version]].concat()), "404", "{kind}");
        let log = member.process.log_text();
        for line in ["serving client traffic insecurely", "serving client traffic securely"] {
            assert!(log.contains(line), "{kind}: no {line:?} in {log}");
        }
    }
}

/// With `--listen-client-http-urls`, the client URLs serve only gRPC over HTTP/2. Both listeners reject revoked certificates
/// (GHSA-3wh4-j44w-pg92).
#[test]
fn grpc_and_http_can_use_separate_ports() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let (good, revoked) = (pki.client("good").unwrap(), pki.client("revoked").unwrap());
    let list = pki.revoke("revoked.crl", &[&revoked]).unwrap();
    let ca = pki.ca();
    for (kind, program) in both_servers() {
        let http = free_port();
        let mut args = vec![
            format!("--listen-client-http-urls=https://127.0.0.1:{http}"),
            format!("--client-crl-file={}", list.display()),
        ];
        args.extend(pki.server_flags().unwrap());
        let member = SingleNode::start(&program, dir.path(), kind, (&[HTTPS], HTTPS), &args);
        let calls = format!("https://127.0.0.1:{}", member.client);
        let pages = format!("https://127.0.0.1:{http}/health");
        let ask = |pair: &testbed::Pair| {
            let mut flags = flags(std::slice::from_ref(&calls), &pki, Some(pair));
            flags[2] = "--command-timeout=3s".to_owned();
            let page = ["-sS", "--max-time", "10", "--cacert", ca.to_str().unwrap(), "--cert"];
            let (cert, key) = (pair.cert.to_str().unwrap(), pair.key.to_str().unwrap());
            let page = [&page[..], &[cert, "--key", key, &pages]].concat();
            let put = etcdctl(Version::V3_7_4, &flags, "put a b").code;
            (put, curl(&page))
        };
        let (put, page) = ask(&good);
        assert_eq!(
            (put, page.assert_success().as_str()),
            (0, r#"{"health":"true","reason":""}"#),
            "{kind}"
        );
        let (put, page) = ask(&revoked);
        assert!(put != 0 && page.code != 0, "{kind}: {put} {page:?}");
        let log = member.process.log_text();
        for traffic in [r#""traffic":"grpc""#, r#""traffic":"http""#] {
            assert!(log.contains(traffic), "{kind}: no {traffic} in {log}");
        }
        let page = format!("{calls}/health");
        let args = ["-sS", "--max-time", "10", "--http1.1", "--cacert", ca.to_str().unwrap()];
        let (cert, key) = (good.cert.to_str().unwrap(), good.key.to_str().unwrap());
        let args = [&args[..], &["--cert", cert, "--key", key, &page]].concat();
        let answer = curl(&args);
        assert!(
            !answer.out.contains("health"),
            "{kind}: the gRPC-only port serves HTTP endpoints: {answer:?}"
        );
    }
}

/// With `--client-cert-auth`, the common name is the user name. root is allowed, and an unknown name is not.
#[test]
fn common_names_are_users() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let (root, nobody) = (pki.client("root").unwrap(), pki.client("nobody").unwrap());
    for (kind, program) in both_servers() {
        let cluster = launch_tls(&program, &dir.path().join(kind), 1, &[], &pki);
        let urls = cluster.client_urls();
        let ask =
            |pair, line: &str| etcdctl(Version::V3_7_4, &flags(&urls, &pki, Some(pair)), line);
        for line in ["user add root --no-password", "user grant-role root root", "auth enable"] {
            ask(&root, line).assert_success();
        }
        assert_eq!(ask(&root, "put a b").assert_success(), "OK\n", "{kind}");
        let answer = ask(&nobody, "put a b");
        assert!(answer.err.contains("permission denied"), "{kind}: {answer:?}");
    }
}

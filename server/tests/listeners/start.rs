//! TLS settings at startup: self-signed certificates, versions, cipher suites and invalid flags.

use super::fixture::{
    HTTP, HTTPS, SingleNode, certificate_flags, etcd, etcdctl, run, run_with_input,
};
use crate::support::servers::launch_tls;
use std::path::Path;
use testbed::{Pki, Version, both_servers, programs};

fn openssl(port: u16, args: &[&str]) -> String {
    let connect = format!("127.0.0.1:{port}");
    let args = [&["s_client", "-connect", &connect], args].concat();
    let answer = run_with_input(Path::new("openssl"), &args, "");
    format!("{}{}", answer.out, answer.err)
}

/// `--auto-tls` and `--peer-auto-tls` generate certificates as etcd does. Members connect with them, clients that skip
/// verification are served, and a restart reuses the same certificate.
#[test]
fn auto_tls() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, program) in both_servers() {
        let args = ["--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=2"];
        let mut member = SingleNode::start(&program, dir.path(), kind, (&[HTTPS], HTTPS), &args);
        let shown = |port| {
            let text = openssl(port, &["-showcerts"]);
            let start = text.find("-----BEGIN CERTIFICATE-----").unwrap();
            let end = text.find("-----END CERTIFICATE-----").unwrap();
            let args = ["x509", "-noout", "-text"];
            let text = format!("{}-----END CERTIFICATE-----\n", &text[start..end]);
            run_with_input(Path::new("openssl"), &args, &text).assert_success()
        };
        let text = shown(member.client);
        for part in ["Subject: O = etcd", "NIST CURVE: P-521", "IP Address:127.0.0.1", "CA:TRUE"] {
            let loose = text.replace("Subject: O=etcd", "Subject: O = etcd");
            assert!(loose.contains(part), "{kind}: no {part:?} in\n{text}");
        }
        let fixtures = dir.path().join(kind).join("fixtures");
        for file in ["client/cert.pem", "client/key.pem", "peer/cert.pem", "peer/key.pem"] {
            assert!(fixtures.join(file).is_file(), "{kind}: {file}");
        }
        let skip = vec![
            format!("--endpoints=https://127.0.0.1:{}", member.client),
            "--insecure-skip-tls-verify".to_owned(),
            "--insecure-transport=false".to_owned(),
        ];
        assert_eq!(etcdctl(Version::V3_7_4, &skip, "put a b").assert_success(), "OK\n", "{kind}");
        // The generated certificate is its own CA.
        let trusting = vec![
            skip[0].clone(),
            format!("--cacert={}", fixtures.join("client/cert.pem").display()),
        ];
        assert_eq!(
            etcdctl(Version::V3_7_4, &trusting, "put a b").assert_success(),
            "OK\n",
            "{kind}"
        );
        member.process.stop(std::time::Duration::from_secs(30)).unwrap();
        member.process.start_and_wait(std::time::Duration::from_secs(60)).unwrap();
        assert_eq!(shown(member.client), text, "{kind}");
    }
}

/// Three members with self-signed client and peer certificates form a cluster.
#[test]
fn members_connect_with_self_signed_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    // Override the flags that point to the test's CA.
    let extra = ["", "peer-"].map(|kind| {
        let auth = if kind.is_empty() { "client-cert-auth" } else { "peer-client-cert-auth" };
        vec![
            format!("--{kind}cert-file="),
            format!("--{kind}key-file="),
            format!("--{kind}trusted-ca-file="),
            format!("--{auth}=false"),
            format!("--{kind}auto-tls"),
        ]
    });
    let extra = extra.concat();
    let cluster = launch_tls(programs::server(), dir.path(), 3, &extra, &pki);
    for url in cluster.client_urls() {
        let skip = vec![
            format!("--endpoints={url}"),
            "--insecure-skip-tls-verify".to_owned(),
            "--insecure-transport=false".to_owned(),
        ];
        assert_eq!(etcdctl(Version::V3_7_4, &skip, "put a b").assert_success(), "OK\n");
    }
}

/// The configured TLS versions and cipher suites are enforced, as in etcd.
#[test]
#[ignore = "long"]
fn versions_and_suites() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let [cert, key] = certificate_flags(&pki);
    let chacha = "--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
    for (name, extra, offers) in [
        ("default", &[][..], [true, true, true]),
        ("min", &["--tls-min-version=TLS1.3"][..], [false, true, false]),
        ("max", &["--tls-max-version=TLS1.2"][..], [true, false, true]),
        ("suite", &[chacha][..], [true, true, false]),
    ] {
        for (kind, program) in both_servers() {
            let args = [&[cert.as_str(), &key], extra].concat();
            let label = format!("{name}-{kind}");
            let member = SingleNode::start(&program, dir.path(), &label, (&[HTTPS], HTTP), &args);
            let tries = [
                &["-tls1_2", "-cipher", "ECDHE-ECDSA-CHACHA20-POLY1305"][..],
                &["-tls1_3"][..],
                &["-tls1_2", "-cipher", "ECDHE-ECDSA-AES128-GCM-SHA256"][..],
            ];
            let got = tries.map(|args| {
                let text = openssl(member.client, args);
                text.contains("Cipher is ") && !text.contains("Cipher is (NONE)")
            });
            assert_eq!(got, offers, "{kind} {name}");
            let old = openssl(member.client, &["-tls1_1"]);
            assert!(
                !old.contains("Cipher is TLS")
                    && !old.contains("Protocol  : TLSv1.1\n    Cipher    : E")
            );
        }
    }
}

/// Invalid flags fail startup with etcd's messages.
#[test]
fn invalid_flags_fail_with_etcds_messages() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let server = pki.issue(&testbed::Leaf { file: "server", ..Default::default() }).unwrap();
    let other = pki.issue(&testbed::Leaf { file: "other", ..Default::default() }).unwrap();
    let data = format!("--data-dir={}", dir.path().join("never").display());
    let cert = format!("--cert-file={}", server.cert.display());
    let wrong_key = format!("--key-file={}", other.key.display());
    let urls =
        ["--listen-client-urls=https://127.0.0.1:0", "--advertise-client-urls=https://127.0.0.1:0"];
    let with_urls = |flags: &[&str]| [&urls[..], flags].concat().join(" ");
    for (line, text) in [
        (
            with_urls(&[]),
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:0 with HTTPS scheme",
        ),
        (
            "--listen-metrics-urls=https://127.0.0.1:0".to_owned(),
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
        ),
        (
            "--tls-min-version=TLS1.3 --tls-max-version=TLS1.2".to_owned(),
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        ("--cipher-suites=NOPE".to_owned(), "unexpected TLS cipher suite"),
        ("--tls-min-version=SSL3".to_owned(), "unexpected TLS version"),
    ] {
        for program in [programs::server().to_owned(), etcd()] {
            let peers = "--listen-peer-urls=http://127.0.0.1:0";
            let args = line.split(' ').chain([data.as_str(), peers]).map(str::to_owned);
            let answer = run(&program, &args.collect::<Vec<_>>());
            let all = format!("{}{}", answer.out, answer.err);
            assert_eq!(answer.code, 1, "{program:?} {line}: {all}");
            assert!(all.contains(text), "{program:?} {line}: {all}");
        }
    }
    // A key that does not match the certificate. Both servers fail, with different messages.
    let line = with_urls(&[&cert, &wrong_key, &data, "--listen-peer-urls=http://127.0.0.1:0"]);
    let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
    let answer = run(programs::server(), &args);
    assert_eq!(answer.code, 1);
    assert!(answer.err.contains("does not match key"), "{}", answer.err);
}

//! Certificates that must be rejected on the client port and between members.

use super::fixture::{HTTPS, POLLING, SingleNode, curl, etcdctl, flags};
use crate::support::servers::launch_tls;
use testbed::wait::block_until;
use testbed::{Leaf, Member, Pki, Version, both_servers, programs};

/// Certificates that are from an untrusted CA, expired, revoked or server-only are rejected, and the log gives the reason.
#[test]
#[ignore = "long"]
fn clients_with_bad_certificates_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let foreign_ca = Pki::new(&dir.path().join("foreign-ca")).unwrap();
    let good = pki.client("good").unwrap();
    let revoked = pki.client("revoked").unwrap();
    let leaf = |file| Leaf { file, names: &[], ..Leaf::default() };
    let expired = pki.issue(&Leaf { is_expired: true, ..leaf("expired") }).unwrap();
    let server_only = pki.issue(&Leaf { calls: false, ..leaf("server-only") }).unwrap();
    let foreign = foreign_ca.client("good").unwrap();
    let list = pki.revoke("revoked.crl", &[&revoked]).unwrap();
    let server = pki.server_flags().unwrap();
    for (kind, program) in both_servers() {
        let mut args = vec![format!("--client-crl-file={}", list.display())];
        args.extend(server.iter().cloned());
        let member = SingleNode::start(&program, dir.path(), kind, (&[HTTPS], HTTPS), &args);
        let url = format!("https://127.0.0.1:{}", member.client);
        let ask = |pair| {
            let mut flags = flags(std::slice::from_ref(&url), &pki, Some(pair));
            flags[1] = "--dial-timeout=2s".to_owned();
            flags[2] = "--command-timeout=2s".to_owned();
            etcdctl(Version::V3_7_4, &flags, "put a b")
        };
        ask(&good).assert_success();
        for (pair, reason) in [
            (&foreign, "certificate signed by unknown authority"),
            (&expired, "certificate has expired or is not yet valid"),
            (&server_only, "certificate specifies an incompatible key usage"),
            (&revoked, "revoked"),
        ] {
            let answer = ask(pair);
            assert_ne!(answer.code, 0, "{kind}: {:?} was accepted: {answer:?}", pair.cert);
            block_until(&format!("{kind} to log the rejection: {reason}"), POLLING, || {
                member.process.log_text().lines().any(|line| {
                    line.contains("rejected connection on client endpoint") && line.contains(reason)
                })
            });
        }
        ask(&good).assert_success();
    }
}

/// A member with an invalid peer certificate never joins. The others keep quorum and log the reason. The peer port's HTTP
/// endpoints reject these certificates too.
#[test]
fn peers_with_bad_certificates_stay_outside() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let foreign_ca = Pki::new(&dir.path().join("foreign-ca")).unwrap();
    let leaf = |file| Leaf { file, common_name: "member", ..Leaf::default() };
    let revoked = pki.issue(&leaf("revoked")).unwrap();
    let list = pki.revoke("peers.crl", &[&revoked]).unwrap();
    let good = pki.issue(&leaf("peer")).unwrap();
    let foreign = foreign_ca.issue(&leaf("foreign")).unwrap();
    let expired = pki.issue(&Leaf { is_expired: true, ..leaf("expired") }).unwrap();
    let other_name = pki.issue(&Leaf { common_name: "other", ..leaf("other") }).unwrap();
    let elsewhere = pki.issue(&Leaf { names: &["10.1.2.3"], ..leaf("elsewhere") }).unwrap();
    let extra = [
        good.server_flags(&pki, "peer-"),
        vec!["--peer-cert-allowed-cn=member".into(), format!("--peer-crl-file={}", list.display())],
    ]
    .concat();
    let mut cluster = launch_tls(programs::server(), dir.path(), 3, &extra, &pki);
    let client = pki.client("root").unwrap();
    for (pair, reason) in [
        (&foreign, "certificate signed by unknown authority"),
        (&expired, "certificate has expired or is not yet valid"),
        (&revoked, "revoked"),
        (&other_name, "client certificate authentication failed"),
        (&elsewhere, "certificate is valid for 10.1.2.3, not 127.0.0.1"),
    ] {
        cluster.members[2].process.stop(std::time::Duration::from_secs(30)).unwrap();
        for flag in [
            format!("--peer-client-cert-file={}", pair.cert.display()),
            format!("--peer-client-key-file={}", pair.key.display()),
        ] {
            cluster.members[2].process.add_argument(&flag);
        }
        cluster.members[2].process.start().unwrap();
        block_until(&format!("a member to reject the certificate: {reason}"), POLLING, || {
            cluster.members[..2].iter().any(|member| {
                member.process.log_text().lines().any(|line| {
                    line.contains("rejected connection on peer endpoint") && line.contains(reason)
                })
            })
        });
        let flags = flags(&cluster.client_urls()[..2], &pki, Some(&client));
        etcdctl(Version::V3_7_4, &flags, "put a b").assert_success();
    }
    let members = format!("{}/members", cluster.members[0].peer_url);
    let answer = curl(&["-sS", "--max-time", "10", "-k", &members]);
    assert_ne!(answer.code, 0, "an untrusted client read the member list: {answer:?}");
}

/// A client rejects either server if the host name is not in the server's certificate.
#[test]
fn clients_reject_a_server_name_mismatch() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let elsewhere = Leaf { file: "elsewhere", names: &["elsewhere.example"], ..Leaf::default() };
    let elsewhere = pki.issue(&elsewhere).unwrap();
    let extra = elsewhere.server_flags(&pki, "");
    let cluster = launch_tls(programs::server(), dir.path(), 1, &extra, &pki);
    let client = pki.client("root").unwrap();
    let mut flags = flags(&cluster.client_urls(), &pki, Some(&client));
    flags[2] = "--command-timeout=2s".to_owned();
    assert_ne!(etcdctl(Version::V3_7_4, &flags, "get a").code, 0);
    flags.push("--insecure-skip-tls-verify".to_owned());
    etcdctl(Version::V3_7_4, &flags, "get a").assert_success();
}

/// As in Go, a self-signed CA certificate can serve as the server certificate, the client certificate and the CA at once.
#[test]
fn one_self_signed_certificate_is_enough() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let all = pki.self_signed(&Leaf { file: "ca", ..Leaf::default() }).unwrap();
    let extra = [all.server_flags(&pki, ""), all.server_flags(&pki, "peer-")].concat();
    let cluster = launch_tls(programs::server(), dir.path(), 3, &extra, &pki);
    let flags = flags(&cluster.client_urls(), &pki, Some(&all));
    for version in [Version::V3_7_4, Version::V3_5_1] {
        assert_eq!(etcdctl(version, &flags, "put a b").assert_success(), "OK\n");
    }
}

/// A minimal container has no system CAs. That must not turn verification off.
#[test]
fn without_any_ca_no_peer_is_trusted() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let pair = pki.issue(&Leaf { file: "peer", ..Leaf::default() }).unwrap();
    let ports = testbed::free_ports(4).unwrap();
    let peer_url = |n: usize| format!("https://127.0.0.1:{}", ports[n]);
    let start = |n: usize| {
        let client_url = format!("http://127.0.0.1:{}", ports[n + 2]);
        let mut member =
            Member::at(programs::server(), dir.path(), &format!("m{n}"), &client_url, &peer_url(n))
                .with_flag("initial-cluster", format!("m0={},m1={}", peer_url(0), peer_url(1)))
                .with_flag("peer-cert-file", pair.cert.display())
                .with_flag("peer-key-file", pair.key.display())
                .with_variable("SSL_CERT_FILE", "/dev/null")
                .with_variable("SSL_CERT_DIR", "/nonexistent");
        member.start();
        member.process
    };
    let members = [start(0), start(1)];
    block_until("a failed handshake", POLLING, || {
        members
            .iter()
            .any(|member| member.log_text().contains("rejected connection on peer endpoint"))
    });
    assert!(members.iter().all(|member| !member.log_text().contains("peer became active")));
}

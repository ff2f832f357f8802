//! TLS settings with which etcd runs, and Quorate does not.

use super::site::{Site, assert_contains, etcd};
use std::process::Command;
use std::time::Duration;
use testbed::Version::V3_7_4;
use testbed::wait::{block_until, require};
use testbed::{Leaf, Pki, output, programs};

#[test]
#[ignore = "long"]
fn tls_settings_that_stop_quorate_are_found() {
    let quorate = programs::server();
    let mut site = Site::plan(V3_7_4, 1, &[]);
    let dir = site.dir.path().join("pki");
    let pki = Pki::new(&dir).unwrap();
    let legacy = "req -x509 -newkey rsa:1024 -nodes -subj /CN=m1 -keyout old.key -out old.pem";
    output(Command::new("openssl").args(legacy.split(' ')).current_dir(&dir)).unwrap();
    std::fs::write(dir.join("empty.pem"), "").unwrap();
    let file = |flag: &str, name: &str| format!("--{flag}={}", dir.join(name).display());
    let member = &mut site.members[0];
    let secure_url = testbed::free_url().replace("http", "https");
    member.set(&format!("--listen-client-urls={},{secure_url}", member.client_url));
    member.set(&file("cert-file", "old.pem"));
    member.set(&file("key-file", "old.key"));
    let peer = pki.issue(&Leaf { file: "peer", ..Leaf::default() }).unwrap();
    peer.server_flags(&pki, "peer-").iter().for_each(|flag| member.set(flag));
    for (setting, evidence, message) in [
        (file("client-crl-file", "absent.crl"), "absent.crl: No such file", "revocation list file"),
        (
            "--peer-crl-file=relative.crl".to_owned(),
            "relative.crl: No such file",
            "revocation list file",
        ),
        (file("trusted-ca-file", "empty.pem"), "empty.pem: no PEM certificate", "CA file"),
    ] {
        site.members[0].set(&setting);
        site.members[0].restart();
        assert_contains(site.check("quorate").expect(2, &["tls"]).last("evidence"), evidence);
        site.members[0].fails_on(quorate, message);
        site.members[0].remove(setting.split('=').next().unwrap());
    }
    let (kept, dropped) =
        ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA");
    site.members[0].set(&format!("--cipher-suites={kept},{dropped}"));
    site.restart_together(&etcd(V3_7_4));
    let gaps = site.check("quorate").expect(0, &[]).0["not_checked"].to_string();
    assert_contains(&gaps, &format!("whether a client needs {dropped}, which"));
    site.members[0].restart_on(quorate);
}

/// etcd accepts a version 1 certificate with the subject of its CA.
#[test]
#[ignore = "long"]
fn a_client_certificate_that_quorate_rejects_is_found() {
    let mut site = Site::plan(V3_7_4, 1, &[]);
    let dir = site.dir.path().to_owned();
    let recipe =
        "ca; leaf; rename leaf server; cert good ca ''; SUBJECT=/CN=ca-$id cert leaf ca ''";
    let script = testbed::repository().join("server/tests/listeners/certificates/make.sh");
    output(Command::new("bash").arg(script).args(["1", recipe]).current_dir(&dir)).unwrap();
    let file = |flag: &str, name: &str| format!("--{flag}={}", dir.join(name).display());
    let member = &mut site.members[0];
    member.client_url = member.client_url.replace("http", "https");
    for flag in ["listen-client-urls", "advertise-client-urls"] {
        member.set(&format!("--{flag}={}", member.client_url));
    }
    member.set(&file("cert-file", "server.pem"));
    member.set(&file("key-file", "server.key"));
    member.set(&file("trusted-ca-file", "ca.pem"));
    member.restart();
    for (name, verdict) in [
        ("good", "Not checked: the certificates of other clients"),
        ("leaf", "has the same subject as its CA"),
    ] {
        let [cert, key] =
            [file("cert", &format!("{name}.pem")), file("key", &format!("{name}.key"))];
        let flags = ["--upgrade-to=quorate", &file("cacert", "ca.pem"), &cert, &key];
        block_until(verdict, Duration::from_secs(60), || {
            let text = site.run_doctor(&flags).stdout;
            let text = Vec::from_iter(text.split_whitespace()).join(" ");
            require(text.contains(verdict) && text.starts_with("READY") == (name == "good"), text)
        });
    }
}

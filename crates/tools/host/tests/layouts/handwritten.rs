//! Units that operators wrote by hand, and the peer URLs of members without `--initial-*` flags.

use quorate_host::installation::{Installation, Kind, is_held_by_recovery};
use testbed::Leaf;

use crate::fixture::{Fixture, Running};

const UNIT: &str = "/etc/systemd/system/etcd.service";

/// Detects the member while it is stopped and while it runs. Nothing else may differ.
fn stopped_and_running(host: &Fixture, flags: &str) -> Installation {
    let stopped = host.single();
    assert_eq!(host.problems(), "");
    let (command, cgroup) = (&format!("etcd {flags}"), "/system.slice/etcd.service");
    host.run(Running { command, cgroup, ..Running::default() });
    let running = host.single();
    assert_eq!((running.pid, &*host.problems()), (Some(500), ""));
    assert_eq!(Installation { pid: None, evidence: stopped.evidence.clone(), ..running }, stopped);
    assert_eq!((stopped.kind, stopped.control.unit()), (Kind::Systemd, Some("etcd.service")));
    stopped
}

#[test]
fn a_unit_without_initial_flags_keeps_its_peer_url() {
    let host = Fixture::new();
    let flags = "--name m1 --data-dir /opt/etcd --listen-peer-urls http://10.0.0.1:2380 \
        --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls http://10.0.0.1:2379";
    let unit = format!("[Service]\nWorkingDirectory=/opt/etcd\nExecStart=/bin/etcd {flags}\n");
    host.write("/lib/systemd/system/etcd.service", &unit);
    assert_eq!(host.single().peer_urls, ["http://10.0.0.1:2380"]);
    host.add_data("/opt/etcd");
    let found = stopped_and_running(&host, flags);
    assert_eq!(found.peer_urls, ["http://10.0.0.1:2380"]);
    assert_eq!(found.data_dir, host.path("/opt/etcd"));
}

#[test]
fn peer_urls_follow_from_the_listeners() {
    for (peers, clients, expected) in [
        ("https://127.0.0.1:2380,https://10.0.0.1:2380", "", "https://10.0.0.1:2380"),
        ("https://0.0.0.0:7001", "http://localhost:1,http://kv1:2379", "https://kv1:7001"),
        ("http://[::]:2380", "http://[fd00::1]:2379", "http://[fd00::1]:2380"),
        ("http://127.0.0.1:12380", "http://10.0.0.1:2379", "http://127.0.0.1:12380"),
        ("http://0.0.0.0:2380", "http://0.0.0.0:2379", ""),
    ] {
        let host = Fixture::new();
        let flags = format!("--listen-peer-urls={peers} --advertise-client-urls={clients}");
        host.write(UNIT, &format!("[Service]\nExecStart=/bin/etcd {flags}\n"));
        assert_eq!(host.single().peer_urls.join(","), expected);
    }
}

#[test]
fn a_unit_with_its_own_variables_in_etcd_env_is_not_kubespray() {
    let (host, dir) = (Fixture::new(), "/etc/kubernetes/pki/etcd");
    let flags = |name: &str, address: &str| {
        format!(
            "--name {name} --data-dir /var/lib/etcd --listen-client-urls https://{address}:2379 \
             --client-cert-auth --trusted-ca-file={dir}/ca.pem --cert-file={dir}/server.pem \
             --key-file={dir}/server-key.pem --peer-cert-file={dir}/peer.pem \
             --peer-key-file={dir}/peer-key.pem"
        )
    };
    let command = format!("ExecStart=/bin/etcd {}", flags("${PEER_NAME}", "${PRIVATE_IP}"));
    host.write(UNIT, &format!("[Service]\nEnvironmentFile=/etc/etcd.env\n{command}\n"));
    host.write("/etc/etcd.env", "PEER_NAME=m1\nPRIVATE_IP=10.0.0.1\n");
    let pki = host.ca(&format!("{dir}/ca.pem"));
    let leaf = Leaf { names: &["10.0.0.1"], ..Leaf::default() };
    host.issue(&pki, &format!("{dir}/server.pem"), Leaf { calls: false, ..leaf });
    host.issue(&pki, &format!("{dir}/peer.pem"), Leaf::default());
    assert_eq!(host.tls()[2], format!("{dir}/peer-key.pem"));
    host.issue(&pki, &format!("{dir}/client.pem"), Leaf { serves: false, ..Leaf::default() });
    assert_eq!(host.tls()[2], format!("{dir}/client-key.pem"));
    let found = stopped_and_running(&host, &flags("m1", "10.0.0.1"));
    assert_eq!(found.endpoints, ["https://10.0.0.1:2379"]);
}

#[test]
fn an_empty_wal_dir_and_one_certificate_are_understood() {
    let (host, dir) = (Fixture::new(), "/etc/kubernetes/ssl");
    let flags = format!(
        "--data-dir=/var/lib/etcd --wal-dir= --quota-backend-bytes=8589934592 \
         --listen-client-urls=https://10.0.0.1:2379,http://127.0.0.1:2379 \
         --trusted-ca-file={dir}/ca.pem --cert-file={dir}/etcd.pem --key-file={dir}/etcd-key.pem"
    );
    let lines = flags.replace(" --", " \\\n  --");
    host.write(UNIT, &format!("[Service]\nExecStart=/bin/etcd {lines}\n"));
    let pki = host.ca(&format!("{dir}/ca.pem"));
    host.issue(&pki, &format!("{dir}/etcd.pem"), Leaf { names: &["10.0.0.1"], ..Leaf::default() });
    let found = stopped_and_running(&host, &flags);
    assert_eq!((found.wal_dir, found.quota_bytes), (None, Some(8 << 30)));
    assert_eq!(found.endpoints, ["https://10.0.0.1:2379", "http://127.0.0.1:2379"]);
    assert_eq!(host.tls()[1], format!("{dir}/etcd.pem"));
}

#[test]
fn either_marker_shows_an_unfinished_recovery() {
    let drop_in = format!("{UNIT}.d/zz-quorate-stopped.conf");
    for marker in ["/var/lib/quorate-recovery/held-by", &drop_in] {
        let host = Fixture::new();
        host.write(&format!("{UNIT}.d/zz-quorate-recovery.conf"), "");
        host.write("/var/lib/quorate-recovery/lock", "");
        assert!(!is_held_by_recovery(&host.path("/")));
        host.write(marker, "");
        assert!(is_held_by_recovery(&host.path("/")));
    }
}

//! Cluster bootstrap through the discovery service and DNS, and systemd notifications.

use super::fixture::{Caller, TIMEOUT, configure_member, failed_start, start_together};
use crate::support::servers::{launch_tls, ours};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use testbed::{Cluster, Dns, Member, Service, Version, free_port, free_ports, programs, reference};

fn member(dir: &Path, name: &str, service: &Cluster) -> Member {
    let endpoints = service.client_urls().join(",");
    let flags = [format!("--discovery-endpoints={endpoints}"), "--discovery-token=tok".to_owned()];
    configure_member(programs::server(), dir, name, &flags)
}

/// Three members bootstrap through the service. A fourth is rejected, and so is a token without a size.
async fn discover(service: &Cluster, dir: &Path) {
    let caller = Caller::to(&service.client_urls()[0]).await;
    let mut early = member(dir, "early", service);
    let refused = failed_start(&mut early.process);
    assert!(refused.contains("discovery: size key not found"), "{refused}");

    caller.put("/_etcd/registry/tok/_config/size", "3").await.unwrap();
    let mut members: Vec<Member> =
        ["a", "b", "c"].into_iter().map(|name| member(dir, name, service)).collect();
    start_together(&mut members);
    let first = Caller::to(&members[0].client_url).await;
    first.put("k", "v").await.unwrap();
    assert_eq!(first.members(true).await.len(), 3);

    let mut fourth = member(dir, "d", service);
    let refused = failed_start(&mut fourth.process);
    assert!(refused.contains("discovery: cluster is full"), "{refused}");
    assert!(refused.contains("exit status: 1"), "{refused}");
    assert!(!dir.join("d").exists(), "a failed start must not create the data directory");

    // Existing data takes precedence, so the service is not contacted again.
    let restarted = &mut members[1].process;
    restarted.kill().unwrap();
    restarted.start_and_wait(TIMEOUT).unwrap();
}

/// The discovery service is etcd.
#[tokio::test]
async fn discovery_through_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let etcd = reference(Version::V3_7_4, "etcd");
    let service = Cluster::launch(&etcd, &dir.path().join("service"), 1, &[]);
    discover(&service, &dir.path().join("members")).await;
}

/// `--discovery-insecure-skip-tls-verify` accepts a service with an untrusted certificate.
#[tokio::test]
async fn discovery_can_skip_tls_verification() {
    let dir = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let (plain, secure) = (format!("http://{address}"), format!("https://{address}"));
    let flags = [
        format!("--listen-client-urls={plain},{secure}"),
        format!("--advertise-client-urls={plain}"),
        "--auto-tls".to_owned(),
    ];
    let mut service =
        configure_member(programs::server(), &dir.path().join("service"), "service", &flags);
    service.process.start_and_wait(TIMEOUT).unwrap();
    let caller = Caller::to(&plain).await;
    caller.put("/_etcd/registry/tok/_config/size", "1").await.unwrap();
    let flags = [
        format!("--discovery-endpoints={secure}"),
        "--discovery-token=tok".to_owned(),
        "--discovery-insecure-transport=false".to_owned(),
        "--discovery-insecure-skip-tls-verify".to_owned(),
    ];
    let mut member = configure_member(programs::server(), dir.path(), "a", &flags);
    member.process.start_and_wait(TIMEOUT).unwrap();
}

/// The discovery service is Quorate. etcd members use it too, with the same registry format.
#[tokio::test]
async fn discovery_through_quorate() {
    let dir = tempfile::tempdir().unwrap();
    let service = ours(&dir.path().join("service"), 1, &[]);
    discover(&service, &dir.path().join("members")).await;
    let caller = Caller::to(&service.client_urls()[0]).await;
    caller.put("/_etcd/registry/etcd/_config/size", "1").await.unwrap();
    let endpoints = format!("--discovery-endpoints={}", service.client_urls()[0]);
    let flags = [endpoints, "--discovery-token=etcd".to_owned()];
    let etcd = reference(Version::V3_7_4, "etcd");
    let mut etcd = configure_member(&etcd, &dir.path().join("etcd"), "real", &flags);
    etcd.process.start_and_wait(TIMEOUT).unwrap();
}

/// The discovery service, etcd or Quorate, requires TLS client certificates. Members with a certificate and the CA bootstrap
/// through it, and a member with neither is rejected.
#[tokio::test]
async fn discovery_over_tls() {
    let dir = tempfile::tempdir().unwrap();
    let pki = testbed::Pki::new(&dir.path().join("pki")).unwrap();
    let pair = pki.client("member").unwrap();
    let etcd = reference(Version::V3_7_4, "etcd");
    for (kind, program) in [("etcd", etcd.as_path()), ("ours", programs::server())] {
        let dir = dir.path().join(kind);
        let service = launch_tls(program, &dir, 1, &[], &pki);
        let endpoints = service.client_urls().join(",");
        let etcdctl = std::process::Command::new(reference(Version::V3_7_4, "etcdctl"))
            .args([format!("--endpoints={endpoints}"), "--command-timeout=60s".to_owned()])
            .args(pair.client_flags(&pki))
            .args(["put", "/_etcd/registry/tok/_config/size", "2"])
            .output()
            .unwrap();
        assert!(etcdctl.status.success(), "{etcdctl:?}");
        // Without a scheme, only the flag selects TLS.
        let endpoints = if kind == "ours" { endpoints.replace("https://", "") } else { endpoints };
        let known = [
            format!("--discovery-endpoints={endpoints}"),
            "--discovery-token=tok".to_owned(),
            "--discovery-insecure-transport=false".to_owned(),
        ];
        let shown = [
            format!("--discovery-cacert={}", pki.ca().display()),
            format!("--discovery-cert={}", pair.cert.display()),
            format!("--discovery-key={}", pair.key.display()),
        ];
        let mut foreign_member = configure_member(programs::server(), &dir, "foreign", &known);
        foreign_member.process.start().unwrap();
        let flags = [known.as_slice(), &shown].concat();
        let mut members: Vec<Member> = ["a", "b"]
            .into_iter()
            .map(|name| configure_member(programs::server(), &dir, name, &flags))
            .collect();
        start_together(&mut members);
        let listed = Caller::to(&members[0].client_url).await.members(true).await;
        let names: Vec<String> = listed.into_iter().map(|member| member.name).collect();
        assert!(names.len() == 2 && !names.contains(&"foreign".to_owned()), "{kind}: {names:?}");
        assert!(!foreign_member.process.log_text().contains("ready to serve"), "{kind}");
        foreign_member.process.kill().unwrap();
    }
}

/// systemd receives the ready, watchdog and stopping notifications.
#[test]
fn systemd_is_notified() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut member = configure_member(programs::server(), dir.path(), "m", &[])
        .with_variable("NOTIFY_SOCKET", &path.to_string_lossy())
        .with_variable("WATCHDOG_USEC", "200000");
    let receive_notification = || {
        let mut buffer = [0; 256];
        let n = socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..n]).into_owned()
    };
    member.process.start().unwrap();
    assert_eq!(receive_notification(), "READY=1");
    assert_eq!(
        (receive_notification(), receive_notification()),
        ("WATCHDOG=1".to_owned(), "WATCHDOG=1".to_owned())
    );
    member.process.stop(TIMEOUT).unwrap();
    let mut last = receive_notification();
    while last == "WATCHDOG=1" {
        last = receive_notification();
    }
    assert_eq!(last, "STOPPING=1");
}

/// Three members bootstrap from SRV records on a loopback DNS server. A mount namespace, which needs root, makes it their
/// system resolver.
#[tokio::test]
async fn discovery_through_dns() {
    let dir = tempfile::tempdir().unwrap();
    let ports = free_ports(6).unwrap();
    let (peers, clients) = ports.split_at(3);
    let host = |n: usize| format!("m{n}.quorate.test");
    let name = "_etcd-server._tcp.quorate.test".to_owned();
    let targets = peers.iter().enumerate().map(|(n, port)| (host(n), *port)).collect();
    let service = Service { name, targets };
    let dns = Dns::start(dir.path(), "quorate.test", vec![service]).unwrap();
    let member = |n: usize| {
        let client = format!("http://127.0.0.1:{}", clients[n]);
        let peer = format!("http://{}:{}", host(n), peers[n]);
        Member::at(Path::new("unshare"), dir.path(), &format!("m{n}"), &client, &peer)
            .with_leading_arguments(&dns.arguments(programs::server()))
            .with_flag("listen-peer-urls", format!("http://127.0.0.1:{}", peers[n]))
            .with_flag("discovery-srv", "quorate.test")
    };
    let mut members: Vec<Member> = (0..3).map(member).collect();
    start_together(&mut members);
    let first = Caller::to(&format!("http://127.0.0.1:{}", clients[0])).await;
    first.put("k", "v").await.unwrap();
    assert_eq!(first.members(true).await.len(), 3);
}

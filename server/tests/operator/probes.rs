//! Probes of a member that is not ready, and unrelated files in its data directory. The metrics port must respond and the
//! client port must accept connections, because a refused probe would cause a restart loop.

use super::fixture::{TIMEOUT, configure_member, configure_member_on};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;
use testbed::wait::{Polling, block_until};
use testbed::{Member, Version, free_ports, programs, reference};

/// Fetches a page and returns its headers and body. Fails after `timeout`.
pub fn page(address: &str, path: &str, timeout: Duration) -> std::io::Result<String> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(timeout))?;
    write!(socket, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Starts only the first of three members, and returns it with its metrics address.
fn start_without_quorum(program: &Path, dir: &Path) -> (Member, String) {
    let ports = free_ports(5).unwrap();
    let metrics = format!("127.0.0.1:{}", ports[2]);
    let peer = |name: &str, port: u16| format!("{name}=http://127.0.0.1:{port}");
    let cluster = [peer("a", ports[1]), peer("b", ports[3]), peer("c", ports[4])].join(",");
    let flags =
        [format!("--listen-metrics-urls=http://{metrics}"), format!("--initial-cluster={cluster}")];
    let mut member = configure_member_on(program, dir, "a", &ports, &flags);
    member.process.start().unwrap();
    (member, metrics)
}

/// The status line and body of every endpoint on the metrics port, once it responds.
fn pages(metrics: &str) -> Vec<(String, String)> {
    let is_live = || page(metrics, "/livez", Duration::from_secs(20)).is_ok();
    block_until("the metrics port", Polling::secs(60).every_ms(50), is_live);
    let seen = ["/livez", "/readyz", "/health", "/version", "/readyz/non_learner"].map(|path| {
        let answer = page(metrics, path, Duration::from_secs(60)).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        let lines = body.lines().filter(|line| u64::from_str_radix(line, 16).is_err());
        // etcd lists its checks in any order.
        let mut lines: Vec<&str> = lines.collect();
        lines.sort_unstable();
        (head.lines().next().unwrap().to_owned(), lines.join("\n"))
    });
    let page = page(metrics, "/metrics", Duration::from_secs(20)).unwrap();
    assert!(page.contains("\netcd_server_has_leader 0"), "{page}");
    seen.into()
}

/// As in etcd, a member without quorum is live but neither ready nor healthy, and reports why. Client requests wait.
#[test]
#[ignore = "long"]
fn a_member_without_quorum_responds_to_probes() {
    let dir = tempfile::tempdir().unwrap();
    let etcd = reference(Version::V3_7_4, "etcd");
    let both = [(&*etcd, "etcd"), (programs::server(), "quorate")].map(|(program, name)| {
        let (member, metrics) = start_without_quorum(program, &dir.path().join(name));
        let seen = pages(&metrics);
        let client = member.client_url.trim_start_matches("http://");
        let waited = page(client, "/version", Duration::from_secs(1)).unwrap_err();
        assert_eq!(waited.kind(), std::io::ErrorKind::WouldBlock, "{name}");
        seen
    });
    assert_eq!(both[0], both[1]);
    assert_eq!(both[1][0], ("HTTP/1.1 200 OK".to_owned(), "ok".to_owned()));
}

/// As in etcd, other files next to `member` (a snapshot, a log file, a log directory) cause a warning but never block startup.
/// The signals that log rotation tools send do not stop the member either.
#[test]
fn unrelated_files_in_the_data_directory_are_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("a");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("snapshot.db"), "kept").unwrap();
    let flags = [
        format!("--wal-dir={}", data.join("wal").display()),
        format!("--log-outputs=stderr,{}", data.join("etcd.log").display()),
    ];
    let mut member = configure_member(programs::server(), dir.path(), "a", &flags);
    for _ in 0..2 {
        member.process.start_and_wait(TIMEOUT).unwrap();
        for rotation in [Signal::USR1, Signal::USR2] {
            member.process.signal(rotation).unwrap();
        }
        let log = member.process.log_text();
        assert!(log.contains("found invalid file under data directory"), "{log}");
        member.process.stop(TIMEOUT).unwrap();
    }
    assert_eq!(std::fs::read(data.join("snapshot.db")).unwrap(), b"kept");
}

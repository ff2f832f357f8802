//! Log lines about peers, startup warnings and fatal errors.

use super::fixture::{Caller, POLLING, TIMEOUT, configure_member, configure_member_on};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use testbed::wait::until;
use testbed::{Cluster, Pki, Process, both_servers, free_ports, programs};

const UNHEALTHY: &str = "prober detected unhealthy status";

fn parse(log: &str) -> Vec<Value> {
    log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

fn lines(process: &Process, message: &str) -> Vec<Value> {
    parse(&process.log_text()).into_iter().filter(|line| line["msg"] == message).collect()
}

/// Waits until `message` has been logged `count` times about `peer`, and returns the last of these lines.
async fn wait_for(process: &Process, message: &str, peer: &str, count: usize) -> Value {
    let about_peer = |line: &Value| line["peer-id"] == peer || line["remote-peer-id"] == peer;
    let find = || lines(process, message).into_iter().filter(about_peer).nth(count - 1);
    until(message, POLLING, async || find()).await
}

/// A peer that stops and comes back is logged with etcd's messages and fields.
#[tokio::test]
async fn peer_outages_are_logged_as_by_etcd() {
    for (_, program) in both_servers() {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::launch(&program, dir.path(), 2, &[]);
        let status = Caller::to(&cluster.client_urls()[1]).await.status().await;
        let id = format!("{:x}", status.header.unwrap().member_id);
        let [observer, peer] = &mut cluster.members[..] else { unreachable!() };
        let (observer, peer) = (&observer.process, &mut peer.process);
        let active = wait_for(observer, "peer became active", &id, 1).await;
        assert_eq!(active["level"], "info");
        peer.kill().unwrap();
        let inactive = "peer became inactive (message send to peer failed)";
        let line = wait_for(observer, inactive, &id, 1).await;
        assert!(line["level"] == "warn" && line["error"].is_string(), "{line}");
        peer.start().unwrap();
        wait_for(observer, "peer became active", &id, 2).await;
    }
}

/// A peer that has never responded is logged with the reason, at most every 5 seconds.
#[tokio::test]
#[ignore = "long"]
async fn a_peer_that_never_responded_is_logged_as_by_etcd() {
    for (_, program) in both_servers() {
        let dir = tempfile::tempdir().unwrap();
        let ports = free_ports(3).unwrap();
        let (own, absent) = (ports[1], ports[2]);
        let cluster =
            format!("--initial-cluster=a=http://127.0.0.1:{own},b=http://127.0.0.1:{absent}");
        let mut member = configure_member_on(&program, dir.path(), "a", &ports, &[cluster]);
        let started = Instant::now();
        member.process.start().unwrap();
        let warnings = || {
            let mut found = lines(&member.process, UNHEALTHY);
            found.retain(|line| line["round-tripper-name"] == "ROUND_TRIPPER_RAFT_MESSAGE");
            (found.len() >= 2).then_some(found)
        };
        let line = until(UNHEALTHY, POLLING, async || warnings()).await.remove(1);
        assert!(started.elapsed() >= Duration::from_secs(10), "the warnings are not rate-limited");
        assert!(line["level"] == "warn" && line["rtt"] == "0s", "{line}");
        assert!(line["remote-peer-id"].is_string(), "{line}");
        let error = line["error"].as_str().unwrap().to_lowercase();
        assert!(error.contains(&format!("dial tcp 127.0.0.1:{absent}")), "{line}");
        assert!(error.contains("connection refused"), "{line}");
    }
}

/// Runs a member that fails, and returns its stdout, its stderr and the contents of `a.log`.
fn fail(program: &Path, flags: &[&str]) -> [String; 3] {
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new(program).args(flags).env_clear().current_dir(&dir).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let file = std::fs::read(dir.path().join("a.log")).unwrap_or_default();
    [output.stdout, output.stderr, file].map(|bytes| String::from_utf8(bytes).unwrap())
}

#[track_caller]
fn assert_fatal(log: &str, reason: &str) {
    let last: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    assert_eq!(last["level"], "fatal", "{log}");
    assert!(last["error"].as_str().unwrap().contains(reason), "{log}");
}

/// A fatal error is the last JSON line in every log target.
#[test]
fn fatal_errors_reach_every_log_target() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = format!("--listen-peer-urls=http://{}", taken.local_addr().unwrap());
    let everywhere = "--log-outputs=stdout,stderr,a.log";
    for (_, program) in both_servers() {
        for log in fail(&program, &[&listen, everywhere, "--log-level=fatal"]) {
            assert_fatal(&log, "already in use");
        }
    }
    let server = programs::server();
    for log in fail(server, &["--heartbeat-interval=0", everywhere]) {
        assert_fatal(&log, "--heartbeat-interval");
    }
    let [_, stderr, file] = fail(server, &[&listen, "--log-outputs=a.log"]);
    assert_fatal(&file, "already in use");
    assert!(stderr.contains("already in use"), "{stderr}");
    assert_fatal(&fail(server, &["--log-outputs=missing/a.log"])[1], "open sink");
    assert_fatal(&fail(server, &["--config-file=missing.yaml"])[1], "missing.yaml");
}

/// kubeadm's plaintext metrics port causes no warning about ignored certificates. A plaintext client port does.
#[test]
fn a_plaintext_metrics_port_logs_no_warning() {
    for (_, program) in both_servers() {
        for (scheme, expected) in [("https", 0), ("http", 2)] {
            let dir = tempfile::tempdir().unwrap();
            let ports = free_ports(2).unwrap();
            let mut flags = Pki::new(&dir.path().join("pki")).unwrap().server_flags().unwrap();
            flags.retain(|flag| !flag.starts_with("--peer-"));
            flags.push(format!("--listen-client-urls={scheme}://127.0.0.1:{}", ports[0]));
            flags.push(format!("--listen-metrics-urls=http://127.0.0.1:{}", ports[1]));
            let mut member = configure_member(&program, dir.path(), "m", &flags).single_node();
            member.process.start_and_wait(TIMEOUT).unwrap();
            let log = member.process.log_text();
            assert_eq!(log.matches("scheme is http or unix").count(), expected, "{log}");
            assert!(scheme == "http" || !log.contains("insecurely"), "{log}");
        }
    }
}

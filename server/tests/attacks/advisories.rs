//! Regression tests for etcd's six published vulnerabilities of 2026. Each exploit fails against Quorate, and succeeds
//! against etcd 3.5.1 if that release is affected.

use super::fixture::{Fixture, TIMEOUT, nested, old_etcd, permission};
use crate::support::requests::{always, create, put, range, watch_of};
use crate::support::servers::curl_as;
use quorate_proto::authpb::permission::Type::{Read, Readwrite, Write};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use testbed::{Leaf, Member, Pair, Pki, Process, Version, free_ports, programs, reference};
use tokio_stream::StreamExt;

/// Returns the RPCs that succeed without a token.
async fn allowed_without_a_token(program: &Path) -> Vec<&'static str> {
    let fixture = Fixture::start(program, 1, &[]);
    fixture.with_alice(&[]).await;
    let anonymous = fixture.anonymous();
    let alarm = |action| pb::AlarmRequest { action, member_id: 1, alarm: 1 };
    let mut answered = Vec::new();
    let mut note = |name, has_response| {
        if has_response {
            answered.push(name);
        }
    };
    let list = pb::MemberListRequest { linearizable: true };
    note("MemberList", anonymous.cluster().member_list(list).await.is_ok());
    let grant = pb::LeaseGrantRequest { ttl: 1000, id: 5 };
    note("LeaseGrant", anonymous.lease().lease_grant(grant).await.is_ok());
    let time = pb::LeaseTimeToLiveRequest { id: 5, keys: false };
    note("LeaseTimeToLive", anonymous.lease().lease_time_to_live(time).await.is_ok());
    note("LeaseLeases", anonymous.lease().lease_leases(pb::LeaseLeasesRequest {}).await.is_ok());
    let revoke = pb::LeaseRevokeRequest { id: 5 };
    note("LeaseRevoke", anonymous.lease().lease_revoke(revoke).await.is_ok());
    let compact = pb::CompactionRequest { revision: 1, physical: false };
    note("Compact", anonymous.kv().compact(compact).await.is_ok());
    // Last, because an active alarm blocks other requests.
    note("Alarm get", anonymous.maintenance().alarm(alarm(0)).await.is_ok());
    note("Alarm off", anonymous.maintenance().alarm(alarm(2)).await.is_ok());
    note("Alarm on", anonymous.maintenance().alarm(alarm(1)).await.is_ok());
    answered
}

/// GHSA-q8m4-xhhv-38mg, CVE-2026-33413: RPCs without an authorization check.
#[tokio::test]
async fn ghsa_q8m4_xhhv_38mg_calls_without_authorisation() {
    assert_eq!(allowed_without_a_token(programs::server()).await, Vec::<&str>::new());
    let old = allowed_without_a_token(&old_etcd()).await;
    for name in ["MemberList", "Alarm on", "LeaseGrant", "Compact"] {
        assert!(old.contains(&name), "control failed: the old etcd is not vulnerable: {old:?}");
    }
}

/// Returns what alice, who has access only to `a`, can reach through nested transactions.
async fn reached_by_nesting(program: &Path) -> Vec<String> {
    let fixture = Fixture::start(program, 1, &[]);
    let (root, alice) = fixture.with_alice(&[permission(Readwrite, "a", "")]).await;
    let mut reached = Vec::new();
    for levels in [1, 2, 5] {
        let read = nested(always(vec![Op::RequestRange(range("secret", ""))]), levels);
        let answer = alice.txn(read).await.map(|answer| format!("{answer:?}")).unwrap_or_default();
        if answer.contains("treasure") {
            reached.push(format!("read at {levels}"));
        }
        let write = nested(always(vec![Op::RequestPut(put("stolen", "x"))]), levels);
        alice.txn(write).await.ok();
        let delete = pb::DeleteRangeRequest { key: "stolen".into(), ..Default::default() };
        let deleted = root.kv().delete_range(root.request(delete)).await.unwrap();
        if deleted.into_inner().deleted == 1 {
            reached.push(format!("write at {levels}"));
        }
    }
    reached
}

/// GHSA-rfx7-8w68-q57q, CVE-2026-33343: nested transactions skip the permission check.
#[tokio::test]
async fn ghsa_rfx7_8w68_q57q_nested_transactions() {
    assert_eq!(reached_by_nesting(programs::server()).await, Vec::<String>::new());
    assert_eq!(reached_by_nesting(&old_etcd()).await.len(), 6);
}

/// Returns what alice, who can write but not read `w`, gains from a put in a transaction: the previous value, or her key
/// attached to root's lease, whose revocation would also delete root's key.
async fn gained_by_put(program: &Path) -> Vec<&'static str> {
    let fixture = Fixture::start(program, 1, &[]);
    let (root, alice) = fixture.with_alice(&[permission(Write, "w", "")]).await;
    root.put("w", "treasure").await.unwrap();
    let grant = pb::LeaseGrantRequest { ttl: 1000, id: 77 };
    root.lease().lease_grant(root.request(grant)).await.unwrap();
    let kept = pb::PutRequest { lease: 77, ..put("secret", "treasure") };
    root.kv().put(root.request(kept)).await.unwrap();
    let mut gained = Vec::new();
    let before = pb::PutRequest { prev_kv: true, ..put("w", "x") };
    let answer = alice.txn(always(vec![Op::RequestPut(before)])).await;
    if answer.is_ok_and(|answer| format!("{answer:?}").contains("treasure")) {
        gained.push("previous value");
    }
    let attach = pb::PutRequest { lease: 77, ..put("w", "x") };
    alice.txn(always(vec![Op::RequestPut(attach)])).await.ok();
    if root.get("w").await.unwrap().kvs[0].lease == 77 {
        gained.push("lease");
    }
    gained
}

/// CVE-2026-44283: a put inside a transaction gets fewer permission checks than a plain put.
#[tokio::test]
async fn cve_2026_44283_put_inside_a_transaction() {
    assert_eq!(gained_by_put(programs::server()).await, Vec::<&str>::new());
    assert_eq!(gained_by_put(&old_etcd()).await, ["previous value", "lease"]);
}

/// Whether alice, who can read only `b`, receives events for later keys.
async fn sees_later_keys(program: &Path, range_end: &str) -> bool {
    let fixture = Fixture::start(program, 1, &[]);
    let (root, alice) = fixture.with_alice(&[permission(Read, "b", "")]).await;
    let request = create(watch_of("b", range_end));
    let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
    let mut answers = alice.watch().watch(alice.request(requests)).await.unwrap().into_inner();
    let first = tokio::time::timeout(TIMEOUT, answers.message()).await.unwrap().unwrap().unwrap();
    if first.canceled {
        return false;
    }
    root.put("secret", "new treasure").await.unwrap();
    root.put("b", "x").await.unwrap();
    loop {
        let answer = tokio::time::timeout(TIMEOUT, answers.message()).await.unwrap();
        let events = answer.unwrap().unwrap().events;
        let keys: Vec<_> = events.into_iter().map(|event| event.kv.unwrap().key).collect();
        if keys.iter().any(|key| key == "secret") {
            return true;
        }
        if keys.iter().any(|key| key == "b") {
            return false;
        }
    }
}

/// GHSA-xg4h-6gfc-h4m8: permission for one key allows an open-ended watch from that key.
#[tokio::test]
async fn ghsa_xg4h_6gfc_h4m8_watch_without_end() {
    assert!(!sees_later_keys(programs::server(), "\0").await);
    assert!(!sees_later_keys(programs::server(), "t").await);
    assert!(
        sees_later_keys(&old_etcd(), "\0").await,
        "control failed: the old etcd is not vulnerable"
    );
}

/// A single member. In `flags`, `{}` is replaced by its client port and `{2}` by a second port.
fn start_single_node(
    program: &Path,
    dir: &Path,
    name: &str,
    flags: &[String],
) -> (Process, u16, u16) {
    let ports = free_ports(3).unwrap();
    let fill = |flag: &String| {
        let flag = flag.replace("{}", &ports[0].to_string());
        flag.replace("{2}", &ports[1].to_string())
    };
    let peer = format!("http://127.0.0.1:{}", ports[2]);
    let member = Member::at(program, dir, name, &format!("https://127.0.0.1:{}", ports[0]), &peer)
        .without_flag("listen-client-urls")
        .single_node()
        .with_arguments(&flags.iter().map(fill).collect::<Vec<_>>());
    (member.started().process, ports[0], ports[1])
}

/// Whether a certificate is accepted over gRPC and over HTTP.
fn is_served(pki: &Pki, pair: &Pair, grpc: u16, http: u16) -> (bool, bool) {
    let etcdctl = Command::new(reference(Version::V3_7_4, "etcdctl"))
        .arg(format!("--endpoints=https://127.0.0.1:{grpc}"))
        .args(["--dial-timeout=3s", "--command-timeout=3s"])
        .args(pair.client_flags(pki))
        .args(["put", "a", "b"])
        .output()
        .unwrap();
    let health = format!("https://127.0.0.1:{http}/health");
    let curl = curl_as(pair, pki).args(["-sS", "--max-time", "20", &health]).output().unwrap();
    (etcdctl.status.success(), curl.status.success())
}

/// GHSA-3wh4-j44w-pg92: with a separate HTTP address, the gRPC listener ignores the revocation list. No available etcd
/// binary has both the flag and the bug, so the control is that the same certificate is accepted without the list.
#[test]
fn ghsa_3wh4_j44w_pg92_revoked_certificate_on_the_grpc_listener() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let server = pki.issue(&Leaf { file: "server", ..Leaf::default() }).unwrap();
    let (good, revoked) = (pki.client("good").unwrap(), pki.client("revoked").unwrap());
    let list = pki.revoke("list.pem", &[&revoked]).unwrap();
    let mut flags = vec![
        "--listen-client-urls=https://127.0.0.1:{}".to_owned(),
        "--listen-client-http-urls=https://127.0.0.1:{2}".to_owned(),
    ];
    flags.extend(server.server_flags(&pki, ""));
    let (_unlisted, grpc, http) =
        start_single_node(programs::server(), dir.path(), "unlisted", &flags);
    assert_eq!(
        is_served(&pki, &revoked, grpc, http),
        (true, true),
        "control failed: the certificate is rejected even without the list"
    );
    flags.push(format!("--client-crl-file={}", list.display()));
    let (_listed, grpc, http) = start_single_node(programs::server(), dir.path(), "listed", &flags);
    assert_eq!(is_served(&pki, &good, grpc, http), (true, true));
    assert_eq!(is_served(&pki, &revoked, grpc, http), (false, false));
}

/// GHSA-6vch-q96h-7gc3: unfinished TLS handshakes are kept forever. Quorate closes them, but the old etcd does not.
#[test]
#[ignore = "long"]
fn ghsa_6vch_q96h_7gc3_half_open_handshakes() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let server = pki.issue(&Leaf { file: "server", ..Leaf::default() }).unwrap();
    let flags = [
        "--listen-client-urls=https://127.0.0.1:{}".to_owned(),
        format!("--cert-file={}", server.cert.display()),
        format!("--key-file={}", server.key.display()),
    ];
    let begun = |port: u16| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.write_all(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).unwrap();
        stream
    };
    let (_old, port, _) = start_single_node(&old_etcd(), dir.path(), "old", &flags);
    let mut held = begun(port);
    let (_ours, port, _) = start_single_node(programs::server(), dir.path(), "ours", &flags);
    let mut ended = begun(port);
    ended.set_read_timeout(Some(TIMEOUT)).unwrap();
    // A TLS alert may arrive before the connection closes.
    ended.read_to_end(&mut Vec::new()).expect("the server did not close the unfinished handshake");
    held.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
    let still = held.read(&mut [0]).unwrap_err();
    assert_eq!(
        still.kind(),
        std::io::ErrorKind::WouldBlock,
        "control failed: the old etcd closed the connection"
    );
}

/// PR #22147: an endless request body on the peer port, where etcd reads bodies completely.
#[test]
fn pr_22147_endless_body_on_the_peer_port() {
    let fixture = Fixture::start(programs::server(), 1, &[]);
    let peer = fixture.cluster.members[0].peer_url.trim_start_matches("http://");
    for path in ["/leases", "/leases/internal", "/raft/snapshot", "/members/promote/1"] {
        let mut stream = TcpStream::connect(peer).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        let head = format!("POST {path} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n");
        stream.write_all(head.as_bytes()).unwrap();
        let chunk = [b"100000\r\n".as_slice(), &vec![b'x'; 1 << 20], b"\r\n"].concat();
        // 256 MiB, unless the server closes the connection first.
        let _ = (0..256).try_for_each(|_| stream.write_all(&chunk));
    }
    let peak = fixture.cluster.usage().unwrap().peak_rss_bytes;
    assert!(peak < 200 << 20, "{} MiB", peak >> 20);
}

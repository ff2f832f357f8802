//! HTTP/2 behaviour that ordinary clients rely on, checked against both Quorate and etcd. Floods are in `abuse`.

use super::calls::framed;
use super::fixture::{SingleNode, both, certificate_flags, curl};
use super::wire::{
    ACK, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, PADDED, PING, PREFACE, RST_STREAM,
    SETTINGS, WINDOW_UPDATE, Wire, call_headers, frame,
};
use crate::support::requests::{self, create, watch_of};
use quorate_proto::etcdserverpb::LeaseKeepAliveRequest;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use testbed::{Cluster, Pki, programs};

const RANGE: &str = "/etcdserverpb.KV/Range";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

fn open(stream: u32, path: &str) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, &call_headers(path, "application/grpc"))
}

fn range(stream: u32) -> Vec<u8> {
    let request = framed(&requests::range("k", ""));
    [open(stream, RANGE), frame(DATA, END_STREAM, stream, &request)].concat()
}

fn cancel(stream: u32) -> Vec<u8> {
    frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())
}

/// The timeout is longer than the interval, so the connection is silent for a whole interval after each acknowledgement.
#[test]
#[ignore = "long"]
fn keepalive_closes_only_unresponsive_connections() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=3s"];
    for (kind, member) in both(dir.path(), &flags) {
        let mut wire = Wire::open(member.client);
        wire.send(&open(1, WATCH));
        for _ in 0..3 {
            let ping = wire.expect(PING, kind);
            wire.send(&frame(PING, ACK, 0, &ping.payload));
        }
        let silent_since = Instant::now();
        while wire.receive().is_some() {}
        assert!(silent_since.elapsed() < Duration::from_secs(25), "{kind}: never closed");
    }
}

#[test]
fn a_keepalive_timeout_of_zero_disables_keepalive() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=0s"];
    for (kind, member) in both(dir.path(), &flags) {
        let mut wire = Wire::established(member.client);
        std::thread::sleep(Duration::from_millis(1500));
        assert!(wire.round_trip().iter().all(|got| got.kind != PING), "{kind}");
    }
}

/// Returns more stream IDs than the flood protection allows in one burst of frames that carry no request.
fn many_streams(first: u32) -> Vec<u32> {
    (0..14_000).map(|n| first + 2 * n).collect()
}

#[test]
#[ignore = "long"]
fn cancelling_many_reads_keeps_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::launch(programs::server(), dir.path(), 2, &[]);
    cluster.members[1].process.kill().unwrap();
    let (_, port) = cluster.members[0].client_url.rsplit_once(':').unwrap();
    let mut wire = Wire::established(port.parse().unwrap());

    let waiting = many_streams(1);
    for batch in waiting.chunks(1000) {
        wire.send(&batch.iter().copied().flat_map(range).collect::<Vec<u8>>());
        wire.round_trip();
    }
    wire.send(&waiting.into_iter().flat_map(cancel).collect::<Vec<u8>>());
    wire.round_trip();

    // Simulates the backlog that a server finds in its socket buffer after a pause.
    let backlog = many_streams(100_001).into_iter().flat_map(|id| [range(id), cancel(id)].concat());
    wire.send(&backlog.collect::<Vec<u8>>());
    wire.round_trip();
}

/// clientv3's `KeepAliveOnce` opens a stream, waits for one response and cancels the stream.
#[test]
#[ignore = "long"]
fn one_shot_lease_renewals_keep_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let member = SingleNode::plain(programs::server(), dir.path(), "m1", &[]);
    let mut wire = Wire::established(member.client);
    wire.send(&frame(WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes()));
    let request = framed(&LeaseKeepAliveRequest { id: 1 });
    let renew = |id: &u32| {
        [open(*id, "/etcdserverpb.Lease/LeaseKeepAlive"), frame(DATA, 0, *id, &request)].concat()
    };
    let streams = many_streams(1);
    for batch in streams.chunks(500) {
        wire.send(&batch.iter().flat_map(renew).collect::<Vec<u8>>());
        for _ in batch {
            wire.expect(DATA, "a renewal");
        }
    }
    // Sent in one burst, so that the test does not depend on the speed of the machine.
    wire.send(&streams.into_iter().flat_map(cancel).collect::<Vec<u8>>());
    wire.round_trip();
}

/// RFC 7541, section 4.2 requires a dynamic table size update. nghttp2 closes the connection if that update is missing.
#[test]
fn a_smaller_header_table_is_confirmed_in_the_next_header_block() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, member) in both(dir.path(), &[]) {
        let mut wire = Wire::established(member.client);
        wire.send(&[frame(SETTINGS, 0, 0, &[0, 1, 0, 0, 0, 0]), range(1)].concat());
        assert_eq!(wire.expect(HEADERS, kind).payload[0], 0x20, "{kind}: headers");
        assert_ne!(wire.expect(HEADERS, kind).payload[0], 0x20, "{kind}: trailers");
    }
}

#[test]
fn data_after_a_reset_by_the_server_is_discarded() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, member) in both(dir.path(), &[]) {
        let mut wire = Wire::established(member.client);
        wire.send(&open(1, "/etcdserverpb.KV/Unknown"));
        wire.expect(RST_STREAM, kind);
        wire.send(&frame(DATA, 0, 1, b"in flight").repeat(5));
        let received = wire.round_trip();
        assert!(received.iter().all(|got| got.stream == 0), "{kind}: {received:?}");
    }
}

/// Sends a message one byte per frame, with maximum padding and within the flow-control windows, and waits for the response.
fn send_padded(port: u16, path: &str, message: &[u8], what: &str) {
    let number = |bytes: &[u8]| i64::from(u32::from_be_bytes(bytes.try_into().unwrap()));
    let mut wire = Wire::open(port);
    wire.send(&open(1, path));
    let (mut initial, mut stream_credit, mut connection_window) = (65_535, 0, 65_535);
    for byte in message {
        let payload = [&[255, *byte][..], &[0; 255]].concat();
        let length = payload.len() as i64;
        while (initial + stream_credit).min(connection_window) < length {
            let got = wire.receive().unwrap_or_else(|| panic!("{what}: the window stays closed"));
            match (got.kind, got.stream) {
                (WINDOW_UPDATE, 0) => connection_window += number(&got.payload),
                (WINDOW_UPDATE, _) => stream_credit += number(&got.payload),
                (SETTINGS, _) => {
                    let window = got.payload.chunks(6).find(|setting| setting[..2] == [0, 4]);
                    initial = window.map_or(initial, |setting| number(&setting[2..]));
                }
                _ => {}
            }
        }
        wire.send(&frame(DATA, PADDED, 1, &payload));
        stream_credit -= length;
        connection_window -= length;
    }
    if path == RANGE {
        wire.send(&frame(DATA, END_STREAM, 1, &[]));
    }
    wire.expect(DATA, what);
}

/// The padding adds up to more than both the stream's and the connection's flow-control window. Covers a unary RPC and a
/// stream.
#[test]
fn padding_is_returned_to_the_flow_control_windows() {
    let dir = tempfile::tempdir().unwrap();
    let key = "k".repeat(20_000);
    let range = framed(&requests::range(&key, ""));
    let watch = framed(&create(watch_of(&key, "")));
    for (kind, member) in both(dir.path(), &[]) {
        send_padded(member.client, RANGE, &range, &format!("{kind}, range"));
        send_padded(member.client, WATCH, &watch, &format!("{kind}, watch"));
    }
}

/// Whether ten pings on an idle TLS connection are all acknowledged. `openssl` provides the TLS layer.
fn idle_tls_pings_are_answered(port: u16) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut wire = Wire::connect(listener.local_addr().unwrap().port());
    let (plain, _) = listener.accept().unwrap();
    let mut openssl = Command::new("openssl")
        .args(["s_client", "-quiet", "-alpn", "h2", "-connect", &format!("127.0.0.1:{port}")])
        .stdin(OwnedFd::from(plain.try_clone().unwrap()))
        .stdout(OwnedFd::from(plain))
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wire.send(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat());
    wire.expect(SETTINGS, "the TLS handshake");
    let are_answered = (0..10).all(|_| {
        wire.send(&frame(PING, 0, 0, &[0; 8]));
        let reply =
            std::iter::from_fn(|| wire.receive()).find(|got| matches!(got.kind, PING | GOAWAY));
        reply.is_some_and(|got| got.kind == PING)
    });
    openssl.kill().unwrap();
    openssl.wait().unwrap();
    are_answered
}

/// etcd applies grpc-go's ping policy under TLS only if the port serves nothing but gRPC.
#[test]
fn idle_pings_are_answered_on_a_shared_tls_port() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let [cert, key] = certificate_flags(&pki);
    for is_shared in [true, false] {
        let mut flags = vec![
            "--listen-client-urls=https://127.0.0.1:{client}",
            "--advertise-client-urls=https://127.0.0.1:{client}",
            &cert,
            &key,
        ];
        if !is_shared {
            flags.push("--listen-client-http-urls=https://127.0.0.1:0");
        }
        for (kind, member) in both(&dir.path().join(is_shared.to_string()), &flags) {
            assert_eq!(idle_tls_pings_are_answered(member.client), is_shared, "{kind}");
        }
    }
}

#[test]
fn metrics_are_compressed_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let cases = [
        ("gzip", true),
        ("deflate, gzip;q=0.5", true),
        ("identity;q=0.1, gzip", true),
        ("gzip;q=0", false),
        ("gzip, identity", false),
        ("*", false),
        ("br", false),
    ];
    for (kind, member) in both(dir.path(), &[]) {
        let url = format!("http://127.0.0.1:{}/metrics", member.client);
        for (accepted, is_compressed) in cases {
            let header = format!("Accept-Encoding: {accepted}");
            let text = curl(&["-sSi", "--compressed", "-H", &header, &url])
                .assert_success()
                .to_lowercase();
            assert_eq!(
                text.contains("content-encoding: gzip"),
                is_compressed,
                "{kind}: {accepted}"
            );
            assert!(text.contains("\netcd_server_has_leader 1\n"), "{kind}: {accepted}");
        }
    }
}

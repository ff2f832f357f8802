//! Malicious and malformed input. The member must stay up, keep serving and bound its memory.

use super::fixture::{CommandOutput, POLLING, SingleNode, certificate_flags, curl, etcdctl};
use super::wire::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, PING, PREFACE, RST_STREAM,
    SETTINGS, WINDOW_UPDATE, Wire, call_headers, frame,
};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use testbed::wait::block_until;
use testbed::{Pki, Version, both_servers, programs};

/// The limit on a member's peak resident memory.
const PEAK_MAX: u64 = 400 << 20;
const RANGE: &str = "/etcdserverpb.KV/Range";

/// Asserts that another client is served and that memory stayed within the limit.
#[track_caller]
fn assert_healthy(member: &mut SingleNode, after: &str) {
    let answer = member.etcdctl("put well yes");
    assert_eq!(answer.code, 0, "after {after}: {answer:?}");
    assert!(member.process.is_running(), "after {after}");
    let peak = member.process.usage().unwrap().peak_rss_bytes;
    assert!(peak < PEAK_MAX, "after {after} the member had {} MiB", peak >> 20);
}

/// Returns the GOAWAY that these pings provoke, if any.
fn after_pings(port: u16, with_call: bool, pings: usize) -> Option<String> {
    let mut wire = Wire::open(port);
    if with_call {
        let headers = call_headers("/etcdserverpb.Watch/Watch", "application/grpc");
        wire.send(&frame(HEADERS, END_HEADERS, 1, &headers));
    }
    for n in 0..pings {
        wire.send(&frame(PING, 0, 0, &(n as u64).to_be_bytes()));
        loop {
            match wire.receive() {
                None => return Some("connection closed without GOAWAY".to_owned()),
                Some(got) if got.kind == GOAWAY => {
                    let code = u32::from_be_bytes(got.payload[4..8].try_into().unwrap());
                    let text = String::from_utf8_lossy(&got.payload[8..]).into_owned();
                    return Some(format!("{code} {text}"));
                }
                Some(got) if got.kind == PING && got.flags & 1 == 1 => break,
                Some(_) => {}
            }
        }
    }
    None
}

/// Too many pings close a connection with etcd's GOAWAY, with or without an active RPC. A lower
/// `--grpc-keepalive-min-time` allows more.
#[test]
fn too_many_pings() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, program) in both_servers() {
        let member = SingleNode::plain(&program, dir.path(), kind, &[]);
        for with_call in [false, true] {
            assert_eq!(after_pings(member.client, with_call, 3), None, "{kind} {with_call}");
            let reported = after_pings(member.client, with_call, 6);
            assert_eq!(reported.as_deref(), Some("11 too_many_pings"), "{kind} {with_call}");
        }
        let lenient = format!("{kind}-lenient");
        let member =
            SingleNode::plain(&program, dir.path(), &lenient, &["--grpc-keepalive-min-time=1ns"]);
        assert_eq!(after_pings(member.client, true, 20), None, "{kind}");
    }
}

/// A flood of useless frames closes its own connection and affects no other.
#[test]
#[ignore = "long"]
fn floods_close_only_their_connection() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = SingleNode::plain(programs::server(), dir.path(), "m1", &[]);
    let headers = call_headers(RANGE, "application/grpc");
    let rapid_reset = |n: u32| {
        let stream = 2 * n + 1;
        let open = frame(HEADERS, END_HEADERS, stream, &headers);
        [open, frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())].concat()
    };
    let rapid_reset_of_requests = |n: u32| {
        let stream = 2 * n + 1;
        let open = frame(HEADERS, END_HEADERS, stream, &headers);
        let request = frame(DATA, END_STREAM, stream, b"\0\0\0\0\x03\x0a\x01k");
        [open, request, frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())].concat()
    };
    let repeated_reset = |n: u32| match n {
        0 => frame(HEADERS, END_HEADERS, 1, &headers),
        _ => frame(RST_STREAM, 0, 1, &8_u32.to_be_bytes()),
    };
    // A window update of zero makes the server reset the stream.
    let provoked_reset = |n: u32| {
        let stream = 2 * n + 1;
        [frame(HEADERS, END_HEADERS, stream, &headers), frame(WINDOW_UPDATE, 0, stream, &[0; 4])]
            .concat()
    };
    let empty_data = |n: u32| match n {
        0 => frame(HEADERS, END_HEADERS, 1, &headers),
        _ => frame(DATA, 0, 1, &[]),
    };
    // An endless header block, with non-empty and with empty CONTINUATION frames.
    let endless = |n: u32| match n {
        0 => frame(HEADERS, 0, 1, &headers),
        _ => frame(CONTINUATION, 0, 1, &[0, 1, b'a', 1, b'b'].repeat(2000)),
    };
    let endless_empty = |n: u32| match n {
        0 => frame(HEADERS, 0, 1, &headers),
        _ => frame(CONTINUATION, 0, 1, &[]),
    };
    type Flood<'a> = (&'a str, &'a dyn Fn(u32) -> Vec<u8>);
    let floods: [Flood<'_>; 9] = [
        ("rapid reset", &rapid_reset),
        ("rapid reset of complete requests", &rapid_reset_of_requests),
        ("repeated reset", &repeated_reset),
        ("provoked reset", &provoked_reset),
        ("settings", &|_| frame(SETTINGS, 0, 0, &[])),
        ("pings", &|_| frame(PING, 0, 0, &[0; 8])),
        ("empty data", &empty_data),
        ("endless header block", &endless),
        ("endless header block of empty frames", &endless_empty),
    ];
    for (name, make) in floods {
        let mut wire = Wire::open(member.client);
        let mut reader = Wire(wire.0.try_clone().unwrap());
        let reading = std::thread::spawn(move || while reader.receive().is_some() {});
        let mut n = 0;
        let is_ended = loop {
            let batch: Vec<u8> = (n..n + 100).flat_map(make).collect();
            n += 100;
            if !wire.send(&batch) {
                break true;
            }
            if n > 400_000 {
                break false;
            }
        };
        assert!(is_ended, "{name}: {n} frames were accepted");
        drop(wire);
        reading.join().unwrap();
        assert_healthy(&mut member, name);
    }
}

/// A small header block that decompresses to a large one is rejected and not retained.
#[test]
fn header_bombs_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = SingleNode::plain(programs::server(), dir.path(), "m1", &[]);
    // One long header into the table, then a thousand references to it.
    let mut block = vec![0x40, 1, b'a', 0x7f, 0xe1, 0x1e];
    block.extend_from_slice(&[b'x'; 4064]);
    block.extend_from_slice(&[0xbe; 12_000]);
    let mut wire = Wire::open(member.client);
    for stream in 0..200 {
        let block = if stream == 0 { &block[..] } else { &block[4070..] };
        if !wire.send(&frame(HEADERS, END_HEADERS | END_STREAM, 2 * stream + 1, block)) {
            break;
        }
    }
    assert_healthy(&mut member, "header bombs");
}

/// Garbage, truncated frames, oversized frames and invalid RPCs, on the client and peer ports, with and without TLS.
#[test]
fn garbage_input_does_not_affect_other_clients() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let [cert, key] = certificate_flags(&pki);
    let both = "--listen-client-urls=http://127.0.0.1:{client},https://127.0.0.1:{client}";
    let mut member = SingleNode::plain(programs::server(), dir.path(), "m1", &[both, &cert, &key]);
    let peer = member.peer;
    let headers = call_headers(RANGE, "application/grpc");
    let open = frame(HEADERS, END_HEADERS, 1, &headers);
    let begin = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
    let noise: Vec<u8> =
        (0..65_536_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let call = |message: &[u8]| [&begin[..], &open, &frame(DATA, END_STREAM, 1, message)].concat();
    let inputs: [(&str, Vec<u8>); 14] = [
        ("nothing", Vec::new()),
        ("noise", noise.clone()),
        ("a preface and noise", [PREFACE, &noise].concat()),
        ("half a preface", PREFACE[..11].to_vec()),
        ("a frame cut off", [&begin[..], &open[..20]].concat()),
        (
            "a frame that is too long",
            [&begin[..], &[0xff, 0xff, 0xff, DATA, 0, 0, 0, 0, 1]].concat(),
        ),
        ("a stream that was never opened", [&begin[..], &frame(DATA, 0, 77, b"x")].concat()),
        (
            "headers that are not valid HPACK",
            [&begin[..], &frame(HEADERS, END_HEADERS, 1, &[0xff; 50])].concat(),
        ),
        ("settings of the wrong length", [PREFACE, &frame(SETTINGS, 0, 0, &[1, 2, 3])].concat()),
        ("a message of four gigabytes", call(&[0, 0xff, 0xff, 0xff, 0xff, 1])),
        ("a compressed message without grpc-encoding", call(&[1, 0, 0, 0, 1, 1])),
        ("a message that is not valid protobuf", call(&[0, 0, 0, 0, 3, 0xff, 0xff, 0xff])),
        ("a TLS hello cut off", vec![0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]),
        ("a TLS record of noise", [&[0x16, 3, 1, 0x40, 0][..], &noise[..16_384]].concat()),
    ];
    for port in [member.client, peer] {
        for (name, input) in &inputs {
            for _ in 0..20 {
                let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
                // The server may close the connection before everything is written, which is correct.
                stream.write_all(input).ok();
                stream.shutdown(std::net::Shutdown::Write).ok();
                stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
                stream.read_to_end(&mut Vec::new()).ok();
            }
            assert_healthy(&mut member, &format!("{name} on {port}"));
        }
    }
    let log = member.process.log_text();
    assert!(!log.contains("panicked"), "{log}");
}

/// As in etcd, an RPC with a non-gRPC content type gets 415.
#[test]
fn other_content_types_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, program) in both_servers() {
        let member = SingleNode::plain(&program, dir.path(), kind, &[]);
        let flags = ["-sS", "--http2-prior-knowledge", "-o", "/dev/null", "-w", "%{http_code}"];
        let url = format!("http://127.0.0.1:{}{RANGE}", member.client);
        let args = [&flags[..], &["-H", "content-type: text/plain", "-d", "x", &url]].concat();
        // etcd ends the stream before reading the body, which curl sometimes reports as error 92. Quorate reads it.
        let is_early = |answer: &CommandOutput| kind == "etcd" && answer.code == 92;
        let answer = (0..100).map(|_| curl(&args)).find(|output| !is_early(output));
        assert_eq!(answer.unwrap().assert_success(), "415", "{kind}");
    }
}

/// Unfinished handshakes (GHSA-6vch-q96h-7gc3) and unfinished requests (PR #22143) do not block other clients.
#[test]
#[ignore = "long"]
fn half_open_connections_do_not_block_other_clients() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let [cert, key] = certificate_flags(&pki);
    let urls = [
        "--listen-client-urls=https://127.0.0.1:{client}",
        "--advertise-client-urls=https://127.0.0.1:{client}",
    ];
    let mut member =
        SingleNode::plain(programs::server(), dir.path(), "m1", &[urls[0], urls[1], &cert, &key]);
    let flags = vec![
        format!("--endpoints=https://127.0.0.1:{}", member.client),
        format!("--cacert={}", pki.ca().display()),
    ];
    let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
    let mut held = Vec::new();
    for n in 0..3000 {
        let mut stream = TcpStream::connect(("127.0.0.1", member.client)).unwrap();
        if n % 2 == 0 {
            stream.write_all(&hello).ok();
        }
        held.push(stream);
        if n % 500 == 0 {
            etcdctl(Version::V3_7_4, &flags, "put a b").assert_success();
        }
    }
    etcdctl(Version::V3_7_4, &flags, "put a b").assert_success();
    block_until("the half-open connections to close", POLLING, || {
        held.retain_mut(|stream| {
            stream.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
            let end = stream.read(&mut [0; 64]);
            !matches!(end, Ok(0) | Err(_))
                || end.is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock)
        });
        held.is_empty()
    });
    block_until("the timeout", POLLING, || member.process.has_logged("TLS handshake timed out"));
    assert!(!member.process.log_text().contains("dropped the oldest"), "a crowd lost handshakes");
    let peak = member.process.usage().unwrap().peak_rss_bytes;
    assert!(member.process.is_running() && peak < PEAK_MAX, "{} MiB", peak >> 20);
}

/// A thousand requests that stall in their headers do not block other clients.
#[test]
fn slow_headers_do_not_block_other_clients() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = SingleNode::plain(programs::server(), dir.path(), "m1", &[]);
    let mut held = Vec::new();
    for _ in 0..1000 {
        let mut stream = TcpStream::connect(("127.0.0.1", member.client)).unwrap();
        stream.write_all(b"GET /health HTTP/1.1\r\nHost: a\r\nX-Slow: ").unwrap();
        held.push(stream);
    }
    assert_healthy(&mut member, "a thousand requests with stalled headers");
    drop(held);
}

/// On the peer port, a request that stalls in its headers times out after ten seconds. The client port allows five minutes,
/// as in etcd; a unit test in `quorate_http` covers that with a shorter timeout.
#[test]
fn slow_headers_on_the_peer_port_time_out() {
    let dir = tempfile::tempdir().unwrap();
    let member = SingleNode::plain(programs::server(), dir.path(), "m1", &[]);
    let mut stream = TcpStream::connect(("127.0.0.1", member.peer)).unwrap();
    stream.write_all(b"GET /members HTTP/1.1\r\nHost: a\r\nX-Slow: ").unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let mut output = Vec::new();
    let end = stream.read_to_end(&mut output);
    let is_end = !matches!(&end, Err(error) if error.kind() == std::io::ErrorKind::WouldBlock);
    assert!(is_end, "still open after a minute");
    assert!(!String::from_utf8_lossy(&output).contains("200 OK"));
}

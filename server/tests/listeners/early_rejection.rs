//! A request that is rejected before its handler runs gets a complete response, however much of it has arrived.

use super::fixture::SingleNode;
use super::wire::{DATA, END_HEADERS, END_STREAM, HEADERS, Wire, call_headers, frame, header};
use std::time::Duration;
use testbed::both_servers;

/// Sends an RPC whose message follows its headers after a delay. Returns the type and flags of each frame until the stream ends.
fn frames(port: u16, headers: &[u8]) -> Vec<(u8, bool)> {
    let mut wire = Wire::open(port);
    wire.send(&frame(HEADERS, END_HEADERS, 1, headers));
    std::thread::sleep(Duration::from_millis(20));
    wire.send(&frame(DATA, END_STREAM, 1, &[0; 5]));
    let mut seen = Vec::new();
    while let Some(got) = wire.receive() {
        if got.stream == 1 {
            seen.push((got.kind, got.flags & END_STREAM != 0));
            if got.flags & END_STREAM != 0 {
                break;
            }
        }
    }
    seen
}

/// As with etcd, the response is trailers-only. grpc-core, used by the Python, Ruby, PHP and C++ clients, ignores a status in
/// headers that are followed by data.
#[test]
fn early_rejections_are_trailers_only() {
    let dir = tempfile::tempdir().unwrap();
    let call = |path: &str, more: &[(&str, &str)]| {
        let more = more.iter().flat_map(|(name, value)| header(name, value));
        call_headers(path, "application/grpc").into_iter().chain(more).collect::<Vec<u8>>()
    };
    let calls = [
        ("unknown method", call("/etcdserverpb.KV/Fly", &[])),
        ("unknown service", call("/etcdserverpb.Birds/Fly", &[])),
        ("unknown encoding", call("/etcdserverpb.KV/Put", &[("grpc-encoding", "br")])),
    ];
    for (kind, program) in both_servers() {
        let member = SingleNode::plain(&program, dir.path(), kind, &[]);
        for (what, headers) in &calls {
            assert_eq!(frames(member.client, headers), [(HEADERS, true)], "{kind}: {what}");
        }
    }
}

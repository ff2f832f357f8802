//! The HTTP/2 settings that the server announces on a new connection, compared with etcd 3.7.4.

use testbed::both_servers;

use super::fixture::SingleNode;
use super::wire::{SETTINGS, Wire};

const MAX_CONCURRENT_STREAMS: u16 = 3;

/// The stream limit in the server's first SETTINGS frame, if present.
fn streams_max(port: u16) -> Option<u32> {
    let mut wire = Wire::open(port);
    loop {
        let got = wire.receive().expect("the connection ended before its settings");
        if got.kind == SETTINGS && got.flags & 1 == 0 {
            let of = |setting: &[u8]| {
                let id = u16::from_be_bytes([setting[0], setting[1]]);
                let value = u32::from_be_bytes(setting[2..6].try_into().unwrap());
                (id == MAX_CONCURRENT_STREAMS).then_some(value)
            };
            return got.payload.chunks_exact(6).find_map(of);
        }
    }
}

/// As in etcd, `--max-concurrent-streams` is announced to clients, and the default is practically unlimited.
#[test]
fn the_stream_limit_is_announced() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, program) in both_servers() {
        for (name, flag) in [("few", &["--max-concurrent-streams=7"][..]), ("many", &[])] {
            let name = format!("{kind}-{name}");
            let member = SingleNode::plain(&program, dir.path(), &name, flag);
            let reported = streams_max(member.client);
            match flag.is_empty() {
                false => assert_eq!(reported, Some(7), "{name}"),
                true => assert!(reported.is_none_or(|n| n >= 100_000), "{name}: {reported:?}"),
            }
        }
    }
}

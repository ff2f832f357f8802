//! Fuzzes the reader of `.snap` files and of the v2 store inside them.
#![no_main]

use std::path::Path;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use prost::Message;
use quorate_etcd_files::snap;
use quorate_proto::snappb;

fuzz_target!(|data: &[u8]| {
    let Some((mode, data)) = data.split_first() else { return };
    let mut file = Bytes::copy_from_slice(data);
    // The fuzzer cannot guess the CRC, so fix it.
    if mode & 1 == 0
        && let Ok(mut envelope) = snappb::Snapshot::decode(file.clone())
    {
        envelope.crc = crc32c::crc32c(envelope.data.as_deref().unwrap_or_default());
        file = envelope.encode_to_vec().into();
    }
    if let Ok(snapshot) = snap::decode(file, Path::new("fuzzed")) {
        // Input with only unknown fields re-encodes to an empty file, which is invalid.
        if snapshot.encoded_len() > 0 {
            let again = snap::decode(snap::encode(&snapshot).into(), Path::new("again"));
            assert_eq!(again.expect("a decoded snapshot round-trips"), snapshot);
        }
        let _ = snap::v2_members(snapshot.data());
    }
});

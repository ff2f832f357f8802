//! Fuzzes the client port's HTTP/2 server. The first byte selects the size of the chunks in which the input is sent.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Some((chunk_size, data)) = data.split_first() else { return };
    quorate_http::fuzzing::feed(data, usize::from(*chunk_size) * 8);
});

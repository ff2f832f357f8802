//! Any bytes as what a client of the client port says after HTTP/2's preface, in pieces of any size.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Some((piece, data)) = data.split_first() else { return };
    quorate_http::nonsense::say(data, usize::from(*piece) * 8);
});

//! Tests of the HPACK decoder: the RFC's examples, table limits and invalid input.

use super::decoder::HpackError;
use super::{Decoder, Field, Name};

fn text(field: &Field) -> String {
    let name = match &field.name {
        Name::Method => ":method",
        Name::Scheme => ":scheme",
        Name::Authority => ":authority",
        Name::Path => ":path",
        Name::Field(name) => name.as_str(),
        Name::Invalid => "wrong",
    };
    format!("{name}: {}", field.value.as_ref().map_or("wrong", |value| value.to_str().unwrap()))
}

fn decoded(decoder: &mut Decoder, block: &[u8]) -> Result<Vec<String>, HpackError> {
    let mut fields = Vec::new();
    decoder.decode(block, |field| fields.push(text(field))).map(|()| fields)
}

/// The example from RFC 7541, C.4.
#[test]
fn later_blocks_build_on_earlier_ones() {
    let mut decoder = Decoder::new();
    let first = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
    let all = [":method: GET", ":scheme: http", ":path: /", ":authority: www.example.com"];
    assert_eq!(decoded(&mut decoder, first).unwrap(), all);
    let second = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";
    let fields = decoded(&mut decoder, second).unwrap();
    assert_eq!(fields[..4], all);
    assert_eq!(fields[4], "cache-control: no-cache");
    let third = b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf";
    let fields = decoded(&mut decoder, third).unwrap();
    assert_eq!(fields[1..4], [":scheme: https", ":path: /index.html", all[3]]);
    assert_eq!(fields[4], "custom-key: custom-value");
}

#[test]
fn only_insertions_change_the_generation() {
    let mut decoder = Decoder::new();
    decoded(&mut decoder, b"\x40\x01a\x01b").unwrap();
    let generation = decoder.generation();
    assert_eq!(decoded(&mut decoder, b"\xbe\x82\x00\x01c\x01d").unwrap()[0], "a: b");
    assert_eq!(decoder.generation(), generation);
    decoded(&mut decoder, b"\x40\x01e\x01f").unwrap();
    assert_ne!(decoder.generation(), generation);
}

/// A full table evicts its oldest entries, and a size update to 0 empties it.
#[test]
fn the_table_is_bounded() {
    let mut decoder = Decoder::new();
    let long = [&b"\x40\x01a\x7f\xb9\x0e"[..], &[b'x'; 2000 - 24]].concat();
    for _ in 0..3 {
        decoded(&mut decoder, &long).unwrap();
    }
    assert!(decoded(&mut decoder, b"\xbf").is_ok() && decoded(&mut decoder, b"\xc0").is_err());
    decoded(&mut decoder, b"\x20").unwrap();
    assert!(decoded(&mut decoder, b"\xbe").is_err());
}

#[test]
fn invalid_blocks_are_rejected() {
    let blocks: [&[u8]; 7] = [
        // An index past the end, and index 0.
        b"\xbe",
        b"\x80",
        // A truncated integer and a truncated string.
        b"\xff",
        b"\x40\x05ab",
        // An overlong integer.
        b"\xff\xff\xff\xff\xff\xff\x01",
        // A size update above the limit, and one that is not at the start.
        b"\x3f\xe2\x1f",
        b"\x82\x20",
    ];
    for block in blocks {
        assert_eq!(decoded(&mut Decoder::new(), block), Err(HpackError), "{block:x?}");
    }
    // Invalid names and values are flagged, and decoding continues.
    let fields = decoded(&mut Decoder::new(), b"\x00\x01A\x01b\x00\x01a\x01\n\x82").unwrap();
    assert_eq!(fields, ["wrong: b", "a: wrong", ":method: GET"]);
}

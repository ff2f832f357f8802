//! Header blocks of the RFC's examples, and what a table must not do.

use super::decoder::Broken;
use super::{Decoder, Field, Name};

fn text(field: &Field) -> String {
    let name = match &field.name {
        Name::Method => ":method",
        Name::Scheme => ":scheme",
        Name::Authority => ":authority",
        Name::Path => ":path",
        Name::Field(name) => name.as_str(),
        Name::Wrong => "wrong",
    };
    format!("{name}: {}", field.value.as_ref().map_or("wrong", |value| value.to_str().unwrap()))
}

fn decoded(decoder: &mut Decoder, block: &[u8]) -> Result<Vec<String>, Broken> {
    let mut fields = Vec::new();
    decoder.decode(block, |field| fields.push(text(field))).map(|()| fields)
}

/// Three requests of one connection, each of which builds on the last (RFC 7541, C.4).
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

/// A block that repeats what is known changes nothing; one that spells something out does.
#[test]
fn repeated_blocks_change_nothing() {
    let mut decoder = Decoder::new();
    decoded(&mut decoder, b"\x40\x01a\x01b").unwrap();
    let generation = decoder.generation();
    assert_eq!(decoded(&mut decoder, b"\xbe\x82\x00\x01c\x01d").unwrap()[0], "a: b");
    assert_eq!(decoder.generation(), generation);
    decoded(&mut decoder, b"\x40\x01e\x01f").unwrap();
    assert_ne!(decoder.generation(), generation);
}

/// The oldest headers go when the table is full, all of them when one does not fit, and when the client says so.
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

/// Blocks that break the rules are refused.
#[test]
fn broken_blocks() {
    let blocks: [&[u8]; 7] = [
        // No such entry, and none at all.
        b"\xbe",
        b"\x80",
        // Cut off in a number, in a string.
        b"\xff",
        b"\x40\x05ab",
        // A number without end.
        b"\xff\xff\xff\xff\xff\xff\x01",
        // A table larger than was allowed, and a new size in the middle.
        b"\x3f\xe2\x1f",
        b"\x82\x20",
    ];
    for block in blocks {
        assert_eq!(decoded(&mut Decoder::new(), block), Err(Broken), "{block:x?}");
    }
    // What no header may be is told apart, and the rest can still be read.
    let fields = decoded(&mut Decoder::new(), b"\x00\x01A\x01b\x00\x01a\x01\n\x82").unwrap();
    assert_eq!(fields, ["wrong: b", "a: wrong", ":method: GET"]);
}

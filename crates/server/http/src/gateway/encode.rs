//! Converts protobuf to JSON like etcd's gateway: proto field names, defaults omitted, 64-bit integers as strings, bytes in
//! base64, enums by name, and no whitespace.

use super::schema::{Field, Kind, Schema};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Buf;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::fmt::Write as _;

/// The bytes do not match the message type, which is a bug in the server.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("cannot decode the response message")]
pub struct InvalidProtobuf;

impl From<prost::DecodeError> for InvalidProtobuf {
    fn from(_: prost::DecodeError) -> InvalidProtobuf {
        InvalidProtobuf
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Escape {
    /// Only what JSON requires. Used for unary responses.
    Plain,
    /// Also `<`, `>`, `&` and Unicode line separators, like Go's `encoding/json`. Used for streams.
    Html,
}

/// Writes an encoded message as JSON.
pub fn encode(
    schema: &Schema,
    message: usize,
    encoded: &[u8],
    escape: Escape,
) -> Result<String, InvalidProtobuf> {
    // An estimate of the growth from base64 and field names.
    let mut out = String::with_capacity(encoded.len() * 2 + 64);
    Writer { schema, escape }.message(message, encoded, &mut out)?;
    Ok(out)
}

/// Writes a JSON string.
pub fn write_string(text: &str, escape: Escape, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c < ' ' => write_unicode(c, out),
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' if escape == Escape::Html => {
                write_unicode(c, out);
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

fn write_unicode(c: char, out: &mut String) {
    write!(out, "\\u{:04x}", u32::from(c)).expect("writing to a String cannot fail");
}

#[derive(Clone, Copy)]
enum Raw<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

struct Writer<'a> {
    schema: &'a Schema,
    escape: Escape,
}

impl Writer<'_> {
    fn message(
        &self,
        type_index: usize,
        encoded: &[u8],
        out: &mut String,
    ) -> Result<(), InvalidProtobuf> {
        let fields = &self.schema.message(type_index).fields;
        let mut values = parse(fields, encoded)?;
        // Encoders write fields in order, but decoders must not rely on that.
        values.sort_by_key(|(field_index, _)| *field_index);
        out.push('{');
        let mut has_any = false;
        for group in values.chunk_by(|(a, _), (b, _)| a == b) {
            let field = &fields[group[0].0];
            let last = group[group.len() - 1].1;
            if !field.is_list && field.oneof.is_none() && is_default(field.kind, last) {
                continue;
            }
            if has_any {
                out.push(',');
            }
            has_any = true;
            out.push('"');
            out.push_str(&field.name);
            out.push_str("\":");
            if field.is_list {
                self.list(field, group, out)?;
            } else {
                self.value(field.kind, last, out)?;
            }
        }
        out.push('}');
        Ok(())
    }

    fn list(
        &self,
        field: &Field,
        group: &[(usize, Raw<'_>)],
        out: &mut String,
    ) -> Result<(), InvalidProtobuf> {
        out.push('[');
        for (n, (_, value)) in group.iter().enumerate() {
            if n > 0 {
                out.push(',');
            }
            self.value(field.kind, *value, out)?;
        }
        out.push(']');
        Ok(())
    }

    fn value(&self, kind: Kind, value: Raw<'_>, out: &mut String) -> Result<(), InvalidProtobuf> {
        match (kind, value) {
            (Kind::Message(type_index), Raw::Bytes(bytes)) => {
                return self.message(type_index, bytes, out);
            }
            (Kind::Bytes, Raw::Bytes(bytes)) => {
                out.push('"');
                STANDARD.encode_string(bytes, out);
                out.push('"');
            }
            (_, Raw::Bytes(bytes)) => {
                write_string(&String::from_utf8_lossy(bytes), self.escape, out);
            }
            (Kind::Bool, Raw::Number(n)) => out.push_str(if n == 0 { "false" } else { "true" }),
            (Kind::Enum(type_index), Raw::Number(n)) => self.enumeration(type_index, n, out),
            (Kind::Int64, Raw::Number(n)) => append(format_args!("\"{}\"", n.cast_signed()), out),
            (Kind::Uint64, Raw::Number(n)) => append(format_args!("\"{n}\""), out),
            (Kind::Int32, Raw::Number(n)) => append(format_args!("{}", n as i32), out),
            (_, Raw::Number(n)) => append(format_args!("{}", n as u32), out),
        }
        Ok(())
    }

    fn enumeration(&self, type_index: usize, number: u64, out: &mut String) {
        let number = number as i32;
        let values = &self.schema.enumeration(type_index).values;
        match values.iter().find(|(_, known)| *known == number) {
            Some((name, _)) => write_string(name, self.escape, out),
            None => append(format_args!("{number}"), out),
        }
    }
}

fn append(text: std::fmt::Arguments<'_>, out: &mut String) {
    out.write_fmt(text).expect("writing to a String cannot fail");
}

fn is_default(kind: Kind, value: Raw<'_>) -> bool {
    match (kind, value) {
        (Kind::Message(_), _) => false,
        (_, Raw::Number(n)) => n == 0,
        (_, Raw::Bytes(bytes)) => bytes.is_empty(),
    }
}

/// The values of the known fields, each with its field's index.
fn parse<'a>(
    fields: &[Field],
    encoded: &'a [u8],
) -> Result<Vec<(usize, Raw<'a>)>, InvalidProtobuf> {
    let mut rest = encoded;
    let mut values = Vec::with_capacity(fields.len());
    while rest.has_remaining() {
        let (number, wire_type) = decode_key(&mut rest)?;
        let Some(field_index) = fields.iter().position(|field| field.number == number) else {
            skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
            continue;
        };
        match wire_type {
            WireType::Varint => values.push((field_index, Raw::Number(decode_varint(&mut rest)?))),
            WireType::LengthDelimited => {
                let len = decode_varint(&mut rest)?;
                let Some((bytes, after)) =
                    usize::try_from(len).ok().and_then(|n| rest.split_at_checked(n))
                else {
                    return Err(InvalidProtobuf);
                };
                rest = after;
                if is_number(fields[field_index].kind) {
                    let mut packed = bytes;
                    while packed.has_remaining() {
                        values.push((field_index, Raw::Number(decode_varint(&mut packed)?)));
                    }
                } else {
                    values.push((field_index, Raw::Bytes(bytes)));
                }
            }
            _ => skip_field(wire_type, number, &mut rest, DecodeContext::default())?,
        }
    }
    Ok(values)
}

fn is_number(kind: Kind) -> bool {
    !matches!(kind, Kind::String | Kind::Bytes | Kind::Message(_))
}

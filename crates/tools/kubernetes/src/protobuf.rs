//! Converts a built-in object from protobuf to the JSON that the API server would return for it.
//!
//! The stored value is `k8s`, a zero byte, and an envelope (`runtime.Unknown`) with the kind and the object.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use prost::encoding::{WireType, decode_key, decode_varint};
use serde_json::{Map, Value};

use crate::schema::{self, Content, Field, Label, Message, Rule, Shape};
use crate::{Kind, cbor};

pub const MAGIC: &[u8] = b"k8s\0";

/// A field that the schema lacks is kept under this name, followed by its number and `>`.
pub const UNKNOWN_FIELD: &str = "<unknown field ";

#[derive(Clone, Copy)]
enum Wire<'a> {
    Varint(u64),
    Delimited(&'a [u8]),
    /// No built-in kind has a fixed-size field.
    Fixed(&'a [u8]),
}

pub fn kind_of(value: &[u8]) -> Option<Kind> {
    let envelope = fields(value.strip_prefix(MAGIC)?)?;
    let type_meta = fields(delimited(&envelope, 1)?)?;
    let text = |number| String::from_utf8(delimited(&type_meta, number)?.to_vec()).ok();
    Some(Kind { version: text(1)?, kind: text(2)? })
}

/// `None` if the value is damaged.
pub fn decode(value: &[u8]) -> Option<Value> {
    let Kind { version, kind } = kind_of(value)?;
    let body = delimited(&fields(value.strip_prefix(MAGIC)?)?, 2)?;
    let mut object = members(schema::of_kind(&version, &kind), &fields(body)?)?;
    object.extend([("apiVersion".into(), version.into()), ("kind".into(), kind.into())]);
    Some(object.into())
}

fn fields(mut bytes: &[u8]) -> Option<Vec<(u32, Wire<'_>)>> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        let wire = match wire_type {
            WireType::Varint => Wire::Varint(decode_varint(&mut bytes).ok()?),
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                Wire::Delimited(bytes.split_off(..length)?)
            }
            WireType::SixtyFourBit => Wire::Fixed(bytes.split_off(..8)?),
            WireType::ThirtyTwoBit => Wire::Fixed(bytes.split_off(..4)?),
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        fields.push((number, wire));
    }
    Some(fields)
}

/// The last length-delimited field with this number.
fn delimited<'a>(fields: &[(u32, Wire<'a>)], number: u32) -> Option<&'a [u8]> {
    fields.iter().rev().find_map(|field| match *field {
        (found, Wire::Delimited(bytes)) if found == number => Some(bytes),
        _ => None,
    })
}

/// The last varint field with this number, or 0.
fn integer(fields: &[(u32, Wire<'_>)], number: u32) -> i64 {
    let found = fields.iter().rev().find_map(|field| match *field {
        (found, Wire::Varint(value)) if found == number => Some(value.cast_signed()),
        _ => None,
    });
    found.unwrap_or(0)
}

/// Converts a message's stored fields to the members of a JSON object.
fn members(message: &Message, stored: &[(u32, Wire<'_>)]) -> Option<Map<String, Value>> {
    let mut object = Map::new();
    for &(number, wire) in stored {
        match message.fields.iter().find(|field| field.number == number && accepts(field, wire)) {
            Some(field) => add_field(&mut object, field, wire)?,
            None => add_unknown(&mut object, number, wire),
        }
    }
    for field in message.fields.iter().filter(|field| field.rule == Rule::NullIfAbsent) {
        object.entry(field.name).or_insert(Value::Null);
    }
    Some(object)
}

/// Whether the stored wire type is the one that the schema expects for `field`.
fn accepts(field: &Field, wire: Wire<'_>) -> bool {
    match (field.label, field.content) {
        (Label::Single | Label::Repeated, Content::Bool | Content::Integer) => {
            matches!(wire, Wire::Varint(_))
        }
        _ => matches!(wire, Wire::Delimited(_)),
    }
}

fn add_field(object: &mut Map<String, Value>, field: &Field, wire: Wire<'_>) -> Option<()> {
    match (field.label, wire) {
        (Label::Map, Wire::Delimited(entry)) => {
            let entry = fields(entry)?;
            let [key, value] = [1, 2].map(|number| delimited(&entry, number).unwrap_or_default());
            let map = object.entry(field.name).or_insert_with(|| Map::new().into());
            let value = value_to_json(field.content, Wire::Delimited(value))?;
            map.as_object_mut()?.insert(String::from_utf8_lossy(key).into(), value);
        }
        (Label::Repeated, _) => {
            let list = object.entry(field.name).or_insert_with(|| Value::Array(Vec::new()));
            list.as_array_mut()?.push(value_to_json(field.content, wire)?);
        }
        _ => match (field.rule, value_to_json(field.content, wire)?) {
            (Rule::Inline, Value::Object(inner)) => {
                for (mut name, value) in inner {
                    // Field numbers are unique only within one message.
                    if name.starts_with(UNKNOWN_FIELD) {
                        name.insert_str(name.len() - 1, &format!(" of {}", field.name));
                    }
                    object.insert(name, value);
                }
            }
            (Rule::OmitZero, value) if is_zero(&value) => {}
            (_, value) => {
                object.insert(field.name.to_owned(), value);
            }
        },
    }
    Some(())
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(object) => object.is_empty(),
    }
}

/// A field that occurs more than once becomes a list.
fn add_unknown(object: &mut Map<String, Value>, number: u32, wire: Wire<'_>) {
    let value = match wire {
        Wire::Varint(value) => value.cast_signed().into(),
        Wire::Delimited(bytes) | Wire::Fixed(bytes) => bytes.escape_ascii().to_string().into(),
    };
    match object.entry(format!("{UNKNOWN_FIELD}{number}>")).or_insert(Value::Null) {
        slot @ Value::Null => *slot = value,
        Value::Array(list) => list.push(value),
        slot => *slot = Value::Array(vec![slot.take(), value]),
    }
}

fn value_to_json(content: Content, wire: Wire<'_>) -> Option<Value> {
    Some(match (content, wire) {
        (Content::Bool, Wire::Varint(value)) => (value != 0).into(),
        (Content::Integer, Wire::Varint(value)) => value.cast_signed().into(),
        (Content::Text, Wire::Delimited(bytes)) => String::from_utf8_lossy(bytes).into(),
        (Content::Bytes, Wire::Delimited(bytes)) => STANDARD.encode(bytes).into(),
        (Content::Message(index), Wire::Delimited(bytes)) => {
            message_to_json(schema::message(index), &fields(bytes)?)?
        }
        _ => return None,
    })
}

fn message_to_json(message: &Message, stored: &[(u32, Wire<'_>)]) -> Option<Value> {
    // A time has its seconds in field 1, and its nanoseconds in field 2.
    let time = |nanoseconds| Timestamp::new(integer(stored, 1), nanoseconds).ok();
    Some(match message.shape {
        Shape::Object => members(message, stored)?.into(),
        Shape::Time | Shape::MicroTime if stored.is_empty() => Value::Null,
        Shape::Time => time(0)?.to_string().into(),
        Shape::MicroTime => format!("{:.6}", time(integer(stored, 2).try_into().ok()?)?).into(),
        // Field 1 is the type: 0 for an integer in field 2, or 1 for a string in field 3.
        Shape::IntOrString if integer(stored, 1) == 0 => integer(stored, 2).into(),
        Shape::IntOrString => {
            String::from_utf8_lossy(delimited(stored, 3).unwrap_or_default()).into()
        }
        Shape::Wrapper => {
            // Only a list can be absent here, because Go always writes a quantity.
            let only = members(message, stored)?.remove(message.fields.first()?.name);
            only.unwrap_or(Value::Array(Vec::new()))
        }
        Shape::Json => match delimited(stored, 1).unwrap_or_default() {
            [] => Value::Null,
            document => serde_json::from_slice(document).ok().or_else(|| cbor::decode(document))?,
        },
    })
}

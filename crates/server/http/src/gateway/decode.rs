//! Converts JSON to protobuf, with the rules and error texts of Go's `protojson`.
//!
//! No intermediate message is built: each field is encoded as soon as it is parsed.

use super::json_error::JsonError;
use super::json_token::{Kind as TokenKind, Token, Tokens};
use super::schema::{EnumShape, Field, Kind, Schema};
use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};

/// The maximum nesting of messages, the same as in the gRPC decoder.
const DEPTH_MAX: usize = 100;
/// The maximum number of digits in an integer.
const DIGITS_MAX: i64 = 20;

/// Go's base64 decoders ignore the unused bits of the last character.
const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::Indifferent);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);

/// Encodes `value`, which must be well-formed JSON, as the message with index `message`.
pub fn decode(schema: &Schema, message: usize, value: &[u8]) -> Result<Vec<u8>, JsonError> {
    let mut decoder = Decoder { schema, tokens: Tokens::new(value), depth: 0 };
    let mut out = Vec::with_capacity(value.len());
    decoder.message(message, &mut out)?;
    Ok(out)
}

struct Decoder<'a> {
    schema: &'a Schema,
    tokens: Tokens<'a>,
    depth: usize,
}

impl<'a> Decoder<'a> {
    /// Encodes the next JSON object as the schema's message type `type_index`. Unknown fields are skipped.
    fn message(&mut self, type_index: usize, out: &mut Vec<u8>) -> Result<(), JsonError> {
        if self.depth >= DEPTH_MAX {
            return Err(JsonError::Message("exceeded max recursion depth".to_owned()));
        }
        self.depth += 1;
        let open = self.tokens.read();
        if open.kind != TokenKind::ObjectOpen {
            return Err(self.tokens.unexpected(&open));
        }
        let shape = self.schema.message(type_index);
        // Bit sets, by field index and by oneof index.
        let (mut seen, mut seen_oneofs) = (0_u64, 0_u64);
        loop {
            let name = self.tokens.read();
            if name.kind != TokenKind::String {
                // The JSON is well-formed, so this is the end of the object.
                self.depth -= 1;
                return Ok(());
            }
            let Some(field_index) = shape.find(&self.tokens.string(&name)?) else {
                self.tokens.skip()?;
                continue;
            };
            let field = &shape.fields[field_index];
            if seen & (1 << field_index) != 0 {
                let text = format!("duplicate field {}", name.text());
                return Err(self.tokens.invalid_value(name.at, &text));
            }
            seen |= 1 << field_index;
            if self.tokens.peek().kind == TokenKind::Null {
                self.tokens.read();
                continue;
            }
            if let Some((oneof, full_name)) = &field.oneof {
                if seen_oneofs & (1 << oneof) != 0 {
                    let text =
                        format!("error parsing {}, oneof {full_name} is already set", name.text());
                    return Err(self.tokens.invalid_value(name.at, &text));
                }
                seen_oneofs |= 1 << oneof;
            }
            if field.is_list { self.list(field, out)? } else { self.value(field, out)? }
        }
    }

    fn list(&mut self, field: &Field, out: &mut Vec<u8>) -> Result<(), JsonError> {
        let open = self.tokens.read();
        if open.kind != TokenKind::ArrayOpen {
            return Err(self.tokens.unexpected(&open));
        }
        while self.tokens.peek().kind != TokenKind::ArrayClose {
            self.value(field, out)?;
        }
        self.tokens.read();
        Ok(())
    }

    fn value(&mut self, field: &Field, out: &mut Vec<u8>) -> Result<(), JsonError> {
        if let Kind::Message(type_index) = field.kind {
            let mut inner = Vec::new();
            self.message(type_index, &mut inner)?;
            write_bytes(field, &inner, out);
            return Ok(());
        }
        let token = self.tokens.read();
        let text = match token.kind {
            TokenKind::String => Some(self.tokens.string(&token)?),
            _ => None,
        };
        let is_written = match field.kind {
            Kind::Bool => match token.kind {
                TokenKind::Bool(value) => write_varint(field, u64::from(value), out),
                _ => false,
            },
            Kind::String => text.is_some_and(|text| write_bytes(field, text.as_bytes(), out)),
            Kind::Bytes => text
                .and_then(|text| base64_bytes(&text))
                .is_some_and(|bytes| write_bytes(field, &bytes, out)),
            Kind::Enum(type_index) => {
                let number =
                    enum_number(self.schema.enumeration(type_index), &token, text.as_deref());
                match number {
                    EnumValue::Number(n) => write_varint(field, i64::from(n).cast_unsigned(), out),
                    EnumValue::Unknown => true,
                    EnumValue::WrongType => false,
                }
            }
            _ => {
                let digits = match &text {
                    Some(text) => Some(text.as_bytes()),
                    None if token.kind == TokenKind::Number => Some(token.raw),
                    None => None,
                };
                let number = digits.and_then(parse_integer).and_then(|n| in_range(n, field.kind));
                number.is_some_and(|number| write_varint(field, number, out))
            }
        };
        if is_written {
            return Ok(());
        }
        let (kind, name) = (field.kind.name(), &field.json_name);
        let text = format!("invalid value for {kind} field {name}: {}", token.text());
        Err(self.tokens.invalid_value(token.at, &text))
    }
}

/// Always returns true, as does `write_bytes`, so that it can end a chain of validity checks.
fn write_varint(field: &Field, value: u64, out: &mut Vec<u8>) -> bool {
    encode_key(field.number, WireType::Varint, out);
    encode_varint(value, out);
    true
}

fn write_bytes(field: &Field, bytes: &[u8], out: &mut Vec<u8>) -> bool {
    encode_key(field.number, WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
    true
}

/// Accepts standard and URL-safe base64. As in Go, newlines are skipped, and padding must be complete or absent.
fn base64_bytes(text: &str) -> Option<Vec<u8>> {
    let engine = if text.contains(['-', '_']) { &URL_SAFE } else { &STANDARD };
    if !text.len().is_multiple_of(4) && text.contains('=') {
        return None;
    }
    if !text.contains(['\r', '\n']) {
        return engine.decode(text).ok();
    }
    engine.decode(text.replace(['\r', '\n'], "")).ok()
}

enum EnumValue {
    Number(i32),
    /// An unknown enum name is ignored, like an unknown field.
    Unknown,
    WrongType,
}

fn enum_number(shape: &EnumShape, token: &Token<'_>, text: Option<&str>) -> EnumValue {
    if let Some(text) = text {
        let known = shape.values.iter().find(|(name, _)| name == text);
        return known.map_or(EnumValue::Unknown, |(_, number)| EnumValue::Number(*number));
    }
    if token.kind != TokenKind::Number {
        return EnumValue::WrongType;
    }
    let number = parse_integer(token.raw).and_then(|number| i32::try_from(number).ok());
    number.map_or(EnumValue::WrongType, EnumValue::Number)
}

/// The varint representation of `number`, if it is in range for `kind`.
fn in_range(number: i128, kind: Kind) -> Option<u64> {
    match kind {
        Kind::Int32 => i32::try_from(number).ok().map(|n| i64::from(n).cast_unsigned()),
        Kind::Int64 => i64::try_from(number).ok().map(i64::cast_unsigned),
        Kind::Uint32 => u32::try_from(number).ok().map(u64::from),
        Kind::Uint64 => u64::try_from(number).ok(),
        _ => None,
    }
}

/// Parses a JSON number that has an integer value, such as `1.50e2`.
fn parse_integer(text: &[u8]) -> Option<i128> {
    let text = std::str::from_utf8(text).ok()?;
    let (is_negative, rest) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
    let (mantissa, exponent) = match rest.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (rest, 0),
    };
    let (whole, fraction) = match mantissa.split_once('.') {
        Some((_, "")) => return None,
        Some((whole, fraction)) => (whole, fraction),
        None => (mantissa, ""),
    };
    let is_digits = |part: &str| part.bytes().all(|c| c.is_ascii_digit());
    let has_leading_zero = whole.len() > 1 && whole.starts_with('0');
    if whole.is_empty() || has_leading_zero || !is_digits(whole) || !is_digits(fraction) {
        return None;
    }
    let fraction = fraction.trim_end_matches('0');
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_start_matches('0');
    if digits.is_empty() {
        return Some(0);
    }
    // Decimal places to move to the right.
    let shift = i64::from(exponent) - fraction.len() as i64;
    if digits.len() as i64 + shift > DIGITS_MAX {
        return None;
    }
    let digits = if shift >= 0 {
        format!("{digits}{}", "0".repeat(usize::try_from(shift).ok()?))
    } else {
        let kept = digits.len().checked_sub(usize::try_from(-shift).ok()?)?;
        let (kept, cut) = digits.split_at(kept);
        if cut.bytes().any(|c| c != b'0') {
            return None;
        }
        kept.to_owned()
    };
    let number: i128 = if digits.is_empty() { 0 } else { digits.parse().ok()? };
    Some(if is_negative { -number } else { number })
}

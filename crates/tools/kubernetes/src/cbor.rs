//! Converts Kubernetes' CBOR to JSON. Kubernetes writes strings as byte strings, and tags binary data for base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use minicbor::Decoder;
use minicbor::data::Type;
use serde_json::{Number, Value};

use crate::limits::DEPTH_MAX;

/// The self-describe tag, which starts every object that the API server stores as CBOR.
pub const MAGIC: &[u8] = b"\xd9\xd9\xf7";

const BASE64_TAG: u64 = 22;

pub fn decode(bytes: &[u8]) -> Option<Value> {
    let mut decoder = Decoder::new(bytes);
    item(&mut decoder, 0).filter(|_| decoder.position() == bytes.len())
}

fn item(decoder: &mut Decoder<'_>, depth: usize) -> Option<Value> {
    let depth = Some(depth + 1).filter(|depth| *depth <= DEPTH_MAX)?;
    Some(match decoder.datatype().ok()? {
        Type::Null => decoder.null().ok().map(|()| Value::Null)?,
        Type::Bool => decoder.bool().ok()?.into(),
        Type::F16 => Number::from_f64(half_float(decoder)?)?.into(),
        Type::F32 | Type::F64 => Number::from_f64(decoder.f64().ok()?)?.into(),
        Type::Bytes => String::from_utf8_lossy(decoder.bytes().ok()?).into(),
        Type::String => decoder.str().ok()?.into(),
        Type::Tag => match decoder.tag().ok()?.as_u64() {
            BASE64_TAG => STANDARD.encode(decoder.bytes().ok()?).into(),
            _ => item(decoder, depth)?,
        },
        Type::Array => {
            let items = (0..decoder.array().ok()??).map(|_| item(decoder, depth));
            Value::Array(items.collect::<Option<_>>()?)
        }
        Type::Map => {
            let members = (0..decoder.map().ok()??)
                .map(|_| Some((item(decoder, depth)?.as_str()?.to_owned(), item(decoder, depth)?)));
            Value::Object(members.collect::<Option<_>>()?)
        }
        _ => decoder.i64().ok()?.into(),
    })
}

/// A finite IEEE 754 half-precision number (RFC 8949, appendix D). minicbor needs three more crates to read it.
fn half_float(decoder: &mut Decoder<'_>) -> Option<f64> {
    let start = decoder.position() + 1;
    let bits = u16::from_be_bytes(*decoder.input().get(start..)?.first_chunk()?);
    decoder.set_position(start + 2);
    let (exponent, fraction) = ((bits >> 10) & 0x1f, f64::from(bits & 0x3ff));
    let magnitude = match exponent {
        0 => fraction * 2.0,
        31 => return None,
        _ => (fraction + 1024.0) * f64::from(1_u32 << exponent),
    } / f64::from(1_u32 << 25);
    Some(if bits >> 15 == 0 { magnitude } else { -magnitude })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_floats_match_the_rfc_examples() {
        assert_eq!(decode(b"\xf9\x3e\x00").unwrap(), 1.5);
        assert_eq!(decode(b"\xf9\xc4\x00").unwrap(), -4.0);
        assert_eq!(decode(b"\xf9\x00\x01").unwrap(), 5.960464477539063e-8);
    }

    #[test]
    fn damaged_input_is_rejected() {
        assert_eq!(decode(&[0x81; 100_000]), None);
        assert_eq!(decode(b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff\x01"), None);
        assert_eq!(decode(b"\x01\x02"), None);
    }
}

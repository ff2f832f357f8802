//! Parses JSON with exact floating-point numbers.
//!
//! serde_json may round the last digit wrongly. Its `float_roundtrip` feature fixes that, but would slow down parsing
//! in the whole workspace.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

pub fn decode(bytes: &[u8]) -> Option<Value> {
    let mut value = serde_json::from_slice(bytes).ok()?;
    reparse_floats(&mut value, std::str::from_utf8(bytes).ok()?)?;
    Some(value)
}

fn has_float(value: &Value) -> bool {
    match value {
        Value::Array(list) => list.iter().any(has_float),
        Value::Object(object) => object.values().any(has_float),
        _ => value.is_f64(),
    }
}

/// `text` is what `value` was parsed from.
fn reparse_floats(value: &mut Value, text: &str) -> Option<()> {
    if !has_float(value) {
        return Some(());
    }
    match value {
        Value::Array(list) => {
            let texts: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            list.iter_mut().zip(texts).try_for_each(|(item, text)| reparse_floats(item, text.get()))
        }
        Value::Object(object) => {
            let texts: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            let mut members = object.iter_mut();
            members.try_for_each(|(name, member)| reparse_floats(member, texts.get(name)?.get()))
        }
        _ => text.trim().parse::<f64>().ok().map(|exact| *value = exact.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_keep_their_last_digit() {
        let text = r#"{"a":[1,"2.0",{"b":0.9876543210987655}],"c":51.248178375505404}"#;
        assert_eq!(decode(text.as_bytes()).unwrap().to_string(), text);
    }
}

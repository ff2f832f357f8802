//! Finds where a new value breaks the JSON or YAML syntax that the old one had.
//!
//! Only objects and lists count as either format, because nearly any text is a valid YAML scalar.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_yaml_ng::Value;

use super::view::escaped;
use crate::style::clip;

/// A parser's message can quote a whole key.
const REASON_WIDTH_MAX: usize = 120;

struct Fault {
    line: Option<usize>,
    reason: String,
}

/// The warning for replacing `old` with `new`. For a hidden value it omits the parser's reason, which can quote the text.
pub fn syntax_warning(old: &[u8], new: &[u8], is_hidden: bool) -> Option<String> {
    let old = std::str::from_utf8(old).ok()?;
    let (format, fault) = if old.trim_start().starts_with(['{', '[']) && json(old).is_ok() {
        ("JSON", utf8(new).and_then(json).err()?)
    } else if yaml(old).is_ok_and(|has_structure| has_structure) {
        ("YAML", utf8(new).and_then(yaml).err()?)
    } else {
        return None;
    };
    let mut parts = vec![format!("no longer valid {format}")];
    parts.extend(fault.line.map(|line| format!("line {line}")));
    if !is_hidden {
        let reason = fault.reason.split(" at line ").next().unwrap_or_default();
        parts.push(clip(&escaped(reason), REASON_WIDTH_MAX, "…"));
    }
    Some(parts.join(": "))
}

fn utf8(value: &[u8]) -> Result<&str, Fault> {
    std::str::from_utf8(value).map_err(|error| Fault {
        line: Some(value[..error.valid_up_to()].split(|byte| *byte == b'\n').count()),
        reason: "invalid UTF-8".into(),
    })
}

fn json(text: &str) -> Result<(), Fault> {
    // Otherwise an early end is reported in the empty line after the last.
    serde_json::from_str::<IgnoredAny>(text.trim_ascii_end())
        .map(drop)
        .map_err(|error| Fault { line: Some(error.line()), reason: error.to_string() })
}

/// Whether any of the documents is a mapping or a sequence.
fn yaml(text: &str) -> Result<bool, Fault> {
    let mut has_structure = false;
    for document in serde_yaml_ng::Deserializer::from_str(text) {
        let value = Value::deserialize(document).map_err(|error| Fault {
            line: error.location().map(|location| location.line()),
            reason: error.to_string(),
        })?;
        has_structure |= value.is_mapping() || value.is_sequence();
    }
    Ok(has_structure)
}

//! Finds where a new value breaks the JSON or YAML syntax that the old one had.
//!
//! Only objects and lists count as either format, because nearly any text is a valid YAML scalar.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_yaml_ng::Value;

use super::view::escaped;
use super::yaml_depth::may_be_too_deep;
use crate::style::clip;

/// A parser's message can quote a whole key.
const REASON_WIDTH_MAX: usize = 120;
/// Stands for `*` in YAML. It is a private-use character, so it makes no two keys equal.
const NOT_AN_ALIAS: &str = "\u{f8f0}";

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

/// Whether any of the documents is a mapping or a sequence. Text past the limits counts as a scalar.
fn yaml(text: &str) -> Result<bool, Fault> {
    // The parser copies a %TAG directive's prefix into every tag that uses it.
    if may_be_too_deep(text) || text.contains("%TAG") {
        return Ok(false);
    }
    // Only a `Value` shows duplicate keys, but it would hold a copy of its anchor for every alias. So the aliases are
    // checked without one, and then become plain scalars.
    let parsed = if text.contains('*') {
        documents::<IgnoredAny>(text, |_| false)
            .and_then(|_| documents(&text.replace('*', NOT_AN_ALIAS), has_structure))
    } else {
        documents(text, has_structure)
    };
    match parsed {
        Ok(has_structure) => Ok(has_structure),
        // The library has no kind for this error.
        Err(error) if error.to_string().starts_with("recursion limit exceeded") => Ok(false),
        Err(error) => Err(Fault {
            line: error.location().map(|location| location.line()),
            reason: error.to_string().replace(NOT_AN_ALIAS, "*"),
        }),
    }
}

fn has_structure(value: &Value) -> bool {
    value.is_mapping() || value.is_sequence()
}

/// Parses all documents, and returns whether any of them matches.
fn documents<T: DeserializeOwned>(
    text: &str,
    matches: impl Fn(&T) -> bool,
) -> Result<bool, serde_yaml_ng::Error> {
    let mut has_match = false;
    for document in serde_yaml_ng::Deserializer::from_str(text) {
        has_match |= matches(&T::deserialize(document)?);
    }
    Ok(has_match)
}

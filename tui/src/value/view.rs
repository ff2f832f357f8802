//! The display formats of a value, and which of them suit it.

use quorate_kubernetes::{Encrypted, EncryptionConfig, Object};

use super::{hex, json};
use crate::style::is_printable;

/// Larger values are truncated on screen. They can be exported in full.
const SHOWN_MAX: usize = 256 * 1024;

/// A display format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum View {
    /// A Kubernetes object as YAML, with `managedFields` folded.
    Object,
    #[strum(serialize = "object with managedFields")]
    FullObject,
    #[strum(serialize = "JSON")]
    Json,
    Text,
    /// A hex dump.
    Hex,
    /// The raw bytes, with non-printable ones escaped.
    #[strum(serialize = "raw")]
    Stored,
}

impl View {
    pub fn is_object(self) -> bool {
        matches!(self, Self::Object | Self::FullObject)
    }

    /// Like [`View::lines`], but an object that is encrypted at rest is decrypted first.
    pub fn decrypted_lines(
        self,
        key: &[u8],
        value: &[u8],
        encryption: &EncryptionConfig,
    ) -> Vec<String> {
        if !self.is_object() {
            return self.lines(value);
        }
        let plain = match encryption.decrypt(key, value) {
            Ok(plain) => plain,
            Err(error) => return vec![format!("({error})")],
        };
        match Object::decode(&plain) {
            Some(object) if self == Self::Object => object.yaml(),
            Some(object) => object.full_yaml(),
            None => Self::Stored.lines(&plain),
        }
    }

    /// Renders the value in this format.
    pub fn lines(self, value: &[u8]) -> Vec<String> {
        let shown = &value[..value.len().min(SHOWN_MAX)];
        let mut lines = match self {
            Self::Object | Self::FullObject => {
                return self.decrypted_lines(b"", value, &EncryptionConfig::default());
            }
            Self::Json => std::str::from_utf8(value)
                .ok()
                .and_then(json::indented)
                .map(|text| text.lines().map(escaped).collect())
                .unwrap_or_default(),
            Self::Text => String::from_utf8_lossy(shown)
                .lines()
                .map(|line| escaped(&line.replace('\t', "    ")))
                .collect(),
            Self::Hex => hex::lines(shown),
            Self::Stored => shown
                .split_inclusive(|byte| *byte == b'\n')
                .map(|line| line.escape_ascii().to_string())
                .collect(),
        };
        if value.is_empty() {
            return vec!["(empty)".into()];
        }
        if shown.len() < value.len() && self != Self::Json {
            lines.push(format!(
                "(truncated: {} more bytes; e exports the whole value)",
                value.len() - shown.len()
            ));
        }
        lines
    }
}

/// Escapes the characters that would affect the terminal.
pub(super) fn escaped(line: &str) -> String {
    if line.chars().all(is_printable) {
        return line.to_owned();
    }
    line.chars()
        .map(|letter| {
            if is_printable(letter) {
                letter.to_string()
            } else {
                letter.escape_unicode().to_string()
            }
        })
        .collect()
}

/// The formats that suit a value, best first.
pub fn views(value: &[u8]) -> Vec<View> {
    let mut views = Vec::new();
    if Encrypted::of(value).is_some() || Object::decode(value).is_some() {
        views.extend([View::Object, View::FullObject]);
    }
    let text = std::str::from_utf8(value);
    if text.ok().and_then(json::indented).is_some() {
        views.push(View::Json);
    }
    // Invisible characters such as a byte-order mark or joiners count as text. They are escaped for display.
    let is_text = |text: &str| text.chars().all(|c| !c.is_control() || "\n\t\r".contains(c));
    if text.is_ok_and(is_text) {
        views.push(View::Text);
    }
    views.extend([View::Hex, View::Stored]);
    views
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each value opens in its best format.
    #[test]
    fn the_best_view_comes_first() {
        assert_eq!(views(br#"{"a":1}"#), [View::Json, View::Text, View::Hex, View::Stored]);
        assert_eq!(views("grüße\n".as_bytes())[0], View::Text);
        assert_eq!(views("\u{feff}می\u{200c}شود\r\n".as_bytes())[0], View::Text);
        assert_eq!(views(b"\x1b[2J")[0], View::Hex);
        assert_eq!(views(b"\xff\x00")[0], View::Hex);
        assert_eq!(View::Stored.lines(b"a\x1b\nb"), ["a\\x1b\\n", "b"]);
    }
}

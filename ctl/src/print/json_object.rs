//! Builds JSON objects that match Go's encoder: fields in insertion order, no spaces, `omitempty`
//! semantics, bytes as base64, and `<`, `>` and `&` escaped.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::fmt::Display;

/// A JSON object builder. Zero values are omitted, except by `raw` and the `always_` methods.
pub struct Object(String);

impl Object {
    pub fn new() -> Object {
        Object(String::from("{"))
    }

    pub fn finish(mut self) -> String {
        self.0.push('}');
        self.0
    }

    /// Adds a value that is already encoded.
    pub fn raw(mut self, name: &str, value: &str) -> Object {
        if self.0.len() > 1 {
            self.0.push(',');
        }
        self.0.push_str(&string(name));
        self.0.push(':');
        self.0.push_str(value);
        self
    }

    /// Adds an already encoded value, if present.
    pub fn optional(self, name: &str, value: Option<String>) -> Object {
        match value {
            Some(value) => self.raw(name, &value),
            None => self,
        }
    }

    pub fn number<N: Display + Default + PartialEq>(self, name: &str, value: N) -> Object {
        if value == N::default() { self } else { self.raw(name, &value.to_string()) }
    }

    /// Adds a number or boolean, even if it is zero or false.
    pub fn always_plain(self, name: &str, value: impl Display) -> Object {
        self.raw(name, &value.to_string())
    }

    pub fn flag(self, name: &str, value: bool) -> Object {
        if value { self.raw(name, "true") } else { self }
    }

    pub fn text(self, name: &str, value: &str) -> Object {
        if value.is_empty() { self } else { self.always_text(name, value) }
    }

    pub fn always_text(self, name: &str, value: &str) -> Object {
        self.raw(name, &string(value))
    }

    pub fn bytes(self, name: &str, value: &[u8]) -> Object {
        if value.is_empty() { self } else { self.raw(name, &bytes(value)) }
    }

    /// Adds a list of already encoded values, unless it is empty.
    pub fn list(self, name: &str, items: impl IntoIterator<Item = String>) -> Object {
        let items = list(items);
        if items == "[]" { self } else { self.raw(name, &items) }
    }
}

/// Joins already encoded values into a JSON array.
pub fn list(items: impl IntoIterator<Item = String>) -> String {
    let items: Vec<String> = items.into_iter().collect();
    format!("[{}]", items.join(","))
}

/// Bytes as a JSON string in base64.
pub fn bytes(value: &[u8]) -> String {
    format!("\"{}\"", STANDARD.encode(value))
}

/// A JSON string. Go also escapes the characters that are unsafe in HTML and JavaScript.
pub fn string(value: &str) -> String {
    let mut out = String::with_capacity(value.len() + 2);
    for c in serde_json::Value::from(value).to_string().chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => out += &format!("\\u{:04x}", u32::from(c)),
            c => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Zero fields are omitted, order is preserved, and escapes match Go's.
    #[test]
    fn encodes_like_go() {
        let object = Object::new()
            .number("a", 0)
            .number("b", -1_i64)
            .flag("c", false)
            .text("d", "<x> & \"y\"\n")
            .bytes("e", b"foo")
            .list("f", [])
            .always_plain("g", 0);
        let expected = r#"{"b":-1,"d":"\u003cx\u003e \u0026 \"y\"\n","e":"Zm9v","g":0}"#;
        assert_eq!(object.finish(), expected);
    }
}

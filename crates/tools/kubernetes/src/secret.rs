//! Recognises Secrets by their content, whatever prefix the API server stores them under, and masks them.

use serde_json::Value;

use crate::{Object, cbor, kind_of};

/// Where the API server stores Secrets by default. Even a value that cannot be decoded is a Secret there.
pub const SECRETS_PREFIX: &str = "/registry/secrets/";

/// The start of the protobuf envelope of a `v1` Secret.
const PROTOBUF_START: &[u8] = b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret";

/// `kind: Secret` in JSON, and in CBOR with byte strings and with text strings.
const KIND_ENTRIES: [&[u8]; 3] =
    [br#""kind":"Secret""#, b"\x44kind\x46Secret", b"\x64kind\x66Secret"];

/// The members of a Secret that hold no secret data, apart from the annotations.
const PUBLIC: [&str; 5] = ["apiVersion", "kind", "metadata", "type", "immutable"];

/// Whether a decrypted value is a Secret. A damaged Secret counts too.
pub fn is_secret(value: &[u8]) -> bool {
    let contains = |entry: &[u8]| value.windows(entry.len()).any(|window| window == entry);
    match kind_of(value) {
        Some(kind) => kind.kind == "Secret",
        None if value.starts_with(cbor::MAGIC) || value.starts_with(b"{") => {
            KIND_ENTRIES.into_iter().any(contains)
        }
        None => value.starts_with(PROTOBUF_START),
    }
}

impl Object {
    /// Replaces a Secret's values with `***`, and keeps their names. Annotations are masked too, because `kubectl apply`
    /// and other tools copy the data into them.
    pub fn mask(&mut self) {
        self.mask_changes(&self.clone(), "");
    }

    /// Like [`Object::mask`], for a diff. A value that differs in `other` becomes `*** (label)`, as in `kubectl diff`.
    pub fn mask_changes(&mut self, other: &Self, label: &str) {
        for (name, member) in self.json.as_object_mut().into_iter().flatten() {
            if !PUBLIC.contains(&name.as_str()) {
                mask(member, &other.json[name], label);
            }
        }
        if let Some(annotations) = self.json.pointer_mut("/metadata/annotations") {
            mask(annotations, &other.json["metadata"]["annotations"], label);
        }
    }
}

fn mask(value: &mut Value, other: &Value, label: &str) {
    match value {
        Value::Object(object) => {
            object.iter_mut().for_each(|(name, member)| mask(member, &other[name], label));
        }
        _ if value == other || other.is_null() => *value = "***".into(),
        _ => *value = format!("*** ({label})").into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_recognised_in_every_encoding() {
        assert!(is_secret(b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12\x7ftruncated"));
        assert!(is_secret(br#"{"data":{"a":"Yg=="}, "kind": "Secret", "apiVersion": "v1"}"#));
        assert!(is_secret(br#"{"kind":"Secret","apiVersion":"v1","data":{"a":"Yg"#));
        assert!(is_secret(b"\xd9\xd9\xf7\xa2\x44kind\x46Secret\x4aapiVersion\x42v1"));
        assert!(is_secret(b"\xd9\xd9\xf7\xa3\x44kind\x46Secret\x44data"));
        assert!(!is_secret(b"k8s\0\x0a\x0f\x0a\x02v1\x12\x09ConfigMap\x12\x06Secret"));
        assert!(!is_secret(br#"{"kind":"Event","apiVersion":"v1","regarding":{"kind":"Secret"}}"#));
        assert!(!is_secret(b"Secret"));
    }

    #[test]
    fn a_masked_diff_shows_which_values_changed() {
        let secret = |changing: &str| Object {
            json: json!({
                "kind": "Secret",
                "metadata": {"name": "db", "annotations": {"copy": changing}},
                "data": {"same": "a", "changing": changing},
                "<unknown field 9>": "a",
            }),
        };
        let mut new = secret("c");
        new.mask_changes(&secret("b"), "after");
        let expected = json!({
            "kind": "Secret",
            "metadata": {"name": "db", "annotations": {"copy": "*** (after)"}},
            "data": {"same": "***", "changing": "*** (after)"},
            "<unknown field 9>": "***",
        });
        assert_eq!(new.json, expected);
    }
}

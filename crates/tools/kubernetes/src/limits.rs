//! The limits past which a stored value is not decoded or formatted. They keep a small value from taking a lot of memory.

use serde_json::Value;

/// Levels of nested objects and lists. serde_json has the same limit.
pub const DEPTH_MAX: usize = 128;
/// Fields and list items. A value of 1.5 MiB, the most that etcd accepts by default, would need one every three bytes.
pub const ITEMS_MAX: usize = 500_000;
/// The size of the text with its indentation.
pub const FORMATTED_BYTES_MAX: usize = 32 << 20;

/// Whether `n_copies` of these values stay within the limits.
pub(crate) fn fit<'a>(values: impl IntoIterator<Item = &'a Value>, n_copies: usize) -> bool {
    let mut size = Size::default();
    values.into_iter().for_each(|value| size.add(value, 0));
    size.items.saturating_mul(n_copies) <= ITEMS_MAX
        && size.bytes.saturating_mul(n_copies) <= FORMATTED_BYTES_MAX
}

#[derive(Default)]
struct Size {
    items: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, value: &Value, indent: usize) {
        self.items += 1;
        self.bytes += indent;
        match value {
            Value::String(text) => self.bytes += text.len() + text.matches('\n').count() * indent,
            Value::Array(list) => list.iter().for_each(|item| self.add(item, indent + 2)),
            Value::Object(object) => {
                for (name, member) in object {
                    self.bytes += name.len();
                    self.add(member, indent + 2);
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Object, is_secret};

    fn stored(kind: &str, spec: &str) -> Vec<u8> {
        let version = "apiextensions.k8s.io/v1beta1";
        format!(r#"{{"apiVersion":"{version}","kind":"{kind}","metadata":{{}},"spec":{spec}}}"#)
            .into_bytes()
    }

    fn list(item: &str, length: usize) -> String {
        format!("[{}]", vec![item; length].join(","))
    }

    fn is_decoded(spec: &str) -> bool {
        Object::decode(&stored("Widget", spec)).is_some()
    }

    #[test]
    fn an_object_past_a_limit_is_not_decoded() {
        assert!(is_decoded(&list("0", ITEMS_MAX - 10)));
        assert!(!is_decoded(&list("0", ITEMS_MAX)));
        let nested = |inner: &str| r#"{"a":"#.repeat(100) + inner + &"}".repeat(100);
        let lines = |n_lines| format!("\"{}\"", "a\\n".repeat(n_lines));
        assert!(is_decoded(&nested(&lines(100_000))));
        assert!(!is_decoded(&nested(&lines(200_000))));
        assert!(!is_decoded(&nested(&nested("0"))));
    }

    #[test]
    fn a_secret_past_a_limit_is_still_a_secret() {
        assert!(is_secret(&stored("Secret", &("[".repeat(9000) + &"]".repeat(9000)))));
    }

    /// Each version gets a copy of the schema.
    #[test]
    fn the_copies_of_a_definitions_schema_count() {
        let decode = |n_versions| {
            let schema = list("0", 50_000);
            let spec =
                format!(r#"{{"validation":{schema},"versions":{}}}"#, list("{}", n_versions));
            Object::decode(&stored("CustomResourceDefinition", &spec))
        };
        assert_eq!(decode(5).unwrap().json["spec"]["versions"][4]["schema"][0], 0);
        assert_eq!(decode(100_000), None);
    }

    #[test]
    fn a_long_name_is_not_repeated_in_every_path() {
        let unknown = list(r#"{"<unknown field 9>":0}"#, 1000);
        let spec = format!(r#"{{"{}":{unknown}}}"#, "n".repeat(100_000));
        let paths = Object::decode(&stored("Widget", &spec)).unwrap().unknown_fields();
        assert_eq!(paths.len(), 1000);
        assert!(paths.iter().all(|path| path.len() < 2000 && path.ends_with(".<unknown field 9>")));
    }
}

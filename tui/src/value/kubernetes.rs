//! Decodes Kubernetes objects as the API server stores them: `k8s`, a zero byte, and a protobuf envelope with kind and
//! version (`k8s.io/apimachinery`, runtime.Unknown). Field names are known for the metadata and the most common kinds.
//! Other fields are shown by number.

use super::protobuf::{Content, Field, bytes, fields, text};
use crate::style::is_drawn;

const MAGIC: &[u8] = b"k8s\0";
/// Deeper messages are shown as their size.
const DEPTH_MAX: usize = 24;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kind {
    /// For example `ConfigMap`.
    pub kind: String,
    /// For example `v1`.
    pub version: String,
}

/// The kind of a stored object, including JSON objects (custom resources).
pub fn kind_of(value: &[u8]) -> Option<Kind> {
    if let Some(envelope) = value.strip_prefix(MAGIC) {
        let envelope = fields(envelope)?;
        let meta = fields(bytes(&envelope, 1)?)?;
        let of = |number| text(&meta, number).unwrap_or_default().to_owned();
        return Some(Kind { version: of(1), kind: of(2) });
    }
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Head {
        kind: String,
        api_version: String,
    }
    let head: Head = serde_json::from_slice(value).ok()?;
    Some(Kind { kind: head.kind, version: head.api_version })
}

/// The object as indented text, or `None` if the value is not one.
pub fn object(value: &[u8]) -> Option<Vec<String>> {
    let envelope = fields(value.strip_prefix(MAGIC)?)?;
    let kind = kind_of(value)?;
    let mut lines = vec![format!("apiVersion: {}", kind.version), format!("kind: {}", kind.kind)];
    let body = bytes(&envelope, 2)?;
    message(&fields(body)?, Schema::Object(&kind.kind), 0, &mut lines);
    Some(lines)
}

/// Maps a message's field numbers to names.
#[derive(Debug, Clone, Copy)]
enum Schema<'a> {
    Object(&'a str),
    Metadata,
    Owner,
    Time,
    Map,
    Unknown,
}

impl Schema<'_> {
    /// The name of a field and the schema of its content.
    fn field(self, number: u64) -> (Option<&'static str>, Schema<'static>) {
        let named = |name, schema| (Some(name), schema);
        match (self, number) {
            (Schema::Object(_), 1) => named("metadata", Schema::Metadata),
            (Schema::Object("ConfigMap" | "Secret"), 2) => named("data", Schema::Map),
            (Schema::Object("ConfigMap"), 3) => named("binaryData", Schema::Map),
            (Schema::Object("Secret"), 3) => named("type", Schema::Unknown),
            (
                Schema::Object(
                    "Pod"
                    | "Service"
                    | "Node"
                    | "Namespace"
                    | "Deployment"
                    | "ReplicaSet"
                    | "DaemonSet"
                    | "StatefulSet"
                    | "Job"
                    | "CronJob"
                    | "Lease"
                    | "PersistentVolume"
                    | "PersistentVolumeClaim"
                    | "Ingress"
                    | "NetworkPolicy",
                ),
                2,
            ) => named("spec", Schema::Unknown),
            (Schema::Object(_), 3) => named("status", Schema::Unknown),
            (Schema::Metadata, number) => match number {
                1 => named("name", Schema::Unknown),
                2 => named("generateName", Schema::Unknown),
                3 => named("namespace", Schema::Unknown),
                4 => named("selfLink", Schema::Unknown),
                5 => named("uid", Schema::Unknown),
                6 => named("resourceVersion", Schema::Unknown),
                7 => named("generation", Schema::Unknown),
                8 => named("creationTimestamp", Schema::Time),
                9 => named("deletionTimestamp", Schema::Time),
                11 => named("labels", Schema::Map),
                12 => named("annotations", Schema::Map),
                13 => named("ownerReferences", Schema::Owner),
                14 => named("finalizers", Schema::Unknown),
                17 => named("managedFields", Schema::Unknown),
                _ => (None, Schema::Unknown),
            },
            (Schema::Owner, number) => match number {
                1 => named("kind", Schema::Unknown),
                3 => named("name", Schema::Unknown),
                4 => named("uid", Schema::Unknown),
                5 => named("apiVersion", Schema::Unknown),
                _ => (None, Schema::Unknown),
            },
            _ => (None, Schema::Unknown),
        }
    }
}

fn message(all: &[Field<'_>], schema: Schema<'_>, depth: usize, lines: &mut Vec<String>) {
    let indent = "  ".repeat(depth);
    for field in all {
        let (name, inner) = schema.field(field.number);
        let name = name.map_or_else(|| format!("field {}", field.number), str::to_owned);
        let content = match field.content {
            Content::Number(number) => {
                lines.push(format!("{indent}{name}: {number}"));
                continue;
            }
            Content::Fixed64(bytes) => {
                lines.push(format!("{indent}{name}: {}", f64::from_le_bytes(bytes)));
                continue;
            }
            Content::Fixed32(bytes) => {
                lines.push(format!("{indent}{name}: {}", f32::from_le_bytes(bytes)));
                continue;
            }
            Content::Bytes(bytes) => bytes,
        };
        match inner {
            Schema::Map => {
                // In a map entry, field 1 is the key and field 2 is the value.
                let entry = fields(content).unwrap_or_default();
                let key = text(&entry, 1).unwrap_or_default();
                let value = bytes(&entry, 2).unwrap_or_default();
                push_text(&format!("{indent}{name}.{key}"), value, depth, lines);
            }
            Schema::Time => {
                let seconds = fields(content).and_then(|all| match all.first()?.content {
                    Content::Number(seconds) => i64::try_from(seconds).ok(),
                    Content::Fixed64(_) | Content::Fixed32(_) | Content::Bytes(_) => None,
                });
                let time = seconds.and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
                let time = time.map_or_else(|| "none".to_owned(), |time| time.to_string());
                lines.push(format!("{indent}{name}: {time}"));
            }
            inner => match readable(content).filter(|_| !begins_as_message(content)) {
                Some(_) => push_text(&format!("{indent}{name}"), content, depth, lines),
                None => match fields(content).filter(|all| !all.is_empty() && depth < DEPTH_MAX) {
                    Some(all) => {
                        lines.push(format!("{indent}{name}:"));
                        message(&all, inner, depth + 1, lines);
                    }
                    None => lines.push(format!("{indent}{name}: {} bytes", content.len())),
                },
            },
        }
    }
}

/// A newline byte is also the tag of a length-delimited field 1, so such bytes may be a nested message.
fn begins_as_message(bytes: &[u8]) -> bool {
    bytes.first() == Some(&b'\n') && fields(bytes).is_some()
}

/// The bytes as text, if they are text.
fn readable(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    text.chars()
        .all(|letter| is_drawn(letter) || matches!(letter, '\n' | '\t' | '\r'))
        .then_some(text)
}

/// Single-line text goes next to its name, and multi-line text below it.
fn push_text(name: &str, bytes: &[u8], depth: usize, lines: &mut Vec<String>) {
    match readable(bytes) {
        None => lines.push(format!("{name}: {} bytes", bytes.len())),
        Some(text) if text.trim_end().contains('\n') => {
            lines.push(format!("{name}:"));
            let indent = "  ".repeat(depth + 1);
            let inner = text.trim_end().lines();
            lines.extend(inner.map(|line| format!("{indent}{}", line.replace('\t', "    "))));
        }
        Some(text) => lines.push(format!("{name}: {}", text.trim_end().replace('\t', "    "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(number: u8, content: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, content.len() as u8], content].concat()
    }

    /// A ConfigMap as the API server stores it, with a text of two lines and an unknown field.
    fn config_map() -> Vec<u8> {
        let meta = [part(1, b"v1"), part(2, b"ConfigMap")].concat();
        let metadata = [part(1, b"coredns"), part(3, b"kube-system")].concat();
        let data = [part(1, b"Corefile"), part(2, b".:53 {\n  cache 30\n}\n")].concat();
        let object = [part(1, &metadata), part(2, &data), vec![9 << 3, 7]].concat();
        [MAGIC, &part(1, &meta), &part(2, &object)].concat()
    }

    /// The kind, field names and multi-line text are readable, and unknown fields keep their number.
    #[test]
    fn a_config_map_is_readable() {
        let value = config_map();
        assert_eq!(kind_of(&value).unwrap().kind, "ConfigMap");
        let expected = [
            "apiVersion: v1",
            "kind: ConfigMap",
            "metadata:",
            "  name: coredns",
            "  namespace: kube-system",
            "data.Corefile:",
            "  .:53 {",
            "    cache 30",
            "  }",
            "field 9: 7",
        ];
        assert_eq!(object(&value).unwrap(), expected);
    }

    /// Other values are not objects, and truncated input does not panic.
    #[test]
    fn other_bytes_are_none() {
        assert_eq!(object(b"plain"), None);
        let value = config_map();
        for length in 0..value.len() {
            let _ = object(&value[..length]);
        }
        let custom = br#"{"apiVersion":"example.org/v1","kind":"Widget","spec":{}}"#;
        assert_eq!(kind_of(custom).unwrap().kind, "Widget");
    }
}

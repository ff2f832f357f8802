//! Parses the config file's YAML as etcd does: keys are case-insensitive, the last duplicate key wins, and only the first
//! document is read. Duplicate keys and further documents produce warnings.

use serde::Deserialize;
use serde::de::{EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess, Visitor};
use serde_yaml_ng::{Mapping, Value};
use std::fmt;

/// Returns the document and any warnings.
///
/// # Errors
/// The text is not YAML or contains an unknown tag.
pub(super) fn read(text: &str) -> Result<(Value, Vec<String>), String> {
    let mut documents = serde_yaml_ng::Deserializer::from_str(text);
    let Some(first) = documents.next() else { return Ok((Value::Null, Vec::new())) };
    let node = Node::deserialize(first).map_err(|error| error.to_string())?;
    let mut notes = Vec::new();
    let mut document = node.into_value(&mut notes);
    document.apply_merge().map_err(|error| error.to_string())?;
    if documents.next().is_some() {
        notes.push("the second document, after `---`, is ignored".to_owned());
    }
    Ok((document, notes))
}

/// A value whose maps still contain their duplicate keys.
enum Node {
    Plain(Value),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    fn into_value(self, notes: &mut Vec<String>) -> Value {
        match self {
            Node::Plain(value) => value,
            Node::List(items) => {
                Value::Sequence(items.into_iter().map(|item| item.into_value(notes)).collect())
            }
            Node::Map(entries) => Value::Mapping(deduplicate_keys(entries, notes)),
        }
    }
}

/// Lowercases the keys and keeps one entry for each. If a key appears in different letter cases, the lowercase one wins.
/// That matches etcd, which sorts the keys before it reads them, so that the lowercase one comes last.
fn deduplicate_keys(entries: Vec<(String, Node)>, notes: &mut Vec<String>) -> Mapping {
    let mut groups: Vec<(String, Vec<(String, Node)>)> = Vec::new();
    for (written, node) in entries {
        let key = written.to_lowercase();
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, duplicates)) => duplicates.push((written, node)),
            None => groups.push((key, vec![(written, node)])),
        }
    }
    let mut map = Mapping::new();
    for (key, mut duplicates) in groups {
        if duplicates.len() > 1 {
            notes.push(format!("{key} appears {} times; the last value is used", duplicates.len()));
        }
        duplicates.sort_by(|a, b| a.0.cmp(&b.0));
        if let Some((_, node)) = duplicates.pop() {
            map.insert(Value::String(key), node.into_value(notes));
        }
    }
    map
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Node, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Plain(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::Plain(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::Plain(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        Ok(Node::Plain(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Node, E> {
        Ok(Node::Plain(value.into()))
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Plain(Value::Null))
    }

    fn visit_none<E>(self) -> Result<Node, E> {
        Ok(Node::Plain(Value::Null))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Node::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let mut map = Vec::new();
        while let Some((key, value)) = entries.next_entry::<Value, Node>()? {
            let key = match key {
                Value::String(key) => key,
                Value::Bool(key) => key.to_string(),
                Value::Number(key) => key.to_string(),
                _ => return Err(A::Error::custom("a key must be a string")),
            };
            map.push((key, value));
        }
        Ok(Node::Map(map))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Node, A::Error> {
        let (tag, value) = tagged.variant::<String>()?;
        value.newtype_variant::<Value>()?;
        Err(A::Error::custom(format!("unsupported YAML tag !{}", tag.trim_start_matches('!'))))
    }
}

//! A stored object, decoded from any of the API server's formats.

use serde::Deserialize;
use serde_json::Value;

use crate::protobuf::UNKNOWN_FIELD;
use crate::{cbor, definition, limits, protobuf, yaml};

/// The path of an unknown field repeats at most this much of its parent's path.
const PARENT_PATH_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Kind {
    /// For example `ConfigMap`.
    pub kind: String,
    /// For example `v1` or `apps/v1`.
    #[serde(rename = "apiVersion")]
    pub version: String,
}

/// The kind of a stored object. This is cheaper than [`Object::decode`].
pub fn kind_of(value: &[u8]) -> Option<Kind> {
    if value.starts_with(protobuf::MAGIC) {
        protobuf::kind_of(value)
    } else if value.starts_with(cbor::MAGIC) {
        serde_json::from_value(cbor::decode(value)?).ok()
    } else {
        // serde would also accept an array of two strings.
        serde_json::from_slice(value).ok().filter(|_| value.trim_ascii_start().starts_with(b"{"))
    }
}

/// An object in the API version in which it is stored. Only a CustomResourceDefinition is converted.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// Always a JSON object, whose `metadata` is one too.
    pub(crate) json: Value,
}

impl Object {
    /// `None` if the value is not a Kubernetes object, is damaged, is encrypted, or exceeds the [`limits`].
    pub fn decode(value: &[u8]) -> Option<Self> {
        let json = match value {
            _ if value.starts_with(protobuf::MAGIC) => protobuf::decode(value)?,
            _ if value.starts_with(cbor::MAGIC) => cbor::decode(value)?,
            _ => serde_json::from_slice(value).ok()?,
        };
        let json = definition::upgrade(json).filter(|json| limits::fit([json], 1))?;
        let has_kind = json["apiVersion"].is_string() && json["kind"].is_string();
        (has_kind && json["metadata"].is_object()).then_some(Self { json })
    }

    pub fn json(&self) -> &Value {
        &self.json
    }

    pub fn kind(&self) -> &str {
        self.text("/kind")
    }

    pub fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    pub fn uid(&self) -> &str {
        self.text("/metadata/uid")
    }

    /// The string at a JSON pointer. Empty if there is none.
    pub(crate) fn text(&self, pointer: &str) -> &str {
        self.json.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// The array at a JSON pointer. Empty if there is none.
    pub(crate) fn list(&self, pointer: &str) -> &[Value] {
        self.json.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    pub fn owner_uids(&self) -> impl Iterator<Item = &str> {
        self.list("/metadata/ownerReferences").iter().filter_map(|owner| owner["uid"].as_str())
    }

    /// When the object's deletion was requested. Controllers are then still cleaning up.
    pub fn deletion_time(&self) -> Option<&str> {
        self.json["metadata"]["deletionTimestamp"].as_str()
    }

    /// The API server does not store `resourceVersion`. It reports the revision of the key's last change.
    pub fn set_resource_version(&mut self, mod_revision: i64) {
        self.json["metadata"]["resourceVersion"] = mod_revision.to_string().into();
    }

    /// The paths of the stored fields that the schema lacks, such as `spec.<unknown field 44>`.
    pub fn unknown_fields(&self) -> Vec<String> {
        self.clone().remove_unknown_fields()
    }

    pub(crate) fn remove_unknown_fields(&mut self) -> Vec<String> {
        let mut paths = Vec::new();
        remove_unknown(&mut self.json, "", &mut paths);
        paths
    }

    /// Removes the member `name` from the object at a JSON pointer.
    pub(crate) fn remove(&mut self, pointer: &str, name: &str) -> Option<Value> {
        self.json.pointer_mut(pointer)?.as_object_mut()?.remove(name)
    }

    /// The lines that `kubectl get -o yaml --show-managed-fields` prints, except that long lines are not wrapped. They
    /// are safe for a terminal.
    pub fn full_yaml(&self) -> Vec<String> {
        yaml::lines(&self.json)
    }

    /// Like [`Object::full_yaml`], with `managedFields` folded into a comment that names the managers.
    pub fn yaml(&self) -> Vec<String> {
        let mut folded = self.clone();
        folded.remove("/metadata", "managedFields");
        let mut lines = folded.full_yaml();
        let entries = self.list("/metadata/managedFields").iter();
        let mut managers = Vec::from_iter(entries.filter_map(|entry| entry["manager"].as_str()));
        managers.sort_unstable();
        managers.dedup();
        if let Some(at) = lines.iter().position(|line| line == "metadata:")
            && !managers.is_empty()
        {
            let managers = managers.join(", ");
            lines.insert(at + 1, format!("  # managedFields folded: {}", managers.escape_debug()));
        }
        lines
    }
}

fn remove_unknown(value: &mut Value, path: &str, paths: &mut Vec<String>) {
    let path = &path[..path.floor_char_boundary(PARENT_PATH_MAX)];
    match value {
        Value::Object(object) => object.retain(|name, member| {
            let path = format!("{path}.{}", name.escape_debug());
            let is_unknown = name.starts_with(UNKNOWN_FIELD);
            match is_unknown {
                true => paths.push(path[1..].to_owned()),
                false => remove_unknown(member, &path, paths),
            }
            !is_unknown
        }),
        Value::Array(list) => {
            for (index, item) in list.iter_mut().enumerate() {
                remove_unknown(item, &format!("{path}[{index}]"), paths);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This needs the `float_roundtrip` feature of serde_json.
    #[test]
    fn floats_keep_their_last_digit() {
        let spec = r#"{"a":[1,"2.0",{"b":0.9876543210987655}],"c":51.248178375505404}"#;
        let text = format!(r#"{{"apiVersion":"a/v1","kind":"A","metadata":{{}},"spec":{spec}}}"#);
        assert_eq!(Object::decode(text.as_bytes()).unwrap().json()["spec"].to_string(), spec);
    }

    fn part(number: u8, content: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, content.len() as u8], content].concat()
    }

    fn stored(api_version: &str, kind: &str, fields: &[u8]) -> Vec<u8> {
        let type_meta = [part(1, api_version.as_bytes()), part(2, kind.as_bytes())].concat();
        let object = [&part(1, &part(1, b"web")), fields].concat();
        [protobuf::MAGIC, &part(1, &type_meta), &part(2, &object)].concat()
    }

    #[test]
    fn unknown_fields_are_kept_and_reported() {
        let fields = [part(2, &[part(1, b"a"), part(2, b"b")].concat()), vec![9 << 3, 0]].concat();
        let object = Object::decode(&stored("v1", "ConfigMap", &fields)).unwrap();
        let expected = "<unknown field 9>: 0\napiVersion: v1\ndata:\n  a: b\nkind: ConfigMap\nmetadata:\n  name: web";
        assert_eq!(object.yaml().join("\n"), expected);
        assert_eq!(object.unknown_fields(), ["<unknown field 9>"]);
    }

    #[test]
    fn unknown_fields_of_an_inlined_message_do_not_collide() {
        let (source, repeated) =
            (part(2, b"\xf8\x07\x01"), [part(15, b"y"), part(15, b"z")].concat());
        let volume = [&source[..], &repeated, b"\xf8\x07\x02"].concat();
        let object = Object::decode(&stored("v1", "Pod", &part(2, &part(1, &volume)))).unwrap();
        let expected = serde_json::json!({
            "<unknown field 15>": ["y", "z"],
            "<unknown field 127>": 2,
            "<unknown field 127 of volumeSource>": 1,
        });
        assert_eq!(object.json["spec"]["volumes"][0], expected);
    }

    #[test]
    fn a_kind_of_another_group_is_not_mistaken_for_a_built_in_one() {
        let value = stored("apps.example.com/v1", "Deployment", &part(2, b"\x08\x03"));
        let object = Object::decode(&value).unwrap();
        assert_eq!(
            (object.name(), object.unknown_fields()),
            ("web", vec!["<unknown field 2>".into()])
        );
    }

    #[test]
    fn other_values_are_not_objects() {
        let value = stored("v1", "ConfigMap", b"");
        assert!((0..value.len()).all(|length| Object::decode(&value[..length]).is_none()));
        assert_eq!(Object::decode(br#"{"apiVersion":"v1","kind":"Config"}"#), None);
        assert_eq!(kind_of(br#"["Secret","v1"]"#), None);
    }
}

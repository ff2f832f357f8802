//! Output helpers shared by the key commands: keys and leases as text or JSON, and streamed JSON lists.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_advice::text::printable;
use quorate_context::Ui;
use quorate_keyspace::Entry;
use serde_json::{Value, json};

/// Adds a key to `object` in two forms: escaped text for people, and the exact bytes in base64.
pub fn with_key(key: &[u8], mut object: Value) -> Value {
    object["key"] = printable(key).into();
    object["key_base64"] = STANDARD.encode(key).into();
    object
}

/// Lease IDs are hexadecimal, as `etcdctl lease` takes them. As numbers they would also be too large for `jq`.
pub fn lease(entry: &Entry) -> Option<String> {
    (entry.lease != 0).then(|| format!("{:x}", entry.lease))
}

pub fn entry_json(entry: &Entry) -> Value {
    json!({
        "size_bytes": entry.size,
        "create_revision": entry.create_revision,
        "mod_revision": entry.mod_revision,
        "version": entry.version,
        "lease": lease(entry),
    })
}

/// `1 key`, `2 keys`.
pub fn count_keys(count: impl TryInto<u64>) -> String {
    match count.try_into().unwrap_or(u64::MAX) {
        1 => "1 key".to_owned(),
        count => format!("{count} keys"),
    }
}

/// Prints a JSON object whose last field is a list, one element at a time, because the list can be very long.
pub struct JsonList {
    ui: Ui,
    separator: char,
}

impl JsonList {
    /// `head` is an object with the other fields.
    pub fn begin(ui: &Ui, head: &Value, field: &str) -> Self {
        let head = head.to_string();
        ui.print(format!("{},\"{field}\":[", head.strip_suffix('}').unwrap_or(&head)));
        Self { ui: ui.clone(), separator: ' ' }
    }

    pub fn push(&mut self, element: &Value) {
        let separator = std::mem::replace(&mut self.separator, ',');
        self.ui.print(format!("{separator}{element}"));
    }

    pub fn end(self) {
        self.ui.print("]}");
    }
}

//! Reads the JSON of Kubernetes and the container engines, which omit empty arrays and strings.

use serde_json::Value;

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn strings(list: &Value) -> Vec<String> {
    items(list).filter_map(Value::as_str).map(str::to_owned).collect()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

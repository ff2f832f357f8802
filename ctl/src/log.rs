//! etcdctl's log lines.

use quorate_context::Ui;

/// Writes a JSON log line to stderr, as etcdctl does for diagnostics.
pub fn log(ui: &Ui, level: &str, message: &str, fields: &[(&str, &str)]) {
    let mut line = serde_json::Map::new();
    line.insert("level".to_owned(), level.into());
    line.insert("msg".to_owned(), message.into());
    for (name, value) in fields {
        line.insert((*name).to_owned(), (*value).into());
    }
    ui.note(serde_json::Value::Object(line));
}

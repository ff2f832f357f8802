//! The result of `du`, as text or as JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_advice::text::{self, printable};
use quorate_keyspace::usage::{Breakdown, Node, Size, Usage};
use serde_json::{Value, json};

/// Width of a bar in characters.
const BAR_CELLS: u64 = 10;

/// `source` names the endpoint or the file.
pub fn text(usage: &Usage, source: &str) -> String {
    let mut lines =
        vec![format!("{} at revision {}", printable(source.as_bytes()), usage.revision)];
    lines.extend(usage.breakdown.iter().flat_map(breakdown_lines));
    let history = if usage.has_history { "  HISTORY" } else { "" };
    lines.push(format!("\n{:>8}{history} {:>10}  {:<15}  PREFIX", "LIVE", "KEYS", "SHARE"));
    prefix_lines(usage, &usage.root, 0, &mut lines);
    if !usage.largest_keys.is_empty() {
        lines.push(format!("\n{:>8}  LARGEST KEYS", "SIZE"));
    }
    for key in &usage.largest_keys {
        lines.push(format!("{:>8}  {}", text::bytes(key.bytes), printable(&key.key)));
    }
    if !usage.most_versions.is_empty() {
        lines.push(match usage.has_history {
            true => format!("\nVERSIONS {:>8}  KEYS WITH THE MOST STORED VERSIONS", "SIZE"),
            false => "\n  WRITES  KEYS WRITTEN MOST OFTEN SINCE THEIR CREATION".to_owned(),
        });
    }
    for key in &usage.most_versions {
        let size = key.bytes.map(|bytes| format!(" {:>8}", text::bytes(bytes))).unwrap_or_default();
        lines.push(format!("{:>8}{size}  {}", key.versions, printable(&key.key)));
    }
    lines.extend(usage.notes.iter().map(|note| format!("\n{note}")));
    if !usage.has_history {
        lines.push(
            "\nA live cluster does not report the size of its history. To measure it, run \
             `snapshot save FILE`,\nthen `du --file FILE`."
                .to_owned(),
        );
    }
    lines.join("\n")
}

fn breakdown_lines(breakdown: &Breakdown) -> Vec<String> {
    let mut lines = vec![format!("\n{:>8}  DATABASE", text::bytes(breakdown.total_bytes))];
    for (part, bytes) in &breakdown.parts {
        let (size, share) = (text::bytes(*bytes), share(*bytes, breakdown.total_bytes));
        lines.push(format!("{size:>8}  {share}  {} ({})", part.name(), part.description()));
    }
    lines
}

fn prefix_lines(usage: &Usage, node: &Node, level: usize, lines: &mut Vec<String>) {
    let line = |size: Size, level: usize, name: &str| {
        let history = match usage.has_history {
            true => format!(" {:>8}", text::bytes(size.history_bytes)),
            false => String::new(),
        };
        let share = share(size.total_bytes(), usage.root.size.total_bytes());
        let (live, indent) = (text::bytes(size.live_bytes), "  ".repeat(level));
        format!("{live:>8}{history} {:>10}  {share}  {indent}{name}", size.keys)
    };
    let name =
        if node.prefix.is_empty() { "(all keys)".to_owned() } else { printable(&node.prefix) };
    lines.push(line(node.size, level, &name));
    node.children.iter().for_each(|child| prefix_lines(usage, child, level + 1, lines));
    if !node.children.is_empty() && node.rest() != Size::default() {
        lines.push(line(node.rest(), level + 1, "(other keys)"));
    }
}

/// A bar and a percentage.
fn share(part: u64, whole: u64) -> String {
    let scaled = |scale: u64| (part * scale + whole / 2).checked_div(whole).unwrap_or(0);
    let bar = "#".repeat(scaled(BAR_CELLS) as usize);
    format!("{bar:.<width$} {:>3}%", scaled(100), width = BAR_CELLS as usize)
}

/// Values that a live cluster does not report are `null`.
pub fn json(usage: &Usage, source: &str) -> String {
    let database = usage.breakdown.as_ref().map(|breakdown| {
        let parts =
            breakdown.parts.iter().map(|(part, bytes)| json!({"part": part, "bytes": bytes}));
        json!({"total_bytes": breakdown.total_bytes, "parts": Value::from_iter(parts)})
    });
    let largest = usage
        .largest_keys
        .iter()
        .map(|entry| with_key("key", &entry.key, json!({"bytes": entry.bytes})));
    let versions = usage.most_versions.iter();
    let versions = versions.map(|entry| {
        with_key("key", &entry.key, json!({"versions": entry.versions, "bytes": entry.bytes}))
    });
    let document = json!({
        "source": source,
        "revision": usage.revision,
        "database": database,
        "root": node_json(&usage.root, usage.has_history),
        "largest_keys": Value::from_iter(largest),
        "most_versions": Value::from_iter(versions),
        "notes": usage.notes,
    });
    document.to_string()
}

fn node_json(node: &Node, has_history: bool) -> Value {
    let children = node.children.iter().map(|child| node_json(child, has_history));
    let mut fields = json!({
        "keys": node.size.keys,
        "live_bytes": node.size.live_bytes,
        "history_bytes": has_history.then_some(node.size.history_bytes),
    });
    // `json!` would copy the subtree at every level.
    fields["children"] = children.collect();
    with_key("prefix", &node.prefix, fields)
}

/// Adds a key to `object` twice: escaped for people, and exactly in base64.
fn with_key(field: &str, key: &[u8], mut object: Value) -> Value {
    object[field] = printable(key).into();
    object[format!("{field}_base64")] = STANDARD.encode(key).into();
    object
}

//! Writes v2 JSON byte for byte as etcd does, because clients and their tests compare it as text.

use bytes::Bytes;
use jiff::Timestamp;
use quorate_v2::{Action, Event, Listing, Node, V2Error, seconds_left};

fn action_name(action: Action) -> &'static str {
    match action {
        Action::Get => "get",
        Action::Set => "set",
        Action::Create => "create",
        Action::Update => "update",
        Action::CompareAndSwap => "compareAndSwap",
        Action::Delete => "delete",
        Action::CompareAndDelete => "compareAndDelete",
        Action::Expire => "expire",
    }
}

/// Writes a JSON string. Each invalid UTF-8 byte becomes U+FFFD.
pub fn write_text(text: &[u8], out: &mut String) {
    out.push('"');
    for chunk in text.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' => out.push_str("\\\""),
                '\\' => out.push_str("\\\\"),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                '\0'..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                    out.push_str(&format!("\\u{:04x}", u32::from(c)));
                }
                c => out.push(c),
            }
        }
        chunk.invalid().iter().for_each(|_| out.push_str("\\ufffd"));
    }
    out.push('"');
}

/// Writes an array of strings.
pub fn write_texts<'a>(texts: impl IntoIterator<Item = &'a str>, out: &mut String) {
    out.push('[');
    for (n, text) in texts.into_iter().enumerate() {
        if n > 0 {
            out.push(',');
        }
        write_text(text.as_bytes(), out);
    }
    out.push(']');
}

/// Writes an RFC 3339 timestamp.
pub fn write_time(nanoseconds: i64, out: &mut String) {
    // Every `i64` is a valid timestamp.
    let time = Timestamp::from_nanosecond(i128::from(nanoseconds)).unwrap_or_default();
    out.push_str(&format!("\"{time}\""));
}

/// Writes a node's fields up to its children. Every field ends with a comma, and [`end_node`] removes the last one.
fn begin_node(path: &[u8], node: &Node, ttl: i64, out: &mut String) {
    out.push('{');
    if !path.is_empty() {
        out.push_str("\"key\":");
        write_text(path, out);
        out.push(',');
    }
    if let Some(value) = &node.value {
        out.push_str("\"value\":");
        write_text(value, out);
        out.push(',');
    }
    if node.is_directory {
        out.push_str("\"dir\":true,");
    }
    if let Some(expires_at) = node.expires_at {
        out.push_str("\"expiration\":");
        write_time(expires_at, out);
        out.push(',');
    }
    if ttl != 0 {
        out.push_str(&format!("\"ttl\":{ttl},"));
    }
}

/// Writes the rest of a node, followed by a comma.
fn end_node(node: &Node, out: &mut String) {
    for (name, index) in
        [("modifiedIndex", node.modified_index), ("createdIndex", node.created_index)]
    {
        if index != 0 {
            out.push_str(&format!("\"{name}\":{index},"));
        }
    }
    out.pop();
    out.push_str("},");
}

/// Replaces the trailing comma with the closing brace.
fn close(mut out: String) -> Bytes {
    out.pop();
    out.push_str("}\n");
    out.into()
}

/// The response to a read at `now` (Unix nanoseconds). Iterative, because directories can nest deeper than the stack allows.
pub fn listing(listing: &Listing, now: i64) -> Bytes {
    let mut out = String::from("{\"action\":\"get\",\"node\":");
    let top = &listing.node;
    begin_node(&top.path, top, seconds_left(top.expires_at, now), &mut out);
    let top_depth = quorate_v2::Path::new(&top.path).depth();
    // The stack of nodes whose JSON object is still open. The flag is true once a child of the node has been written.
    let mut open = vec![(top, false)];
    let end_last = |open: &mut Vec<(&Node, bool)>, out: &mut String| {
        let Some((node, has_children)) = open.pop() else { return };
        if has_children {
            out.pop();
            out.push_str("],");
        }
        end_node(node, out);
    };
    for (path, node) in &listing.below {
        while open.len() > path.depth() - top_depth {
            end_last(&mut open, &mut out);
        }
        if let Some((_, has_children)) = open.last_mut()
            && !std::mem::replace(has_children, true)
        {
            out.push_str("\"nodes\":[");
        }
        begin_node(path.bytes(), node, seconds_left(node.expires_at, now), &mut out);
        open.push((node, false));
    }
    while !open.is_empty() {
        end_last(&mut open, &mut out);
    }
    close(out)
}

/// Writes an event. With `omits_values`, only its action.
pub fn event(event: &Event, omits_values: bool) -> Bytes {
    let mut out = format!("{{\"action\":\"{}\",", action_name(event.action));
    let nodes = [("node", Some(&event.node)), ("prevNode", event.prev.as_ref())];
    for (name, node) in nodes.into_iter().filter(|_| !omits_values) {
        if let Some(node) = node {
            out.push_str(&format!("\"{name}\":"));
            begin_node(&node.path, node, node.ttl, &mut out);
            end_node(node, &mut out);
        }
    }
    close(out)
}

pub fn refusal(refusal: &V2Error) -> Bytes {
    let V2Error { code, cause, index } = refusal;
    let mut out = format!("{{\"errorCode\":{},\"message\":\"{}\",", *code as u16, code.message());
    if !cause.is_empty() {
        out.push_str("\"cause\":");
        write_text(cause, &mut out);
        out.push(',');
    }
    out.push_str(&format!("\"index\":{index},"));
    close(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_v2::Path;

    fn text(bytes: &[u8]) -> String {
        let mut out = String::new();
        write_text(bytes, &mut out);
        out
    }

    /// The escapes are Go's.
    #[test]
    fn texts_are_escaped() {
        assert_eq!(
            text(b"a\"\\\n\r\t\x08\x0c\x01\x7f"),
            "\"a\\\"\\\\\\n\\r\\t\\u0008\\u000c\\u0001\x7f\""
        );
        assert_eq!(text("<&>\u{2028}é".as_bytes()), "\"\\u003c\\u0026\\u003e\\u2028é\"");
        assert_eq!(text(b"\xe2\x80x\xff"), "\"\\ufffd\\ufffdx\\ufffd\"");
    }

    /// An empty directory has no `nodes`, and the root has neither key nor index.
    #[test]
    fn nodes_are_nested() {
        let dir = Node { is_directory: true, ..Node::default() };
        let file =
            Node { value: Some("".into()), modified_index: 5, created_index: 4, ..Node::default() };
        let at = |path: &str, node: &Node| (Path::new(path.as_bytes()), node.clone());
        let below = vec![at("a", &dir), at("a/b", &dir), at("a/b/c", &file), at("d", &file)];
        let shown = listing(&Listing { node: dir.clone(), below, index: 5 }, 0);
        let c = r#"{"key":"/a/b/c","value":"","modifiedIndex":5,"createdIndex":4}"#;
        let d = c.replace("/a/b/c", "/d");
        let b = format!(r#"{{"key":"/a/b","dir":true,"nodes":[{c}]}}"#);
        let a = format!(r#"{{"key":"/a","dir":true,"nodes":[{b}]}}"#);
        let root =
            format!("{{\"action\":\"get\",\"node\":{{\"dir\":true,\"nodes\":[{a},{d}]}}}}\n");
        assert_eq!(shown, root);
        let empty = listing(&Listing { node: dir, below: Vec::new(), index: 5 }, 0);
        assert_eq!(empty, "{\"action\":\"get\",\"node\":{\"dir\":true}}\n");
    }

    /// Trailing zeros of the fraction are omitted.
    #[test]
    fn times_are_short() {
        let mut out = String::new();
        write_time(1_700_000_000_120_000_000, &mut out);
        write_time(1_700_000_000_000_000_000, &mut out);
        assert_eq!(out, "\"2023-11-14T22:13:20.12Z\"\"2023-11-14T22:13:20Z\"");
    }
}

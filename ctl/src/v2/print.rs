//! Prints key responses in the v2 formats: simple, extended and json.

use super::keys::{Node, Response};
use crate::print::json_object::{Object, list};
use crate::terminal::{print_error, print_line};

pub fn response(response: &Response, format: &str) {
    match format {
        "simple" => simple(response),
        "extended" => extended(response),
        "json" => print_line(json(response)),
        other => print_error(format!("Unsupported output format: {other}")),
    }
}

fn simple(response: &Response) {
    match (response.action.as_str(), &response.prev_node) {
        ("delete", Some(previous)) => print_line(format!("PrevNode.Value: {}", previous.value)),
        _ => print_line(&response.node.value),
    }
}

fn extended(response: &Response) {
    let Response { action, node, prev_node, index } = response;
    let mut lines = vec![
        format!("Key: {}", node.key),
        format!("Created-Index: {}", node.created_index),
        format!("Modified-Index: {}", node.modified_index),
    ];
    lines.extend(prev_node.as_ref().map(|previous| format!("PrevNode.Value: {}", previous.value)));
    lines.extend([format!("TTL: {}", node.ttl), format!("Index: {index}")]);
    if action != "delete" {
        lines.extend([String::new(), node.value.clone()]);
    }
    print_line(lines.join("\n"));
}

/// Fields are in the Go client's order, not the server's.
fn json(response: &Response) -> String {
    let previous = response.prev_node.as_ref().map_or_else(|| "null".to_owned(), json_node);
    Object::new()
        .always_text("action", &response.action)
        .raw("node", &json_node(&response.node))
        .raw("prevNode", &previous)
        .finish()
}

fn json_node(node: &Node) -> String {
    let nodes = node.nodes.as_ref().map(|nodes| list(nodes.iter().map(json_node)));
    Object::new()
        .always_text("key", &node.key)
        .flag("dir", node.dir)
        .always_text("value", &node.value)
        .raw("nodes", &nodes.unwrap_or_else(|| "null".to_owned()))
        .always_plain("createdIndex", node.created_index)
        .always_plain("modifiedIndex", node.modified_index)
        .text("expiration", node.expiration.as_deref().unwrap_or_default())
        .number("ttl", node.ttl)
        .finish()
}

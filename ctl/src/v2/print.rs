//! Prints key responses in the v2 formats: simple, extended and json.

use quorate_context::Ui;

use super::keys::{Node, Response};
use crate::print::json_object::{Object, list};

pub fn response(ui: &Ui, response: &Response, format: &str) {
    match format {
        "simple" => simple(ui, response),
        "extended" => extended(ui, response),
        "json" => ui.print(json(response)),
        other => ui.note(format!("Unsupported output format: {other}")),
    }
}

fn simple(ui: &Ui, response: &Response) {
    match (response.action.as_str(), &response.prev_node) {
        ("delete", Some(previous)) => ui.print(format!("PrevNode.Value: {}", previous.value)),
        _ => ui.print(&response.node.value),
    }
}

fn extended(ui: &Ui, response: &Response) {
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
    ui.print(lines.join("\n"));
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

//! `ls`: lists the contents of a directory.

use crate::v2::error::Outcome;
use crate::v2::keys::{self, Node, Read};
use crate::v2::print;
use crate::v2::session::Session;

pub async fn run(session: &Session) -> Outcome {
    let args = &session.args;
    let mut client = session.client().await?;
    let key = args.word(0).unwrap_or("/".into());
    let read = Read {
        is_recursive: args.is_on("recursive"),
        is_sorted: args.is_on("sort"),
        is_quorum: args.is_on("quorum"),
    };
    let response = keys::get(&mut client, &key, read).await?;
    if session.format() != "simple" {
        print::response(&session.ui, &response, session.format());
        return Ok(());
    }
    let mut text = String::new();
    if !response.node.dir {
        text.push_str(&format!("{}\n", response.node.key));
    }
    list(&response.node, args.is_on("p"), &mut text);
    session.ui.write(text);
    Ok(())
}

/// Appends the keys of all descendants, one per line.
fn list(node: &Node, mark_dirs: bool, text: &mut String) {
    for child in node.nodes.iter().flatten() {
        let slash = if child.dir && mark_dirs { "/" } else { "" };
        text.push_str(&format!("{}{slash}\n", child.key));
        list(child, mark_dirs, text);
    }
}

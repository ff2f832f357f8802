//! The cells of a row of the key tree.

use super::lock::LockRole;
use super::tree::{Node, TreeRow};
use crate::app::World;
use crate::query::reason;
use crate::style::printable;
use crate::widgets::{Cell, Row};

pub(super) fn table_row(tree_row: &TreeRow<'_>, world: &World) -> Row {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let indent = "  ".repeat(tree_row.depth);
    let relative = |key: &[u8]| printable(key.get(tree_row.parent.len()..).unwrap_or(key));
    let empty = || Cell::text("", theme.quiet);
    let cells = match tree_row.node {
        Node::Folder(folder) => {
            let sign = if folder.is_open { symbols.open } else { symbols.closed };
            let hidden =
                if world.settings.is_hidden(&folder.prefix) { "   values hidden" } else { "" };
            let name = format!("{indent}{sign} {}{hidden}", relative(&folder.prefix));
            vec![
                Cell::text(name, theme.text),
                Cell::count(folder.n_keys, theme.text),
                empty(),
                empty(),
            ]
        }
        Node::Key(row) => {
            let name = relative(&row.key);
            let name = if name.is_empty() { "(the prefix itself)".to_owned() } else { name };
            let count_cell = |number: i64| Cell::count(number.unsigned_abs(), theme.quiet);
            let (role, style) = match tree_row.lock_role {
                Some(LockRole::Holder) => ("   holder", theme.good),
                Some(LockRole::Waiter) => ("   waiting", theme.text),
                None => ("", theme.text),
            };
            vec![
                Cell::text(format!("{indent}  {name}{role}"), style),
                empty(),
                count_cell(row.version),
                count_cell(row.mod_revision),
            ]
        }
        Node::Gap(gap) => {
            let text = match (&gap.error, gap.n_keys) {
                (Some(error), _) => format!("{indent}  read failed: {}", reason(error, "keys")),
                (None, Some(_)) => format!("{indent}  {}", symbols.cut),
                (None, None) => format!("{indent}  loading"),
            };
            let n_keys = gap.n_keys.map_or_else(empty, |n| Cell::count(n, theme.quiet));
            vec![Cell::text(text, theme.quiet), n_keys, empty(), empty()]
        }
    };
    Row::new(tree_row.node.id(), cells)
}

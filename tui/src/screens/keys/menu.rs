//! The actions for the marked rows, or else for the selected key or prefix.

use super::screen::Keys;
use crate::app::{Mode, Screen, World};
use crate::commands::{quoted_key, restore_entries};
use crate::overlays::{Menu, MenuEntry};
use crate::style::printable;

fn export_entry() -> MenuEntry {
    MenuEntry::new("export to a file", "", "export --marked")
}

/// The entries that only read one key or prefix.
fn reading_entries(key: &[u8], is_prefix: bool) -> [MenuEntry; 2] {
    let arg = quoted_key(key);
    let open = if is_prefix {
        MenuEntry::new("browse only this prefix", "", format!("keys {arg}"))
    } else {
        MenuEntry::new("open the value, its history and its actions", "", format!("key {arg}"))
    };
    [open, MenuEntry::new("watch for changes", "", format!("watch {arg}"))]
}

impl Keys {
    pub(super) fn live_menu(&self, world: &World) -> Menu {
        let change = |text: &str, asks, line: &str| {
            MenuEntry::new(text, asks, line).unless_writes_fail(world)
        };
        let import = change("import from a file", "typed", "import");
        // An editor has no plan to show first, so it does not open in read-only mode.
        let why_not = (world.mode == Mode::ReadOnly).then(|| "needs :write".to_owned());
        let edit = |text: &str, line: &str| change(text, "y", line).unless(why_not.clone());
        let create = edit("create a key", "edit --new");
        let selection = match self.chosen_keys(world) {
            Ok(selection) => selection,
            Err(reason) if self.list.has_marks() => {
                return Menu::new("keys", vec![export_entry().unless(Some(reason)), import]);
            }
            Err(_) => return Menu::new("keys", vec![import, create]),
        };
        let is_prefix = !selection.prefixes.is_empty();
        let mut entries = Vec::new();
        if let Some(key) = selection.only() {
            entries.extend(reading_entries(key, is_prefix));
            let undoable = change("delete all keys with this prefix", "typed", "del --marked");
            // Under NOSPACE, etcd may reject transactions, but a plain delete still frees space.
            entries.push(if is_prefix && undoable.line.is_ok() {
                undoable
            } else {
                MenuEntry::delete(key, is_prefix, world)
            });
        } else {
            entries.push(change("delete the marked keys", "typed", "del --marked"));
        }
        let is_one_key = !is_prefix && selection.only().is_some();
        entries.extend([
            change("copy", "y", "copy"),
            change("rename", if is_one_key { "y" } else { "typed" }, "rename"),
            export_entry(),
            import,
        ]);
        let key = selection.only().filter(|_| is_one_key);
        entries.extend(key.map(|key| edit("edit the value", &format!("edit {}", quoted_key(key)))));
        entries.push(create);
        Menu::new(selection.only().map_or_else(|| selection.describe(), printable), entries)
    }

    pub(super) fn past_menu(&self, world: &World) -> Option<Menu> {
        let (chosen, mut entries) = (self.chosen_keys(world), Vec::new());
        if world.has_cluster() {
            entries = restore_entries(&chosen, None);
        }
        if let Ok(selection) = &chosen
            && let Some(arg) = selection.only().map(quoted_key)
        {
            if selection.prefixes.is_empty() {
                entries.push(MenuEntry::new("show value and history", "", format!("key {arg}")));
            } else {
                let compare =
                    MenuEntry::new("compare with the live keys", "", format!("diff {arg}"));
                entries.extend(world.has_cluster().then_some(compare));
                entries.push(MenuEntry::new("browse only this prefix", "", format!("keys {arg}")));
            }
        }
        entries.extend(chosen.is_ok().then(export_entry));
        let title = chosen.map_or_else(|_| "keys".to_owned(), |selection| selection.describe());
        (!entries.is_empty()).then(|| Menu::new(title, entries))
    }
}

//! The commands for many keys at once: `export`, `import`, `copy`, `rename` and `del --marked`.
//!
//! Unless they name their keys, they apply to the marked rows, or else to the selected one.

use quorate_keyspace::json::Verdict;
use quorate_keyspace::restore::{NewPrefix, Safeguards, Transfer};

use super::flags::{Arguments, file, text};
use super::{quoted, quoted_key};
use crate::app::{Request, Screen, World};
use crate::export::stamp;
use crate::overlays::{Palette, ProgressDialog};
use crate::past::{Export, KeySelection, KeyTransfer, Origin, Restore};
use crate::style::printable;

pub(super) fn export(
    arguments: &[Vec<u8>],
    screen: &dyn Screen,
    world: &mut World,
) -> Result<Vec<Request>, String> {
    let words = arguments.iter().map(|argument| format!(" {}", quoted_key(argument)));
    let command = format!(":export{}", words.collect::<String>());
    let switches = ["--marked", "--reveal", "--skip-secrets"];
    let arguments = Arguments::parse(arguments, &switches, &["--file"])?;
    let selection = match (arguments.has("--marked"), arguments.words.is_empty()) {
        (true, true) => chosen_keys(screen, world)?,
        (true, false) => return Err("--marked cannot be combined with a prefix".into()),
        (false, true) => screen.exported_keys(world)?,
        (false, false) => arguments.words.iter().cloned().map(KeySelection::prefix).collect(),
    };
    let hidden_values = match (arguments.has("--reveal"), arguments.has("--skip-secrets")) {
        (true, true) => return Err("--reveal cannot be combined with --skip-secrets".into()),
        (true, false) => Verdict::Write,
        (false, true) => Verdict::Skip,
        (false, false) => Verdict::Refuse,
    };
    let default_name = || format!("quorate-keys-{}.json", stamp(world.now)).into();
    let export = Export {
        state: (screen.location().origin() == Origin::Past).then(|| world.past_state_id()),
        selection,
        path: arguments.value("--file").map_or_else(default_name, file),
        command,
        hidden_values,
        hide: world.settings.hide.clone(),
        encryption: world.settings.encryption.clone(),
    };
    Ok(ProgressDialog::export(export, world))
}

/// Short for `open --from-file`, and then `restore-keys --all-keys`.
pub(super) fn import(arguments: &[Vec<u8>], world: &mut World) -> Result<Vec<Request>, String> {
    let arguments = Arguments::parse(arguments, &["--overwrite"], &["--leases"])?;
    let path = match &arguments.words[..] {
        [] => return Ok(prompt("import ", "type the name of a file from :export or etcdctl")),
        [path] => file(text(path)?),
        _ => return Err("import takes one file: quote it if it contains spaces".into()),
    };
    let mut restore = vec!["restore-keys --all-keys".to_owned()];
    restore.extend(arguments.has("--overwrite").then(|| "--overwrite".to_owned()));
    restore.extend(arguments.value("--leases").map(|how| format!("--leases {}", quoted(how))));
    Ok(ProgressDialog::open_file(path, Some(restore.join(" ")), world))
}

pub(super) fn delete_marked(
    screen: &dyn Screen,
    world: &mut World,
) -> Result<Vec<Request>, String> {
    Ok(plan(chosen_keys(screen, world)?, Transfer::Delete, world))
}

/// `name` is the command, and `transfer` makes its kind of transfer.
pub(super) fn copy_or_rename(
    name: &str,
    transfer: fn(NewPrefix) -> Transfer,
    arguments: &[Vec<u8>],
    screen: &dyn Screen,
    world: &mut World,
) -> Result<Vec<Request>, String> {
    let arguments = Arguments::parse(arguments, &["--prefix"], &[])?;
    let (selection, to) = match (&arguments.words[..], arguments.has("--prefix")) {
        ([from, to], true) if !from.is_empty() => (KeySelection::prefix(from.clone()), to),
        ([from, to], false) if !from.is_empty() => (KeySelection::key(from.clone()), to),
        ([to], false) => (chosen_keys(screen, world)?, to),
        ([], false) => {
            let selection = chosen_keys(screen, world)?;
            let old = selection.only().unwrap_or_else(|| common_folder(&selection));
            let line = format!("{name} {}", quoted_key(old));
            return Ok(prompt(&line, &format!("type the new name for {}", selection.describe())));
        }
        _ => return Err(format!("{name} needs two names: {name} /a/ /b/ --prefix")),
    };
    let names = new_prefix(&selection, to)?;
    Ok(plan(selection, transfer(names), world))
}

fn chosen_keys(screen: &dyn Screen, world: &World) -> Result<KeySelection, String> {
    if !screen.location().is_key_tree() {
        return Err("name the keys, or select them in the key tree".into());
    }
    screen.chosen_keys(world)
}

/// Starts an `edit` line with the selected prefix, or the one that holds the selected keys.
pub(super) fn ask_for_key(screen: &dyn Screen, world: &World) -> Vec<Request> {
    let selection = chosen_keys(screen, world).unwrap_or_default();
    let prefix = selection.only().filter(|_| selection.keys.is_empty());
    let folder = match prefix.unwrap_or_else(|| common_folder(&selection)) {
        [] => String::new(),
        folder => quoted_key(folder),
    };
    prompt(&format!("edit {folder}"), "type the name of the key to edit or create")
}

fn prompt(line: &str, message: &str) -> Vec<Request> {
    vec![Request::open(Palette::new(line)), Request::ShowMessage(message.into())]
}

fn plan(selection: KeySelection, transfer: Transfer, world: &mut World) -> Vec<Request> {
    let restore = Restore::Transfer(Box::new(KeyTransfer { selection, transfer }));
    ProgressDialog::plan(restore, None, Safeguards::default(), world)
}

/// As with `mv`, one key or prefix gets the name `to`, and several move into it. So does one key if `to` is a folder.
fn new_prefix(selection: &KeySelection, to: &[u8]) -> Result<NewPrefix, String> {
    let is_key = selection.prefixes.is_empty();
    let from = match selection.only() {
        Some(only) if !(is_key && to.ends_with(b"/")) => only,
        _ => common_folder(selection),
    };
    let is_folder = selection.only().is_none() || !is_key && from.ends_with(b"/");
    if is_folder && !to.ends_with(b"/") {
        return Err(format!("end the new prefix with a slash: {}/", printable(to)));
    }
    if to.is_empty() || to == from {
        return Err("the new name is empty, or the same as the old one".into());
    }
    Ok(NewPrefix { from: from.to_vec(), to: to.to_vec() })
}

/// The innermost folder that holds all selected keys and prefixes.
fn common_folder(selection: &KeySelection) -> &[u8] {
    let mut names = selection.prefixes.iter().chain(&selection.keys).map(|name| parent(name));
    let mut folder = names.next().unwrap_or_default();
    for name in names {
        while !name.starts_with(folder) {
            folder = parent(folder);
        }
    }
    folder
}

fn parent(name: &[u8]) -> &[u8] {
    let inner = name.strip_suffix(b"/").unwrap_or(name);
    inner.iter().rposition(|byte| *byte == b'/').map_or(&[], |slash| &name[..=slash])
}

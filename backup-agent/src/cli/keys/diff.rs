//! `diff`: the keys that were added, changed and deleted between two states.

use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;
use quorate_advice::text::printable;
use quorate_backup::catalogue::BackupSelector;
use quorate_backup::error::Result;
use quorate_context::{Context, Ui};
use quorate_keyspace::Entry;
use quorate_keyspace::diff::{Change, DifferenceKind, compare, difference};
use serde_json::{Value, json};

use super::argument::KeyArgument;
use super::display::{self, JsonList, entry_json, with_key};
use super::source::{Point, Source, SourceFlags};
use super::value::{Content, Shown, ValueFlags};
use crate::cli::scope::NamedCluster;
use crate::cli::selection::parse_time;

/// Unchanged lines shown around a changed one.
const CONTEXT_LINES: usize = 3;
/// A diff hides a Secret's data. These labels mark the old and the new side of a hidden value that has changed.
const BEFORE: &str = "before";
const AFTER: &str = "after";

#[derive(Args, Debug)]
pub struct DiffCommand {
    #[command(flatten)]
    keys: KeyArgument,
    /// Also show how the values differ
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    value_flags: ValueFlags,
    #[command(flatten)]
    source: SourceFlags,
    #[command(flatten)]
    to: SecondPoint,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "State to compare with [default: the live cluster]")]
#[group(multiple = false)]
struct SecondPoint {
    /// The state in the store at this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to_time: Option<Timestamp>,
    /// This revision of the same timeline, file or cluster as the first state
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    to_revision: Option<i64>,
    /// A backup's ID for that backup alone, or `latest` for the newest recorded state
    #[arg(long, value_name = "ID")]
    to_backup: Option<BackupSelector>,
    /// A snapshot file
    #[arg(long, value_name = "FILE")]
    to_file: Option<PathBuf>,
}

impl SecondPoint {
    /// The state to compare with. `first` selects the first state, and `opened` is that state.
    fn point(self, first: &Point, opened: &Source) -> Point {
        let in_store = Point { cluster_id: first.cluster_id.clone(), ..Point::default() };
        match self {
            Self { to_time: time @ Some(_), .. } => Point { time, ..in_store },
            Self { to_backup: from_backup @ Some(_), .. } => {
                Point { from_backup, ..Point::default() }
            }
            Self { to_file: from_file @ Some(_), .. } => Point { from_file, ..Point::default() },
            Self { to_revision: revision @ Some(_), .. } => {
                Point { revision, time: None, cluster_id: opened.scope.clone(), ..first.clone() }
            }
            _ => Point { live: true, ..Point::default() },
        }
    }
}

/// A key in one of the two states. The value is read only with `--values`.
struct Side {
    entry: Entry,
    value: Option<Shown>,
}

impl Side {
    async fn read(
        source: &Source,
        entry: Option<Entry>,
        values: Option<ValueFlags>,
    ) -> Result<Option<Self>> {
        let Some(entry) = entry else { return Ok(None) };
        let Some(flags) = values else { return Ok(Some(Self { entry, value: None })) };
        let value =
            Shown::new(&entry.key, source.view.value(&entry).await?, flags, &source.encryption);
        Ok(Some(Self { entry, value: Some(value) }))
    }

    /// The value as text. `label` marks the hidden data that differs from `other`'s.
    fn lines(&self, other: Option<&Self>, label: &str) -> Vec<String> {
        let versus = other.and_then(|other| other.value.as_ref()).zip(Some(label));
        self.value.as_ref().map(|value| value.lines(versus)).unwrap_or_default()
    }

    fn json(&self, other: Option<&Self>, label: &str) -> Value {
        let mut object = entry_json(&self.entry);
        if let Some(value) = &self.value {
            let versus = other.and_then(|other| other.value.as_ref()).zip(Some(label));
            value.add_json(versus, &mut object);
        }
        object
    }
}

impl DiffCommand {
    pub async fn run(mut self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        self.source.named = NamedCluster::Preferred;
        let (selection, flags) = (self.keys.selection()?, &self.source);
        let from = flags.open(&flags.point, &selection, context).await?;
        let old = from.entries(&selection).await?;
        let to = flags.open(&self.to.point(&flags.point, &from), &selection, context).await?;
        let new = to.entries(&selection).await?;
        if let Some((first, second)) = from.cluster_id.zip(to.cluster_id).filter(|(a, b)| a != b) {
            ui.note(format!("The states belong to different clusters: {first:x} and {second:x}."));
        }
        let values = self.values.then_some(self.value_flags);
        let head = json!({"from": from.facts, "to": to.facts});
        let mut list = ui.is_json().then(|| JsonList::begin(ui, &head, "changes"));
        let [mut added, mut changed, mut deleted, mut unchanged] = [0_u64; 4];
        for difference in compare(old, new) {
            let Some(kind) = difference.kind() else {
                unchanged += 1;
                continue;
            };
            match kind {
                DifferenceKind::Added => added += 1,
                DifferenceKind::Changed => changed += 1,
                DifferenceKind::Deleted => deleted += 1,
            }
            let word = kind.to_string();
            let old = Side::read(&from, difference.old, values).await?;
            let new = Side::read(&to, difference.new, values).await?;
            let (old, new) = (old.as_ref(), new.as_ref());
            match &mut list {
                Some(list) => {
                    let before = old.map(|side| side.json(new, BEFORE));
                    let after = new.map(|side| side.json(old, AFTER));
                    let change = json!({"change": word, "old": before, "new": after});
                    list.push(&with_key(&difference.key, change));
                }
                None => print_change(ui, &word, &difference.key, old, new),
            }
        }
        match list {
            Some(list) => list.end(),
            None => ui.note(format!(
                "{added} added, {changed} changed, {deleted} deleted, {unchanged} unchanged\n\
                 from {}\nto   {}",
                from.facts, to.facts
            )),
        }
        Ok(())
    }
}

/// Prints one key's line and, with `--values`, a line diff of its value with unchanged stretches left out.
fn print_change(ui: &Ui, word: &str, key: &[u8], old: Option<&Side>, new: Option<&Side>) {
    let lease = |side: &Side| display::lease(&side.entry).unwrap_or_else(|| "none".to_owned());
    let leases = old.map(lease).zip(new.map(lease)).filter(|(old, new)| old != new);
    let leases = leases.map(|(old, new)| format!("  (lease {old} -> {new})")).unwrap_or_default();
    ui.print(format!("{word:<7}  {}{leases}", printable(key)));
    let before = old.map(|side| side.lines(new, BEFORE)).unwrap_or_default();
    let after = new.map(|side| side.lines(old, AFTER)).unwrap_or_default();
    // The stored bytes differ but print identically, so a line diff would be empty.
    if let Some((old, new)) = old.zip(new)
        && let Some(value) = &new.value
        && old.value.as_ref().is_some_and(|old| old.stored != value.stored)
        && before == after
    {
        return match &value.content {
            Content::Object(_) => {
                ui.print("    (only managedFields, the encoding or the encryption differ)")
            }
            _ => ui.print(format!("    {}", after.join("\n    "))),
        };
    }
    let changes = difference(&before, &after);
    let mut is_skipping = false;
    for (at, change) in changes.iter().enumerate() {
        let mut nearby =
            changes.iter().take(at + CONTEXT_LINES + 1).skip(at.saturating_sub(CONTEXT_LINES));
        let is_shown = nearby.any(|change| !matches!(change, Change::Same(_)));
        match change {
            _ if !is_shown && is_skipping => {}
            _ if !is_shown => ui.print("    ..."),
            Change::Same(line) => ui.print(format!("    {line}")),
            Change::Removed(line) => ui.print(format!("  - {line}")),
            Change::Added(line) => ui.print(format!("  + {line}")),
        }
        is_skipping = !is_shown;
    }
}

//! `history`: when keys were created, changed and deleted, and the command that undoes each change.
//!
//! In a store, the history comes in restore windows. A window is a backup and the deltas that follow it without a missing
//! revision. The command reads the newest window first, and then works backwards. The text lists the newest changes
//! first, and prints them before the older ones are read.

use std::ops::RangeInclusive;

use clap::Args;
use futures::future::OptionFuture;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::text::printable;
use quorate_advice::{Call, Flag, Place};
use quorate_backup::error::{BackupError, Result};
use quorate_context::{Context, Ui};
use quorate_keyspace::history::{Event, Newest};
use quorate_keyspace::{ChangeKind, Namespace, Selection};
use serde_json::{Value, json};

use super::argument::KeyArgument;
use super::display::with_key;
use super::namespace::{deletion_ranges, starts_intact};
use super::source::{Facts, Point, Query, Source, SourceFlags};
use super::undo::{Undo, absolute};
use crate::cli::print;
use crate::cli::selection::parse_time;

/// How far back the deltas are read without `--since`.
pub const DEFAULT_REACH: SignedDuration = SignedDuration::from_hours(24);

const DEFAULT_LIMIT: usize = 20;

#[derive(Args, Debug)]
#[command(mut_arg("prefix", |prefix| prefix.required_unless_present("namespace").value_name("KEY-OR-PREFIX")))]
pub struct HistoryCommand {
    #[command(flatten)]
    keys: KeyArgument,
    /// List only the changes after this time, such as "3 days ago". Without it, the list covers at least the last 24 hours
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with_all = ["from_backup", "from_file", "from_data_dir", "live"])]
    since: Option<Timestamp>,
    /// Show only the newest N events
    #[arg(long, value_name = "N", default_value_t = DEFAULT_LIMIT)]
    limit: usize,
    /// Show only deletions
    #[arg(long)]
    deletions: bool,
    /// Show one line per deleting request. By default, deletions that are up to 2 seconds apart share a line
    #[arg(long)]
    by_revision: bool,
    #[command(flatten)]
    source_flags: SourceFlags,
}

/// The changes in one or more restore windows. Each window is read on top of its own backup.
#[derive(Default)]
struct Listing {
    /// Oldest first, each with the command that undoes it.
    events: Vec<(Event, String)>,
    /// The number of older events that `--limit` leaves out.
    omitted: u64,
    /// It ends with a preview, so the older events have not been counted.
    is_preview: bool,
    /// How many of the newest events have been printed.
    n_printed: usize,
    /// The list covers only the revisions after this one.
    starts_after: i64,
    /// The first and last revision of each gap between two windows, newest first.
    gaps: Vec<(i64, i64)>,
    /// With `--namespace`: the advice on how to bring the namespace back.
    namespace_note: Option<String>,
    /// Whether the cluster's history continues that of the store.
    is_continued: bool,
}

impl Listing {
    /// Extends the list's range back to a window that covers the revisions after `starts_after`, up to `last`.
    fn extend_range(&mut self, starts_after: i64, last: i64) {
        if last < self.starts_after {
            self.gaps.push((last + 1, self.starts_after));
        }
        self.starts_after = starts_after;
    }

    /// Prepends the newest events of `older` that still fit within `limit`, and that no preview has listed.
    fn prepend_events(&mut self, older: &Newest, limit: usize, undo: impl Fn(&Event) -> String) {
        let is_new = |event: &&Event| !self.is_preview || event.last_revision <= self.starts_after;
        let new = Vec::from_iter(older.events().filter(is_new));
        let n_excess = (new.len() + self.events.len()).saturating_sub(limit);
        self.omitted += older.omitted() + n_excess as u64;
        let kept = new.into_iter().skip(n_excess);
        self.events.splice(..0, kept.map(|event| (event.clone(), undo(event))));
    }

    fn print_new(&mut self, ui: &Ui, namespace: Option<&Namespace>) {
        let new = &self.events[..self.events.len() - self.n_printed];
        if self.n_printed == 0 && !new.is_empty() {
            ui.print(format!("{:<20}  {:<15}  {:<7}  KEY", "TIME", "REVISION", "CHANGE"));
        }
        // All events of a namespace's deletion have the same command.
        for events in new.chunk_by(|a, b| a.1 == b.1).rev() {
            events.iter().rev().for_each(|(event, _)| ui.print(event_line(event, namespace)));
            ui.print(format!("    undo: {}", events[0].1));
        }
        self.n_printed = self.events.len();
    }
}

impl HistoryCommand {
    pub(super) fn new(keys: KeyArgument, deletions: bool, source_flags: SourceFlags) -> Self {
        Self {
            keys,
            since: None,
            limit: DEFAULT_LIMIT,
            deletions,
            by_revision: false,
            source_flags,
        }
    }

    pub async fn run(mut self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        if self.has_default_source() && self.since.is_none() && !self.source_flags.has_store() {
            self.source_flags.point.live = true;
        }
        let namespace = self.keys.namespace.namespace();
        let (listing, source) = Box::pin(self.read(namespace.as_ref(), context)).await?;
        let notes = notes(&listing, &source);
        if ui.is_json() {
            let events = listing.events.iter().map(|(event, undo)| event_json(event, undo.clone()));
            ui.json(&json!({
                "source": source.facts,
                "complete_after_revision": listing.gaps.first().map_or(listing.starts_after, |gap| gap.1),
                "omitted": listing.omitted,
                "events": Value::from_iter(events),
                "notes": notes,
            }));
            return Ok(());
        }
        if listing.events.is_empty() {
            ui.print("No changes were found.");
        }
        ui.print(format!("\n{}", notes.join("\n")));
        Ok(())
    }

    fn has_default_source(&self) -> bool {
        self.source_flags.point == Point::default()
    }

    /// Also returns the newest window.
    async fn read(
        &self,
        namespace: Option<&Namespace>,
        context: &Context,
    ) -> Result<(Listing, Source)> {
        let point = &self.source_flags.point;
        let default_since = || point.time.unwrap_or_else(Timestamp::now) - DEFAULT_REACH;
        let query = Query {
            selection: &self.keys.selection()?,
            namespace,
            reach: match point.from_backup {
                // Keep the backup that the operator named as the base, instead of extending back to an older one.
                Some(_) => Timestamp::MAX,
                None => self.since.unwrap_or_else(default_since),
            },
            since: self.since,
            until: i64::MAX,
            limit: self.limit,
            groups_revisions: !self.by_revision,
            stage: None,
        };
        let mut listing = Listing::default();
        let mut newest = Box::pin(self.read_newest(query, &mut listing, context)).await?;
        let mut earlier =
            if listing.is_preview { None } else { newest.earlier.clone().zip(newest.base) };
        while let Some((point, (_, read_since))) = earlier {
            let older = match self.source_flags.open_history(&point, query, context).await {
                Ok(older) => older,
                // The list could not show more, and its notes say where it starts.
                Err(_) if listing.events.len() >= self.limit => break,
                Err(error) => return Err(unread_before(read_since, error)),
            };
            self.prepend_window(&older, &mut listing, context).await?;
            earlier = older.earlier.zip(older.base);
        }
        match newest.shortfall.take() {
            Some(error) if listing.events.is_empty() => Err(error),
            _ => Ok((listing, newest)),
        }
    }

    /// Reads the newest window in stages, until it is complete or the list is full. JSON appears only at the end, and
    /// counts all events.
    async fn read_newest(
        &self,
        query: Query<'_>,
        listing: &mut Listing,
        context: &Context,
    ) -> Result<Source> {
        let mut query = Query { stage: (!context.ui.is_json()).then_some(0), ..query };
        let mut first: Option<Facts> = None;
        let (opened, mut cluster) = Box::pin(self.open_first(query, context)).await?;
        let mut opened = Some(opened);
        loop {
            let point = &self.source_flags.point;
            let mut source = match opened.take() {
                Some(source) => source,
                None => self.source_flags.open_history(point, query, context).await?,
            };
            query.stage = query.stage.map(|stage| stage + 1);
            if let Some(namespace) = query.namespace
                && !starts_intact(&source, namespace).await?
            {
                continue;
            }
            // The store grows meanwhile, but the list starts where it was first printed.
            let facts = first.get_or_insert_with(|| source.facts.clone());
            if facts.timeline != source.facts.timeline {
                let what = "the cluster began a new timeline while its history was being read";
                return Err(BackupError::refused(what, "Run the command again."));
            }
            if let Some(cluster) = cluster.take()
                && let Some(live) = Box::pin(cluster.after(&source, query)).await
            {
                self.prepend_window(&live, listing, context).await?;
                listing.is_continued = true;
            }
            query.until = facts.revision;
            self.prepend_window(&source, listing, context).await?;
            if !listing.is_preview || listing.events.len() >= self.limit {
                source.facts = facts.clone();
                return Ok(source);
            }
        }
    }

    /// Also opens the cluster, if its last changes are to precede the store's. JSON describes only one source.
    /// The cluster has no times for `--since`, and may have only the end of a namespace's deletion.
    async fn open_first(
        &self,
        query: Query<'_>,
        context: &Context,
    ) -> Result<(Source, Option<Source>)> {
        let flags = &self.source_flags;
        let has_cluster = self.has_default_source()
            && !context.ui.is_json()
            && self.since.is_none()
            && query.namespace.is_none();
        let cluster = OptionFuture::from(has_cluster.then(|| flags.open_cluster(query, context)));
        let (source, cluster) =
            tokio::join!(flags.open_history(&flags.point, query, context), cluster);
        let cluster = cluster.flatten();
        match source {
            Err(error) if cluster.is_some() => {
                let hint = error.hint().unwrap_or_default();
                Err(error.with_hint(hint.then("\nTo list the cluster's own history, add --live.")))
            }
            source => Ok((source?, cluster)),
        }
    }

    /// Adds the changes in `source`, which precede those that are already listed.
    async fn prepend_window(
        &self,
        source: &Source,
        listing: &mut Listing,
        context: &Context,
    ) -> Result<()> {
        let Context { ui, place, .. } = context;
        let history = &source.history;
        let namespace = self.keys.namespace.namespace();
        let mut namespace_deletions = Vec::new();
        if let Some(namespace) = &namespace {
            namespace_deletions =
                deletion_ranges(&source.view, namespace, source.encryption.clone()).await?;
            let exists = !source.entries(&Selection::key(namespace.key())).await?.is_empty();
            // The advice from a newer window takes precedence.
            if listing.namespace_note.is_none() {
                listing.namespace_note =
                    self.namespace_note(namespace_deletions.last(), exists, source, place);
            }
        }

        let undo = |event: &Event| self.undo_command(event, &namespace_deletions, source, place);
        let events = if self.deletions { &history.deletions } else { &history.all };
        listing.prepend_events(events, self.limit, undo);
        listing.extend_range(history.complete_after, source.view.revision());
        listing.is_preview = source.unread_until.is_some();
        if !ui.is_json() {
            listing.print_new(ui, namespace.as_ref());
        }
        Ok(())
    }

    fn undo_command(
        &self,
        event: &Event,
        deletions: &[RangeInclusive<i64>],
        source: &Source,
        place: &Place,
    ) -> String {
        let steps = Undo::of(event, deletions, source).into_iter();
        let commands = steps.map(|undo| self.command(Call::new(["restore-keys"]), &undo, place));
        Vec::from_iter(commands).join(" && ")
    }

    /// How to bring the namespace back. `exists` is whether the namespace exists at the last listed revision, which may
    /// be long before now.
    fn namespace_note(
        &self,
        last_deletion: Option<&RangeInclusive<i64>>,
        exists: bool,
        source: &Source,
        place: &Place,
    ) -> Option<String> {
        // A deletion that has not finished has an open-ended range.
        let is_terminating = last_deletion.is_some_and(|range| *range.end() == i64::MAX);
        let (revision, text) = if exists && !is_terminating {
            if self.source_flags.point.live {
                return Some("The namespace exists now.".to_owned());
            }
            let text = "The namespace exists in the newest state that was read. If it was deleted later, try --live first. To restore that state";
            (source.view.revision() + 1, text.to_owned())
        } else {
            let revision = *last_deletion?.start();
            let at =
                source.times.get(&revision).and_then(|ms| Timestamp::from_millisecond(*ms).ok());
            let at = at.map(|at| format!(", {}", print::time(at))).unwrap_or_default();
            let wait =
                is_terminating.then_some(" It was still terminating: wait until it is gone.");
            let wait = wait.unwrap_or_default();
            let request = format!("The namespace's deletion was requested at revision {revision}");
            (revision, format!("{request}{at}.{wait} To bring it back"))
        };
        let undo = Undo::all_before(revision, source);
        let restore = self.command(Call::new(["restore-keys"]), &undo, place);
        let export = self.command(Call::new(["backup", "export"]).with(Flag::Reveal), &undo, place);
        let apply = place.kubectl("apply --server-side -f -");
        let encryption = match self.source_flags.encryption_config {
            Some(_) => "",
            None => " If values are encrypted at rest, it also needs --encryption-config FILE.",
        };
        Some(format!(
            "{text}, run one of:\n  {restore}\n  {export} | {apply}\nThe first bypasses admission and quotas. Use the second if the cluster has changed since.{encryption}"
        ))
    }

    /// Completes a command so that it reads the keys and the state of `undo`.
    fn command(&self, start: Call, undo: &Undo, place: &Place) -> String {
        let call = undo.point.add_to(self.keys.namespace.add_to(undo.keys.add_to(start)));
        let config = self.source_flags.encryption_config.as_deref().map(absolute);
        call.with_each(Flag::EncryptionConfig, config).with_cluster_and_store().line(place)
    }
}

fn unread_before(time: Timestamp, error: BackupError) -> BackupError {
    let hint = error.hint().unwrap_or_default();
    error.with_hint(hint.then(format!("\nTo list only the later changes, add --since {time}")))
}

fn time(event: &Event) -> Option<Timestamp> {
    Timestamp::from_millisecond(event.seen?.at_ms).ok()
}

fn event_line(event: &Event, namespace: Option<&Namespace>) -> String {
    let time = time(event).map_or_else(|| "unknown".to_owned(), print::time);
    let revisions = match (event.first_revision, event.last_revision) {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}-{last}"),
    };
    format!("{time:<20}  {revisions:<15}  {}", describe(event, namespace))
}

/// The change and its keys.
pub fn describe(event: &Event, namespace: Option<&Namespace>) -> String {
    let scope = namespace.map_or(String::new(), |scope| format!(" of namespace {}", scope.name()));
    let (key, size) = (printable(&event.key), print::bytes(event.size));
    match (event.kind, event.keys) {
        (ChangeKind::Created, _) => format!("created  {key}  ({size})"),
        (ChangeKind::Changed, _) => format!("changed  {key}  ({size})"),
        (ChangeKind::Deleted, 1) => format!("deleted  {key}"),
        (ChangeKind::Deleted, keys) => format!("deleted  {key}*  ({keys} keys{scope})"),
    }
}

fn event_json(event: &Event, undo: String) -> Value {
    let fields = json!({
        "change": event.kind,
        "keys": event.keys,
        "first_revision": event.first_revision,
        "last_revision": event.last_revision,
        "time": time(event),
        "size_bytes": event.size,
        "undo": undo,
    });
    with_key(&event.key, fields)
}

/// Which revisions the list does not cover, and how to see them.
fn notes(listing: &Listing, source: &Source) -> Vec<String> {
    let mut notes = Vec::from_iter(listing.namespace_note.clone());
    if listing.is_preview {
        notes.push("Older changes were not read. Raise --limit to see them.".to_owned());
    } else if let omitted @ 1.. = listing.omitted {
        notes.push(format!("{omitted} older events are not shown. Raise --limit to see them."));
    }
    let (after, is_store) = (listing.starts_after, source.facts.backup.is_some());
    if after > 1 && !listing.is_preview {
        notes.push(match is_store {
            true => format!("Changes up to revision {after} are not shown. If the timeline has older backups and deltas, an earlier --since reads them."),
            false => format!("Changes up to revision {after} are not shown, because they have been compacted."),
        });
    }
    if !listing.gaps.is_empty() {
        let gaps = listing.gaps.iter().rev().map(|(from, to)| format!("{from}-{to}"));
        let gaps = Vec::from_iter(gaps).join(", ");
        notes.push(format!("Revisions {gaps} are not shown, because they were not recorded."));
    }
    if listing.events.iter().any(|(event, _)| event.seen.is_none()) {
        notes.push("etcd stores no times. They are known only for changes that the agent recorded in deltas.".into());
    }
    if let Some(previous) = &source.previous_timeline {
        notes.push(format!(
            "Earlier changes are in another timeline: add --cluster-id {previous}. Changes between the two timelines were not recorded. `diff` with that flag shows what has been deleted since that timeline's last revision."
        ));
    }
    let late =
        listing.events.iter().filter(|(event, _)| event.seen.is_some_and(|seen| seen.is_late));
    if let Some(last) = late.map(|(event, _)| event.first_revision).max() {
        notes.push(format!(
            "Some changes up to revision {last} happened before the agent connected, and are dated too late."
        ));
    }
    let is_live = !is_store && source.facts.path.is_none();
    let later = match (is_live, listing.is_continued) {
        (true, _) => "",
        (false, true) => " Later changes are from the live cluster.",
        (false, false) => " For later changes, try --live.",
    };
    let state = if listing.is_continued { "in the store" } else { "that was read" };
    notes.push(format!("The newest state {state} is {}.{later}", source.facts));
    notes
}

//! Lists the changes to the selected keys, with deletions that belong together grouped into one
//! event.
//!
//! Changes are folded as they are read, so only the listed events take memory.
//!
//! Every event can be undone from the state just before its first revision. A group therefore ends before it would
//! delete a key that was written after the group began.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use quorate_proto::mvccpb::KeyValue;

use crate::{Change, ChangeKind, Progress, Result, Selection, View};

/// Deletions belong together if they are at most this far apart.
const GROUP_GAP_MS: i64 = 2000;
/// The maximum gap in revisions, used when the times are unknown.
const GROUP_GAP_REVISIONS: i64 = 10;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Only changes after this revision are listed.
    pub after: i64,
    /// The last revision to list.
    pub until: i64,
    /// Recorded changes before this Unix time in milliseconds are not listed.
    pub since_ms: Option<i64>,
    /// How many of the newest events are kept.
    pub limit: usize,
    /// If false, only the deletions of one revision form a group.
    pub groups_revisions: bool,
}

/// When the agent saw a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Unix time.
    pub at_ms: i64,
    /// The change happened earlier, while no agent was watching.
    pub is_late: bool,
}

/// A write to one key, or a group of deletions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: ChangeKind,
    /// For several keys, their longest common prefix.
    pub key: Bytes,
    /// The key that changed first.
    pub first_key: Bytes,
    /// The number of keys that the event covers.
    pub keys: u64,
    pub first_revision: i64,
    pub last_revision: i64,
    /// Of the first revision. Only recorded changes have a time.
    pub seen: Option<Seen>,
    /// The length of the new value.
    pub size: u64,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    pub all: Newest,
    /// Kept apart, so that frequent writes cannot push them off the list.
    pub deletions: Newest,
    /// Of existing keys. Kept apart too, because a restore creates many keys.
    pub overwrites: Newest,
    /// Nothing is known about changes up to and including this revision.
    pub complete_after: i64,
}

/// The newest events, up to [`Options::limit`].
#[derive(Clone, Debug, Default)]
pub struct Newest {
    /// By last revision, then by order of arrival.
    events: BTreeMap<(i64, u64), Event>,
    /// Includes the events that the limit has dropped.
    n_added: u64,
}

impl Newest {
    /// Oldest first.
    pub fn events(&self) -> impl ExactSizeIterator<Item = &Event> {
        self.events.values()
    }

    /// The number of older events that the limit left out.
    pub fn omitted(&self) -> u64 {
        self.n_added - self.events.len() as u64
    }

    fn add(&mut self, event: Event, limit: usize) {
        self.n_added += 1;
        self.events.insert((event.last_revision, self.n_added), event);
        if self.events.len() > limit {
            self.events.pop_first();
        }
    }
}

/// Builds a [`History`] from a view, and from the recorded changes that follow it.
pub struct Reader {
    options: Options,
    history: History,
    current_revision: i64,
    current_time_ms: Option<i64>,
    /// The open group: deletions from earlier revisions, which later deletions may still join.
    group: Option<Event>,
    /// The time of its last revision.
    group_time_ms: Option<i64>,
    written_since_group: HashSet<Bytes>,
    /// The time of the last change that is not listed, while a later deletion might form a group with it.
    unlisted_ms: Option<i64>,
    /// The deletions and the writes of the current revision, which joins a group as a whole or not at all.
    deletions: Option<Event>,
    writes: Vec<Bytes>,
}

impl Reader {
    /// Reads the changes up to the view's revision.
    pub async fn start(
        view: &View,
        selection: &Selection,
        options: Options,
        progress: &Progress,
    ) -> Result<Self> {
        let add = |reader: &mut Self, change: Change<'_>| reader.add(change, None);
        let (mut reader, complete_after) =
            view.fold_changes(selection, options.after, progress, Self::new(options), add).await?;
        reader.history.complete_after = complete_after;
        Ok(reader)
    }

    /// For recorded changes whose predecessors, up to `unread_ms`, are not read. It lists only the events that a reader
    /// of the whole history lists too, and [`History::complete_after`] says where they start.
    pub fn after_unread(options: Options, unread_ms: i64) -> Self {
        Self { unlisted_ms: Some(unread_ms), ..Self::new(options) }
    }

    fn new(options: Options) -> Self {
        Self {
            options,
            history: History { complete_after: options.after, ..History::default() },
            current_revision: 0,
            current_time_ms: None,
            group: None,
            group_time_ms: None,
            written_since_group: HashSet::new(),
            unlisted_ms: None,
            deletions: None,
            writes: Vec::new(),
        }
    }

    /// Adds the `KeyValue` of a recorded event for a selected key. Events must be in order, and later than the view.
    pub fn push(&mut self, kv: &KeyValue, seen: Seen) {
        if self.options.since_ms.is_some_and(|since| seen.at_ms < since) {
            *self = Self::new(Options {
                after: self.options.after.max(kv.mod_revision),
                ..self.options
            });
            return;
        }
        // Later changes are listed even if a clock has jumped back.
        self.options.since_ms = None;
        let change = Change::of(kv, kv.mod_revision);
        // A backup has no times, so its last deletion forms a group by revision.
        let is_far = change.revision - self.options.after > GROUP_GAP_REVISIONS;
        self.unlisted_ms.take_if(|last| is_far && seen.at_ms - *last > GROUP_GAP_MS);
        let Some(last) = &mut self.unlisted_ms else { return self.add(change, Some(seen)) };
        if change.kind == ChangeKind::Deleted {
            *last = seen.at_ms;
        }
        self.history.complete_after = self.history.complete_after.max(change.revision);
    }

    pub fn finish(mut self) -> History {
        self.end_revision();
        self.end_group();
        self.history
    }

    fn add(&mut self, change: Change<'_>, seen: Option<Seen>) {
        if change.revision <= self.options.after || change.revision > self.options.until {
            return;
        }
        if change.revision != self.current_revision {
            self.end_revision();
            self.current_revision = change.revision;
            self.current_time_ms = seen.map(|seen| seen.at_ms);
            if self.group.as_ref().is_some_and(|group| !self.is_near(group)) {
                self.end_group();
            }
        }
        let key = Bytes::copy_from_slice(change.key);
        let event = Event {
            kind: change.kind,
            first_key: key.clone(),
            key,
            keys: 1,
            first_revision: change.revision,
            last_revision: change.revision,
            seen,
            size: change.value.len() as u64,
        };
        if change.kind != ChangeKind::Deleted {
            self.writes.push(event.key.clone());
            if change.kind == ChangeKind::Changed {
                self.history.overwrites.add(event.clone(), self.options.limit);
            }
            self.history.all.add(event, self.options.limit);
            return;
        }
        if self.written_since_group.contains(change.key) {
            self.end_group();
        }
        merge(&mut self.deletions, event);
    }

    /// Whether the current revision follows the open group closely.
    fn is_near(&self, group: &Event) -> bool {
        self.options.groups_revisions
            && match self.group_time_ms.zip(self.current_time_ms) {
                Some((earlier, now)) => now - earlier <= GROUP_GAP_MS,
                None => self.current_revision - group.last_revision <= GROUP_GAP_REVISIONS,
            }
    }

    fn end_revision(&mut self) {
        if let Some(deletions) = self.deletions.take() {
            merge(&mut self.group, deletions);
            self.group_time_ms = self.current_time_ms;
        }
        let writes = std::mem::take(&mut self.writes);
        if self.group.is_some() {
            self.written_since_group.extend(writes);
        }
    }

    fn end_group(&mut self) {
        self.written_since_group.clear();
        if let Some(group) = self.group.take() {
            self.history.deletions.add(group.clone(), self.options.limit);
            self.history.all.add(group, self.options.limit);
        }
    }
}

fn merge(group: &mut Option<Event>, later: Event) {
    let Some(group) = group else { return *group = Some(later) };
    group.key.truncate(group.key.iter().zip(&later.key).take_while(|(a, b)| a == b).count());
    group.keys += later.keys;
    group.last_revision = later.last_revision;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes changes such as `5-a` (deleted at revision 5) or `6+b`, and returns the deletion events.
    fn groups(changes: &str, times: &[(i64, i64)]) -> Vec<(i64, i64, u64)> {
        let times = BTreeMap::from_iter(times.iter().copied());
        let options =
            Options { after: 0, until: i64::MAX, since_ms: None, limit: 9, groups_revisions: true };
        let mut reader = Reader::new(options);
        for change in changes.split(' ') {
            let (revision, key) = change.split_once(['+', '-']).expect("a change");
            let kind = if change.contains('-') { ChangeKind::Deleted } else { ChangeKind::Changed };
            let revision = revision.parse().expect("a revision");
            let seen = times.get(&revision).map(|at_ms| Seen { at_ms: *at_ms, is_late: false });
            reader.add(Change { key: key.as_bytes(), revision, kind, value: b"" }, seen);
        }
        let history = reader.finish();
        let events = history.deletions.events();
        events.map(|event| (event.first_revision, event.last_revision, event.keys)).collect()
    }

    #[test]
    fn close_deletions_are_grouped_across_other_writes() {
        assert_eq!(groups("2-a 2-b 3+x 4-c 50-d", &[]), [(2, 4, 3), (50, 50, 1)]);
        assert_eq!(
            groups("2-a 3-b 90-c", &[(2, 0), (3, 9000), (90, 9500)]),
            [(2, 2, 1), (3, 90, 2)]
        );
    }

    #[test]
    fn a_group_that_may_have_begun_in_unread_changes_is_not_listed() {
        let options =
            Options { after: 1, until: i64::MAX, since_ms: None, limit: 9, groups_revisions: true };
        let mut reader = Reader::after_unread(options, 0);
        for (mod_revision, at_ms) in
            [(2, 1500), (3, 9000), (20, 10_000), (21, 13_000), (22, 14_000)]
        {
            let deletion = KeyValue { key: "a".into(), mod_revision, ..KeyValue::default() };
            reader.push(&deletion, Seen { at_ms, is_late: false });
        }
        let history = reader.finish();
        let listed = history.all.events().map(|event| (event.first_revision, event.keys));
        assert_eq!((history.complete_after, Vec::from_iter(listed)), (20, vec![(21, 2)]));
    }

    #[test]
    fn a_group_never_spans_a_write_to_one_of_its_keys() {
        assert_eq!(groups("2-a 3+c 4-b 4-c", &[]), [(2, 2, 1), (4, 4, 2)]);
        assert_eq!(groups("2+b 2-a 3-b", &[]), [(2, 2, 1), (3, 3, 1)]);
        assert_eq!(groups("2+b 3-a 4-b", &[]), [(3, 4, 2)]);
    }
}

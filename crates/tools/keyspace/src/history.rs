//! Lists the changes to the selected keys, with deletions that belong together grouped into one
//! event.
//!
//! Every event can be undone from the state just before its first revision. A group therefore ends before it would
//! delete a key that was written after the group began.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use crate::{Change, ChangeKind, Progress, Result, Selection, View};

/// Deletions belong together if they are at most this far apart.
const GROUP_GAP_MS: i64 = 2000;
/// The maximum gap in revisions, used when the times are unknown.
const GROUP_GAP_REVISIONS: i64 = 10;

#[derive(Clone, Debug)]
pub struct Options {
    /// Only changes after this revision are listed.
    pub after: i64,
    /// How many of the newest events are kept.
    pub limit: usize,
    pub only_deletions: bool,
    /// If false, only the deletions of one revision form a group.
    pub groups_revisions: bool,
    /// The Unix time of each revision in milliseconds, where it is known.
    pub times: BTreeMap<i64, i64>,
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
    /// The Unix time of the first revision in milliseconds.
    pub time_ms: Option<i64>,
    /// The length of the new value.
    pub size: u64,
}

#[derive(Clone, Debug)]
pub struct History {
    /// Oldest first.
    pub events: Vec<Event>,
    /// The number of older events that the limit left out.
    pub omitted: u64,
    /// Nothing is known about changes up to and including this revision.
    pub complete_after: i64,
}

/// The history up to the view's revision. A live view needs read access to all keys.
pub async fn read(
    view: &View,
    selection: &Selection,
    options: Options,
    progress: &Progress,
) -> Result<History> {
    let (after, builder) = (options.after, Builder::new(options));
    let (builder, complete_after) =
        view.fold_changes(selection, after, progress, builder, Builder::push).await?;
    Ok(builder.finish(complete_after))
}

struct Builder {
    options: Options,
    /// By last revision, then by order of arrival.
    events: BTreeMap<(i64, u64), Event>,
    /// Includes the events that the limit has dropped.
    n_emitted: u64,
    current_revision: i64,
    /// The open group: deletions from earlier revisions, which later deletions may still join.
    group: Option<Event>,
    written_since_group: HashSet<Bytes>,
    /// The deletions and the writes of the current revision, which joins a group as a whole or not at all.
    deletions: Option<Event>,
    writes: Vec<Bytes>,
}

impl Builder {
    fn new(options: Options) -> Self {
        let (events, written_since_group, writes) = Default::default();
        Self {
            options,
            events,
            n_emitted: 0,
            current_revision: 0,
            group: None,
            written_since_group,
            deletions: None,
            writes,
        }
    }

    fn push(&mut self, change: Change<'_>) {
        if change.revision != self.current_revision {
            self.end_revision();
            self.current_revision = change.revision;
            if self.group.as_ref().is_some_and(|group| !self.is_near(group.last_revision)) {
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
            time_ms: self.options.times.get(&change.revision).copied(),
            size: change.value.len() as u64,
        };
        if change.kind != ChangeKind::Deleted {
            self.writes.push(event.key.clone());
            if !self.options.only_deletions {
                self.emit(event);
            }
            return;
        }
        if self.written_since_group.contains(change.key) {
            self.end_group();
        }
        merge(&mut self.deletions, event);
    }

    /// Whether the current revision follows `earlier` closely.
    fn is_near(&self, earlier: i64) -> bool {
        let times = &self.options.times;
        self.options.groups_revisions
            && match times.get(&earlier).zip(times.get(&self.current_revision)) {
                Some((earlier, now)) => now - earlier <= GROUP_GAP_MS,
                None => self.current_revision - earlier <= GROUP_GAP_REVISIONS,
            }
    }

    fn end_revision(&mut self) {
        if let Some(deletions) = self.deletions.take() {
            merge(&mut self.group, deletions);
        }
        let writes = std::mem::take(&mut self.writes);
        if self.group.is_some() {
            self.written_since_group.extend(writes);
        }
    }

    fn end_group(&mut self) {
        self.written_since_group.clear();
        if let Some(group) = self.group.take() {
            self.emit(group);
        }
    }

    fn emit(&mut self, event: Event) {
        self.n_emitted += 1;
        self.events.insert((event.last_revision, self.n_emitted), event);
        if self.events.len() > self.options.limit {
            self.events.pop_first();
        }
    }

    fn finish(mut self, complete_after: i64) -> History {
        self.end_revision();
        self.end_group();
        let omitted = self.n_emitted - self.events.len() as u64;
        History { events: self.events.into_values().collect(), omitted, complete_after }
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
        let times = times.iter().copied().collect();
        let mut builder = Builder::new(Options {
            after: 0,
            limit: 9,
            only_deletions: true,
            groups_revisions: true,
            times,
        });
        for change in changes.split(' ') {
            let (revision, key) = change.split_once(['+', '-']).expect("a change");
            let kind = if change.contains('-') { ChangeKind::Deleted } else { ChangeKind::Changed };
            let revision = revision.parse().expect("a revision");
            builder.push(Change { key: key.as_bytes(), revision, kind, value: b"" });
        }
        let events = builder.finish(0).events.into_iter();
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
    fn a_group_never_spans_a_write_to_one_of_its_keys() {
        assert_eq!(groups("2-a 3+c 4-b 4-c", &[]), [(2, 2, 1), (4, 4, 2)]);
        assert_eq!(groups("2+b 2-a 3-b", &[]), [(2, 2, 1), (3, 3, 1)]);
        assert_eq!(groups("2+b 3-a 4-b", &[]), [(3, 4, 2)]);
    }
}

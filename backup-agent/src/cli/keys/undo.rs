//! What `restore-keys` must do to undo a change. `history` prints it as a command, and `restore-keys` offers it in a list.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use bytes::Bytes;
use jiff::Timestamp;
use quorate_advice::{Call, Flag};
use quorate_backup::catalogue::BackupSelector;
use quorate_keyspace::history::Event;
use quorate_keyspace::{ChangeKind, with_key_argument};

use super::source::{Point, Source};

#[derive(Clone, Debug, PartialEq)]
pub struct Undo {
    pub keys: Keys,
    /// The state to restore them from.
    pub point: Point,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Keys {
    /// All that the operator has selected.
    Selected,
    One(Bytes, ChangeKind),
    /// Those with this prefix that were deleted after the point, up to this revision.
    DeletedUntil(Bytes, i64),
}

impl Undo {
    /// Returns the event's keys, and no others, to their state before the event. `deletions` holds the revisions of each
    /// deletion of the namespace. An event in such a range is undone with the whole deletion.
    pub fn of(event: &Event, deletions: &[RangeInclusive<i64>], source: &Source) -> Vec<Self> {
        let until = |last: i64| Self {
            keys: match event.keys {
                1 => Keys::One(event.key.clone(), event.kind),
                _ => Keys::DeletedUntil(event.key.clone(), last),
            },
            point: source.point_before(event.first_revision),
        };
        let Some(deletion) = deletions.iter().find(|range| range.contains(&event.last_revision))
        else {
            return vec![until(event.last_revision)];
        };
        let request = *deletion.start();
        let mut steps = vec![Self::all_before(request, source)];
        // The event may also group keys that were deleted before the request. The state just before it lacks them.
        steps.extend((event.first_revision < request).then(|| until(request - 1)));
        steps
    }

    pub fn all_before(revision: i64, source: &Source) -> Self {
        Self { keys: Keys::Selected, point: source.point_before(revision) }
    }
}

impl Keys {
    pub fn add_to(&self, call: Call) -> Call {
        match self {
            Self::Selected => call,
            Self::One(key, kind) => with_key_argument(call, key)
                .with(Flag::Exact)
                .with_if(*kind == ChangeKind::Created, Flag::DeleteExtra)
                .with_if(*kind == ChangeKind::Changed, Flag::Overwrite),
            Self::DeletedUntil(prefix, last) => {
                with_key_argument(call, prefix).with_value(Flag::DeletedUntil, last)
            }
        }
    }
}

impl Source {
    /// Selects this source's state just before `revision`.
    pub fn point_before(&self, revision: i64) -> Point {
        let before = revision - 1;
        let point = Point { revision: Some(before), ..Point::default() };
        // The deltas start after the base backup's revision. To read that revision or an earlier one, the point must
        // name the backup. It must also name an imported backup, because `--revision` alone never selects one.
        let is_in_base = self.base.is_some_and(|(base, _)| before <= base);
        match (&self.facts.backup, &self.facts.timeline) {
            _ if self.opened.path().is_some() => {
                Point { revision: Some(before), ..self.opened.clone() }
            }
            (Some(backup), _) if is_in_base => {
                Point { from_backup: Some(BackupSelector::Id(backup.clone())), ..point }
            }
            (_, Some(timeline)) => Point { cluster_id: Some(timeline.clone()), ..point },
            _ => Point { live: true, ..point },
        }
    }
}

impl Point {
    /// Adds the flags of a point from [`Source::point_before`].
    pub fn add_to(&self, call: Call) -> Call {
        call.with_each(Flag::Revision, self.revision)
            .with_each(Flag::FromFile, self.from_file.as_deref().map(absolute))
            .with_each(Flag::FromDataDir, self.from_data_dir.as_deref().map(absolute))
            .with_each(Flag::FromBackup, &self.from_backup)
            .with_each(Flag::ClusterId, &self.cluster_id)
            .with_if(self.live, Flag::Live)
    }
}

pub fn absolute(path: &std::path::Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).to_string_lossy().into_owned()
}

/// Like a backup ID, the name has a random part, because two restores can start at the same time.
pub fn undo_file_name(now: Timestamp) -> PathBuf {
    let time = now.strftime("%Y%m%dT%H%M%SZ");
    format!("restore-keys-{time}-{:08x}.undo", rand::random::<u32>()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simultaneous_restores_have_different_undo_files() {
        let [first, second] = [Timestamp::UNIX_EPOCH; 2].map(undo_file_name);
        assert_ne!(first, second);
        assert!(first.to_string_lossy().starts_with("restore-keys-19700101T000000Z-"), "{first:?}");
    }
}

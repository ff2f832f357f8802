//! What can be restored now: everything since the last object that is archived, or that the given keys cannot decrypt.
//!
//! A restore picks its objects by revision and time, not by whether it can read them. Older points may work too, but
//! cannot be promised.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorate_observe::agent_json::Stored;
use serde::Serialize;

use crate::catalogue::Catalogue;
use crate::format::checkpoint::{Checkpoint, Gap};
use crate::format::delta::DeltaName;
use crate::format::encryption::{Keys, key_id};
use crate::format::manifest::Manifest;
use crate::resolve::{Window, restorable_revision, windows_of};

#[derive(Debug, Default, Serialize)]
pub struct Offer {
    /// The newest range of revisions without a gap.
    pub restorable: Option<Window>,
    /// The part of `restorable` in which a restore by time finds the changes. `None` if that is not known.
    pub any_time: Option<Period>,
    /// The oldest backup since the last known break.
    pub oldest_backup_at: Option<Timestamp>,
    /// The keys that the offered objects are encrypted to, newest first.
    pub keys: Vec<NeededKey>,
    /// The number of archived backups and deltas, by storage class.
    pub archived: BTreeMap<String, usize>,
    /// Whether a missing private key, rather than an archive, limits the offer.
    pub lacks_key: bool,
}

#[derive(Debug, Serialize)]
pub struct Period {
    pub since: Timestamp,
    pub until: Timestamp,
    /// Oldest first.
    pub gaps: Vec<Gap>,
}

#[derive(Debug, Serialize)]
pub struct NeededKey {
    /// Public keys. The private key of any one is enough. Empty if the store does not tell.
    pub recipients: Vec<String>,
    /// The time of the last object that needs it.
    pub until: Timestamp,
}

/// Tells which objects can be read.
struct Access<'a> {
    catalogue: &'a Catalogue,
    /// The public keys of the private keys that were given. Without any, every key is assumed to be available.
    identities: Vec<String>,
    /// The sets of recipients that are known, by key ID.
    recipients: BTreeMap<String, Vec<String>>,
}

impl Offer {
    /// `recorded` is the revision that the recorder has confirmed.
    pub fn of(catalogue: &Catalogue, timeline: &str, keys: &Keys, recorded: Option<i64>) -> Self {
        let (access, mut offer) = (Access::new(catalogue, keys), Self::default());
        let mut is_limited = false;
        for name in catalogue.unbroken_timelines(timeline) {
            let snapshots =
                catalogue.valid_backups(Some(name)).map(|backup| &backup.snapshot.object);
            for object in snapshots.chain(catalogue.deltas_of(name).map(|delta| &delta.object)) {
                if let Some(class) = catalogue.archive_class(object) {
                    *offer.archived.entry(class.to_owned()).or_default() += 1;
                }
            }
            if !is_limited {
                is_limited = offer.add(&access, name, (name == timeline).then_some(recorded));
            }
        }
        offer.keys.sort_by_key(|key| std::cmp::Reverse(key.until));
        let newest = catalogue.checkpoint(timeline).zip(offer.restorable.as_ref());
        offer.any_time = newest.and_then(|(checkpoint, window)| dated_period(checkpoint, window));
        offer
    }

    /// The newest state of `timeline`. `None` if it cannot be read, or is not known to have been complete at any time.
    pub fn stored(&self, catalogue: &Catalogue, timeline: &str) -> Option<Stored> {
        self.restorable.as_ref()?;
        let revision = restorable_revision(catalogue, timeline);
        let read = catalogue.checkpoint(timeline).and_then(|last| last.last_read(revision));
        let read_at = read.map(|read| read.at).filter(|at| !catalogue.is_in_future(*at));
        let complete_at = catalogue.confirmed_until(timeline, revision).max(read_at)?;
        Some(Stored { revision, complete_at })
    }

    /// Adds what a timeline can restore, and returns whether an unreadable object limits that. `recorded` is set for the
    /// current timeline.
    fn add(&mut self, access: &Access<'_>, timeline: &str, recorded: Option<Option<i64>>) -> bool {
        let catalogue = access.catalogue;
        let mut backups: Vec<_> = catalogue.valid_backups(Some(timeline)).collect();
        backups.sort_by_key(|backup| (backup.snapshot.revision, backup.started_at));
        let n_backups = backups.len();
        let last_unreadable = backups.iter().rposition(|backup| !access.reads_backup(backup));
        let unreadable_backup = last_unreadable.and_then(|last| backups.drain(..=last).next_back());
        let unreadable = catalogue.deltas_of(timeline).filter(|delta| !access.reads_delta(delta));
        let first = backups.first().map_or(i64::MAX, |backup| backup.snapshot.revision);
        let unreadable_delta =
            unreadable.filter(|delta| delta.last > first).max_by_key(|delta| delta.last);
        backups.retain(|backup| {
            unreadable_delta.is_none_or(|delta| delta.last <= backup.snapshot.revision)
        });
        let limit = unreadable_delta
            .map(|delta| &delta.object)
            .or(unreadable_backup.map(|backup| &backup.snapshot.object));
        self.lacks_key = limit.is_some_and(|object| catalogue.archive_class(object).is_none());

        for backup in &backups {
            self.need(backup.snapshot.recipients(), backup.captured_at());
        }
        let first = backups.first().map_or(i64::MAX, |backup| backup.snapshot.revision);
        for delta in catalogue.deltas_of(timeline).filter(|delta| delta.last > first) {
            self.need(access.recipients_of(delta), delta.until);
        }
        let is_limited = backups.len() < n_backups;
        let windows = windows_of(catalogue, timeline, backups);
        self.oldest_backup_at =
            windows.iter().map(|window| window.since).chain(self.oldest_backup_at).min();
        if let Some(recorded) = recorded {
            self.restorable = newest_window(&windows, recorded.unwrap_or(i64::MAX));
        }
        is_limited
    }

    fn need(&mut self, recipients: Option<&[String]>, until: Timestamp) {
        let Some(recipients) = recipients else { return };
        let is_same = |key: &&mut NeededKey| {
            BTreeSet::from_iter(&key.recipients) == BTreeSet::from_iter(recipients)
        };
        match self.keys.iter_mut().find(is_same) {
            Some(key) => key.until = key.until.max(until),
            None => self.keys.push(NeededKey { recipients: recipients.to_vec(), until }),
        }
    }
}

impl<'a> Access<'a> {
    fn new(catalogue: &'a Catalogue, keys: &Keys) -> Self {
        let identities = keys.identities();
        let stored: BTreeSet<_> =
            catalogue.backups.iter().filter_map(|backup| backup.snapshot.recipients()).collect();
        // After a change of key, the first deltas precede the first backup.
        let given = identities.iter().map(|key| vec![key.clone()]).chain([keys.recipients()]);
        let all = stored.into_iter().map(<[String]>::to_vec).chain(given);
        let recipients =
            all.filter_map(|recipients| Some((key_id(&recipients)?, recipients))).collect();
        Self { catalogue, identities, recipients }
    }

    /// `None` if the delta is not encrypted, or is from an older release and so has the key of its base.
    fn recipients_of(&self, delta: &DeltaName) -> Option<&[String]> {
        Some(self.recipients.get(delta.key_id()?).map_or(&[], Vec::as_slice))
    }

    fn reads_backup(&self, backup: &Manifest) -> bool {
        // An older release did not record the recipients.
        let recipients = backup.snapshot.recipients().filter(|all| !all.is_empty());
        self.reads(&backup.snapshot.object, recipients)
    }

    fn reads_delta(&self, delta: &DeltaName) -> bool {
        self.reads(&delta.object, self.recipients_of(delta))
    }

    fn reads(&self, object: &str, recipients: Option<&[String]>) -> bool {
        let has_key =
            |recipients: &[String]| recipients.iter().any(|key| self.identities.contains(key));
        self.catalogue.archive_class(object).is_none()
            && (self.identities.is_empty() || recipients.is_none_or(has_key))
    }
}

/// The newest restore window (a backup and the deltas after it), ignoring backups that are ahead of the `recorded`
/// revision and have no deltas yet. The next delta will join those backups to this window.
fn newest_window(all: &[Window], recorded: i64) -> Option<Window> {
    all.iter().rfind(|window| window.has_deltas || window.from <= recorded).or(all.last()).cloned()
}

fn dated_period(checkpoint: &Checkpoint, window: &Window) -> Option<Period> {
    let (dated, until) = (checkpoint.dated.as_ref()?, checkpoint.last_read(window.to)?.at);
    let mut since = dated.since.max(window.since);
    let mut gaps = Vec::new();
    for gap in dated.gaps.iter().filter(|gap| gap.since < until) {
        match gap.since <= since {
            true => since = since.max(gap.until),
            false => gaps.push(*gap),
        }
    }
    (since <= until).then_some(Period { since, until, gaps })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_ahead_of_the_recorder_does_not_hide_the_history() {
        let (since, until) = (Timestamp::UNIX_EPOCH, Timestamp::UNIX_EPOCH);
        let all = [(1, 10), (15, 15)].map(|(from, to)| Window {
            cluster_id: String::new(),
            from,
            to,
            since,
            until,
            has_deltas: from < to,
        });
        let start = |recorded| newest_window(&all, recorded).map(|window| window.from);
        assert_eq!([10, 15].map(start), [Some(1), Some(15)]);
    }
}

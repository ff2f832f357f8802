//! Objects to a restore of `latest` that would bring back a key loss, and finds the state before that loss.

use quorate_proto::mvccpb::Event;
use quorate_proto::mvccpb::event::EventType;

use super::materialize::{Materialized, Request};
use super::resolver::{Target, resolve};
use crate::catalogue::{Catalogue, read_deltas};
use crate::error::{BackupError, Result};
use crate::format::delta::{Delta, by_revision, revision};
use crate::format::manifest::Manifest;
use crate::format::timeline_name::selector;
use crate::timeline::has_lost_most_keys;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeyCount {
    revision: i64,
    n_keys: u64,
}

/// Follows the number of keys through the recorded changes, up to the loss.
struct Search {
    /// The unleased keys of the backup that the search starts from.
    n_permanent: u64,
    current: KeyCount,
    before_loss: KeyCount,
}

impl Search {
    fn new(backup: &Manifest) -> Self {
        let snapshot = &backup.snapshot;
        let current = KeyCount { revision: snapshot.revision, n_keys: snapshot.total_keys };
        Self { n_permanent: permanent_keys(backup), current, before_loss: current }
    }

    fn is_done(&self) -> bool {
        has_lost_most_keys(self.n_permanent, self.current.n_keys)
    }

    /// Takes the events of one revision.
    fn feed(&mut self, events: &[Event]) {
        let previous = self.current;
        // Deltas overlap the backup, and each other.
        if self.is_done() || events.first().map(revision) != Some(previous.revision + 1) {
            return;
        }
        let change = |event: &Event| match event.r#type() {
            EventType::Put => i64::from(event.kv.as_ref().is_some_and(|kv| kv.version == 1)),
            EventType::Delete => -1,
        };
        let n_keys = previous.n_keys.saturating_add_signed(events.iter().map(change).sum());
        self.current = KeyCount { revision: previous.revision + 1, n_keys };
        // A gradual loss has no certain start, so the state with the most keys stands for it. If one request deletes
        // most keys of a state that is nearly as full, the loss starts there.
        let fullest = self.before_loss.n_keys;
        if n_keys >= fullest {
            self.before_loss = self.current;
        } else if self.is_done() && previous.n_keys * 10 >= fullest * 9 {
            self.before_loss = previous;
        }
    }

    async fn read(
        &mut self,
        request: &Request<'_>,
        catalogue: &Catalogue,
        backup: &Manifest,
    ) -> Result<()> {
        let target = Target::RevisionFrom(backup.id.clone(), catalogue.recorded_until(backup));
        let plan = resolve(catalogue, None, &target)?;
        let mut deltas = read_deltas(request.store, &plan.deltas);
        while !self.is_done()
            && let Some((name, parts)) = deltas.next().await
        {
            for part in parts? {
                for batch in Delta::decode(name, &part, request.keys)?.batches {
                    by_revision(&batch.events).for_each(|events| self.feed(events));
                }
            }
        }
        Ok(())
    }
}

/// Leased keys are meant to disappear.
fn permanent_keys(backup: &Manifest) -> u64 {
    backup.permanent_keys().unwrap_or(backup.snapshot.total_keys)
}

/// The last backup before a loss that a state on `base` with `n_keys` has not recovered from. The loss may be only in the deltas.
fn backup_before_loss<'a>(
    catalogue: &'a Catalogue,
    base: &'a Manifest,
    n_keys: u64,
) -> Option<&'a Manifest> {
    // After a loss that ended a timeline, the operator has already had to name one.
    let loss = catalogue.key_loss(&base.cluster_id).filter(|loss| !loss.ended_timeline);
    let pinned = loss.and_then(|mut loss| loss.pinned.pop());
    let pinned = catalogue.backups.iter().find(|backup| {
        Some(&backup.id) == pinned.as_ref() && backup.captured_at() <= base.captured_at()
    });
    let n_added = n_keys.saturating_sub(base.snapshot.total_keys);
    let n_permanent_max = n_keys.min(permanent_keys(base) + n_added);
    let mut candidates = pinned.into_iter().chain([base]);
    candidates.find(|backup| has_lost_most_keys(permanent_keys(backup), n_permanent_max))
}

/// `None` unless `state` lacks most of the keys that the cluster had before an unacknowledged loss.
pub(super) async fn objection(
    request: &Request<'_>,
    catalogue: &Catalogue,
    state: &Materialized,
) -> Option<BackupError> {
    let newest = KeyCount { revision: state.content.revision, n_keys: state.content.total_keys };
    objection_to(request, catalogue, &state.base, newest).await
}

/// The same check for a plan. It reads the deltas of `latest`, but not its backup.
///
/// # Errors
/// The objection, or a failure of the store.
pub async fn reject_key_loss(request: &Request<'_>, catalogue: &Catalogue) -> Result<()> {
    let base = resolve(catalogue, request.scope, &Target::LatestRecorded)?.base;
    let mut count = Search { n_permanent: 0, ..Search::new(&base) };
    match count.read(request, catalogue, &base).await {
        Ok(()) => objection_to(request, catalogue, &base, count.current).await.map_or(Ok(()), Err),
        Err(error @ BackupError::Store { .. }) => Err(error),
        // Damage or a missing key stops the restore too, which reports it.
        Err(_) => Ok(()),
    }
}

async fn objection_to(
    request: &Request<'_>,
    catalogue: &Catalogue,
    base: &Manifest,
    newest: KeyCount,
) -> Option<BackupError> {
    let backup = backup_before_loss(catalogue, base, newest.n_keys)?;
    let mut search = Search::new(backup);
    if let Err(error) = search.read(request, catalogue, backup).await {
        tracing::info!(%error, "cannot read all changes before the key loss");
    }
    let KeyCount { revision, n_keys } = search.before_loss;
    let scope = if backup.cluster_id == base.cluster_id {
        String::new()
    } else {
        format!("--cluster-id {} ", selector(&backup.cluster_id))
    };
    let id = &backup.id;
    Some(BackupError::refused(
        format!(
            "the cluster lost most of its keys after backup {id}, and the newest state has only {}",
            newest.n_keys
        ),
        format!(
            "For the state before the loss, with {n_keys} keys, add {scope}--revision {revision}. \
             To use the newest state anyway, add --revision {}.",
            newest.revision
        ),
    ))
}

#[cfg(test)]
mod tests {
    use quorate_proto::mvccpb::KeyValue;

    use super::*;

    /// Each change is one revision after revision 1, which has 100 keys. It creates or deletes so many keys.
    fn before_loss(changes: &[i64]) -> (i64, u64) {
        let current = KeyCount { revision: 1, n_keys: 100 };
        let mut search = Search { n_permanent: 100, current, before_loss: current };
        for (mod_revision, change) in (2..).zip(changes) {
            let kind = if *change < 0 { EventType::Delete } else { EventType::Put };
            let kv = Some(KeyValue { mod_revision, version: 1, ..KeyValue::default() });
            let event = Event { r#type: kind.into(), kv, ..Event::default() };
            search.feed(&vec![event; change.unsigned_abs() as usize]);
        }
        (search.before_loss.revision, search.before_loss.n_keys)
    }

    #[test]
    fn the_state_before_a_loss_is_the_last_full_one() {
        assert_eq!(before_loss(&[5, -2, 1, -104, 200]), (4, 104), "one request");
        assert_eq!(before_loss(&[5, -20, 1, -20, -20, -20]), (2, 105), "a gradual loss");
        assert_eq!(before_loss(&[-100]), (1, 100));
    }
}

//! Plans the reversal of a restore. Only keys that the restore wrote, and that nobody has changed since, are reverted.
//!
//! Also finds *unverifiable creations*: keys that an undo or resume would create, but whose history has been compacted.
//! Another client may have deleted them on purpose, and nothing would show it.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use quorate_client::Client;

use super::frame::{Record, Status};
use super::plan::{Leases, Values};
use super::quota::check_room;
use super::{Journal, Plan, SkipReason, Step};
use crate::stash::Stash;
use crate::{Entry, Error, LiveView, Namespace, Progress, Result, Selection};

/// Whether the step writes a Namespace object. Both protobuf and encrypted values start with `k8s`.
fn creates_namespace(record: &Record) -> bool {
    let directory = record.key.rsplit(|byte| *byte == b'/').nth(1);
    directory == Some(b"namespaces".as_slice())
        && record.after.as_ref().is_some_and(|after| after.value.starts_with(b"k8s"))
}

impl Journal {
    /// The Kubernetes namespace that this restore created, if it wrote nothing outside it. Deleting that namespace
    /// reverts the restore, and also removes what controllers have written since.
    pub fn created_namespace(&self) -> Option<String> {
        // A namespace is written after its objects.
        let last = self.len().checked_sub(1)?;
        let record = self.record(last).ok().filter(creates_namespace)?;
        let (prefix, name) = std::str::from_utf8(&record.key).ok()?.rsplit_once("/namespaces/")?;
        let namespace = Namespace::new(prefix, name);
        let is_inside = |index: usize| namespace.split(self.key(index)).is_some();
        let is_created = record.before.is_none() && matches!(self.status(last), Status::Written);
        (is_created && (0..last).all(is_inside)).then(|| name.to_owned())
    }
}

impl Plan {
    /// Plans the writes that revert the restore saved in `journal`, its undo file.
    pub async fn undo(
        journal: Journal,
        client: &Client,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        let is_sent =
            |index: &usize| matches!(journal.status(*index), Status::Written | Status::InDoubt);
        let sent: Vec<usize> = (0..journal.len()).filter(is_sent).collect();
        let selection =
            Selection::Keys(sent.iter().map(|index| journal.key(*index).clone()).collect());
        let target = LiveView::pin(client, &selection).await?;
        journal.check_cluster(&target)?;
        let mut stash = Stash::new(scratch);
        let entries = target.entries_keeping(&selection, &mut stash, progress, |_, _| true).await?;
        let (mut steps, mut indexes, mut skipped, mut unchanged) = (vec![], vec![], vec![], 0);
        let mut leases = Leases::new(client);
        let mut created = BTreeSet::new();
        for index in sent {
            let record = journal.record(index)?;
            if journal.is_rename() && record.before.is_none() {
                created.insert(journal.key(index).clone());
            }
            let position = entries.binary_search_by(|entry| entry.key.cmp(&record.key));
            let current = position.ok().map(|position| entries[position].clone());
            let wanted = record.before.as_ref().map(Entry::of);
            let is_as_restored = record.is_result(current.as_ref())
                && current
                    .as_ref()
                    .zip(journal.written_at(index))
                    .is_none_or(|(entry, at)| entry.mod_revision == at);
            let (key, lease) =
                (journal.key(index).clone(), wanted.as_ref().map_or(0, |entry| entry.lease));
            match (&wanted, &current) {
                (None, None) => unchanged += 1,
                (Some(wanted), Some(current)) if wanted.has_same_content(current) => unchanged += 1,
                (None, _) if creates_namespace(&record) => {
                    skipped.push((key, SkipReason::Namespace))
                }
                _ if !is_as_restored => skipped.push((key, SkipReason::Conflict)),
                _ if lease != 0 && !leases.is_alive(lease).await? => {
                    skipped.push((key, SkipReason::LeaseExpired));
                }
                _ => {
                    steps.push(Step { key, current, wanted });
                    indexes.push(index);
                }
            }
        }
        let is_paired = journal.is_rename();
        let values = Values::Journal(journal, indexes);
        let mut plan =
            Self { steps, skipped, unchanged, is_paired, ..Self::empty(target, values, stash) };
        plan.old_names = is_paired.then_some(Selection::Keys(created));
        plan.skip_incomplete_pairs();
        check_room(client, plan.added_bytes()).await?;
        Ok(plan)
    }

    /// Half the undo of a rename could delete the new key without restoring the old one.
    fn skip_incomplete_pairs(&mut self) {
        let Values::Journal(journal, indexes) = &mut self.values else { return };
        let planned = std::mem::take(indexes);
        for (step, index) in std::mem::take(&mut self.steps).into_iter().zip(&planned) {
            if journal.group_of(*index).all(|other| planned.binary_search(&other).is_ok()) {
                self.steps.push(step);
                indexes.push(*index);
            } else {
                self.skipped.push((step.key, SkipReason::OtherName));
            }
        }
    }

    /// Like [`Journal::unverifiable_creations`], for an undo that is about to be saved.
    pub(super) async fn unverifiable_creations(&self) -> Result<Vec<Bytes>> {
        let Values::Journal(journal, indexes) = &self.values else { return Ok(Vec::new()) };
        let steps = self.steps.iter().zip(indexes).filter(|(step, _)| step.current.is_none());
        let creations =
            steps.filter_map(|(step, index)| Some((step.key.clone(), journal.written_at(*index)?)));
        keys_if_compacted(&self.target, creations.collect()).await
    }
}

impl Journal {
    /// The keys that a resume would create, if the history since the plan has been compacted. Another client may have
    /// created and deleted them meanwhile. Fails if the journal cannot be resumed in this cluster.
    pub(super) async fn unverifiable_creations(&self, client: &Client) -> Result<Vec<Bytes>> {
        self.check_not_undone()?;
        let creations = self.creations().filter(|(step, _)| self.status(*step).is_remaining());
        let creations = Vec::from_iter(creations.map(|(step, at)| (self.key(step).clone(), at)));
        let Some((first, _)) = creations.first() else { return Ok(Vec::new()) };
        let cluster = LiveView::pin(client, &Selection::key(first.clone())).await?;
        self.check_cluster(&cluster)?;
        keys_if_compacted(&cluster, creations).await
    }
}

/// Each key comes with a revision at which it was absent. Returns all the keys if the oldest of those revisions has
/// been compacted.
async fn keys_if_compacted(cluster: &LiveView, creations: Vec<(Bytes, i64)>) -> Result<Vec<Bytes>> {
    let Some((key, revision)) = creations.iter().min_by_key(|(_, at)| *at) else {
        return Ok(Vec::new());
    };
    let mut earlier = cluster.clone();
    earlier.revision = *revision;
    match earlier.get(key).await {
        Err(Error::Compacted(_)) => Ok(creations.into_iter().map(|(key, _)| key).collect()),
        read => read.map(|_| Vec::new()),
    }
}

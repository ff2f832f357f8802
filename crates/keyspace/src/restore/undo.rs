//! Plans the reversal of a restore. Only keys that the restore wrote, and that nobody has changed since, are reverted.

use std::collections::BTreeSet;

use quorate_client::Client;

use super::frame::Status;
use super::plan::{Leases, Values};
use super::{Journal, Plan, SkipReason, Step};
use crate::{Entry, LiveView, Progress, Result, Selection};

impl Plan {
    pub async fn undo(journal: Journal, client: &Client, progress: &Progress) -> Result<Self> {
        let is_sent =
            |index: &usize| matches!(journal.status(*index), Status::Written | Status::InDoubt);
        let sent: Vec<usize> = (0..journal.len()).filter(is_sent).collect();
        // A slice of a record would keep its values in memory.
        let keys = sent.iter().map(|index| Ok(journal.record(*index)?.key.to_vec().into()));
        let selection = Selection::Keys(keys.collect::<Result<BTreeSet<_>>>()?);
        let target = LiveView::pin(client, &selection).await?;
        journal.check_cluster(&target)?;
        let entries = target.entries(&selection, progress).await?;
        let (mut steps, mut indexes, mut skipped, mut unchanged) = (vec![], vec![], vec![], 0);
        let mut leases = Leases::new(client);
        for index in sent {
            let record = journal.record(index)?;
            let position = entries.binary_search_by(|entry| entry.key.cmp(&record.key));
            let current = position.ok().map(|position| entries[position].clone());
            let wanted = record.before.as_ref().map(Entry::of);
            let is_ours = record.is_result(current.as_ref())
                && current
                    .as_ref()
                    .zip(journal.written_at(index))
                    .is_none_or(|(it, at)| it.mod_revision == at);
            let (key, lease) =
                (record.key.to_vec().into(), wanted.as_ref().map_or(0, |it| it.lease));
            match (&wanted, &current) {
                (None, None) => unchanged += 1,
                (Some(wanted), Some(current)) if wanted.has_same_content(current) => unchanged += 1,
                _ if !is_ours => skipped.push((key, SkipReason::Conflict)),
                _ if lease != 0 && !leases.is_alive(lease).await? => {
                    skipped.push((key, SkipReason::LeaseExpired));
                }
                _ => {
                    steps.push(Step { key, current, wanted });
                    indexes.push(index);
                }
            }
        }
        Ok(Self {
            steps,
            skipped,
            unchanged,
            ..Self::empty(target, Values::Journal(journal, indexes))
        })
    }
}

//! Reads the two states that a restore compares. Each is read once, and the values that a step may need are kept.

use quorate_client::Client;

use super::Options;
use crate::stash::Stash;
use crate::view::blocking;
use crate::{Entry, FileView, LiveView, Progress, Result, Selection};

pub(super) struct States {
    pub wanted: Vec<Entry>,
    pub current: Vec<Entry>,
    pub target: LiveView,
    pub stash: Stash,
}

pub(super) struct Reading<'a> {
    pub client: &'a Client,
    pub selection: &'a Selection,
    pub options: Options,
    pub stash: Stash,
    pub progress: &'a Progress,
}

impl Reading<'_> {
    pub async fn of_file(self, source: &FileView) -> Result<States> {
        let Self { client, selection, options, mut stash, progress } = self;
        let (file, selected, reporter) = (source.clone(), selection.clone(), progress.clone());
        let (wanted, mut stash) =
            blocking(move || (file.entries(&selected, Some(&mut stash), &reporter), stash)).await;
        let wanted = wanted?;
        // A key file says nothing about other keys, so an import need not read them.
        let listed = (source.is_key_file() && !options.delete_extra)
            .then(|| Selection::Keys(wanted.iter().map(|entry| entry.key.clone()).collect()));
        let selection = listed.as_ref().unwrap_or(selection);
        let target = LiveView::pin(client, selection).await?;
        let keeps = |entry: &Entry, _: &[u8]| options.may_replace() && !has_equal(&wanted, entry);
        let current = target.entries_keeping(selection, &mut stash, progress, keeps).await?;
        Ok(States { wanted, current, target, stash })
    }

    /// The present state comes first, so that only the earlier values that differ from it are kept.
    pub async fn of_history(self, source: &LiveView) -> Result<States> {
        let Self { client, selection, options, mut stash, progress } = self;
        let target = LiveView::pin(client, selection).await?;
        let is_same_cluster = source.cluster_id() == target.cluster_id();
        let unchanged_until = if is_same_cluster { source.revision() } else { 0 };
        let keeps =
            |entry: &Entry, _: &[u8]| options.may_replace() && entry.mod_revision > unchanged_until;
        let current = target.entries_keeping(selection, &mut stash, progress, keeps).await?;
        let keeps = |entry: &Entry, _: &[u8]| !has_equal(&current, entry);
        let wanted = source.entries_keeping(selection, &mut stash, progress, keeps).await?;
        Ok(States { wanted, current, target, stash })
    }
}

impl Options {
    fn may_replace(self) -> bool {
        self.overwrite || self.delete_extra
    }
}

/// `entries` are in key order.
fn has_equal(entries: &[Entry], entry: &Entry) -> bool {
    let found = entries.binary_search_by(|other| other.key.cmp(&entry.key));
    found.is_ok_and(|at| entries[at].has_same_content(entry))
}

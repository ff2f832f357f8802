//! Plans to delete, copy or rename live keys, so that these have the guards, the undo file and the undo of a restore.
//!
//! A rename is a plan of pairs: the deletion of the old key, and the creation of the new one. Both steps of a pair are
//! always in one transaction, so each value is under exactly one of its two names at every revision.

use std::collections::HashSet;
use std::path::Path;

use bytes::Bytes;
use quorate_client::Client;
use quorate_kubernetes::{Encrypted, Object};

use super::kubernetes::root_in_use;
use super::plan::Values;
use super::quota::check_room;
use super::{Plan, SkipReason, Step};
use crate::stash::Stash;
use crate::{Entry, Error, LiveView, Progress, Result, Selection, View};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transfer {
    Delete,
    Copy(NewPrefix),
    Rename(NewPrefix),
}

/// Replaces the start of each key. Keys that do not start with `from` are left alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPrefix {
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

impl NewPrefix {
    pub fn apply(&self, key: &[u8]) -> Option<Bytes> {
        Some([&self.to, key.strip_prefix(&self.from[..])?].concat().into())
    }
}

impl Plan {
    /// Plans `transfer` for the selected keys. It never overwrites a key, and new keys have the leases of the old ones.
    pub async fn transfer(
        transfer: &Transfer,
        client: &Client,
        selection: &Selection,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        let live = LiveView::pin(client, selection).await?;
        let values = Values::View(Box::new(View::Live(live.clone())));
        let mut plan = Self::empty(live.clone(), values, Stash::new(scratch));
        let (Transfer::Copy(names) | Transfer::Rename(names)) = transfer else {
            let entries =
                live.entries_keeping(selection, &mut plan.stash, progress, |_, _| true).await?;
            plan.steps = entries.into_iter().map(deletion).collect();
            return Ok(plan);
        };
        plan.is_paired = matches!(transfer, Transfer::Rename(_));
        plan.old_names = plan.is_paired.then(|| selection.clone());
        let sources = sources(&live, selection, names, &mut plan.stash, progress).await?;
        let new_keys = Selection::Keys(sources.iter().map(|(_, key)| key.clone()).collect());
        let existing = live.entries(&new_keys, progress).await?;
        for (source, key) in sources {
            match existing.binary_search_by(|entry| entry.key.cmp(&key)) {
                Ok(at) if !plan.is_paired && existing[at].has_same_content(&source) => {
                    plan.unchanged += 1;
                }
                Ok(_) => plan.skipped.push((source.key, SkipReason::NameTaken)),
                Err(_) => {
                    plan.steps.extend(plan.is_paired.then(|| deletion(source.clone())));
                    plan.steps.push(Step { key, current: None, wanted: Some(source) });
                }
            }
        }
        check_room(client, plan.added_bytes()).await?;
        Ok(plan)
    }

    /// `None` unless this is a rename or its undo.
    pub fn old_names(&self) -> Option<OldNames> {
        let selection = self.old_names.clone()?;
        let created = self.steps.iter().filter(|step| step.wanted.is_some());
        let created = created.map(|step| &step.key).filter(|key| selection.contains(key));
        let reused = created.cloned().collect();
        Some(OldNames { selection, reused })
    }
}

/// The names that a rename is meant to free.
pub struct OldNames {
    selection: Selection,
    /// New names that are in the selection too, as when `/a/` becomes `/a/b/`.
    reused: HashSet<Bytes>,
}

impl OldNames {
    /// The keys that have such a name now, including those that were created after the plan.
    pub async fn remaining(&self, client: &Client) -> Result<Vec<Bytes>> {
        let live = LiveView::pin(client, &self.selection).await?;
        let entries = live.entries(&self.selection, &Progress::default()).await?;
        let keys = entries.into_iter().map(|entry| entry.key);
        Ok(keys.filter(|key| !self.reused.contains(key)).collect())
    }
}

fn deletion(entry: Entry) -> Step {
    Step { key: entry.key.clone(), current: Some(entry), wanted: None }
}

/// The selected keys with their new names. Fails if they are Kubernetes' objects, or would end up among them.
async fn sources(
    live: &LiveView,
    selection: &Selection,
    names: &NewPrefix,
    stash: &mut Stash,
    progress: &Progress,
) -> Result<Vec<(Entry, Bytes)>> {
    let mut object = None;
    let keeps = |entry: &Entry, value: &[u8]| {
        if object.is_none() && is_kubernetes(value) {
            object = Some(entry.key.clone());
        }
        object.is_none()
    };
    let entries = live.entries_keeping(selection, stash, progress, keeps).await?;
    if let Some(key) = object {
        return Err(Error::KubernetesKey(key));
    }
    let renamed = |entry: Entry| names.apply(&entry.key).map(|key| (entry, key));
    let sources = Vec::from_iter(entries.into_iter().filter_map(renamed));
    for (_, key) in sources.first().into_iter().chain(sources.last()) {
        if root_in_use(&String::from_utf8_lossy(key), live).await?.is_some() {
            return Err(Error::KubernetesKey(key.clone()));
        }
    }
    Ok(sources)
}

/// Goes by the value, because `--etcd-prefix` can be anything. A manifest that an application stores has no UID.
fn is_kubernetes(value: &[u8]) -> bool {
    value.starts_with(b"k8s\0")
        || Encrypted::of(value).is_some()
        || Object::decode(value).is_some_and(|object| !object.uid().is_empty())
}

//! One interface to the keys of a file and of a live cluster.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::json::KeyFile;
use crate::{Change, ChangeKind, Entry, Error, FileView, LiveView, Progress, Result, Selection};

/// The keys at one revision, and the changes that led to it. Cheap to clone.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "a command holds one or two views")]
pub enum View {
    File(FileView),
    Live(LiveView),
}

impl View {
    pub fn revision(&self) -> i64 {
        match self {
            Self::File(view) => view.revision,
            Self::Live(view) => view.revision,
        }
    }

    /// See [`FileView::is_key_file`].
    pub fn is_key_file(&self) -> bool {
        self.key_file().is_some()
    }

    pub(crate) fn key_file(&self) -> Option<&KeyFile> {
        match self {
            Self::File(view) => view.key_file.as_ref(),
            Self::Live(_) => None,
        }
    }

    /// The same source at an earlier revision. Reading it fails if that revision has been compacted.
    pub fn at(&self, revision: i64) -> Result<Self> {
        if revision > self.revision() {
            return Err(Error::FutureRevision { wanted: revision, newest: self.revision() });
        }
        let mut earlier = self.clone();
        match &mut earlier {
            // To a server, revision 0 would mean the current one.
            _ if revision < 1 => return Err(Error::Compacted(revision)),
            Self::File(view) => view.revision = revision,
            Self::Live(view) => view.revision = revision,
        }
        Ok(earlier)
    }

    /// The selected keys, in order.
    pub async fn entries(&self, selection: &Selection, progress: &Progress) -> Result<Vec<Entry>> {
        match self {
            Self::File(view) => {
                let (view, selection, progress) =
                    (view.clone(), selection.clone(), progress.clone());
                blocking(move || view.entries(&selection, None, &progress)).await
            }
            Self::Live(view) => view.entries(selection, progress).await,
        }
    }

    /// Whether the source has a selected key. A cluster is read at its current revision, which no compaction has removed.
    pub async fn has_keys_now(&self, selection: &Selection) -> Result<bool> {
        match self {
            Self::File(_) => Ok(!self.entries(selection, &Progress::default()).await?.is_empty()),
            Self::Live(view) => view.has_keys_now(selection).await,
        }
    }

    /// The value of one of this view's entries.
    pub async fn value(&self, entry: &Entry) -> Result<Bytes> {
        let value = match self {
            Self::File(view) => view.value(entry)?,
            Self::Live(view) => view.get(&entry.key).await?.map(|kv| kv.value),
        };
        value.ok_or_else(|| Error::Inconsistent("a listed key has no value"))
    }

    /// Folds the changes to the selected keys after revision `after` into `state`, oldest first.
    ///
    /// Also returns the revision after which the changes are complete. It is later than `after` if a compaction has
    /// removed the ones in between.
    pub async fn fold_changes<S: Send + 'static>(
        &self,
        selection: &Selection,
        after: i64,
        progress: &Progress,
        mut state: S,
        fold: fn(&mut S, Change<'_>),
    ) -> Result<(S, i64)> {
        match self {
            Self::File(view) => {
                let (view, selection, progress) =
                    (view.clone(), selection.clone(), progress.clone());
                blocking(move || {
                    let visit = |change: Change<'_>| fold(&mut state, change);
                    let after = view.changes(&selection, after, &progress, visit)?;
                    Ok((state, after))
                })
                .await
            }
            Self::Live(view) => {
                let visit = |change: Change<'_>| fold(&mut state, change);
                let after = view.changes(selection, after, progress, visit).await?;
                Ok((state, after))
            }
        }
    }

    /// Narrows `selection` to the keys that were deleted after revision `after`.
    pub async fn deleted_after(
        &self,
        selection: &Selection,
        after: i64,
        progress: &Progress,
    ) -> Result<Selection> {
        let collect = |keys: &mut BTreeSet<Bytes>, change: Change<'_>| {
            if change.kind == ChangeKind::Deleted {
                keys.insert(Bytes::copy_from_slice(change.key));
            }
        };
        match self.fold_changes(selection, after, progress, BTreeSet::new(), collect).await? {
            (_, complete_after) if complete_after > after => Err(Error::Compacted(after)),
            (keys, _) => Ok(Selection::Keys(keys)),
        }
    }
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

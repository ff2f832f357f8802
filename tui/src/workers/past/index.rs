//! An open snapshot with an index of its keys. It answers the same queries as a live cluster, and can be compared with
//! that cluster.
//!
//! The index holds each key's current version. Reading an earlier version scans the file.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use quorate_client::{Client, prefix_end};
use quorate_keyspace::diff::compare;
use quorate_keyspace::{
    Change, ChangeKind, Entry, Error, FileView, LiveView, Progress, Selection, View,
};
use tempfile::TempDir;

use crate::past::{Comparison, KeyDifference};
use crate::query::{Deleted, Found, KeyValue, Query, Reply, Response};
use crate::workers::prefix::{self, KeySource, in_range};
use crate::workers::space::file_usage;
use crate::workers::tasks::Replier;
use crate::workers::{preview, search};

/// How zip, gzip and zstd files start.
const COMPRESSED: [&[u8]; 3] = [b"PK", &[0x1f, 0x8b], &[0x28, 0xb5, 0x2f, 0xfd]];

pub struct Index {
    pub file: FileView,
    /// In key order.
    entries: Vec<Entry>,
}

impl Index {
    /// Opens a file or a stopped member's data directory, verifies it, and lists its keys. `scratch` is the temporary
    /// directory for a download or an export. It is deleted as soon as the file is open, which stays readable through
    /// its handle. From then on, even a killed dashboard leaves no unencrypted data behind.
    pub async fn open(path: &Path, scratch: TempDir, replier: &Replier) -> Result<Self, String> {
        replier.phase(if path.is_dir() { "reading the member's data and log" } else { "opening" });
        let (path, dir) = (path.to_owned(), scratch.path().to_owned());
        let file = blocking(move || open(&path, &dir)).await?;
        drop(scratch);
        replier.phase("verifying the checksum");
        let checked = file.clone();
        blocking(move || checked.verify().map_err(|error| error.with_hint())).await?;
        let (all, progress) = (Selection::Prefix(Vec::new().into()), replier.scan("reading keys"));
        let entries = View::File(file.clone()).entries(&all, &progress).await;
        Ok(Self { file, entries: entries.map_err(|error| error.with_hint())? })
    }

    pub fn view(&self) -> View {
        View::File(self.file.clone())
    }

    /// Answers a key query from the file.
    pub async fn answer(&self, query: Query, replier: &Replier) -> Response {
        let reply = match query {
            Query::Folder { prefix, from, to, is_from_end } => {
                let source = KeySource::Index(&self.entries);
                Ok(Reply::Folder(prefix::folder(source, &prefix, from, to, is_from_end).await?))
            }
            Query::Search { prefix, text } => {
                Ok(search::in_index(&self.entries, &prefix, &text, replier).await)
            }
            Query::SearchValues { prefix, text, hide } => {
                let file = (self.view(), &self.entries[..]);
                search::values_in_file(file, &prefix, &text, &hide, replier).await
            }
            Query::Preview { key } => {
                preview::wait_for_selection_to_rest().await;
                self.value(&key, 0, replier).await.map(Reply::Value)
            }
            Query::PrefixSize { prefix } => {
                preview::wait_for_selection_to_rest().await;
                Ok(Reply::PrefixSize(preview::size_in_index(&self.entries, &prefix)))
            }
            Query::Value { key, revision } => {
                self.value(&key, revision, replier).await.map(Reply::Value)
            }
            Query::Deleted { key } => self.deleted(&key, replier).await.map(Reply::Deleted),
            Query::Usage { prefix } => {
                let (file, replier) = (self.file.clone(), replier.clone());
                return blocking(move || file_usage(&file, prefix, &replier)).await;
            }
            _ => return Err("this needs a live cluster".into()),
        };
        reply.map_err(|error| error.with_hint())
    }

    async fn value(&self, key: &[u8], revision: i64, replier: &Replier) -> Result<Found, Error> {
        let view = self.view();
        let entry = if revision == 0 {
            let at = self.entries.binary_search_by(|entry| entry.key[..].cmp(key));
            at.ok().map(|at| self.entries[at].clone())
        } else {
            let selection = Selection::key(key.to_vec().into());
            match view.at(revision)?.entries(&selection, &replier.scan("searching")).await {
                Err(Error::Compacted(_)) => return Ok(Found::Compacted),
                entries => entries?.pop(),
            }
        };
        let Some(entry) = entry else { return Ok(Found::Nothing) };
        Ok(Found::Value(KeyValue {
            key: key.to_vec(),
            value: view.value(&entry).await?.to_vec(),
            size: entry.size,
            create_revision: entry.create_revision,
            mod_revision: entry.mod_revision,
            version: entry.version,
            lease: entry.lease,
            is_local: false,
        }))
    }

    async fn deleted(&self, key: &[u8], replier: &Replier) -> Result<Option<Deleted>, Error> {
        let note_deletion = |last: &mut Option<i64>, change: Change<'_>| {
            if change.kind == ChangeKind::Deleted {
                *last = Some(change.revision);
            }
        };
        let (selection, progress) =
            (Selection::key(key.to_vec().into()), replier.scan("searching"));
        let (last, _) =
            self.view().fold_changes(&selection, 0, &progress, None, note_deletion).await?;
        let Some(at) = last else { return Ok(None) };
        Ok(match self.value(key, at - 1, replier).await? {
            Found::Value(value) => Some(Deleted { value, at, is_last: true }),
            Found::Nothing | Found::Compacted => None,
        })
    }

    /// Compares the keys under `prefix` with the cluster at one revision.
    pub async fn compare(
        self: Arc<Self>,
        prefix: Vec<u8>,
        client: &Client,
        progress: &Progress,
    ) -> Result<Comparison, String> {
        let selection = Selection::Prefix(prefix.clone().into());
        let live = LiveView::pin(client, &selection).await.map_err(|error| error.with_hint())?;
        let live_revision = live.revision();
        let new = View::Live(live).entries(&selection, progress).await;
        let new = new.map_err(|error| match error {
            Error::Compacted(_) => "the cluster was compacted during the scan. Try again.".into(),
            error => error.with_hint(),
        })?;
        blocking(move || {
            let old = in_range(&self.entries, &prefix, &prefix_end(&prefix)).to_vec();
            let (mut differences, mut n_unchanged) = (Vec::new(), 0);
            for difference in compare(old, new) {
                match difference.kind() {
                    Some(kind) => {
                        differences.push(KeyDifference { key: difference.key.to_vec(), kind });
                    }
                    None => n_unchanged += 1,
                }
            }
            Ok(Comparison { live_revision, differences, n_unchanged })
        })
        .await
    }
}

fn open(path: &Path, scratch: &Path) -> Result<FileView, String> {
    FileView::open(path, scratch).map_err(|error| {
        let mut head = [0; 4];
        let read = std::fs::File::open(path).and_then(|mut file| file.read_exact(&mut head));
        match read.is_ok() && COMPRESSED.iter().any(|magic| head.starts_with(magic)) {
            true => "the file is compressed. Unpack it first with unzip, gunzip or unzstd.".into(),
            false => error.with_hint(),
        }
    })
}

/// Cancelling the caller discards the result, but `work` runs to its end.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

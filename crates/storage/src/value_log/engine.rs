//! Combines a value file and another engine's tables into one engine with atomic commits.

use super::index::{Difference, Index};
use super::leaf::Leaf;
use super::reader::Reader;
use super::view::View;
use super::writer::Writer;
use crate::engine::{Change, Durability, Engine, EngineSizes, EngineView};
use crate::{EngineError, Keyspace};
use parking_lot::Mutex;
use quorate_etcd_files::disk::File;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct ValueLogEngine {
    /// Its `key` keyspace holds the leaves of the index. Its views must be snapshots.
    tables: Box<dyn Engine>,
    /// Held during a commit. Readers never take it.
    commits: Mutex<Commits>,
    latest: Mutex<(Arc<View>, EngineSizes)>,
}

struct Commits {
    writer: Writer,
    is_last_durable: bool,
    /// False turns every sync into a no-op (`--unsafe-no-fsync`).
    syncs: bool,
}

impl ValueLogEngine {
    /// Opens the value log in `file`, which error messages call `name`. The last commit of `tables` must be durable.
    pub(crate) fn open(
        tables: Box<dyn Engine>,
        file: Arc<dyn File>,
        name: String,
        syncs: bool,
    ) -> Result<ValueLogEngine, EngineError> {
        let view = tables.pin()?;
        let index = Index::load(&*view)?;
        let file_len = file.len()?;
        let needed = index.leaves().flat_map(Leaf::extents).map(|extent| extent.end());
        if let Some(needed) = needed.max().filter(|needed| *needed > file_len) {
            let what = format!("{name} is truncated: it has {file_len} bytes, but needs {needed}");
            return Err(EngineError::Corrupt(what));
        }
        let writer = Writer::new(file.clone(), file_len, &index);
        let sizes = sizes(&*tables, &index, file_len);
        let reader = Arc::new(Reader::new(file, name));
        let view = Arc::new(View { tables: view, index: Arc::new(index), reader });
        Ok(ValueLogEngine {
            tables,
            commits: Mutex::new(Commits { writer, is_last_durable: true, syncs }),
            latest: Mutex::new((view, sizes)),
        })
    }

    fn view(&self) -> Arc<View> {
        self.latest.lock().0.clone()
    }
}

impl Engine for ValueLogEngine {
    fn commit(&self, changes: &[Change], durability: Durability) -> Result<(), EngineError> {
        let mut commits = self.commits.lock();
        if commits.is_last_durable {
            commits.writer.reclaim();
        }
        let (before, rest) =
            changes.split_at(changes.partition_point(|change| change.keyspace < Keyspace::Key));
        let (rows, after) =
            rest.split_at(rest.partition_point(|change| change.keyspace == Keyspace::Key));
        let old = self.view();
        let index = match rows {
            [] => old.index.clone(),
            rows => Arc::new(commits.writer.write(&old.index, rows)?),
        };
        let is_durable = durability == Durability::Synced;
        if is_durable && commits.syncs {
            commits.writer.sync()?;
        }
        let leaves = leaf_changes(&index.since(&old.index));
        self.tables.commit(&[before, &leaves, after].concat(), durability)?;
        commits.is_last_durable = is_durable;
        let sizes = sizes(&*self.tables, &index, commits.writer.file_len());
        let view = View { tables: self.tables.pin()?, index, reader: old.reader.clone() };
        *self.latest.lock() = (Arc::new(view), sizes);
        Ok(())
    }

    fn latest(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        Ok(self.view())
    }

    fn pin(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        Ok(self.view())
    }

    fn sizes(&self) -> EngineSizes {
        self.latest.lock().1
    }
}

/// The changes that bring the stored leaves up to date.
fn leaf_changes(difference: &Difference<'_>) -> Vec<Change> {
    let mut rows = BTreeMap::new();
    rows.extend(difference.removed.iter().map(|leaf| (leaf.first_key(), None)));
    rows.extend(difference.added.iter().map(|leaf| (leaf.first_key(), Some(leaf.encoded()))));
    let keyspace = Keyspace::Key;
    let rows = rows.into_iter();
    rows.map(|(key, value)| Change { keyspace, key: key.clone(), value: value.cloned() }).collect()
}

/// Counts the rows as in use, and the index only as overhead.
fn sizes(tables: &dyn Engine, index: &Index, file_len: u64) -> EngineSizes {
    let EngineSizes { total, mut in_use } = tables.sizes();
    for leaf in index.leaves() {
        in_use += leaf.row_bytes();
        in_use = in_use.saturating_sub((leaf.first_key().len() + leaf.encoded().len()) as u64);
    }
    EngineSizes { total: total + file_len, in_use }
}

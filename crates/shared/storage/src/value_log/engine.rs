//! Combines a value file and another engine's tables into one engine with atomic commits.

use super::index::{Difference, Index};
use super::leaf::Leaf;
use super::reader::Reader;
use super::view::View;
use super::writer::Writer;
use crate::engine::{Change, Durability, Engine, EngineSizes, EngineView};
use crate::{EngineError, Keyspace, ValueLayout};
use parking_lot::Mutex;
use quorate_etcd_files::disk::File;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct ValueLogEngine {
    /// The wrapped engine. Its `key` keyspace holds the leaves of the index. Its views must be snapshots.
    tables: Box<dyn Engine>,
    /// Held during a commit. Readers never take it.
    commits: Mutex<CommitState>,
    latest: Mutex<(Arc<View>, EngineSizes)>,
}

struct CommitState {
    writer: Writer,
    is_last_commit_durable: bool,
    /// False turns every sync into a no-op (`--unsafe-no-fsync`).
    syncs: bool,
    /// Size of the keys and values in the `key` keyspace.
    row_bytes: u64,
    /// Size of those values.
    value_bytes: u64,
    /// Size of the rows that hold the leaves.
    index_bytes: u64,
}

impl CommitState {
    fn account(&mut self, difference: &Difference<'_>) {
        let stored_bytes = |leaf: &Leaf| (leaf.first_key().len() + leaf.encoded().len()) as u64;
        let value_bytes =
            |leaf: &Leaf| leaf.usage().iter().map(|(_, bytes)| u64::from(*bytes)).sum::<u64>();
        for leaf in &difference.added {
            self.row_bytes += leaf.row_bytes();
            self.value_bytes += value_bytes(leaf);
            self.index_bytes += stored_bytes(leaf);
        }
        for leaf in &difference.removed {
            self.row_bytes -= leaf.row_bytes();
            self.value_bytes -= value_bytes(leaf);
            self.index_bytes -= stored_bytes(leaf);
        }
    }

    /// Counts the rows as data, and the index only as overhead.
    fn sizes(&self, tables: &dyn Engine) -> EngineSizes {
        let EngineSizes { total, data, packed } = tables.sizes();
        EngineSizes {
            total: total + self.writer.file_len(),
            data: data.saturating_sub(self.index_bytes) + self.row_bytes,
            packed: packed + self.value_bytes,
        }
    }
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
        if syncs {
            // The files may have been copied, or written without syncs. Opening `tables` has made the index durable.
            file.sync_data()?;
        }
        let mut commits = CommitState {
            writer: Writer::new(file.clone(), file_len, &index),
            is_last_commit_durable: true,
            syncs,
            row_bytes: 0,
            value_bytes: 0,
            index_bytes: 0,
        };
        commits.account(&index.diff(&Index::default()));
        let sizes = commits.sizes(&*tables);
        let reader = Arc::new(Reader::new(file, name));
        let view = Arc::new(View { tables: view, index: Arc::new(index), reader });
        Ok(ValueLogEngine {
            tables,
            commits: Mutex::new(commits),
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
        if commits.is_last_commit_durable {
            commits.writer.reclaim();
        }
        // The values of the `key` keyspace go to the value file first. The tables then commit the other keyspaces,
        // with the changed index leaves in place of those rows.
        let (earlier_keyspaces, rest) =
            changes.split_at(changes.partition_point(|change| change.keyspace < Keyspace::Key));
        let (rows, later_keyspaces) =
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
        let difference = index.diff(&old.index);
        commits.account(&difference);
        let leaves = leaf_changes(&difference);
        self.tables.commit(&[earlier_keyspaces, &leaves, later_keyspaces].concat(), durability)?;
        commits.is_last_commit_durable = is_durable;
        let sizes = commits.sizes(&*self.tables);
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

    fn value_layout(&self) -> ValueLayout {
        ValueLayout::Log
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

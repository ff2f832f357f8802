//! The rows as of one commit: the `key` keyspace from the value log, and the others from the engine's tables.

use super::index::Index;
use super::leaf::Row;
use super::reader::Reader;
use crate::engine::{EngineView, LengthVisitor, RowVisitor};
use crate::{EngineError, Keyspace};
use bytes::Bytes;
use std::sync::Arc;

/// Rows are read in batches of about this size, which stay in the CPU cache while they are verified and used.
const BATCH_BYTES: usize = 128 << 10;
/// The size of a scan's first batch. Each further one is twice as large, because many scans stop after a few rows.
const FIRST_BATCH_BYTES: usize = 1 << 10;

pub(super) struct View {
    pub(super) tables: Arc<dyn EngineView>,
    /// While this is held, the blocks that it refers to are not reused.
    pub(super) index: Arc<Index>,
    pub(super) reader: Arc<Reader>,
}

/// Takes items until their total size reaches `bytes`.
fn take_batch<T>(
    items: &mut impl Iterator<Item = T>,
    bytes: usize,
    size: impl Fn(&T) -> usize,
) -> Vec<T> {
    let (mut batch, mut total) = (Vec::new(), 0);
    while total < bytes
        && let Some(item) = items.next()
    {
        total += size_of::<T>() + size(&item);
        batch.push(item);
    }
    batch
}

impl EngineView for View {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if keyspace != Keyspace::Key {
            return self.tables.get(keyspace, key);
        }
        let Some(row) = self.index.find(key) else { return Ok(None) };
        let mut value = Vec::new();
        self.reader.read(std::iter::once(&row), &mut value)?;
        self.reader.verify(&row, &value)?;
        Ok(Some(value.into()))
    }

    fn get_many(
        &self,
        keyspace: Keyspace,
        keys: &[&[u8]],
        found: &mut dyn FnMut(usize, Bytes),
    ) -> Result<(), EngineError> {
        if keyspace != Keyspace::Key {
            return self.tables.get_many(keyspace, keys, found);
        }
        let rows = self.index.find_many(keys).enumerate();
        let mut rows = rows.filter_map(|(position, row)| Some((position, row?)));
        loop {
            let batch = take_batch(&mut rows, BATCH_BYTES, |(_, row)| row.value_len());
            if batch.is_empty() {
                return Ok(());
            }
            let mut values = Vec::new();
            self.reader.read(batch.iter().map(|(_, row)| row), &mut values)?;
            let mut values = Bytes::from(values);
            for (position, row) in batch {
                let value = values.split_to(row.value_len());
                self.reader.verify(&row, &value)?;
                found(position, value);
            }
        }
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), EngineError> {
        if keyspace != Keyspace::Key {
            return self.tables.scan(keyspace, from, to, visit);
        }
        let mut rows = self.index.range(from, to);
        let (mut key, mut buffer, mut batch_bytes) = (Vec::new(), Vec::new(), FIRST_BATCH_BYTES);
        loop {
            let batch = take_batch(&mut rows, batch_bytes, Row::value_len);
            if batch.is_empty() {
                return Ok(());
            }
            self.reader.read(batch.iter(), &mut buffer)?;
            let mut values = &buffer[..];
            for row in batch {
                let (value, rest) = values.split_at(row.value_len());
                values = rest;
                self.reader.verify(&row, value)?;
                key.clear();
                row.append_key(&mut key);
                if visit(&key, value).is_break() {
                    return Ok(());
                }
            }
            batch_bytes = BATCH_BYTES.min(2 * batch_bytes);
        }
    }

    fn scan_lengths(
        &self,
        keyspace: Keyspace,
        visit: &mut LengthVisitor<'_>,
    ) -> Result<(), EngineError> {
        if keyspace != Keyspace::Key {
            return self.tables.scan_lengths(keyspace, visit);
        }
        let mut key = Vec::new();
        for row in self.index.range(&[], None) {
            key.clear();
            row.append_key(&mut key);
            if visit(&key, row.value_len()).is_break() {
                break;
            }
        }
        Ok(())
    }
}

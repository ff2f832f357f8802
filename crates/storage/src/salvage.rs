//! A view that omits damaged rows instead of failing, for rescuing the only copy of the data.

use super::{AppliedMark, DamagedValue, Keyspace, RowVisitor, StorageError, View};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct Salvage {
    view: Arc<dyn View>,
    skipped: Mutex<BTreeMap<Bytes, SkippedRevision>>,
}

/// A change that an export lacks because its value is damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedRevision {
    /// See [`DamagedValue::revision`].
    pub revision: Option<i64>,
    /// See [`DamagedValue::probable_key`].
    pub probable_key: Option<Bytes>,
}

impl Salvage {
    pub(super) fn new(view: Arc<dyn View>) -> Salvage {
        Salvage { view, skipped: Mutex::default() }
    }

    /// What scans have skipped so far, in revision order.
    pub(super) fn skipped(&self) -> Vec<SkippedRevision> {
        self.skipped.lock().values().cloned().collect()
    }

    fn skip(&self, damaged: &DamagedValue) {
        let (revision, probable_key) = (damaged.revision(), damaged.probable_key());
        let skipped = SkippedRevision { revision, probable_key };
        self.skipped.lock().insert(damaged.row_key.clone(), skipped);
    }
}

impl View for Salvage {
    fn applied(&self) -> &AppliedMark {
        self.view.applied()
    }

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.view.get(keyspace, key)
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        let mut from = from.to_vec();
        // A scan visits every row before the damaged one, so it can resume at the next possible key.
        while let Err(error) = self.view.scan(keyspace, &from, to, visit) {
            let Some(damaged) = error.damaged_value() else { return Err(error) };
            self.skip(damaged);
            from = [&damaged.row_key[..], &[0]].concat();
        }
        Ok(())
    }
}

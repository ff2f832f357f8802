//! A view that omits damaged rows instead of failing, for rescuing the only copy of the data.

use super::{AppliedMark, DamagedValue, Keyspace, RowVisitor, StorageError, View};
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_etcd_files::rescue::Staged;
use std::sync::Arc;

pub(super) struct SkippingView {
    view: Arc<dyn View>,
    skipped: Mutex<Staged>,
}

impl SkippingView {
    pub(super) fn new(view: Arc<dyn View>) -> SkippingView {
        SkippingView { view, skipped: Mutex::default() }
    }

    /// What scans have skipped so far.
    pub(super) fn skipped(&self) -> Staged {
        self.skipped.lock().clone()
    }

    fn skip(&self, damaged: &DamagedValue) {
        let mut staged = self.skipped.lock();
        staged.damage.get_or_insert_with(|| damaged.to_string());
        staged.skipped.insert(damaged.row_key.clone(), damaged.probable_key());
    }
}

impl View for SkippingView {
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

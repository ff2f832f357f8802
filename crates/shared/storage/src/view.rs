//! A view of the whole state at one applied mark, for snapshots and hashes.

use super::engine::{EngineView, LengthVisitor, RowVisitor};
use super::fatal::FatalErrors;
use super::generation::GenerationFiles;
use super::{AppliedMark, Keyspace, StorageError};
use bytes::Bytes;
use std::sync::Arc;

/// All rows as of one applied mark, unaffected by later writes. It retains old rows, so drop it promptly.
pub trait View: Send + Sync {
    /// The last entry whose rows are in the view; the default mark before the first.
    fn applied(&self) -> &AppliedMark;

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StorageError>;

    /// Visits the rows of a keyspace from `from` (included) to `to` (excluded; `None` means the end), ascending.
    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError>;

    /// Visits all rows of a keyspace, without reading their values if the view can avoid it.
    fn scan_lengths(
        &self,
        keyspace: Keyspace,
        visit: &mut LengthVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.scan(keyspace, &[], None, &mut |key, value| visit(key, value.len()))
    }
}

pub(super) struct PinnedView {
    pub(super) applied: AppliedMark,
    pub(super) engine: Arc<dyn EngineView>,
    pub(super) fatal: FatalErrors,
    pub(super) _files: Arc<GenerationFiles>,
}

impl View for PinnedView {
    fn applied(&self) -> &AppliedMark {
        &self.applied
    }

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.engine.get(keyspace, key).map_err(|error| self.fatal.read_failed(error))
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.engine.scan(keyspace, from, to, visit).map_err(|error| self.fatal.read_failed(error))
    }

    fn scan_lengths(
        &self,
        keyspace: Keyspace,
        visit: &mut LengthVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.engine.scan_lengths(keyspace, visit).map_err(|error| self.fatal.read_failed(error))
    }
}

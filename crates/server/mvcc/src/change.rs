//! The changes made by one write transaction. The `apply` crate passes them to the lessor. They reach the watch hub
//! when the transaction is published.

use quorate_proto::mvccpb::KeyValue;

/// Whether a key was written or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Put,
    Delete,
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    pub kind: ChangeKind,
    /// The pair after a put; only `key` and `mod_revision` are filled for a delete. Key and value share the
    /// allocation of the stored row, so clones are cheap.
    pub kv: KeyValue,
    /// The lease that the key was attached to before, 0 for none. The new one is `kv.lease`.
    pub previous_lease: i64,
}

/// The changes of one transaction, in order of sub-revision, starting at 0 without gaps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Changes {
    /// The transaction's revision, or the store's current revision if it changed nothing.
    pub revision: i64,
    /// Empty if the transaction did not create a revision.
    pub changes: Vec<Change>,
}

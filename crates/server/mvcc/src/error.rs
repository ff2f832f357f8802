//! Errors of the store: request errors for clients, and failures that stop the member.

use super::Revision;
use quorate_proto::errors::EtcdError;
use quorate_storage::StorageError;

#[derive(Debug, Clone, thiserror::Error)]
pub enum MvccError {
    /// The request is rejected, with etcd's error. Deterministic when called from `apply`.
    #[error(transparent)]
    Refused(#[from] EtcdError),
    /// The state could not be read or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A row that the index refers to is missing from storage.
    #[error(
        "row {}_{} is missing from the state. Remove this member, move its data directory aside and add it again, \
         or restore a backup",
        .0.main, .0.sub
    )]
    MissingRow(Revision),
    /// A row is not in the format that etcd and Quorate write.
    #[error(
        "row {key} of keyspace {keyspace} is damaged. Remove this member, move its data directory aside and add it \
         again, or restore a backup"
    )]
    DamagedRow {
        keyspace: &'static str,
        /// The row's key, escaped.
        key: String,
    },
}

impl MvccError {
    /// The error for the client, if the request was rejected and the member itself is healthy.
    pub fn refusal(&self) -> Option<EtcdError> {
        match self {
            MvccError::Refused(error) => Some(*error),
            MvccError::Storage(_) | MvccError::MissingRow(_) | MvccError::DamagedRow { .. } => None,
        }
    }

    /// Whether the member must stop, because its state is corrupt or unreachable.
    pub fn is_fatal(&self) -> bool {
        self.refusal().is_none()
    }

    pub(super) fn damaged(keyspace: quorate_storage::Keyspace, key: &[u8]) -> MvccError {
        MvccError::DamagedRow { keyspace: keyspace.name(), key: key.escape_ascii().to_string() }
    }
}

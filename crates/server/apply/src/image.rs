//! Loads the state from a bbolt file: a snapshot from the leader, or the database of a restored directory.
//! `storage::Image` does the reverse.

use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::rows;
use quorate_raft::{AppliedState, Fatal, StoredMembership};
use quorate_state::cluster::{Member, member_row_key};
use quorate_storage::{AppliedMark, Backend, Keyspace, PRIVATE_META_PREFIX};
use std::path::Path;

use super::member::MEMBERSHIP_ROW;

/// Progress is logged every this many rows, so that loading a large state does not look like a hang.
const LOG_EVERY_ROWS: u64 = 1_000_000;

/// Replaces the state with the rows of a bbolt file.
///
/// # Errors
/// The file is damaged or the state cannot be written. The old state is then unchanged.
pub(super) fn install(backend: &Backend, state: &AppliedState, file: &Path) -> Result<(), Fatal> {
    let membership =
        (!state.membership.membership.members.is_empty()).then(|| state.membership.encode());
    let opened = backend.disk().open_read(file)?;
    let database = Database::from_file(opened.clone(), file, opened.len()?).map_err(Fatal::new)?;
    replace_state(backend, &database, membership, Vec::new(), &|_, _| false, state.mark.clone())
        .map_err(|error| match error {
            ImportError::Row(damage) => Fatal::new(damage),
            ImportError::Failed(fatal) => fatal,
        })
}

/// Why a database could not be imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// A row cannot be decoded. If the row were imported, the member would fail on every startup.
    #[error(transparent)]
    Row(quorate_etcd_files::Error),
    /// The database cannot be read, or the state cannot be written.
    #[error(transparent)]
    Failed(#[from] Fatal),
}

/// Metadata that accompanies an imported etcd database.
pub struct Imported {
    /// The last entry applied to the database.
    pub mark: AppliedMark,
    /// The membership as of that entry; empty if it is to be computed from the log's first entries.
    pub membership: StoredMembership,
    /// The members with their names and URLs. They replace the member rows, which older etcd releases do not always
    /// keep accurate.
    pub members: Vec<Member>,
    /// IDs of removed members, which can never be reused.
    pub removed: Vec<u64>,
}

/// Imports an etcd database into an empty state.
///
/// # Errors
/// The database's structure or one of its rows is damaged, or the state cannot be written. The state then stays empty.
pub fn import(
    backend: &Backend,
    database: &Database,
    imported: &Imported,
) -> Result<(), ImportError> {
    let has_membership = !imported.membership.membership.members.is_empty();
    let membership = has_membership.then(|| imported.membership.encode());
    let mut rows = Vec::new();
    for member in &imported.members {
        rows.push((Keyspace::Members, member_row_key(member.id), member.to_json().into()));
    }
    for id in &imported.removed {
        let removed = bytes::Bytes::from_static(b"removed");
        rows.push((Keyspace::MembersRemoved, member_row_key(*id), removed));
    }
    if has_membership {
        let conf_state = super::applier::conf_state_row(&imported.membership.membership);
        rows.push((Keyspace::Meta, (&b"confState"[..]).into(), conf_state.into()));
    }
    let is_replaced = |keyspace, key: &[u8]| match keyspace {
        Keyspace::Members | Keyspace::MembersRemoved => true,
        // Do not import the storage version. It describes this server, not the one that wrote the database.
        Keyspace::Meta => key == b"storageVersion" || (has_membership && key == b"confState"),
        _ => false,
    };
    replace_state(backend, database, membership, rows, &is_replaced, imported.mark.clone())
}

/// Copies the database's rows, except those that `is_replaced` matches, and adds the rows in `added`.
fn replace_state(
    backend: &Backend,
    database: &Database,
    membership: Option<bytes::Bytes>,
    added: Vec<(Keyspace, bytes::Bytes, bytes::Bytes)>,
    is_replaced: &dyn Fn(Keyspace, &[u8]) -> bool,
    mark: AppliedMark,
) -> Result<(), ImportError> {
    let mut replacement = backend.begin_replacement().map_err(Fatal::new)?;
    let mut n_rows = 0_u64;
    for keyspace in Keyspace::ALL {
        let Some(bucket) = database.bucket(keyspace.name()).map_err(Fatal::new)? else { continue };
        for row in bucket.rows().map_err(Fatal::new)? {
            let (key, value) = row.map_err(Fatal::new)?;
            let is_marker = keyspace == Keyspace::Meta && is_applied_marker_row(&key);
            if is_marker || is_replaced(keyspace, &key) {
                continue;
            }
            rows::check(database.path(), keyspace.name(), &key, &value)
                .map_err(ImportError::Row)?;
            replacement.put(keyspace, key, value).map_err(Fatal::from)?;
            n_rows += 1;
            if n_rows.is_multiple_of(LOG_EVERY_ROWS) {
                tracing::info!(rows = n_rows, file = %database.path().display(), "loading database rows");
            }
        }
    }
    let membership =
        membership.map(|bytes| (Keyspace::Meta, bytes::Bytes::from_static(MEMBERSHIP_ROW), bytes));
    for (keyspace, key, value) in added.into_iter().chain(membership) {
        replacement.put(keyspace, key, value).map_err(Fatal::from)?;
    }
    Ok(replacement.install(mark).map_err(Fatal::from)?)
}

/// Rows that the backend writes itself, from the applied mark.
fn is_applied_marker_row(key: &[u8]) -> bool {
    key == b"consistent_index" || key == b"term" || key.starts_with(PRIVATE_META_PREFIX)
}

//! Snapshot files: downloading, verifying and reading them.

mod download;
mod history;
mod membership;
mod verify;

pub use download::{Use, blocking, check_file, fetch};
pub use history::{History, SnapshotHistory};
pub use membership::{member_facts, stored_alarms};
pub use verify::{
    SnapshotContent, compare, fetch_verified, file_error, hash_after_compaction, inspect,
    inspect_and_seal, inspect_database,
};
pub(crate) use verify::{fetch_hashed, inspect_with_state, outline};

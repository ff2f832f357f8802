//! Persistent storage: keyspaces, atomic batches and storage engines. It knows nothing about revisions, leases or raft.
//!
//! The *state* is a member's whole database. A *row* is one key and its value in a keyspace. The *applied mark*
//! identifies the last log entry whose changes are in the state, like etcd's consistent index.
//!
//! Start with [`Keyspace`], [`AppliedMark`], [`Batch`], [`Backend`] and [`View`]. `layer` and `flusher` buffer writes
//! on their way to the disk, [`engine`] defines the engine interface, `value_log` stores the values of the `key`
//! keyspace, and `generation` and `rewrite` replace one database with another.
//!
//! This is a separate crate so that `quorate ctl` can read and defragment a stopped member's state without the server.

mod append_log;
mod backend;
mod batch;
mod bulk_load;
mod damaged_member;
mod database_path;
pub mod engine;
mod error;
mod fatal;
#[cfg(test)]
mod fault_engine;
mod flusher;
mod generation;
mod image;
mod keyspace;
mod large_values;
mod layer;
mod mark;
mod memory_engine;
mod nonblocking;
mod options;
mod overlay_disk;
mod read_ahead;
mod redb_engine;
mod rewrite;
mod salvage;
mod sizes;
mod sled_engine;
mod sled_item;
mod stopped_member;
mod synced_log;
#[cfg(test)]
mod tests;
mod undo;
mod value_log;
mod view;
mod written_pages;

pub use backend::Backend;
pub use batch::{AppliedMark, Batch, Row};
pub use damaged_member::SalvagedMember;
pub use database_path::{data_dir_of_database, may_hold_keys};
pub use engine::{LengthVisitor, RowVisitor};
pub use error::{DamagedValue, EngineError, StorageError};
pub use generation::engine_of;
pub use image::Image;
pub use keyspace::Keyspace;
pub use mark::PRIVATE_META_PREFIX;
pub use nonblocking::nonblocking;
pub use options::{BackendOptions, CommitObserver, EngineKind, SyncPolicy, ValueLayout};
pub use rewrite::{DefragmentReport, Replacement};
pub use sizes::Sizes;
pub use stopped_member::{
    Exported, OpenMember, Owner, StoppedError, StoppedMember, TemporaryExport,
};
pub use synced_log::{SyncedLog, SyncedPosition};
pub use view::View;

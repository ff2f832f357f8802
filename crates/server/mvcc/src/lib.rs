//! The multi-version key-value store: revisions, the key index, reads at any uncompacted revision, writes, compaction,
//! hashes and watches. It depends on `storage` but not on the rest of the replicated state.
//!
//! A *pair* is a key with its value and metadata (`mvccpb.KeyValue`). A *row* is the stored record of one put or
//! delete. A write is *published* once readers and watchers can see it.
//!
//! Reading order: [`KeyRange`] and `index` for the in-memory history, [`Store`] and [`ReadView`] for reads, [`Writer`]
//! for the write protocol, then [`Compaction`], `hash` and [`watch`].

mod bounded_read;
mod change;
mod compact_hash;
mod compaction;
mod counters;
mod error;
mod hash;
mod index;
mod key_range;
mod open;
mod pair;
mod parallel;
mod pending;
mod range_stream;
mod read_view;
mod rows;
mod store;
pub mod watch;
mod writer;

pub use bounded_read::BoundedRead;
pub use change::{Change, ChangeKind, Changes};
pub use compaction::{Compaction, Progress};
pub use counters::{Counter, Counters, Gauge};
pub use error::MvccError;
pub use key_range::KeyRange;
pub use open::Opened;
pub use pair::{EncodedPair, ListedKey, Pair};
pub use range_stream::{RangeChunk, RangeEnd, RangeStream};
pub use read_view::{RangeResult, ReadView};
pub use store::{NEVER_COMPACTED, Store};
pub use writer::{Published, WriteTxn, Writer};

use quorate_etcd_files::rows::{Revision, RevisionKey};

#[cfg(test)]
mod tests;

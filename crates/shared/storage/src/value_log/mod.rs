//! The value log: a file that holds the values of the `key` keyspace, beside the engine that holds everything else.
//!
//! Those values are nearly all of a database. Each is written once, in revision order, and is only ever deleted
//! afterwards. A B-tree would round each one up to whole pages and scatter them. Here they are packed and appended, a
//! read fetches exactly the bytes that it needs, and a delete does not touch them. See `docs/adr/0015-value-log.md`.
//!
//! ```text
//!  index (in memory, and as rows of the engine)      NNNNNN.values
//!  leaf: key → offset, length, checksum  ──────────► │ block 0 │ block 1 │ free │ block 3 ▒▒▒ │
//!                                                                                   head ▲
//! ```
//!
//! The file is allocated in blocks of 256 KiB, and values are appended to the head block. Three rules make it safe:
//!
//! 1. Values are synced before the commit that refers to them. A crash leaves only unreferenced bytes.
//! 2. No part of a block is overwritten while the last durable commit or a reader's snapshot (`View`) refers to it.
//! 3. Only the index is stored. Free space is derived from it, so the two cannot disagree.

mod engine;
mod extent;
mod index;
mod leaf;
mod reader;
mod space;
#[cfg(test)]
mod tests;
mod view;
mod writer;

pub(crate) use engine::ValueLogEngine;

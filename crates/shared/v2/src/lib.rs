//! The store behind etcd's v2 API: a tree of keys with a global index, TTLs and an event history.
//!
//! [`Machine`] applies log entries to it, and [`Store`] serves readers and watchers. This crate reads no clock, shares
//! nothing with the v3 keys, and knows nothing about HTTP.
//!
//! Reading order: [`Path`], [`Tree`], `machine`, `rows`, `history`, `store`.

mod error;
mod event;
mod history;
mod machine;
mod path;
mod rows;
mod store;
#[cfg(test)]
mod tests;
mod tree;

pub use error::{Code, V2Error};
pub use event::{Event, action_of, seconds_left};
pub use machine::{Machine, Outcome};
pub use path::Path;
pub use quorate_proto::etcdserverpb::V2Request as Request;
pub use quorate_proto::quoratepb::{V2Action as Action, V2Node as Node};
pub use rows::{DamagedRow, Row, index as index_row, key as key_row};
pub use store::{Store, Watch, WatchOptions};
pub use tree::{Listing, Tree};

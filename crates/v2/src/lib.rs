//! The keys of etcd's v2 API: a tree with one index, times to live, and a history of events.
//!
//! [`Machine`] changes it, one entry of the log after the other; [`Store`] shows it to those who read and wait. Nothing here
//! reads a clock, and nothing is shared with the keys of version 3. What HTTP makes of it is not known here.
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

pub use error::{Code, Refusal};
pub use event::{Event, action_of, seconds_left};
pub use machine::{Machine, Outcome};
pub use path::Path;
pub use quorate_proto::etcdserverpb::V2Request as Request;
pub use quorate_proto::quoratepb::{V2Action as Action, V2Node as Node};
pub use rows::{DamagedRow, Row};
pub use store::{Store, Watch, Wish};
pub use tree::{Listing, Tree};

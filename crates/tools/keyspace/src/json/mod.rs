//! Key files: keys and values in the format of `etcdctl get -w json`. Both directions stream the values.
//!
//! The `deleted-*.json` files of guarded deletions are read too. They have the same objects, one per line.

mod format;
mod read;
mod text;
mod write;

pub(crate) use read::{KeyFile, convert};
pub(crate) use text::is_json;
pub use text::is_saved_deletion;
pub use write::{Exported, Verdict, export};

//! Key files: keys and values in the format of `etcdctl get -w json`. Both directions stream the values.

mod format;
mod read;
mod text;
mod write;

pub(crate) use read::convert;
pub(crate) use text::is_json;
pub use write::{Exported, Verdict, export};

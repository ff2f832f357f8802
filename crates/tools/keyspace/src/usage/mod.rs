//! Measures what takes the space in a database: sizes by prefix, the largest keys, the keys with
//! the most versions, and the parts of the file.
//!
//! Every key is read, so nothing is estimated. Memory is bounded whatever the number of keys.

mod file;
mod live;
mod pages;
mod ranking;
mod report;
mod tree;
mod versions;

pub use file::of_file;
pub use live::{in_small_pages, of_cluster};
pub use report::{Breakdown, LargeKey, Node, Options, Part, Size, Usage, VersionedKey};
pub use tree::PREFIX_BYTES_MAX;

//! Keys in a live cluster, read page by page at one revision.

mod changes;
mod pager;
mod view;

pub use view::{DEFAULT_RATE, LiveView};

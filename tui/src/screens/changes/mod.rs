//! The changes screen: the keys that were deleted, changed and added since the earlier state, grouped by prefix.

mod groups;
mod screen;

pub use screen::Changes;

//! Compares the keys of two views, and the lines of two values.

mod keys;
mod lines;

pub use keys::{Difference, DifferenceKind, compare};
pub use lines::{Change, difference};

//! The catalogue: what a store holds. It is read once and then queried without I/O.

mod contents;
mod index;
mod read;
mod wanted;

pub use contents::{Catalogue, UNFINISHED_AGE};
pub use wanted::Wanted;

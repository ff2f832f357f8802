//! The words of the palette.

mod parse;
mod shell;
mod table;

pub use parse::{Completion, complete, run};
pub use shell::{quoted, split};

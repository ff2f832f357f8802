//! The commands of the palette: their table, parsing and completion.

mod parse;
mod shell;
mod table;

pub use parse::{Completion, complete, run};
pub use shell::{quoted, quoted_key, split};

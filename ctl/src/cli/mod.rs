//! Command-line parsing. [`Cli`] and [`Global`] define the commands and flags, [`adapt`] makes clap
//! follow Go's flag rules, and [`error`] produces etcdctl's error messages.

mod adapt;
mod early_flags;
mod environment;
mod error;
mod examples;
mod global;
mod parse;
mod root;
mod value;

pub use environment::variable_of;
pub use error::CliError;
pub use global::Global;
pub use parse::{
    definition, parse_etcdctl, parse_in_tree, parse_line, parse_typed, parse_utl, with_go_syntax,
};
pub use root::{Cli, Command, Utl, UtlCommand};
pub use value::{duration, int, unsigned};

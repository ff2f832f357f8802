//! Parsers for the files that configure a member. They do no I/O.

mod command_line;
mod engine_command;
mod environment_file;
mod unit_file;

pub use command_line::{Flag, flag_name, parse_flags, variable_name};
pub use engine_command::{EngineCommand, RunCommand};
pub use environment_file::{Assignment, parse_environment_file, set_environment_variable};
pub use unit_file::{
    Directive, expand_command, expand_specifiers, parse_unit, split_words, unit_word,
};

//! Runs the backup agent's commands in its pod, which has the store's keys.

mod command;
mod leader;
mod session;
mod undo_file;

pub use command::{run, unknown_command};

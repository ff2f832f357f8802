//! Runs the backup agent's commands in its pod, which has the store's keys.

mod command;
mod leader;
mod session;
mod undo_file;

pub use command::{no_agent, run, unknown_command};
pub use session::idle_command;

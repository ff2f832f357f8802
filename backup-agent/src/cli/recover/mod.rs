//! The `recover` command: parses its flags, chooses a source and builds the request.

mod backups;
mod choose;
mod command;
mod members;
mod predecessor;
mod previous_run;
mod request;

pub use command::RecoverCommand;

//! `recover` on the command line: its flags and the way through it, the choice of a source, the request made of both.

mod backups;
mod choose;
mod command;
mod members;
mod predecessor;
mod previous_run;
mod request;

pub use command::RecoverCommand;

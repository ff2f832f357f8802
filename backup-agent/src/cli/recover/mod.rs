//! `recover` on the command line: its flags and the way through it, the choice of a source, the request made of both.

mod begun;
mod choose;
mod command;
mod members;
mod predecessor;
mod request;
mod stored;

pub use command::RecoverCommand;

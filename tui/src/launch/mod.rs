//! Starts the dashboard from its flags.

mod error;
mod launcher;
mod print;

pub use launcher::launch;

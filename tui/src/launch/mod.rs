//! Starts the dashboard from its flags.

mod launcher;
mod print;

pub use launcher::launch;

//! What this host has. Nothing in this crate opens a connection to a member, takes a lock or changes a file.
//!
//! ```text
//! examination    what is wrong with a member, and what would stop its next start
//! installation   where each member listens, where its data is, and what starts it
//! ```

#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod examination;
pub mod installation;
pub mod json;

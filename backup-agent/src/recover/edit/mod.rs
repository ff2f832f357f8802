//! Computes the edits that change a member's settings, as pure functions of the files' text. Everything else in a file is preserved.

mod flags;
mod manifest;
mod reconfiguration;
#[cfg(test)]
mod tests;
mod unit;
mod yaml;

pub use manifest::Pod;
pub use reconfiguration::{Change, FileEdit, Reconfiguration};

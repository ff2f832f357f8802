//! Computes the edits that change a member's settings, as pure functions of the files' text.
//! Everything else in a file is preserved.

mod change;
mod flags;
mod lines;
mod manifest;
mod owner_file;
mod reconfiguration;
mod script;
#[cfg(test)]
mod tests;
mod unit;
mod yaml;

pub use change::Change;
pub use flags::edit_container;
pub use manifest::{PodManifest, edit_manifest};
pub use owner_file::has_service;
pub use reconfiguration::{Draft, FileEdit, Reconfiguration};
pub use unit::edit_unit;

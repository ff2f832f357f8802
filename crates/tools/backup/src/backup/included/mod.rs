//! `--include`: files that a restore needs besides the snapshot, such as certificates. They are stored as one encrypted tar archive
//! next to each backup. `members` reads what each agent stores of its own host, and `reader` reads both for the service.

mod archive;
mod bundle;
mod files;
mod members;
pub mod reader;

pub use bundle::{check_options, copy, fetch, object, pack, require_complete, upload};
pub use files::{IncludedFile, IncludedFiles};

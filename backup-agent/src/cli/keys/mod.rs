//! The commands that look inside backups and restore single keys: `keys`, `get`, `history`, `diff`, `restore-keys` and
//! `export`.
//!
//! `argument` and `namespace` select keys, `source` opens the state to read, and `display` and `value` format the output.

mod api_server;
mod argument;
mod bring_back;
mod controllers;
mod diff;
mod display;
mod export;
mod history;
mod list;
mod namespace;
mod neighbours;
mod recent;
mod restore;
mod restore_report;
mod source;
mod undo;
mod unrecorded;
mod value;

pub use bring_back::bring_back;
pub use diff::DiffCommand;
pub use export::ExportCommand;
pub use history::HistoryCommand;
pub use list::{GetCommand, KeysCommand};
pub use restore::RestoreKeysCommand;
pub use source::{Point, SourceFlags};

//! The commands that look inside backups and restore single keys: `keys`, `get`, `history`, `diff` and `restore-keys`.
//!
//! `argument` selects keys, `source` opens the state to read, and `display` formats keys and values.

mod argument;
mod diff;
mod display;
mod history;
mod list;
mod restore;
mod restore_report;
mod source;

pub use diff::DiffCommand;
pub use history::HistoryCommand;
pub use list::{GetCommand, KeysCommand};
pub use restore::RestoreKeysCommand;

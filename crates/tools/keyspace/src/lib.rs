//! Reads the keys of a snapshot file, a stopped member or a live cluster without starting a server, and restores them.
//!
//! A [`View`] shows the keys at one revision, and a [`Selection`] says which of them are wanted. On top of these:
//! - [`usage`] measures what takes the space.
//! - [`diff`] compares two views.
//! - [`history`] lists what happened to keys.
//! - [`json`] exports keys to a file that opens as a view again.
//! - [`restore`] writes keys from a view into a live cluster, without overwriting concurrent changes.
//!
//! Values are streamed, read on demand or kept in a temporary file, so memory grows with the number of selected keys but not with their values.

#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod diff;
mod entry;
mod error;
mod file;
pub mod history;
pub mod json;
mod live;
mod namespace;
mod progress;
pub mod restore;
mod selection;
mod stash;
pub mod usage;
mod view;

pub use entry::{Change, ChangeKind, Entry};
pub use error::{Error, Result};
pub use file::{ChangeWriter, FileView};
pub use live::{LiveView, Pacer, Seeker, Turn};
pub use namespace::Namespace;
pub use progress::{Progress, Unit};
pub use quorate_storage::data_dir_of_database;
pub use selection::{Selection, with_key_argument};
pub use view::View;

//! Reads the keys of a snapshot file, a stopped member or a live cluster, without starting a server.
//!
//! A [`FileView`] or a [`LiveView`] shows the keys at one revision, and a [`Selection`] says which of them are wanted.
//! [`usage`] measures what takes the space. Values are streamed, so memory never grows with their size.

mod error;
mod file;
mod live;
mod progress;
mod selection;
pub mod usage;

pub use error::{Error, Result};
pub use file::FileView;
pub use live::{DEFAULT_RATE, LiveView};
pub use progress::{Progress, Unit};
pub use selection::Selection;

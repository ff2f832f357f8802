//! The pod side of `kubectl quorate recover`, for a release of the Helm chart.
//!
//! The plugin has every pod describe its volume (`survey`), and asks one pod to pick where to recover
//! (`choice`). It sends any snapshot file to the chosen pod (`upload`), and runs `recover` there.
//! `unfinished` decides whether that pod's journal of an earlier recovery still applies.

mod choice;
mod survey;
mod unfinished;
mod upload;

pub use choice::Findings;
pub use survey::{is_wanted, survey};
pub use unfinished::Unfinished;
pub use upload::{discard_upload, receive};

//! What `kubectl quorate recover` needs around an in-place recovery in a pod of the Helm chart.
//!
//! The plugin collects a `survey` from every pod, and hands them to one pod for the `choice`. It
//! then runs `recover` in the chosen pod, after the `upload` of any snapshot file. `unfinished`
//! decides whether that pod's journal still applies.

mod choice;
mod survey;
mod unfinished;
mod upload;

pub use choice::Findings;
pub use survey::{is_wanted, survey};
pub use unfinished::Unfinished;
pub use upload::{discard_upload, receive};

//! A member's last attempt to start: how it ended, the end of its log, and the restarts that led to it.
//!
//! `last` defines the result, and chooses among the sources: `journal` for a unit, `container` for Docker and Podman,
//! `pod` for the kubelet, and `file` for a server that logs to a file. What the lines mean is up to the caller.

mod container;
mod file;
mod journal;
mod last;
mod pod;

pub(crate) use journal::{requested_stops, unit_journal, unit_properties};
pub use last::{Attempt, Ending, LogLine, Restarts, Writer, last_attempt, restarts};

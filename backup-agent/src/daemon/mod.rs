//! The scheduled agent: waits, takes a backup, prunes, tells how it goes; until it is told to stop.

mod backup_requests;
mod clock;
mod delta_writer;
mod filled;
mod half_stored;
mod pages;
mod proof;
mod pruning;
mod read_ahead;
mod recorder;
mod scheduler;
mod session;
mod status_file;

pub use pages::serve;
pub use proof::DrillOptions;
pub use scheduler::{Daemon, DaemonOptions, Outcome};
pub use status_file::{DaemonState, LastBackup, Status, StatusFile};

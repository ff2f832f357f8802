//! The scheduled agent: waits, takes a backup, prunes, tells how it goes; until it is told to stop.

mod backup_requests;
mod backup_run;
mod clock;
mod delta_writer;
mod election;
mod filled;
mod half_stored;
mod identity;
mod key_loss;
mod lease;
mod notifications;
mod pages;
mod probe;
mod proof;
mod pruning;
mod read_ahead;
mod recorder;
mod reload;
mod scheduler;
mod session;
mod status_file;
mod supervisor;
mod watchdog;

pub use pages::serve;
pub use proof::DrillOptions;
pub use reload::{Connect, Connections, Reloader};
pub use scheduler::{Daemon, DaemonOptions};
pub use status_file::{DaemonState, LastBackup, Role, Status, StatusFile};

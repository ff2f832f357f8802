//! The long-running agent: takes backups on a schedule, records deltas, prunes and reports its status.

mod active_agent;
mod backfill;
mod backoff;
mod backup_requests;
mod backup_run;
mod clock;
mod delta_writer;
mod election;
mod empty_store_guard;
mod endpoints;
mod identity;
mod key_loss;
mod lease;
mod notifications;
mod partial_upload;
mod probe;
mod proxied_watch;
mod pruning;
mod read_ahead;
mod recorder;
mod reload;
mod scheduled_defrag;
mod scheduled_drill;
mod scheduler;
mod session;
mod status_file;
mod store_health;
mod supervisor;
mod watch_start;
mod watchdog;

pub use active_agent::ActiveAgent;
pub use endpoints::serve;
pub use reload::{Connect, Connections, Reloader};
pub use scheduled_defrag::DefragOptions;
pub use scheduled_drill::DrillOptions;
pub use scheduler::{Daemon, DaemonOptions};
pub use status_file::{
    DaemonState, DefragOutcome, DefragRun, DefragStatus, LastBackup, Role, Status, StatusFile,
};

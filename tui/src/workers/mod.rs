//! Workers: they own the connections, do what effects ask for, and answer with messages.

mod leases_and_auth;
mod deleted_key;
mod query_worker;
mod prefix;
mod last_backup;
mod runner;
mod source;
mod space;
mod watch;

pub use query_worker::Desk;
pub use last_backup::{BackupSource, agent_for, backup_of, follow as follow_backups};
pub use runner::Runner;

use source::Source;

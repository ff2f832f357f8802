//! Background workers. They own the connections, perform effects and reply with messages.

mod deleted_key;
mod last_backup;
mod leases_and_auth;
mod prefix;
mod query_worker;
mod runner;
mod source;
mod space;
mod watch;

pub use last_backup::{BackupSource, agent_for, backup_of, follow as follow_backups};
pub use query_worker::QueryWorker;
pub use runner::Runner;

use source::Source;

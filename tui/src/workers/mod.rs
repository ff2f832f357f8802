//! Background workers. They own the connections, perform effects and reply with messages.

mod deleted_key;
mod leases_and_auth;
mod lock_leases;
mod log;
mod past;
mod prefix;
mod preview;
mod query_worker;
mod render;
mod runner;
mod search;
mod source;
mod space;
mod tasks;
mod watch;
mod write_sample;

pub use past::PastWorker;
pub use prefix::branch_of;
pub use query_worker::QueryWorker;
pub use quorate_cluster::audit::BackupSource;
pub use render::render;
pub use runner::Runner;

use source::Source;

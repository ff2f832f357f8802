//! `setup`: configures and starts the backup service.

mod aws;
mod backup_settings;
mod changes;
mod cluster;
mod cluster_files;
mod command;
mod daemon_set;
mod dialogue;
mod directory_store;
mod environment;
mod file_reader;
mod files;
mod first_backup;
mod install;
mod loaded_files;
mod notify;
mod old_systemd;
mod other_hosts;
mod plan;
mod policy;
mod program;
mod protection;
mod report;
pub(super) mod s3_access;
mod sandbox;
mod settings;
mod store;
mod systemd;
mod v2_keys;

pub use backup_settings::{BackupSettings, ReadBackupSettings};
pub use command::SetupCommand;
pub use file_reader::read_files;
pub use first_backup::take_first_backup_if_requested;
pub use old_systemd::prepare_service;
pub use protection::{HostOutcome, Protection, can_protect_this_host};
pub use settings::Settings;

//! `setup`: configures and starts the backup service.

mod changes;
mod cluster;
mod command;
mod dialogue;
mod files;
mod notify;
mod old_systemd;
mod report;
mod settings;
mod store;
mod systemd;

pub use command::SetupCommand;
pub use old_systemd::prepare_service;

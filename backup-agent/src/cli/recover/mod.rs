//! The `recover` and `rejoin` commands: their flags, their prompts and what they print.

mod add_hosts;
mod backup_settings;
mod command;
mod dialogue;
mod flags;
mod hosts;
mod included;
mod install;
mod manual;
mod pod_operation;
mod purpose;
mod questions;
mod rebuild;
mod rebuild_screen;
mod rejoin;
mod screen;
mod states;
mod store;
mod survey_screen;
mod terminal;
mod wizard;

pub use backup_settings::ReadBackupSettings;
pub use flags::RecoverCommand;
pub use pod_operation::PodOperation;
pub use rejoin::RejoinCommand;

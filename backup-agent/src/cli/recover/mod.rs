//! The `recover` and `rejoin` commands: their flags, their prompts and what they print.

mod add_hosts;
mod answers;
mod backup_settings;
mod borrowed_store;
mod command;
mod dialogue;
mod flags;
mod growth;
mod hosts;
mod included;
mod install;
mod manual;
mod offers;
mod pod_operation;
mod purpose;
mod questions;
mod rejoin;
mod remote_command;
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

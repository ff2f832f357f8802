//! The `recover` and `rejoin` commands: their flags, their prompts and what they print.

mod add_hosts;
mod backups;
mod borrowed_store;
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
mod rebuild_secrets;
mod rejoin;
mod screen;
mod states;
mod store;
mod survey_screen;
mod terminal;
mod wizard;

pub use flags::RecoverCommand;
pub use pod_operation::PodOperation;
pub use rejoin::RejoinCommand;
pub use screen::{next_text, typed_path};

//! Reads a backup store for the dashboard, which has no store code: through a [`BackupReader`] in this process, or
//! through the agent that a profile runs elsewhere.

mod command;
mod reader;
mod store;

pub use command::agent_for;
pub use reader::{BackupReader, ReadError, Reading, StateChoice};
pub use store::BackupStore;

//! Process and terminal handling.

mod shutdown;
mod unix;

pub use shutdown::ShutdownSignal;
pub use unix::{EDITOR, HOME, Signals, editor, host_name, needs_sudo, suspend_self};

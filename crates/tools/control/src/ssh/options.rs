//! How the logins of one run are made.

use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Default)]
pub struct SshOptions {
    /// The value of `--ssh-config`.
    pub config: Option<PathBuf>,
    /// `None` without a terminal. Nothing may prompt then.
    pub person: Option<Arc<dyn Person>>,
}

/// The operator at a terminal.
pub trait Person: Send + Sync {
    /// Reads a line without showing it. `None` if the operator leaves.
    fn ask_secret(&self, question: &str) -> Option<String>;

    /// Calls `work`, which prompts, and draws nothing on the terminal until it returns.
    fn lend_terminal(&self, work: &mut dyn FnMut());

    /// Prints a line. It is never called from within [`Person::lend_terminal`].
    fn tell(&self, line: &str);
}

/// The user who has started this command, also under sudo.
pub fn operator_name() -> String {
    let name = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
    name.unwrap_or_else(|_| "root".to_owned())
}

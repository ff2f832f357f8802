//! How the logins of one run are made.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_advice::Person;

#[derive(Clone, Default)]
pub struct SshOptions {
    /// The value of `--ssh-config`.
    pub config: Option<PathBuf>,
    /// `None` without a terminal. Nothing may prompt then.
    pub person: Option<Arc<dyn Person>>,
}

/// The user who has started this command, also under sudo.
pub fn operator_name() -> String {
    let name = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
    name.unwrap_or_else(|_| "root".to_owned())
}

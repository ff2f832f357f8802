//! Quorate's directories in a user's home, according to the XDG Base Directory Specification.

use std::path::PathBuf;

/// `$XDG_STATE_HOME/quorate`, or `~/.local/state/quorate`.
pub fn user_state_dir() -> Option<PathBuf> {
    user_dir("XDG_STATE_HOME", ".local/state")
}

/// `$XDG_CONFIG_HOME/quorate`, or `~/.config/quorate`.
pub fn user_config_dir() -> Option<PathBuf> {
    user_dir("XDG_CONFIG_HOME", ".config")
}

/// An empty variable counts as unset.
fn user_dir(variable: &str, in_home: &str) -> Option<PathBuf> {
    let path_in = |name: &str| std::path::absolute(std::env::var_os(name)?).ok();
    let base = path_in(variable).or_else(|| Some(path_in("HOME")?.join(in_home)))?;
    Some(base.join("quorate"))
}

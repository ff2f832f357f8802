//! A user recovery needs no root. It is limited to a member that the caller runs as a plain process, and it keeps its
//! state in a directory of the caller's.

use std::path::PathBuf;

use crate::installation::host::caller;
use crate::installation::installed::{Control, Installation};

/// `$QUORATE_USER_RECOVERY_DIR`. If it is set, even root is limited to user recoveries.
pub fn configured_user_recovery_dir() -> Option<PathBuf> {
    std::path::absolute(std::env::var_os("QUORATE_USER_RECOVERY_DIR")?).ok()
}

/// The state directory of a user recovery. `None` if the caller uses the host's, or has no home directory.
pub fn user_recovery_dir() -> Option<PathBuf> {
    configured_user_recovery_dir().or_else(|| {
        let state = quorate_files::user_state_dir()?;
        (caller().uid != 0).then(|| state.join("recovery"))
    })
}

impl Installation {
    /// Whether a user recovery applies: the caller runs this member, with no known supervisor and outside any container.
    pub fn is_user_process(&self) -> bool {
        self.control == Control::Unmanaged
            && self.mounts.is_empty()
            && self.owner.is_some_and(|owner| owner.uid == caller().uid)
            && user_recovery_dir().is_some()
    }
}

//! Supports systemd before 247, which ignores the unit's `LoadCredential=` and, before 235, its `StateDirectory=`.
//!
//! A drop-in makes root run `prepare-service` before each start. The secrets stay readable only by root, and the agent reads
//! private copies, as it does with real credentials.

use std::fs;
use std::os::unix::fs::chown;
use std::path::Path;

use quorate_backup::error::{BackupError, Result};
use quorate_control::program;
use quorate_files::durable::{create_private_dir, set_mode, write_atomic};

use super::systemd::{self, account_ids};
use crate::cli::service::{self, OLD_CREDENTIALS_DIR, SERVICE_SPOOL_DIR, on_host};

pub(super) const DROP_IN: &str = include_str!("../../../../packaging/agent/old-systemd.conf");
const FIRST_WITH_CREDENTIALS: u32 = 247;

/// False if the host has no systemd, or is only mounted here.
pub(super) fn is_installed() -> bool {
    installed_release().is_some_and(|release| release < FIRST_WITH_CREDENTIALS)
}

fn installed_release() -> Option<u32> {
    release(&systemd::is_this_host().then(|| program::run("systemctl", &["--version"]).ok())??)
}

fn release(printed: &str) -> Option<u32> {
    printed.strip_prefix("systemd ")?.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Creates the service's state directory, and copies its credentials.
pub fn prepare_service() -> Result<()> {
    let service = service::read().map_err(|problem| {
        BackupError::refused(problem.to_string(), "Fix this, then restart the service.")
    })?;
    systemd::give_to_service(&on_host(SERVICE_SPOOL_DIR))?;
    let (_, group) = account_ids()?;
    let share = |path: &Path, mode| {
        chown(path, None, Some(group)).map_err(BackupError::io("chown", path))?;
        Ok(set_mode(path, mode)?)
    };
    let dir = on_host(OLD_CREDENTIALS_DIR);
    if dir.exists() {
        fs::remove_dir_all(&dir).map_err(BackupError::io("remove", &dir))?;
    }
    create_private_dir(&dir)?;
    for (name, file) in &service.credentials {
        let content = match fs::read(file) {
            Err(_) if is_optional(name) && !file.exists() => continue,
            read => read.map_err(BackupError::io("read", file))?,
        };
        write_atomic(&dir.join(name), &content)?;
        share(&dir.join(name), 0o440)?;
    }
    share(&dir, 0o750)
}

/// Whether the unit has a default for the credential.
fn is_optional(name: &str) -> bool {
    service::UNIT_TEXT.contains(&format!("\nSetCredential={name}:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_is_the_first_number() {
        assert_eq!(release("systemd 219\n+PAM +AUDIT"), Some(219));
        assert_eq!(release("systemd 239 (239-82.el8)\n"), Some(239));
        assert_eq!(release("systemd 257~rc3 (257~rc3-1)\n"), Some(257));
        assert_eq!(release("command not found"), None);
    }
}

//! What the service can reach. It runs as an unprivileged account, on a file system that is read-only and partly hidden.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_advice::{Flag, Hint};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::system::mount_point::is_vacant_volume;

use super::dialogue::Dialogue;
use super::systemd::{ACCOUNT, adoptable_id, is_service_directory};
use crate::cli::flags::StoreFlags;
use crate::cli::service::on_host;

/// The unit's sandbox hides these directories, or replaces them with private ones.
const HIDDEN: [&str; 7] =
    ["/tmp", "/var/tmp", "/home", "/root", "/run", "/dev", "/var/lib/quorate-backup-agent"];
pub(super) const DROP_IN: &str = "/etc/systemd/system/quorate-backup-agent.service.d/setup.conf";
const OTHERS_READ: u32 = 0o004;
const OTHERS_EXECUTE: u32 = 0o001;

/// What the settings need beyond the packaged unit.
pub(super) struct Access {
    /// The directories that the service must own.
    pub writable: Vec<PathBuf>,
    /// Root reads the files to back up for the service. Credentials would lose their paths, owners and modes.
    pub has_file_reader: bool,
}

impl Access {
    pub fn plan(
        dialogue: &mut Dialogue,
        mut writable: Vec<PathBuf>,
        included: &[PathBuf],
    ) -> Result<Self> {
        writable.extend(working_directory(dialogue, Flag::SpoolDir, |path| Some(path))?);
        writable.extend(working_directory(dialogue, Flag::StatusFile, Path::parent)?);
        let given = &dialogue.given;
        [Flag::OnFailure, Flag::OnSuccess]
            .into_iter()
            .filter_map(|flag| given.get(flag))
            .try_for_each(check_hook)?;
        let is_chosen = given.get(Flag::Include).is_some();
        for path in included.iter().filter(|_| is_chosen) {
            path.metadata().map_err(BackupError::io("read", path))?;
        }
        // Files are stored only with encryption. The reader's socket belongs to an account.
        let encrypts = dialogue.settings.parse::<StoreFlags>()?.keys()?.encrypts();
        Ok(Self { writable, has_file_reader: encrypts && on_host("/etc/passwd").exists() })
    }

    /// The ID of a dynamic user changes with every start, so it can own nothing that lasts.
    pub fn needs_account(&self) -> bool {
        self.has_file_reader || !self.writable.is_empty()
    }

    pub fn describe(&self) -> impl Iterator<Item = String> {
        let not_owned = self.writable.iter().filter(|directory| !is_service_directory(directory));
        not_owned.map(|directory| format!("give {} to the account {ACCOUNT}", directory.display()))
    }
}

/// The first backup would not show that a hook cannot start.
fn check_hook(command: &str) -> Result<()> {
    let program =
        command.split_whitespace().next().unwrap_or_default().trim_matches(['"', '\'', ';']);
    let path = Path::new(program);
    if !program.contains('/') || !path.is_file() || can_run(path) {
        return Ok(());
    }
    Err(BackupError::configuration(
        format!("the service cannot run {program}"),
        "Install it in /usr/local/bin with mode 755, and use that path.",
    ))
}

/// The directory that the service must own to use the flag. A setting that was made by hand is left alone.
fn working_directory(
    Dialogue { settings, saved, given, report, .. }: &mut Dialogue,
    flag: Flag,
    directory_of: fn(&Path) -> Option<&Path>,
) -> Result<Option<PathBuf>> {
    let directory = |value: Option<&str>| Some(directory_of(Path::new(value?))?.to_owned());
    if let Some(new) =
        directory(given.get(flag)).filter(|new| Some(new) != directory(saved.get(flag)).as_ref())
    {
        let Some(hidden) = hidden_parent(&new) else {
            require_dedicated(&new, format!("Choose a new subdirectory for {flag}."))?;
            return Ok(Some(new));
        };
        report.warn(format!("{flag} is not saved, because the service's sandbox hides {hidden}"));
        settings.set(flag, saved.get(flag).unwrap_or_default());
        given.set(flag, "");
    }
    Ok(directory(settings.get(flag))
        .filter(|kept| hidden_parent(kept).is_none() && is_service_directory(kept)))
}

/// Changing the owner of a directory with other files in it would give those files to the service.
pub(super) fn require_dedicated(directory: &Path, hint: impl Into<Hint>) -> Result<()> {
    let is_empty = || directory.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    if !directory.exists()
        || is_service_directory(directory)
        || adoptable_id(directory).is_some()
        || is_empty()
        || is_vacant_volume(directory)
    {
        return Ok(());
    }
    let path = directory.display();
    Err(BackupError::configuration(
        format!("{path} is not empty, and does not belong to the account {ACCOUNT}"),
        hint,
    ))
}

pub(super) fn hidden_parent(path: &Path) -> Option<&'static str> {
    HIDDEN.into_iter().find(|hidden| path.starts_with(hidden))
}

/// Whether the packaged unit can read this file, or everything in this directory.
pub(super) fn can_read(path: &Path) -> bool {
    let is_reachable = |path: &Path| {
        hidden_parent(path).is_none()
            && path.ancestors().skip(1).all(|dir| allows(dir, OTHERS_EXECUTE))
    };
    // Links may form a loop.
    let entries = path.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let mut entries = entries.filter(|entry| !(entry.is_symlink() && entry.is_dir()));
    path.is_absolute()
        && is_reachable(path)
        && path.canonicalize().is_ok_and(|real| is_reachable(&real))
        && allows(path, OTHERS_READ)
        && entries.all(|entry| can_read(&entry))
}

pub(super) fn can_run(program: &Path) -> bool {
    can_read(program) && allows(program, OTHERS_EXECUTE)
}

fn allows(path: &Path, permission: u32) -> bool {
    path.metadata().is_ok_and(|found| found.mode() & permission != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_must_be_executable() {
        assert!(check_hook("/bin/sh -c true").is_ok());
        assert!(check_hook("/etc/passwd").is_err());
    }
}

//! Applies and reverts the edits of a member's settings, and recognises the operator's own edits.

use std::path::PathBuf;

use super::{detect_members, state};
use crate::error::{AgentError, Result};
use crate::recover::edit::{Change, FileEdit, Reconfiguration};
use crate::recover::member::MemberSetup;
use crate::system::config_file;
use crate::system::durable::{create_private_dir, write_atomic};

pub fn configure(id: &str, member: &MemberSetup, changes: &Reconfiguration) -> Result<String> {
    for edit in &changes.files {
        let (path, backup) = (member.supervisor().location(&edit.path), backup_path(id, edit));
        let current = config_file::read(&path)?;
        if !backup.exists() {
            if current != edit.before {
                return Err(AgentError::refused(
                    format!("{} has changed since the plan was made", path.display()),
                    "Revert that change and run this command again, or roll back with --undo and start over.",
                ));
            }
            backup.parent().map(create_private_dir).transpose()?;
            write_atomic(&backup, edit.before.as_deref().unwrap_or_default().as_bytes())?;
        } else if current != edit.before {
            // Already edited. The operator may have corrected it since.
            continue;
        }
        config_file::write(&path, &edit.after)?;
    }
    changes.container.iter().try_for_each(|new| member.supervisor().recreate(id, new))?;
    Ok(format!("{} is configured", member.installation.name))
}

pub fn revert(id: &str, member: &MemberSetup, changes: &Reconfiguration) -> Result<()> {
    for edit in &changes.files {
        let (path, backup) = (member.supervisor().location(&edit.path), backup_path(id, edit));
        if !backup.exists() {
            continue;
        }
        // Save the file before overwriting it, because the operator may have edited the file since.
        if let Some(current) =
            config_file::read(&path)?.filter(|text| Some(text) != edit.before.as_ref())
        {
            write_atomic(&config_file::with_suffix(&backup, ".undone"), current.as_bytes())?;
        }
        match &edit.before {
            Some(before) => config_file::write(&path, before)?,
            None => config_file::remove(&path)?,
        }
    }
    member.supervisor().revert(id)
}

/// The copy of a file from before the edit. It also records that the edit has begun.
fn backup_path(id: &str, edit: &FileEdit) -> PathBuf {
    state::path(&format!("before-{id}")).join(edit.path.strip_prefix("/").unwrap_or(&edit.path))
}

/// Whether a stopped member would start with these changes.
pub fn is_edited(member: &MemberSetup, changes: &[Change]) -> Result<bool> {
    let mut found = detect_members().installations.into_iter();
    let found = found.find(|found| found.control == member.installation.control);
    let setup = MemberSetup::read(found.unwrap_or_else(|| (*member.installation).clone()))?;
    // Detected settings may be incomplete (from a script) or outdated (from a process). Then it is enough that the
    // values appear in the files.
    let is_unreliable = setup.installation.has_unknown_settings || setup.installation.pid.is_some();
    let is_made =
        |edit: &Change| edit.is_in_settings(&setup) || (is_unreliable && edit.is_in_files(&setup));
    Ok(changes.iter().all(is_made))
}

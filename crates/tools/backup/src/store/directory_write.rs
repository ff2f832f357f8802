//! How a directory store creates files: safe against a second writer, and readable by the store's owner even if root wrote them.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, fchown, lchown};
use std::path::Path;

use quorate_files::OwnerOnly;
use quorate_files::durable::{create_private_file, part_path, seal_file};

use crate::error::{BackupError, Result};

/// A user id and a group id.
type Owner = (u32, u32);

/// Creates `target` below `root` with what `fill` writes. The file appears complete or not at all.
pub(super) fn write_object(
    root: &Path,
    target: &Path,
    fill: impl FnOnce(&mut File, &Path) -> Result<()>,
) -> Result<()> {
    let owner = owner_to_keep(root, target);
    if let Some(parent) = target.parent() {
        create_directories(parent, owner)?;
    }
    // Give the partial file a unique name. Two agents may write the same object, and neither may rename the other's
    // partial file.
    let part = part_path(&target.with_added_extension(format!("{:016x}", rand::random::<u64>())));
    let mut file = create_private_file(&part)?;
    if let Some((user, group)) = owner {
        warn_if_chown_failed(fchown(&file, Some(user), Some(group)), target);
    }
    let filled = fill(&mut file, &part);
    drop(file);
    // Remove the partial file on failure, so that it does not use up the space that the next backup needs.
    filled
        .and_then(|()| Ok(seal_file(&part, target)?))
        .inspect_err(|_| drop(fs::remove_file(&part)))
}

/// When running as root, the owner for a new file: that of the nearest directory, up to the store's, that root does not
/// own. Files have mode 0600, so the scheduled agent could not read a root-owned file that was written under `sudo`.
fn owner_to_keep(root: &Path, target: &Path) -> Option<Owner> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    for directory in target.ancestors().skip(1) {
        let Ok(metadata) = fs::metadata(directory) else { continue };
        if metadata.uid() != 0 {
            return Some((metadata.uid(), metadata.gid()));
        }
        if root.starts_with(directory) {
            break;
        }
    }
    None
}

fn create_directories(path: &Path, owner: Option<Owner>) -> Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|directory| !directory.exists()).collect();
    for directory in missing.into_iter().rev() {
        match (fs::DirBuilder::new().owner_only().create(directory), owner) {
            (Ok(()), Some((user, group))) => {
                warn_if_chown_failed(lchown(directory, Some(user), Some(group)), directory);
            }
            (Err(error), _) if error.kind() != ErrorKind::AlreadyExists => {
                return Err(BackupError::io("create", directory)(error));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Some network file systems forbid `chown`. That must not fail a backup.
fn warn_if_chown_failed(changed: std::io::Result<()>, path: &Path) {
    if let Err(error) = changed {
        tracing::warn!(path = %path.display(), %error, "cannot chown the file to the store's owner");
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn overlapping_writers_each_publish_a_complete_file() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let target = root.path().join("c1/object");
        let write = |file: &mut File, text: &str| {
            file.write_all(text.as_bytes()).map_err(BackupError::io("write", &target))
        };
        write_object(root.path(), &target, |first, _| {
            write(first, "first")?;
            write_object(root.path(), &target, |second, _| write(second, "second"))?;
            write(first, " writer")
        })
        .expect("written");
        assert_eq!(fs::read_to_string(&target).expect("a file"), "first writer");
    }
}

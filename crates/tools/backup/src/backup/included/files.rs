//! Reads the included files out of a backup, and puts back those that a host lacks.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Component, Path, PathBuf};

use quorate_files::durable::{create_private_dir, set_mode, write_atomic};
use quorate_host::installation::{Accounts, Owner};
use tar::EntryType;

use super::archive::is_private;
use super::bundle::fetch;
use crate::error::{BackupError, Result};
use crate::format::encryption::Keys;
use crate::format::manifest::Manifest;
use crate::store::SnapshotStore;
use crate::system::spool::Spool;

const DEFAULT_DIRECTORY_MODE: u32 = 0o755;

/// It has no `Debug`, because it holds private keys.
pub struct IncludedFiles {
    files: Vec<IncludedFile>,
    directories: Vec<IncludedFile>,
}

pub struct IncludedFile {
    pub path: PathBuf,
    pub content: Vec<u8>,
    owner: Owner,
    /// False if the owner has a name that this host does not know, as before a package is installed.
    pub has_known_owner: bool,
    mode: u32,
}

impl IncludedFile {
    pub fn is_missing(&self) -> bool {
        self.path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }
}

impl IncludedFiles {
    pub async fn read(store: &dyn SnapshotStore, backup: &Manifest, keys: &Keys) -> Result<Self> {
        let spool = Spool::open(&std::env::temp_dir())?;
        let archive = spool.path().join("included.tar");
        fetch(store, backup, keys, &archive).await?;
        Self::parse(&archive).map_err(BackupError::io("read", &archive))
    }

    fn parse(archive: &Path) -> io::Result<Self> {
        let mut all = Self { files: Vec::new(), directories: Vec::new() };
        let accounts = Accounts::read();
        for entry in tar::Archive::new(File::open(archive)?).entries()? {
            let mut entry = entry?;
            let (header, name) = (entry.header().clone(), entry.path()?.into_owned());
            if name.components().any(|part| part == Component::ParentDir) {
                return Err(io::Error::other("a name in the archive contains `..`"));
            }
            let id = |id: u64| u32::try_from(id).map_err(io::Error::other);
            let numbers = Owner { uid: id(header.uid()?)?, gid: id(header.gid()?)? };
            let owner = match (header.username(), header.groupname()) {
                (Ok(Some(user)), Ok(Some(group))) if !user.is_empty() && !group.is_empty() => {
                    accounts.owner(user, group)
                }
                _ => Some(numbers),
            };
            let mut file = IncludedFile {
                path: Path::new("/").join(name).components().collect(),
                content: Vec::new(),
                // The old number may be someone else's here.
                owner: owner.unwrap_or(Owner::ROOT),
                has_known_owner: owner.is_some(),
                mode: header.mode()? & 0o777,
            };
            entry.read_to_end(&mut file.content)?;
            match header.entry_type() {
                EntryType::Regular => all.files.push(file),
                EntryType::Directory => all.directories.push(file),
                _ => {}
            }
        }
        Ok(all)
    }

    pub fn files(&self) -> &[IncludedFile] {
        &self.files
    }

    /// Never replaces a file.
    pub fn put_back_missing(&self) -> Result<()> {
        for file in self.files.iter().filter(|file| file.is_missing()) {
            let missing = file.path.ancestors().skip(1).take_while(|parent| !parent.exists());
            for directory in Vec::from_iter(missing).into_iter().rev() {
                create_private_dir(directory)?;
                match self.directories.iter().find(|known| known.path == directory) {
                    Some(known) => set_attributes(directory, known.owner, known.mode)?,
                    None => set_mode(directory, DEFAULT_DIRECTORY_MODE)?,
                }
            }
            write_atomic(&file.path, &file.content)?;
            match self.lost_protection(&file.path) {
                Some(guard) => {
                    set_attributes(&file.path, guard.owner, file.mode & guard.mode & 0o770)?
                }
                None => set_attributes(&file.path, file.owner, file.mode)?,
            }
        }
        Ok(())
    }

    /// The directory that kept others from reading `path`, if it is open to them on this host.
    fn lost_protection(&self, path: &Path) -> Option<&IncludedFile> {
        let is_open =
            |directory: &Path| directory.metadata().is_ok_and(|now| !is_private(now.mode()));
        let mut above = self.directories.iter().filter(|known| path.starts_with(&known.path));
        above.rfind(|known| is_private(known.mode) && is_open(&known.path))
    }
}

fn set_attributes(path: &Path, Owner { uid, gid }: Owner, mode: u32) -> Result<()> {
    if rustix::process::geteuid().is_root() {
        chown(path, Some(uid), Some(gid)).map_err(BackupError::io("set the owner of", path))?;
    }
    Ok(set_mode(path, mode)?)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::archive::Archive;
    use super::*;

    #[test]
    fn only_missing_files_are_written_and_a_private_directory_stays_private() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir(path("pki")).unwrap();
        for name in ["pki/ca.key", "kept"] {
            fs::write(path(name), "old").unwrap();
        }
        set_mode(&path("pki"), 0o700).unwrap();
        set_mode(&path("pki/ca.key"), 0o640).unwrap();
        let archive = Archive::of(&["pki/ca.key", "kept"].map(path));
        fs::write(path("tar"), archive.tar.get_ref()).unwrap();
        fs::remove_dir_all(path("pki")).unwrap();
        fs::write(path("kept"), "new").unwrap();

        IncludedFiles::parse(&path("tar")).unwrap().put_back_missing().unwrap();
        let read = |name| fs::read_to_string(path(name)).unwrap();
        assert_eq!(["pki/ca.key", "kept"].map(read), ["old", "new"]);
        let mode = |name| path(name).metadata().unwrap().mode() & 0o777;
        assert_eq!(["pki", "pki/ca.key"].map(mode), [0o700, 0o640]);

        // A package has created the directory again.
        fs::remove_file(path("pki/ca.key")).unwrap();
        set_mode(&path("pki"), 0o755).unwrap();
        IncludedFiles::parse(&path("tar")).unwrap().put_back_missing().unwrap();
        assert_eq!(["pki", "pki/ca.key"].map(mode), [0o755, 0o600]);
    }
}

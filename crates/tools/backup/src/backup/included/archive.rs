//! Collects the included files into a tar archive. Symbolic links are followed, because mounted secrets and the k3s token are links.

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use quorate_host::installation::{Accounts, Owner};
use tar::{Builder, EntryType, Header};

/// The size limit is far more than any configuration needs. It catches a data directory that was included by mistake.
const ARCHIVE_BYTES_MAX: usize = 16 << 20;
const PROBLEMS_MAX: usize = 10;
const OTHERS_EXECUTE: u32 = 0o001;

pub(super) struct Archive {
    pub tar: Builder<Vec<u8>>,
    pub n_files: u64,
    /// The first paths that could not be read, each with the reason.
    pub problems: Vec<String>,
    /// Device and inode of the directories that are being read.
    ancestors: Vec<(u64, u64)>,
    accounts: Accounts,
}

pub(super) fn is_private(directory_mode: u32) -> bool {
    directory_mode & OTHERS_EXECUTE == 0
}

impl Archive {
    pub fn of(paths: &[PathBuf]) -> Self {
        let tar = Builder::new(Vec::new());
        let mut archive = Self {
            tar,
            n_files: 0,
            problems: Vec::new(),
            ancestors: Vec::new(),
            accounts: Accounts::read(),
        };
        for path in paths {
            // tar does not extract a name that contains `..`.
            let absolute = match path.components().any(|part| part == Component::ParentDir) {
                true => path.canonicalize(),
                false => std::path::absolute(path),
            };
            let added = absolute.and_then(|path| archive.add_with_parent(&path));
            archive.note_problem(path, added);
        }
        archive.tar.finish().expect("writing to memory cannot fail");
        archive
    }

    fn note_problem(&mut self, path: &Path, outcome: io::Result<()>) {
        if let Err(error) = outcome
            && self.problems.len() < PROBLEMS_MAX
        {
            self.problems.push(format!("{}: {error}", path.display()));
        }
    }

    /// A key may be protected only by the mode of a directory above it.
    fn add_with_parent(&mut self, path: &Path) -> io::Result<()> {
        let mut above =
            path.ancestors().skip(1).filter_map(|it| Some((it, fs::metadata(it).ok()?)));
        if let Some((parent, metadata)) = above.find(|(_, metadata)| is_private(metadata.mode())) {
            self.append(parent, &metadata, &[])?;
        }
        self.add(path)
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        let metadata = fs::metadata(path)?;
        if metadata.is_dir() {
            return self.add_directory(path, &metadata);
        }
        if !metadata.is_file() {
            // Skip sockets in an included directory, because they have no content.
            let is_top_level = self.ancestors.is_empty();
            return if is_top_level { Err(io::Error::other("not a regular file")) } else { Ok(()) };
        }
        let mut content = Vec::new();
        File::open(path)?.take(self.remaining_bytes() as u64 + 1).read_to_end(&mut content)?;
        self.append(path, &metadata, &content)?;
        self.n_files += 1;
        Ok(())
    }

    fn add_directory(&mut self, path: &Path, metadata: &Metadata) -> io::Result<()> {
        let identity = (metadata.dev(), metadata.ino());
        if self.ancestors.contains(&identity) {
            return Ok(());
        }
        self.append(path, metadata, &[])?;
        let entries = fs::read_dir(path)?;
        self.ancestors.push(identity);
        for entry in entries {
            match entry.map(|entry| entry.path()) {
                Ok(child) => {
                    let added = self.add(&child);
                    self.note_problem(&child, added);
                }
                Err(error) => self.note_problem(path, Err(error)),
            }
        }
        self.ancestors.pop();
        Ok(())
    }

    fn remaining_bytes(&self) -> usize {
        ARCHIVE_BYTES_MAX.saturating_sub(self.tar.get_ref().len())
    }

    fn append(&mut self, path: &Path, metadata: &Metadata, content: &[u8]) -> io::Result<()> {
        if content.len() >= self.remaining_bytes() {
            let limit = ARCHIVE_BYTES_MAX >> 20;
            return Err(io::Error::other(format!("the included files exceed {limit} MiB")));
        }
        // Scripts extract files by their names, which start with `./`. `Header::set_path` would drop that.
        let name = Path::new(".").join(path.strip_prefix("/").unwrap_or(path));
        let name = name.as_os_str().as_bytes();
        let mut header = Header::new_gnu();
        let field = &mut header.as_old_mut().name;
        field.iter_mut().zip(name).for_each(|(slot, byte)| *slot = *byte);
        if name.len() > field.len() {
            let mut long = Header::new_gnu();
            long.set_entry_type(EntryType::GNULongName);
            long.set_size(name.len() as u64 + 1);
            self.tar.append_data(&mut long, "@LongLink", name.chain(&[0][..]))?;
        }
        header.set_metadata(metadata);
        let (user, group) = self.accounts.names(Owner { uid: metadata.uid(), gid: metadata.gid() });
        // Without a name, which may be too long, the number is used.
        let _ = header.set_username(&user).and_then(|()| header.set_groupname(&group));
        // An extracted file must not become setuid.
        header.set_mode(metadata.mode() & 0o777);
        // The file may have changed since its metadata was read.
        header.set_size(content.len() as u64);
        header.set_cksum();
        self.tar.append(&header, content)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn tar_finds_short_and_long_names_below_the_current_directory() {
        let directory = tempfile::tempdir().unwrap();
        let paths = ["ca.key".to_owned(), "k".repeat(200)].map(|name| directory.path().join(name));
        paths.iter().for_each(|path| fs::write(path, "key").unwrap());
        let file = directory.path().join("files.tar");
        fs::write(&file, Archive::of(&paths).tar.get_ref()).unwrap();
        for path in paths {
            let name = format!(".{}", path.display());
            let output = Command::new("tar").arg("-xOf").arg(&file).arg(name).output().unwrap();
            assert_eq!(output.stdout, b"key", "{output:?}");
        }
    }
}

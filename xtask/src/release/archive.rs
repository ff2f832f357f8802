//! Writes tar archives and gzip files whose bytes depend only on their contents and the release's time.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use tar::{EntryType, Header};

use crate::repo;

pub struct Archiver {
    pub unix_time: u32,
    /// Prefers speed to size.
    pub is_quick: bool,
}

impl Archiver {
    /// Archives the contents of `root` in the order of their names. `owner` gives the user and group ID of each path.
    pub fn tar(&self, root: &Path, to: &Path, owner: fn(&Path) -> u64) -> Result<()> {
        self.write(root, to, owner, true)
    }

    fn write(&self, root: &Path, to: &Path, owner: fn(&Path) -> u64, has_dirs: bool) -> Result<()> {
        let file = File::create(to).with_context(|| to.display().to_string())?;
        let mut archive = tar::Builder::new(file);
        let mut pending = Vec::from_iter(sorted_entries(root)?.into_iter().rev());
        while let Some(path) = pending.pop() {
            let (name, metadata) = (path.strip_prefix(root)?, path.symlink_metadata()?);
            let mut header = Header::new_gnu();
            header.set_mtime(self.unix_time.into());
            header.set_uid(owner(name));
            header.set_gid(owner(name));
            header.set_mode(normal_mode(metadata.permissions().mode()));
            header.set_size(if metadata.is_file() { metadata.len() } else { 0 });
            if metadata.is_symlink() {
                header.set_entry_type(EntryType::Symlink);
                archive.append_link(&mut header, name, fs::read_link(&path)?)?;
            } else if metadata.is_dir() {
                if has_dirs {
                    header.set_entry_type(EntryType::Directory);
                    archive.append_data(&mut header, name, io::empty())?;
                }
                pending.extend(sorted_entries(&path)?.into_iter().rev());
            } else {
                header.set_entry_type(EntryType::Regular);
                archive.append_data(&mut header, name, File::open(&path)?)?;
            }
        }
        Ok(archive.finish()?)
    }

    /// Archives and compresses the files in `root`, all owned by root. Entries for directories would change the owners and modes
    /// of existing ones, such as `/usr/local/bin`.
    pub fn tar_gz(&self, root: &Path, to: &Path) -> Result<()> {
        let plain = tempfile::NamedTempFile::new()?;
        self.write(root, plain.path(), |_| 0, false)?;
        self.gzip(plain.path(), to)
    }

    /// Uses the `gzip` program, because xtask's own code is not optimised.
    pub fn gzip(&self, from: &Path, to: &Path) -> Result<()> {
        let mut gzip = Command::new("gzip");
        gzip.args(["--no-name", "--stdout", if self.is_quick { "-1" } else { "-6" }]).arg(from);
        repo::run(gzip.stdout(File::create(to).with_context(|| to.display().to_string())?))
    }
}

/// Removes the effect of the checkout's umask.
fn normal_mode(mode: u32) -> u32 {
    match mode {
        sticky if sticky & 0o1000 != 0 => 0o1777,
        executable if executable & 0o100 != 0 => 0o755,
        _ => 0o644,
    }
}

pub fn sorted_entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| dir.display().to_string())?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Copies a file, and creates the directory that receives it.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().context("target path has no parent")?)?;
    fs::copy(from, to).with_context(|| from.display().to_string()).map(drop)
}

pub fn sha256(path: &Path) -> Result<String> {
    let mut file = File::open(path).with_context(|| path.display().to_string())?;
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 1 << 20]);
    while let n @ 1.. = file.read(&mut buffer)? {
        hash.update(&buffer[..n]);
    }
    Ok(hex::encode(hash.finalize()))
}

//! A lab's directory, and the removal of what killed tests have left behind.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Not in `/tmp`, which may be too small or unable to hold an overlay.
const PARENT: &str = "/var/tmp/quorate-labs";

/// A directory that is locked while its lab exists, and removed on drop.
pub(super) struct Workspace {
    pub dir: PathBuf,
    _lock: File,
}

impl Workspace {
    pub fn create() -> Result<Self> {
        fs::create_dir_all(PARENT).context(PARENT)?;
        // Lock the parent, so that another test cannot mistake the new directory for an abandoned one before it is locked.
        let parent = File::open(PARENT)?;
        parent.lock()?;
        // A directory that can be locked is abandoned, and dropping its `Workspace` removes it.
        for entry in fs::read_dir(PARENT)?.flatten() {
            drop(Self::lock(entry.path()));
        }
        Self::lock(tempfile::Builder::new().prefix("quorate-lab-").tempdir_in(PARENT)?.keep())
    }

    fn lock(dir: PathBuf) -> Result<Self> {
        let lock = File::open(&dir)?;
        lock.try_lock()?;
        Ok(Self { dir, _lock: lock })
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        let mut hosts = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        // After a failure the directory stays, and the next lab tries again.
        if hosts.all(|host| remove_cgroups(&host.path()).is_ok()) {
            fs::remove_dir_all(&self.dir).ok();
        }
    }
}

/// Removes the cgroups that `boot.sh` has listed in a host's directory. Their processes must have exited.
pub(super) fn remove_cgroups(host_dir: &Path) -> Result<()> {
    let list = host_dir.join("cgroups");
    let Ok(cgroups) = fs::read_to_string(&list) else { return Ok(()) };
    for cgroup in cgroups.lines().map(Path::new).filter(|cgroup| cgroup.exists()) {
        remove_cgroup(cgroup)?;
    }
    Ok(fs::remove_file(list)?)
}

fn remove_cgroup(cgroup: &Path) -> Result<()> {
    for entry in fs::read_dir(cgroup)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_cgroup(&entry.path())?;
        }
    }
    fs::remove_dir(cgroup).with_context(|| format!("cannot remove {}", cgroup.display()))
}

//! Keeps a backup, a restore or a drill from filling a disk, which by default is also that of the member.
//!
//! One estimate refuses a job before it starts. Some sizes are known only afterwards, so writers also stop at the reserve.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_advice::text::bytes;
use quorate_advice::{Hint, Tip};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal::SEGMENT_BYTES;

use super::spool::Spool;
use crate::error::{BackupError, Result};

/// How much is written between two checks of the reserve.
const CHECK_EVERY_BYTES: u64 = 1 << 20;
const WATCH_EVERY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, Default)]
pub struct Sizes {
    pub database: u64,
    /// A backup's compressed or encrypted copy. 0 if the database is stored as it is.
    pub packed: u64,
    /// The stored size of the deltas that are applied.
    pub deltas: u64,
    /// Whether a restore copies the database, to leave out its history or its free pages.
    pub is_rewritten: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Job<'a> {
    /// With the stores that are directories.
    Backup {
        stores: &'a [&'a Path],
    },
    /// Writes a snapshot file, and applies the deltas.
    Download,
    /// A download into the new data directory, which stands for the spool.
    Restore,
    /// A download into the spool, and its copy.
    RestoreThroughSpool {
        data_dir: &'a Path,
    },
    /// A restore from a snapshot that is on the disk already, and is kept.
    WriteDataDir {
        data_dir: &'a Path,
    },
    Drill {
        server: &'a Path,
    },
    /// The drill of a snapshot that is in the spool already.
    DrillFile {
        server: &'a Path,
    },
}

impl Job<'_> {
    /// Fails unless the job fits, and leaves a member on the same disk room to write.
    pub fn require_space(self, sizes: Sizes, spool: &Path) -> Result<()> {
        for stage in self.stages(sizes, spool) {
            let mut by_disk: BTreeMap<u64, (&Path, u64)> = BTreeMap::new();
            for (path, n_bytes) in stage {
                let existing = existing_ancestor(path);
                let disk = existing.metadata().map_err(BackupError::io("stat", existing))?.dev();
                by_disk.entry(disk).or_insert((path, 0)).1 += n_bytes;
            }
            for (path, n_bytes) in by_disk.into_values() {
                let is_data_dir = matches!(self, Self::Restore | Self::WriteDataDir { .. });
                self.require(path, n_bytes, path == spool && !is_data_dir)?;
            }
        }
        Ok(())
    }

    /// What is on the disks at each of the job's peaks. The spool comes first.
    fn stages<'p>(self, sizes: Sizes, spool: &'p Path) -> Vec<Vec<(&'p Path, u64)>>
    where
        Self: 'p,
    {
        let Sizes { database, packed, deltas, is_rewritten } = sizes;
        let restored = database + deltas;
        let copy = if is_rewritten { database } else { 0 };
        let download = vec![(spool, restored + deltas + if deltas > 0 { copy } else { 0 })];
        let data_dir_bytes = restored + SEGMENT_BYTES;
        // A started server adds a WAL segment. Quorate's first imports the data directory into a copy.
        let served = |server: &Path| {
            let n_copies = if server.ends_with("quorate-server") { 2 } else { 1 };
            n_copies * data_dir_bytes + SEGMENT_BYTES
        };
        match self {
            Self::Backup { stores } => {
                let stored = if packed > 0 { packed } else { database };
                // The database may grow while it streams.
                let spooled = (spool, database + database / 10 + packed);
                vec![[spooled].into_iter().chain(stores.iter().map(|dir| (*dir, stored))).collect()]
            }
            Self::Download => vec![download],
            Self::Restore => {
                vec![download, vec![(spool, data_dir_bytes + if deltas > 0 { 0 } else { copy })]]
            }
            Self::RestoreThroughSpool { data_dir } => {
                vec![download, vec![(spool, restored), (data_dir, data_dir_bytes)]]
            }
            Self::WriteDataDir { data_dir } => vec![vec![(data_dir, data_dir_bytes)]],
            Self::Drill { server } => vec![download, vec![(spool, restored + served(server))]],
            Self::DrillFile { server } => vec![vec![(spool, served(server))]],
        }
    }

    fn require(self, path: &Path, n_bytes: u64, is_spool: bool) -> Result<()> {
        let (free, reserve) = (free_bytes(path)?, reserve(path));
        if free >= n_bytes + reserve {
            return Ok(());
        }
        let (name, other_hint): (_, Hint) = match self {
            Self::Backup { .. } => (
                "backup",
                "Free space there. `prune` deletes the backups that no retention rule keeps."
                    .into(),
            ),
            Self::Download => ("download", Tip::MoveSpool.into()),
            Self::Restore | Self::RestoreThroughSpool { .. } | Self::WriteDataDir { .. } => {
                ("restore", "Free space there, or restore into another directory.".into())
            }
            Self::Drill { .. } | Self::DrillFile { .. } => ("drill", Tip::MoveSpool.into()),
        };
        let directory = Spool::parent_of(path).unwrap_or(path).display();
        let and_reserve = match reserve {
            0 => String::new(),
            _ => format!(" and must leave {} for etcd", bytes(reserve)),
        };
        let (free, needed) = (bytes(free), bytes(n_bytes));
        Err(BackupError::refused(
            format!("{directory} has {free} free, but the {name} needs {needed}{and_reserve}"),
            if is_spool { Tip::MoveSpool.into() } else { other_hint },
        ))
    }
}

/// What stays free on the disk of `path`, because etcd exits if it cannot create its next WAL segment. A service or a pod cannot always see the member, so a disk counts as its disk
/// if it is large enough for one, and its other files are at least as large as one WAL segment.
pub fn reserve(path: &Path) -> u64 {
    let Ok(disk) = rustix::fs::statvfs(existing_ancestor(path)) else { return 0 };
    let size = disk.f_blocks.saturating_mul(disk.f_frsize);
    let used = size.saturating_sub(disk.f_bfree.saturating_mul(disk.f_frsize));
    let own = Spool::containing(path).map_or(0, bytes_below);
    let may_have_member = size >= 3 * SEGMENT_BYTES && used >= own + SEGMENT_BYTES;
    if may_have_member { SEGMENT_BYTES } else { 0 }
}

fn bytes_below(directory: &Path) -> u64 {
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    };
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(size).sum()
}

/// Counts the bytes that go into a file, and fails before they would reach the reserve.
#[derive(Debug)]
pub(crate) struct Allowance {
    path: PathBuf,
    reserve: u64,
    unchecked_bytes: u64,
}

impl Allowance {
    pub fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), reserve: reserve(path), unchecked_bytes: CHECK_EVERY_BYTES }
    }

    pub fn take(&mut self, n_bytes: usize) -> io::Result<()> {
        self.unchecked_bytes += n_bytes as u64;
        if self.unchecked_bytes < CHECK_EVERY_BYTES || self.reserve == 0 {
            return Ok(());
        }
        self.unchecked_bytes = 0;
        // If the disk cannot be examined, the write reports why.
        if free_bytes(&self.path).is_ok_and(|free| free < self.reserve + n_bytes as u64) {
            let what = format!("stopped, to leave {} of this disk for etcd", bytes(self.reserve));
            return Err(io::Error::new(ErrorKind::StorageFull, what));
        }
        Ok(())
    }
}

/// A writer that stops at the reserve.
pub(crate) struct Limited<W> {
    output: W,
    allowance: Allowance,
}

impl<W> Limited<W> {
    pub fn new(output: W, path: &Path) -> Self {
        Self { output, allowance: Allowance::new(path) }
    }
}

impl<W: Write> Write for Limited<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.allowance.take(bytes.len())?;
        self.output.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Abandons `work` once the disk of `path` is down to the reserve. This is for a child process that writes there.
pub(crate) async fn while_free<T>(path: &Path, work: impl Future<Output = Result<T>>) -> Result<T> {
    let exhausted = async {
        loop {
            if let Err(error) = Allowance::new(path).take(0) {
                return BackupError::io("write", path)(error);
            }
            tokio::time::sleep(WATCH_EVERY).await;
        }
    };
    tokio::select! {
        result = work => result,
        error = exhausted => Err(error),
    }
}

/// Bytes free for this user on the file system that holds `path`, or would hold it.
pub fn free_bytes(path: &Path) -> Result<u64> {
    let path = existing_ancestor(path);
    OsDisk.free_bytes(path).map_err(BackupError::io("stat", path))
}

/// `path` if it exists, or else the nearest directory above it that does.
pub fn existing_ancestor(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_relative_path_is_in_the_current_directory() {
        assert_eq!(existing_ancestor(Path::new("absent/data")), Path::new("."));
    }
}

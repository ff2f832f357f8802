//! What the hosts have that a recovery could start from.

use std::path::PathBuf;

use super::examine::Survivor;
use super::ranking::Unreadable;

/// The possible sources on the hosts, as opposed to those in the store.
#[derive(Default)]
pub struct Candidates {
    pub survivors: Vec<Survivor>,
    pub unreadable: Vec<Unreadable>,
    /// Those of `unreadable` whose WAL may continue a backup.
    pub wals: Vec<Wal>,
    /// The installation's own snapshot files, newest first.
    pub files: Vec<PathBuf>,
    /// The names of the members that were started without their data.
    pub empty: Vec<String>,
}

/// The data directory of a member on this host, of which only the WAL is used.
pub struct Wal {
    /// `None` if only the data can name the member.
    pub name: Option<String>,
    pub path: PathBuf,
    pub wal_dir: Option<PathBuf>,
}

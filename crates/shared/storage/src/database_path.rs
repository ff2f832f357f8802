//! Finds the Quorate data directory that a path to `member/snap/db` stands for. etcd's recovery guide, and so many scripts, name
//! that file, but Quorate keeps its database elsewhere.

use super::stopped_member::STATE;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::rows::bucket;
use std::path::{Path, PathBuf};

/// The data directory, if `path` is the `member/snap/db` of one that Quorate wrote. A file that someone copied there stands for itself.
pub fn data_dir_of_database(path: &Path) -> Option<PathBuf> {
    if path.file_name()? != "db" {
        return None;
    }
    let absolute = std::path::absolute(path).ok()?;
    let has_state = absolute.ends_with("member/snap/db") && absolute.with_file_name(STATE).is_dir();
    let root = absolute.ancestors().nth(3)?;
    (has_state && !may_hold_keys(path)).then(|| root.to_owned())
}

/// Whether `path` is a bbolt file with keys, or an unreadable one. etcd and its tools create a database without keys when they are
/// pointed at Quorate's directory.
pub fn may_hold_keys(path: &Path) -> bool {
    let has_keys = || -> quorate_etcd_files::Result<bool> {
        let Some(keys) = Database::open(path)?.bucket(bucket::KEY)? else { return Ok(false) };
        Ok(keys.first()?.is_some())
    };
    path.metadata().is_ok_and(|file| file.len() > 0) && has_keys().unwrap_or(true)
}

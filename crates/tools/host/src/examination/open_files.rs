//! Finds the data files that were deleted under a running member. It goes on serving from them until it stops.

use crate::installation::host_root;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// etcd's database has this name. The other data files have these extensions.
const DATABASE: &str = "db";
const KINDS: [&str; 4] = [DATABASE, "redb", "values", "wal"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    /// One of each kind, as the member sees it.
    pub files: Vec<PathBuf>,
    /// Where etcd's deleted database can still be read. Most releases cannot make a snapshot of it, because they open it
    /// again by its name.
    pub open_database: Option<PathBuf>,
    /// Nothing but etcd's database is gone, so a defragmentation writes it again.
    pub is_rewritable: bool,
}

pub(crate) fn deleted(pid: u32) -> std::io::Result<Option<Deleted>> {
    let process = host_root().join(format!("proc/{pid}"));
    let exists =
        |path: &Path| process.join("root").join(path.strip_prefix("/").unwrap_or(path)).exists();
    // A member deletes old segments and generations itself, but it always keeps one file of each kind.
    let (mut lost, mut kept) = (BTreeMap::new(), Vec::new());
    for descriptor in process.join("fd").read_dir()?.flatten().map(|entry| entry.path()) {
        let target = descriptor.read_link().unwrap_or_default().to_string_lossy().into_owned();
        let gone = target.strip_suffix(" (deleted)").map(Path::new);
        let Some(kind) = kind_of(gone.unwrap_or(Path::new(&target))) else { continue };
        match gone.filter(|path| !exists(path)) {
            Some(path) => drop(lost.insert(kind, (path.to_owned(), descriptor))),
            None => kept.push(kind),
        }
    }
    lost.retain(|kind, (_, descriptor)| !kept.contains(kind) && descriptor.exists());
    let database = lost.get(DATABASE).cloned();
    let has_directory =
        database.as_ref().is_some_and(|(path, _)| path.parent().is_some_and(exists));
    Ok((!lost.is_empty()).then(|| Deleted {
        is_rewritable: lost.len() == 1 && has_directory,
        open_database: database.map(|(_, descriptor)| descriptor),
        files: lost.into_values().map(|(path, _)| path).collect(),
    }))
}

fn kind_of(path: &Path) -> Option<&'static str> {
    let ending = path.extension().filter(|ending| *ending != DATABASE).or(path.file_name())?;
    KINDS.into_iter().find(|kind| ending == *kind)
}

//! Rejects a data directory that lacks some of its files, or that has a snapshot copied into it.
//!
//! These checks only read, and run before anything is created. A new, empty WAL or database would be in the way of an
//! operator who puts the missing files back. `raft` checks the WAL against a database that does exist.

use super::error::{Context as _, REPLACE_MEMBER, Result, refuse};
use super::migration::ORIGIN;
use crate::raft::StateSide;
use crate::storage::{AppliedMark, may_hold_keys};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal::{Reader, Replay};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Rejects a WAL without a database, unless replaying the WAL rebuilds all of it.
pub(super) fn reject_missing_database(wal_dir: &Path, snap_dir: &Path) -> Result<()> {
    if database_file(snap_dir)?.is_some() {
        return Ok(());
    }
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let replay = Reader::open(&disk, wal_dir).and_then(|mut reader| Replay::read(&mut reader));
    let replay = replay.context("failed to read the WAL")?;
    let applied = AppliedMark::default();
    let empty = StateSide { applied: &applied, synced: None, members: BTreeSet::new() };
    if let Err(error) = empty.reject_gap(wal_dir, &replay) {
        refuse!("{error}");
    }
    // A member that crashed during its first start has no database either, but has seen no election.
    if replay.hard_state.term() > 1 {
        let path = snap_dir.display();
        tracing::warn!(%path, "the database is missing; rebuilding it from the WAL");
    }
    Ok(())
}

/// Rejects a directory without a WAL if a member has run on it. Bootstrap creates the WAL before any of these files.
pub(super) fn reject_missing_wal(wal_dir: &Path, snap_dir: &Path) -> Result<()> {
    let origin = Some(snap_dir.with_file_name(ORIGIN)).filter(|origin| origin.exists());
    let Some(found) = database_file(snap_dir)?.or(origin) else { return Ok(()) };
    refuse!(
        "no WAL found in {}, but {} shows that this member has run before. Pass the --wal-dir that it last used, or mount \
         its disk. If the WAL is lost, the member has forgotten its votes and acknowledged entries and must not rejoin as it \
         is: {REPLACE_MEMBER}.",
        wal_dir.display(),
        found.display()
    );
}

/// Rejects `member/snap/db` next to Quorate's database. Ignoring it would serve old data after an attempted restore.
pub(super) fn reject_copied_snapshot(snap_dir: &Path) -> Result<()> {
    let path = snap_dir.join("db");
    if may_hold_keys(&path) {
        refuse!(
            "{} is not this member's database, which is in {}. Copying a snapshot there does not restore it. Move the file \
             aside. To serve its data, run `quorate-server restore FILE` with a new --data-dir.",
            path.display(),
            snap_dir.join("state").display()
        );
    }
    Ok(())
}

/// Any file of Quorate's database. The lock and a staged `CURRENT` are created before the database, so they do not count.
fn database_file(snap_dir: &Path) -> Result<Option<PathBuf>> {
    let state = snap_dir.join("state");
    if !state.exists() {
        return Ok(None);
    }
    let files =
        OsDisk.list(&state).with_context(|| format!("failed to read {}", state.display()))?;
    let ignored = ["LOCK", "CURRENT.new", "lost+found"];
    Ok(files.into_iter().find(|file| !ignored.iter().any(|name| file.ends_with(name))))
}

//! Moves a member's data aside, installs restored data, and moves the old data back. No data is ever deleted.
//!
//! Only the subdirectory `member/` is renamed. The data directory itself therefore keeps its owner,
//! mode and label, and may be a mount point. In this file, `id` is the recovery's ID.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_control::MemberSetup;
use quorate_control::config_file::{Attributes, create_parent, remove, rename, with_suffix};
use quorate_etcd_files::datadir::DataDir;
use quorate_files::durable::{create_private_dir, write_atomic};
use quorate_host::installation::Owner;

use crate::error::{RecoveryError, Result};
use crate::survivor::read_log_end;

/// Written after the old data has been moved. If the marker exists, the move is
/// complete, and any `member/` in the data directory holds new data.
const MARKER: &str = "README";
const MARKER_TEXT: &str = "quorate moved this member's previous data here.\n\
    Delete this directory once a backup of the recovered cluster has passed a drill.\n";
const STAGING: &str = "restore.tmp";
const BEFORE: &str = "before";

/// Where a member keeps its data.
pub trait MemberData {
    fn name(&self) -> &str;
    /// With symbolic links resolved.
    fn data_dir(&self) -> DataDir;
    fn is_mount_point(&self) -> bool {
        false
    }
    /// The server's account, if it is known to differ from the agent's.
    fn owner(&self) -> Option<Owner> {
        None
    }
    /// The attributes for restored data, given the directory of the old data. By default, the agent's own.
    fn attributes(&self, _kept: &Path) -> Option<Attributes> {
        None
    }
}

impl MemberData for MemberSetup {
    fn name(&self) -> &str {
        self.name()
    }

    fn data_dir(&self) -> DataDir {
        self.data_dir()
    }

    fn is_mount_point(&self) -> bool {
        self.is_mount_point
    }

    fn owner(&self) -> Option<Owner> {
        self.installation.owner
    }

    fn attributes(&self, kept: &Path) -> Option<Attributes> {
        Attributes::of(&kept.join("member")).or_else(|| {
            let mut attributes = Attributes::of(&self.real_data_dir)?;
            if let Some(owner) = self.owner() {
                (attributes.uid, attributes.gid) = (owner.uid, owner.gid);
            }
            attributes.mode = 0o700;
            Some(attributes)
        })
    }
}

/// The directory that receives the member's old data. It is a valid data directory itself, apart from a separate WAL.
pub fn kept_path(id: &str, member: &impl MemberData) -> PathBuf {
    aside_path(member, &format!("{BEFORE}-{id}"))
}

/// The member's old data, once it has been set aside.
pub fn kept_data_dir(id: &str, member: &impl MemberData) -> DataDir {
    let kept = kept_path(id, member);
    let wal = match member.data_dir().wal_in_member() {
        Some(below) => kept.join("member").join(below),
        None => with_suffix(&member.data_dir().wal(), &format!(".{BEFORE}-{id}")),
    };
    DataDir::new(&kept, Some(&wal))
}

/// The directory that receives the recovered cluster's data when the recovery is undone.
pub fn undone_path(id: &str, member: &impl MemberData) -> PathBuf {
    aside_path(member, &format!("undone-{id}"))
}

/// Where data is moved. A rename cannot cross file systems, so if the data directory is a mount point, the data
/// stays inside it.
fn aside_path(member: &impl MemberData, label: &str) -> PathBuf {
    match member.is_mount_point() {
        true => member.data_dir().root().join(label),
        false => with_suffix(member.data_dir().root(), &format!(".{label}")),
    }
}

/// Pairs each of the member's data paths with the path that it is moved to.
fn moves(member: &impl MemberData, label: &str) -> Vec<(PathBuf, PathBuf)> {
    let data = (member.data_dir().member(), aside_path(member, label).join("member"));
    let wal =
        separate_wal(member).map(|wal| (wal.clone(), with_suffix(&wal, &format!(".{label}"))));
    [data].into_iter().chain(wal).collect()
}

/// The moves of the old data to [`kept_path`].
fn kept_moves(id: &str, member: &impl MemberData) -> Vec<(PathBuf, PathBuf)> {
    moves(member, &format!("{BEFORE}-{id}"))
}

fn separate_wal(member: &impl MemberData) -> Option<PathBuf> {
    let data_dir = member.data_dir();
    data_dir.wal_in_member().is_none().then(|| data_dir.wal())
}

pub fn is_set_aside(id: &str, member: &impl MemberData) -> bool {
    kept_path(id, member).join(MARKER).exists()
}

/// Moves the stopped member's data to `kept_path`. Fails if `log_end`, a term and an index, is
/// given and the member's log no longer ends there.
pub fn set_aside(
    id: &str,
    member: &impl MemberData,
    log_end: Option<(u64, u64)>,
) -> Result<String> {
    let kept = kept_path(id, member);
    if !is_set_aside(id, member) {
        if let Some(log_end) = log_end.filter(|_| member.data_dir().member().exists()) {
            check_unchanged(member, log_end)?;
        }
        create_data_dir(member)?;
        create_private_dir(&kept)?;
        move_all(kept_moves(id, member))?;
        write_atomic(&kept.join(MARKER), MARKER_TEXT.as_bytes())?;
    }
    if !kept.join("member").exists() {
        return Ok("there was no old data".to_owned());
    }
    let wal = kept_moves(id, member).into_iter().nth(1);
    let wal = wal.map(|(_, wal)| format!(", and its WAL in {}", wal.display()));
    Ok(format!("the old data is in {}{}", kept.display(), wal.unwrap_or_default()))
}

/// Removes the directory that [`set_aside`] has made, if there was no data to keep. Nothing can be undone afterwards.
pub fn discard_if_empty(id: &str, member: &impl MemberData) {
    let kept = kept_path(id, member);
    let has_only_marker = fs::read_dir(&kept).is_ok_and(|mut entries| {
        entries.all(|entry| entry.is_ok_and(|it| it.file_name() == MARKER))
    });
    if has_only_marker && !kept_data_dir(id, member).wal().exists() {
        // If this fails, the operator is told to remove the directory.
        let _ = fs::remove_file(kept.join(MARKER)).and_then(|()| fs::remove_dir(&kept));
    }
}

fn check_unchanged(member: &impl MemberData, log_end: (u64, u64)) -> Result<()> {
    if read_log_end(&member.data_dir())? == log_end {
        return Ok(());
    }
    let name = member.name();
    Err(RecoveryError::refused(
        format!("{name} has new log entries since this recovery stopped it: it was started again"),
        "To recover them too, roll back with --undo and start over. To continue without them, add --without-later-writes.",
    ))
}

/// Creates the data directory if it is missing, as after a disk replacement. The server's account may lack the permission to do so.
fn create_data_dir(member: &impl MemberData) -> Result<()> {
    let root = &member.data_dir().root().to_owned();
    if !root.exists() {
        create_parent(root)?;
        create_private_dir(root)?;
    }
    let is_empty = fs::read_dir(root).is_ok_and(|mut entries| entries.next().is_none());
    match member.owner().filter(|owner| is_empty && owner.uid != 0) {
        Some(owner) => std::os::unix::fs::chown(root, Some(owner.uid), Some(owner.gid))
            .map_err(RecoveryError::io("set the owner of", root)),
        None => Ok(()),
    }
}

fn move_all(moves: impl IntoIterator<Item = (PathBuf, PathBuf)>) -> Result<()> {
    let mut moves = moves.into_iter().filter(|(from, _)| from.exists());
    Ok(moves.try_for_each(|(from, to)| rename(&from, &to))?)
}

/// Checks that the old data still exists, so that [`move_back`] can restore it. The operator may have deleted it, as the report advises.
pub fn check_kept(id: &str, member: &impl MemberData, had_data: bool) -> Result<String> {
    let kept = kept_path(id, member);
    let moved = kept_moves(id, member).into_iter().map(|(_, to)| to);
    let mut needed = [kept.join(MARKER)].into_iter().chain(moved.filter(|_| had_data));
    match needed.find(|path| !path.exists()) {
        None => Ok(format!("{} is there", kept.display())),
        Some(missing) => Err(RecoveryError::refused(
            format!(
                "cannot roll back: the old data of {} is gone ({} does not exist)",
                member.name(),
                missing.display()
            ),
            "If that host has joined with `rejoin`, stop its member and add --leave-out HOST. Otherwise, to return to an earlier state, stop \
             the members and restore a backup with --from-backup ID.",
        )),
    }
}

/// Reverses [`set_aside`]. The member must be stopped.
pub fn move_back(id: &str, member: &impl MemberData) -> Result<String> {
    let (kept, label) = (kept_path(id, member), format!("undone-{id}"));
    let undone = undone_path(id, member);
    if is_set_aside(id, member) {
        if member.data_dir().member().exists() {
            create_private_dir(&undone)?;
        }
        move_all(moves(member, &label))?;
        remove(&kept.join(MARKER))?;
    }
    move_all(kept_moves(id, member).into_iter().map(|(from, to)| (to, from)))?;
    // Ignore errors: the directory may not exist, or may contain the operator's own files.
    let _ = fs::remove_dir(&kept);
    Ok(format!("{} has its old data and settings again", member.name()))
}

/// Restored data that is built next to its final location, and moved there once it has the right owner.
pub struct StagedRestore {
    pub staged: DataDir,
    target: DataDir,
    separate_wal: Option<PathBuf>,
    attributes: Option<Attributes>,
}

impl StagedRestore {
    /// Call after [`set_aside`]. Removes what an interrupted attempt has left.
    pub fn begin(id: &str, member: &impl MemberData) -> Result<Self> {
        let (target, separate_wal) = (member.data_dir(), separate_wal(member));
        let root = target.root().join(STAGING);
        let wal = match target.wal_in_member() {
            Some(below) => root.join("member").join(below),
            None => with_suffix(&target.wal(), &format!(".{STAGING}")),
        };
        if target.member().exists() {
            let path = target.root().display();
            return Err(RecoveryError::refused(
                format!("{path} has data again: the member was started during the recovery"),
                "Roll back with --undo, which keeps that data too, and start over.",
            ));
        }
        for leftover in [&root, &wal].into_iter().chain(&separate_wal) {
            if leftover.exists() {
                fs::remove_dir_all(leftover).map_err(RecoveryError::io("remove", leftover))?;
            }
        }
        let attributes = member.attributes(&kept_path(id, member));
        Ok(Self { staged: DataDir::new(&root, Some(&wal)), target, separate_wal, attributes })
    }

    /// `member/` is moved last, so the restore is complete if it exists.
    pub fn publish(self) -> Result<()> {
        let wal = self.separate_wal.map(|wal| (self.staged.wal(), wal));
        for (from, to) in wal.into_iter().chain([(self.staged.member(), self.target.member())]) {
            self.attributes.iter().try_for_each(|attributes| attributes.apply_to_tree(&from))?;
            rename(&from, &to)?;
        }
        fs::remove_dir(self.staged.root()).map_err(RecoveryError::io("remove", self.staged.root()))
    }
}

#[cfg(test)]
mod tests {
    use quorate_host::installation::Control;

    use super::*;

    fn fill(data_dir: &DataDir, content: &str) {
        for file in [data_dir.database(), data_dir.wal().join("0.wal")] {
            create_parent(&file).expect("a directory");
            fs::write(file, content).expect("written");
        }
    }

    fn content(data_dir: &DataDir) -> [String; 2] {
        [data_dir.database(), data_dir.wal().join("0.wal")]
            .map(|file| fs::read_to_string(file).unwrap_or_default())
    }

    /// A repeated operation must not move the new data over the old, or the old data aside again.
    #[test]
    fn every_move_can_be_repeated() {
        for (is_mount_point, has_separate_wal) in [(false, false), (true, false), (false, true)] {
            let root = tempfile::tempdir().expect("a temporary directory");
            let mut member = MemberSetup::example(Control::Unmanaged, &[]);
            member.real_data_dir = root.path().join("etcd");
            member.is_mount_point = is_mount_point;
            member.installation.wal_dir = has_separate_wal.then(|| root.path().join("wal"));
            let data_dir = member.data_dir();
            fill(&data_dir, "old");
            quorate_files::durable::set_mode(&data_dir.member(), 0o750).expect("a mode");

            set_aside("1", &member, None).expect("moved");
            assert_eq!(kept_path("1", &member).starts_with(data_dir.root()), is_mount_point);
            fill(&StagedRestore::begin("1", &member).expect("staged").staged, "interrupted");
            let restore = StagedRestore::begin("1", &member).expect("staged");
            assert_eq!(content(&restore.staged), ["", ""]);
            fill(&restore.staged, "new");
            restore.publish().expect("published");
            set_aside("1", &member, None).expect("repeated");
            assert_eq!(content(&data_dir), ["new", "new"]);
            assert_eq!(Attributes::of(&data_dir.member()).expect("attributes").mode, 0o750);

            for _ in 0..2 {
                move_back("1", &member).expect("moved back");
                assert_eq!(content(&data_dir), ["old", "old"]);
            }
            let undone = DataDir::new(&aside_path(&member, "undone-1"), None);
            assert_eq!(content(&undone)[0], "new");
        }
    }
}

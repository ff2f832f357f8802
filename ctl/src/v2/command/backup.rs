//! `backup`: copies the data directory of a running or stopped etcd member, for starting a new
//! cluster with `--force-new-cluster`. It includes v2 keys, and v3 keys with `--with-v3`.
//!
//! The copy drops the membership and gets new IDs, so it can never join the old cluster. It is
//! created atomically and never overwrites anything.

use crate::log::log;
use crate::offline::{files_failure, stopped_failure};
use crate::v2::error::Outcome;
use crate::v2::session::Session;
use bytes::Bytes;
use prost::Message;
use quorate_client::proto::{etcdserverpb, raftpb, walpb};
use quorate_context::{Error, Ui};
use quorate_etcd_files::bbolt::{BucketPlan, Changes, Database, RewritePlan, rewrite, write_file};
use quorate_etcd_files::datadir::{Access, DataDir, FileLock};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::rows::{bucket, meta};
use quorate_etcd_files::wal::{EntryReader, Options, Reader, Replay, SEGMENT_BYTES, Writer};
use quorate_etcd_files::{Error as FileError, ids, snap};
use quorate_files::{OwnerOnly, create_private};
use quorate_storage::{Owner, StoppedMember};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Name of the copy while it is being built.
const UNFINISHED: &str = "member.tmp";

pub fn run(session: &Session) -> Outcome {
    let args = &session.args;
    let directory = |root: &str, wal: &str| {
        let (root, wal) = (args.text(root), args.text(wal));
        DataDir::new(Path::new(root), Some(Path::new(wal)).filter(|_| !wal.is_empty()))
    };
    if args.text("data-dir").is_empty() || args.text("backup-dir").is_empty() {
        return Err(Error::failed("--data-dir and --backup-dir are required"));
    }
    let source = directory("data-dir", "wal-dir");
    let target = directory("backup-dir", "backup-wal-dir");
    reject_quorate(&source, session.program)?;
    let name = target.root().display();
    if !target.is_empty() {
        let text = format!("refusing to overwrite {name}: not empty. Choose a new --backup-dir");
        return Err(Error::failed(text));
    }
    if target.wal().exists() {
        let wal = target.wal();
        let text = format!("refusing to overwrite {}. Choose a new directory", wal.display());
        return Err(Error::failed(text));
    }
    let is_new = !target.root().exists();
    let staging = target.root().join(UNFINISHED);
    let copied = create_backup(&session.ui, &source, &target, &staging, args.is_on("with-v3"));
    if copied.is_err() {
        // Best effort: report the original error.
        let _ = fs::remove_dir_all(&staging);
        if is_new {
            let _ = fs::remove_dir(target.root());
        }
    }
    let n_entries = copied.map_err(|error| Error::failed(files_failure(error).text))?;
    let fields = [("backup-dir", &*name.to_string()), ("entries", &n_entries.to_string())];
    log(&session.ui, "info", "saved a backup; start etcd on it with --force-new-cluster", &fields);
    Ok(())
}

/// Rejects a Quorate data directory, which has a different format, and suggests alternatives.
fn reject_quorate(source: &DataDir, program: &str) -> Outcome {
    let root = source.root();
    let owner = StoppedMember::new(root, None, Some(Duration::ZERO)).owner();
    match owner.map_err(|error| Error::failed(stopped_failure(error).text))? {
        Owner::Etcd => Ok(()),
        Owner::Quorate(_) => {
            let quoted = quorate_advice::shell::quote(root);
            Err(Error::failed(format!(
                "{} is a Quorate data directory, which `backup` does not support. If the member is running, use\n\
                 \tETCDCTL_API=3 {program} snapshot save FILE\nIf it is stopped, use\n\
                 \tETCDCTL_API=3 {program} snapshot export {quoted} FILE",
                root.display()
            )))
        }
    }
}

/// Builds the copy in the directory `staging`, and renames it into place. Returns the number of log
/// entries.
fn create_backup(
    ui: &Ui,
    source: &DataDir,
    target: &DataDir,
    staging: &Path,
    with_v3: bool,
) -> Result<usize, FileError> {
    // Copying the database requires a stopped server, so that log and database are consistent.
    let _lock = with_v3.then(|| lock_database(ui, &source.database())).transpose()?;
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let mut reader = Reader::open(&disk, &source.wal())?;
    let replay = Replay::read(&mut reader)?;
    let snapshot = newest_snapshot(&source.snap(), &replay)?;
    let log = BackupLog::read(&disk, source, &replay, snapshot.as_ref(), with_v3)?;

    let snap_dir = staging.join("snap");
    create_directories(&snap_dir)?;
    if let Some((_, path)) = &snapshot {
        let copy = snap_dir.join(path.file_name().unwrap_or_default());
        copy_privately(path, &copy).map_err(FileError::io("copy", path))?;
    }
    let database = snap_dir.join("db");
    match with_v3 {
        true => log.copy_database(&Database::open(&source.database())?, &database)?,
        false => log.write_empty_database(&database)?,
    }
    sync(&snap_dir)?;
    let wal = match target.wal_in_member() {
        Some(below) => staging.join(below),
        None => target.wal(),
    };
    if let Some(parent) = wal.parent() {
        create_directories(parent)?;
    }
    log.write_wal(disk, &wal, source)?;
    sync(staging)?;
    let member = target.member();
    fs::rename(staging, &member).map_err(FileError::io("rename", staging))?;
    sync(target.root())?;
    Ok(log.entries.len())
}

fn create_directories(path: &Path) -> Result<(), FileError> {
    fs::DirBuilder::new()
        .recursive(true)
        .owner_only()
        .create(path)
        .map_err(FileError::io("create", path))
}

/// `fs::copy` would keep the source's permissions, and etcd lets everyone read its `.snap` files.
fn copy_privately(from: &Path, to: &Path) -> io::Result<()> {
    let mut copy = create_private(to)?;
    io::copy(&mut File::open(from)?, &mut copy)?;
    copy.sync_all()
}

fn sync(path: &Path) -> Result<(), FileError> {
    quorate_files::sync_directory(path).map_err(FileError::io("sync", path))
}

/// Locks the database, printing a notice if it has to wait for a server.
fn lock_database(ui: &Ui, database: &Path) -> Result<FileLock, FileError> {
    if let Some(lock) = FileLock::try_take(database, Access::Shared)? {
        return Ok(lock);
    }
    ui.note(format!("waiting to acquire lock on {}: stop the member", database.display()));
    FileLock::take(database, Access::Shared, None)
}

/// The index and path of the newest intact `.snap` file that the log references.
fn newest_snapshot(dir: &Path, replay: &Replay) -> Result<Option<(u64, PathBuf)>, FileError> {
    let is_known = |index: u64| replay.snapshots.iter().any(|record| record.index() == index);
    let mut files = snap::list(dir)?.into_iter();
    let found = files.find(|(index, path)| {
        *index <= replay.hard_state.commit() && is_known(*index) && snap::read(path).is_ok()
    });
    if found.is_none() && replay.first_index > 1 {
        let first = replay.first_index;
        let text =
            format!("the log starts at entry {first}, but no .snap file covers earlier entries");
        return Err(FileError::Refused(text));
    }
    Ok(found)
}

/// The copy's log, held in memory. It has only the entries after the last snapshot, which are at
/// most 100,000 with etcd's default settings.
struct BackupLog {
    start: walpb::Snapshot,
    hard_state: raftpb::HardState,
    entries: Vec<raftpb::Entry>,
    /// The original index of each entry.
    old_indexes: Vec<u64>,
}

impl BackupLog {
    /// Reads the entries after the snapshot, drops those that [`is_kept`] rejects, and renumbers
    /// the rest.
    fn read(
        disk: &Arc<dyn Disk>,
        source: &DataDir,
        replay: &Replay,
        snapshot: Option<&(u64, PathBuf)>,
        with_v3: bool,
    ) -> Result<BackupLog, FileError> {
        let start = match snapshot {
            Some((_, path)) => snap::read(path)?.metadata.unwrap_or_default(),
            None => raftpb::SnapshotMetadata::default(),
        };
        let first = start.index() + 1;
        let skipped =
            usize::try_from(first.saturating_sub(replay.first_index)).unwrap_or(usize::MAX);
        let wanted = replay.entries.get(skipped..).unwrap_or_default();
        let mut log = BackupLog {
            start: walpb::Snapshot {
                index: start.index,
                term: start.term,
                ..walpb::Snapshot::default()
            },
            hard_state: replay.hard_state,
            entries: Vec::new(),
            old_indexes: Vec::new(),
        };
        for mut entry in EntryReader::open(disk, &source.wal())?.read_run(wanted)? {
            if is_kept(&entry, with_v3)
                .map_err(|what| FileError::damaged(&source.wal(), 0, what))?
            {
                log.old_indexes.push(entry.index());
                entry.index = Some(first + log.entries.len() as u64);
                log.entries.push(entry);
            }
        }
        log.hard_state.commit = Some(log.shifted_index(replay.hard_state.commit()));
        Ok(log)
    }

    /// Maps an index of the source log to the corresponding index of the copy.
    fn shifted_index(&self, index: u64) -> u64 {
        let start = self.start.index();
        let kept = self.old_indexes.partition_point(|old| *old <= index) as u64;
        if index <= start { index } else { start + kept }
    }

    fn write_wal(
        &self,
        disk: Arc<dyn Disk>,
        wal: &Path,
        source: &DataDir,
    ) -> Result<(), FileError> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let name = source.root().to_string_lossy();
        let member = ids::member_id(&[name], &now.as_nanos().to_string());
        let cluster_id = Some(ids::cluster_id(&[member]));
        let metadata = walpb::Metadata { node_id: Some(member), cluster_id };
        let options = Options { segment_bytes: SEGMENT_BYTES, prepare_ahead: false };
        Writer::create_with(disk, wal, metadata, options, |writer| {
            for entry in &self.entries {
                writer.append_entry(entry);
            }
            writer.append_hard_state(&self.hard_state);
            writer.append_snapshot(&self.start);
        })?;
        Ok(())
    }

    /// Writes an empty database whose consistent index marks all committed entries as applied.
    fn write_empty_database(&self, path: &Path) -> Result<(), FileError> {
        let file = create_private(path).map_err(FileError::io("create", path))?;
        let index = self.hard_state.commit().to_be_bytes();
        write_file(&file, path, |image| {
            image
                .begin_bucket(bucket::META)
                .and_then(|()| image.push(meta::CONSISTENT_INDEX, &index))
                .map_err(FileError::io("write", path))
        })?;
        file.sync_all().map_err(FileError::io("sync", path))
    }

    /// Copies the source database without its membership, and remaps its consistent index.
    fn copy_database(&self, source: &Database, path: &Path) -> Result<(), FileError> {
        let stored = source.bucket(bucket::META)?.map(|rows| rows.get(meta::CONSISTENT_INDEX));
        let stored: Option<Bytes> = stored.transpose()?.flatten();
        let index = stored.and_then(|bytes| Some(u64::from_be_bytes(bytes[..].try_into().ok()?)));
        let index = self.shifted_index(index.unwrap_or_default()).to_be_bytes().to_vec();
        let mut plan = RewritePlan::new();
        for name in [bucket::MEMBERS, bucket::MEMBERS_REMOVED, bucket::CLUSTER] {
            plan.insert(name.to_owned(), BucketPlan { drops_rows: true, ..BucketPlan::default() });
        }
        let changes = Changes::from([(meta::CONSISTENT_INDEX.to_vec(), Some(index))]);
        plan.insert(bucket::META.to_owned(), BucketPlan { drops_rows: false, changes });
        let file = create_private(path).map_err(FileError::io("create", path))?;
        rewrite(source, plan, &file, path)?;
        file.sync_all().map_err(FileError::io("sync", path))
    }
}

/// The fields that identify a v2 request.
#[derive(Clone, PartialEq, Message)]
struct V2Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    path: String,
}

/// Whether to copy an entry. Membership changes and member attributes are dropped, and so are v3
/// requests unless `with_v3` is set.
fn is_kept(entry: &raftpb::Entry, with_v3: bool) -> Result<bool, String> {
    if entry.r#type() != raftpb::EntryType::EntryNormal {
        return Ok(false);
    }
    // A v2 request fails to decode as a v3 request: its path is a string, and in v3 the same field
    // number holds a nested message.
    if let Ok(request) = etcdserverpb::InternalRaftRequest::decode(entry.data()) {
        // An entry without a request header, such as a new leader's empty one, is always kept.
        return Ok(with_v3 || request.header.is_none());
    }
    let request = V2Request::decode(entry.data())
        .map_err(|error| format!("entry {} is not a valid request: {error}", entry.index()))?;
    let is_member_attributes =
        request.path.starts_with("/0/members/") && request.path.ends_with("/attributes");
    Ok(request.method != "PUT" || !is_member_attributes)
}

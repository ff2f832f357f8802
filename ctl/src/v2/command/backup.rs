//! `backup`: copies the data directory of an etcd member, running or not, so that a new cluster can be started with it
//! (`--force-new-cluster`). It holds the keys of the v2 API, and with `--with-v3` those of API 3.
//!
//! Who was a member is left out: the copy has ids of its own, so that it never takes part in the old cluster. The copy
//! appears whole or not at all, and never in the place of something else.

use crate::offline::{files_failure, stopped_failure};
use crate::terminal::{log, print_error};
use crate::v2::error::{Ending, Outcome, exit};
use crate::v2::session::Session;
use bytes::Bytes;
use prost::Message;
use quorate_client::proto::{etcdserverpb, raftpb, walpb};
use quorate_etcd_files::bbolt::{BucketPlan, Changes, Database, RewritePlan, rewrite, write_file};
use quorate_etcd_files::datadir::{Access, Claim, DataDir};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::rows::{bucket, meta};
use quorate_etcd_files::wal::{EntryReader, Options, Reader, Replay, SEGMENT_BYTES, Writer};
use quorate_etcd_files::{Error, ids, snap};
use quorate_storage::{Owner, StoppedMember};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// What the copy is called while it is built.
const UNFINISHED: &str = "member.tmp";

/// Copies.
pub fn run(session: &Session) -> Outcome {
    let given = &session.given;
    let directory = |root: &str, wal: &str| {
        let (root, wal) = (given.text(root), given.text(wal));
        DataDir::new(Path::new(root), Some(Path::new(wal)).filter(|_| !wal.is_empty()))
    };
    if given.text("data-dir").is_empty() || given.text("backup-dir").is_empty() {
        return Err(refused("--data-dir and --backup-dir are needed: what to copy, and where to"));
    }
    let source = directory("data-dir", "wal-dir");
    let target = directory("backup-dir", "backup-wal-dir");
    refuse_quorate(&source, session.program)?;
    let name = target.root().display();
    if !target.is_empty() {
        let text = format!("{name} is not empty, and nothing is overwritten. Name a new directory");
        return Err(refused(text));
    }
    if target.wal().exists() {
        let name = target.wal().display().to_string();
        return Err(refused(format!("{name} exists, and nothing is overwritten. Name another")));
    }
    let is_new = !target.root().exists();
    let building = target.root().join(UNFINISHED);
    let copied = copy(&source, &target, &building, given.is_on("with-v3"));
    if copied.is_err() {
        // Best effort: the first error is the one to tell.
        let _ = fs::remove_dir_all(&building);
        if is_new {
            let _ = fs::remove_dir(target.root());
        }
    }
    let entries = copied.map_err(|error| refused(files_failure(error).text))?;
    let fields = [("backup-dir", name.to_string()), ("entries", entries.to_string())];
    let fields = fields.each_ref().map(|(name, value)| (*name, value.as_str()));
    log("info", "saved a backup; start etcd on it with --force-new-cluster", &fields);
    Ok(())
}

fn refused(text: impl Into<String>) -> Ending {
    Ending::new(exit::ARGUMENTS, text)
}

/// Quorate's directories hold no such files; there are commands that save all of their state.
fn refuse_quorate(source: &DataDir, program: &str) -> Outcome {
    let root = source.root();
    let owner = StoppedMember::new(root, None, Some(Duration::ZERO)).owner();
    match owner.map_err(|error| refused(stopped_failure(error).text))? {
        Owner::Etcd => Ok(()),
        Owner::Quorate(_) => {
            let quoted = shlex::try_quote(&root.to_string_lossy()).unwrap_or_default().into_owned();
            Err(refused(format!(
                "{} is a directory of Quorate, of which `backup` can copy nothing. While the member runs, save its state with\n\
                 \tETCDCTL_API=3 {program} snapshot save FILE\nand when it has stopped with\n\
                 \tETCDCTL_API=3 {program} snapshot export {quoted} FILE",
                root.display()
            )))
        }
    }
}

/// Builds the copy and gives it its name; returns how many entries its log has.
fn copy(
    source: &DataDir,
    target: &DataDir,
    building: &Path,
    with_v3: bool,
) -> Result<usize, Error> {
    // With the database its server is out, so that log and database belong together.
    let _claim = with_v3.then(|| claim(&source.database())).transpose()?;
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let mut reader = Reader::open(&disk, &source.wal())?;
    let replay = Replay::read(&mut reader)?;
    let snapshot = newest_snapshot(&source.snap(), &replay)?;
    let log = Log::read(&disk, source, &replay, snapshot.as_ref(), with_v3)?;

    let folder = building.join("snap");
    fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
    if let Some((_, path)) = &snapshot {
        let copy = folder.join(path.file_name().unwrap_or_default());
        fs::copy(path, &copy).map_err(Error::io("copy", path))?;
        sync(&copy)?;
    }
    let database = folder.join("db");
    match with_v3 {
        true => log.copy_database(&Database::open(&source.database())?, &database)?,
        false => log.write_database(&database)?,
    }
    sync(&folder)?;
    let wal = match target.wal_in_member() {
        Some(below) => building.join(below),
        None => target.wal(),
    };
    if let Some(parent) = wal.parent() {
        fs::create_dir_all(parent).map_err(Error::io("create", parent))?;
    }
    log.write(disk, &wal, source)?;
    sync(building)?;
    let member = target.member();
    fs::rename(building, &member).map_err(Error::io("rename", building))?;
    sync(target.root())?;
    Ok(log.entries.len())
}

fn sync(path: &Path) -> Result<(), Error> {
    quorate_files::sync_folder(path).map_err(Error::io("sync", path))
}

/// Waits until no server has the database open, and says so.
fn claim(database: &Path) -> Result<Claim, Error> {
    if let Some(claim) = Claim::try_take(database, Access::Shared)? {
        return Ok(claim);
    }
    print_error(format!("waiting to acquire lock on {}: stop the member", database.display()));
    Claim::take(database, Access::Shared, None)
}

/// The newest `.snap` file that is whole and that the log knows of, with its index.
fn newest_snapshot(folder: &Path, replay: &Replay) -> Result<Option<(u64, PathBuf)>, Error> {
    let is_known = |index: u64| replay.snapshots.iter().any(|record| record.index() == index);
    let mut files = snap::list(folder)?.into_iter();
    let found = files.find(|(index, path)| {
        *index <= replay.hard_state.commit() && is_known(*index) && snap::read(path).is_ok()
    });
    if found.is_none() && replay.first_index > 1 {
        let first = replay.first_index;
        let text =
            format!("the log begins with entry {first}, and no .snap file holds what was before");
        return Err(Error::Refused(text));
    }
    Ok(found)
}

/// The log of the copy, in memory: what etcd keeps behind a snapshot, 100,000 entries by default.
struct Log {
    start: walpb::Snapshot,
    hard_state: raftpb::HardState,
    entries: Vec<raftpb::Entry>,
    /// The index that each entry had.
    before: Vec<u64>,
}

impl Log {
    /// Reads the entries behind the snapshot and leaves out what the copy must not repeat; the others move up.
    fn read(
        disk: &Arc<dyn Disk>,
        source: &DataDir,
        replay: &Replay,
        snapshot: Option<&(u64, PathBuf)>,
        with_v3: bool,
    ) -> Result<Log, Error> {
        let start = match snapshot {
            Some((_, path)) => snap::read(path)?.metadata.unwrap_or_default(),
            None => raftpb::SnapshotMetadata::default(),
        };
        let first = start.index() + 1;
        let skipped =
            usize::try_from(first.saturating_sub(replay.first_index)).unwrap_or(usize::MAX);
        let wanted = replay.entries.get(skipped..).unwrap_or_default();
        let mut log = Log {
            start: walpb::Snapshot {
                index: start.index,
                term: start.term,
                ..walpb::Snapshot::default()
            },
            hard_state: replay.hard_state,
            entries: Vec::new(),
            before: Vec::new(),
        };
        for mut entry in EntryReader::open(disk, &source.wal())?.read_run(wanted)? {
            if is_kept(&entry, with_v3).map_err(|what| Error::damaged(&source.wal(), 0, what))? {
                log.before.push(entry.index());
                entry.index = Some(first + log.entries.len() as u64);
                log.entries.push(entry);
            }
        }
        log.hard_state.commit = Some(log.moved(replay.hard_state.commit()));
        Ok(log)
    }

    /// The index in the copy up to which it holds what the source held up to `index`.
    fn moved(&self, index: u64) -> u64 {
        let start = self.start.index();
        let kept = self.before.partition_point(|before| *before <= index) as u64;
        if index <= start { index } else { start + kept }
    }

    fn write(&self, disk: Arc<dyn Disk>, wal: &Path, source: &DataDir) -> Result<(), Error> {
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

    /// A database without keys, which only says that no entry so far means it.
    fn write_database(&self, path: &Path) -> Result<(), Error> {
        let file = File::create_new(path).map_err(Error::io("create", path))?;
        let index = self.hard_state.commit().to_be_bytes();
        write_file(&file, path, |image| {
            image
                .begin_bucket(bucket::META)
                .and_then(|()| image.push(meta::CONSISTENT_INDEX, &index))
                .map_err(Error::io("write", path))
        })?;
        file.sync_all().map_err(Error::io("sync", path))
    }

    /// The database of the source without its members, and with its place in the copy's log.
    fn copy_database(&self, source: &Database, path: &Path) -> Result<(), Error> {
        let known = source.bucket(bucket::META)?.map(|rows| rows.get(meta::CONSISTENT_INDEX));
        let known: Option<Bytes> = known.transpose()?.flatten();
        let index = known.and_then(|bytes| Some(u64::from_be_bytes(bytes[..].try_into().ok()?)));
        let index = self.moved(index.unwrap_or_default()).to_be_bytes().to_vec();
        let mut plan = RewritePlan::new();
        for name in [bucket::MEMBERS, bucket::MEMBERS_REMOVED, bucket::CLUSTER] {
            plan.insert(name.to_owned(), BucketPlan { drops_rows: true, ..BucketPlan::default() });
        }
        let changes = Changes::from([(meta::CONSISTENT_INDEX.to_vec(), Some(index))]);
        plan.insert(bucket::META.to_owned(), BucketPlan { drops_rows: false, changes });
        let file = File::create_new(path).map_err(Error::io("create", path))?;
        rewrite(source, plan, &file, path)?;
        file.sync_all().map_err(Error::io("sync", path))
    }
}

/// The fields of a request of the v2 API that tell what it is about.
#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    path: String,
}

/// Whether an entry belongs into the copy: not who is a member and by what name, nor, unless wanted, a change of API 3.
fn is_kept(entry: &raftpb::Entry, with_v3: bool) -> Result<bool, String> {
    if entry.r#type() != raftpb::EntryType::EntryNormal {
        return Ok(false);
    }
    // A request of the v2 API is none of API 3: its path would be a message there.
    if let Ok(request) = etcdserverpb::InternalRaftRequest::decode(entry.data()) {
        return Ok(with_v3 || request.header.is_none());
    }
    let request = Request::decode(entry.data())
        .map_err(|error| format!("entry {} is no request: {error}", entry.index()))?;
    let is_about_member =
        request.path.starts_with("/0/members/") && request.path.ends_with("/attributes");
    Ok(request.method != "PUT" || !is_about_member)
}

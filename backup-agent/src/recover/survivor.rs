//! Reads and exports a survivor's data directory, without changing it.

use std::io;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use prost::Message;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::datadir::{Access, DataDir, FileLock, Survivor, TailPolicy};
use quorate_etcd_files::snapfile;
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::{AlarmType, InternalRaftRequest, TxnRequest, request_op};
use quorate_proto::raftpb;
use quorate_storage::{OpenMember, Owner, StoppedError, StoppedMember};

use super::inventory::{ServerKind, SurvivorFacts, TailEntry};
use super::preflight::Administrators;
use super::request::Tail;
use crate::error::{AgentError, Result};
use crate::snapshot::{file_error, member_facts, stored_alarms};
use crate::system::progress::Progress;
use crate::system::spool::Spool;

/// Tail entries that are described one by one; further ones are only counted.
const TAIL_SHOWN_MAX: usize = 20;
/// How long to wait for a stopping server to release its directory.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest key shown.
const KEY_SHOWN_MAX: usize = 60;
/// Quorate's database directory in `member/snap`, and the file in it that a server locks.
const QUORATE_STATE: &str = "state";
const QUORATE_LOCK: &str = "LOCK";

/// Whether a read checks every value's checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    /// For the choice of the source. The export would find damage too late for that.
    Verify,
    /// For every later read. The export checks the values that it copies, and nothing else uses them.
    Ignore,
}

/// Reads a survivor's directory on a blocking thread, without modifying it.
///
/// # Errors
/// A server has it open, the database or WAL is damaged, or there is a gap between them.
pub async fn read_survivor(
    path: &Path,
    wal_dir: Option<&Path>,
    values: Values,
) -> Result<SurvivorFacts> {
    let data_dir = DataDir::new(path, wal_dir);
    let read = tokio::task::spawn_blocking(move || read_stopped(&data_dir, values));
    read.await.map_err(|_| AgentError::Cancelled)?
}

fn stopped(data_dir: &DataDir) -> StoppedMember {
    StoppedMember::new(data_dir.root(), Some(&data_dir.wal()), Some(STOP_TIMEOUT))
}

/// [`read_survivor`] on the current thread.
pub fn read_stopped(data_dir: &DataDir, values: Values) -> Result<SurvivorFacts> {
    let read = stopped(data_dir).outline().and_then(|open| facts_of(&open, values));
    read.map_err(|error| survivor_error(data_dir.root(), error))
}

/// Applies the log to a copy of the database, and writes a snapshot to `target`. Returns its revision.
pub fn export_survivor(data_dir: &DataDir, tail: Tail, target: &Path) -> Result<i64> {
    let _progress = Progress::work("reading database and log");
    let policy = match tail {
        Tail::Keep => TailPolicy::KeepTail,
        Tail::CommittedOnly => TailPolicy::CommittedOnly,
    };
    let member = stopped(data_dir).with_scratch(target.parent().unwrap_or(Path::new(".")));
    let exported = member.export(policy, target);
    let rescued = exported.map_err(|error| survivor_error(data_dir.root(), error))?.rescued;
    tracing::debug!(entries = rescued.entries, revision = rescued.revision, "applied the log");
    Ok(rescued.revision)
}

/// Whether a server holds the lock on the data.
pub fn is_in_use(data_dir: &DataDir) -> bool {
    [data_dir.database(), data_dir.snap().join(QUORATE_STATE).join(QUORATE_LOCK)]
        .iter()
        .any(|path| matches!(FileLock::try_take(path, Access::Shared), Ok(None)))
}

/// Reads the files of a member that may be running, for the plan. A member without a quorum applies no entries, so its
/// files do not change. The API is not an alternative, because etcd serves no clients after a restart without a quorum.
/// Once the member is stopped, the data is read again under its lock.
pub fn read_live(data_dir: &DataDir, values: Values) -> Result<(SurvivorFacts, Administrators)> {
    let read = || -> Result<_, StoppedError> {
        if stopped(data_dir).owner()? == Owner::Etcd {
            let survivor = Survivor::open_locked(data_dir)?;
            let facts = facts(&survivor, ServerKind::Etcd, survivor.database().size())?;
            return Ok((facts, Administrators::read(survivor.database())?));
        }
        let spool = Spool::open(&std::env::temp_dir());
        let spool =
            spool.map_err(|error| StoppedError::Room(io::Error::other(error.to_string())))?;
        let mirror = DataDir::new(spool.path(), Some(&data_dir.wal()));
        let states = [data_dir, &mirror].map(|it| it.snap().join(QUORATE_STATE));
        link_without_lock(&states[0], &states[1]).map_err(StoppedError::Room)?;
        let open = stopped(&mirror).with_scratch(spool.path()).outline()?;
        Ok((facts_of(&open, values)?, Administrators::read(open.survivor().database())?))
    };
    // A member that does have a quorum may be caught in the middle of a write.
    let read = read().or_else(|_| read()).or_else(|_| read());
    read.map_err(|error| survivor_error(data_dir.root(), error))
}

/// Mirrors a directory with symbolic links. The reader never writes through them, and locks a separate file.
fn link_without_lock(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            link_without_lock(&entry.path(), &to.join(entry.file_name()))?;
        } else if entry.file_name() != QUORATE_LOCK {
            std::os::unix::fs::symlink(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

/// An error about a survivor's directory, with what to do about it.
fn survivor_error(root: &Path, error: StoppedError) -> AgentError {
    if error.is_in_use() {
        return AgentError::refused(
            format!("a running server has {} open", root.display()),
            "Stop it first. While it runs, `backup now` takes a snapshot from it even without a quorum.",
        );
    }
    match error {
        StoppedError::Files(error) if error.is_not_found() => AgentError::refused(
            format!("{} is not a data directory of etcd or Quorate: {error}", root.display()),
            "Specify the member's --data-dir, which is the directory that contains member/.",
        ),
        StoppedError::Files(error) => match file_error(error) {
            AgentError::Integrity { what, .. } => damaged_member(what),
            other => other,
        },
        StoppedError::State(error) => damaged_member(error.to_string()),
        StoppedError::Room(source) => AgentError::Io {
            action: "write a temporary file in",
            path: std::env::temp_dir(),
            source,
        },
    }
}

fn damaged_member(what: String) -> AgentError {
    AgentError::Integrity {
        what,
        hint: "This data directory is damaged. Pass another survivor's with --from-data-dir, or use the newest backup: \
               --store and --from-backup latest."
            .into(),
    }
}

fn facts_of(open: &OpenMember, values: Values) -> Result<SurvivorFacts, StoppedError> {
    if values == Values::Verify {
        open.verify_values()?;
    }
    let server = match open.owner() {
        Owner::Etcd => ServerKind::Etcd,
        Owner::Quorate(_) => ServerKind::Quorate,
    };
    Ok(facts(open.survivor(), server, open.size_bytes())?)
}

fn facts(
    survivor: &Survivor,
    server: ServerKind,
    size_bytes: u64,
) -> quorate_etcd_files::Result<SurvivorFacts> {
    let replay = survivor.replay();
    let last_index = replay.last_index().max(survivor.consistent_index());
    let last_term = match replay.entry_ref(last_index) {
        Some(entry) => entry.term,
        None => survivor.term().unwrap_or_default(),
    };
    let tail = survivor.tail().take(TAIL_SHOWN_MAX).map(|entry| Ok(describe(&entry?)));
    let membership = survivor.membership_with_pending(TailPolicy::KeepTail)?;
    let mut members: Vec<_> = membership.members.into_values().map(member_facts).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(SurvivorFacts {
        server,
        cluster_id: format!("{:x}", replay.metadata.cluster_id()),
        member_id: format!("{:x}", replay.metadata.node_id()),
        members,
        database_revision: Some(snapfile::current_revision(survivor.database())?),
        n_pending: Some(last_index - survivor.consistent_index()),
        commit_index: survivor.commit_index(),
        last_index,
        tail: tail.collect::<quorate_etcd_files::Result<_>>()?,
        size_bytes,
        last_term,
        n_writes: count_writes(survivor)?,
        written_at: written_at(&survivor.data_dir().wal()),
        corrupt_members: corrupt_members(survivor.database())?,
        has_nospace_alarm: has_nospace_alarm(survivor)?,
        lost: survivor.lost().map(|lost| lost.to_string()),
    })
}

/// Counts the unapplied entries that may create a revision. It is an upper bound, because a compare or the request may fail.
fn count_writes(survivor: &Survivor) -> quorate_etcd_files::Result<u64> {
    let mut n_writes = 0;
    for entry in survivor.pending(TailPolicy::KeepTail) {
        let request = InternalRaftRequest::decode(entry?.data.unwrap_or_default());
        let is_write = request.is_ok_and(|request| {
            request.put.is_some()
                || request.delete_range.is_some()
                || request.lease_revoke.is_some()
                || request.txn.is_some_and(|txn| !txn_keys(&txn).is_empty())
        });
        n_writes += u64::from(is_write);
    }
    Ok(n_writes)
}

/// The modification time of the newest WAL segment.
fn written_at(wal: &Path) -> Option<Timestamp> {
    let times = std::fs::read_dir(wal).ok()?.flatten().filter_map(|entry| {
        let is_segment = entry.path().extension().is_some_and(|extension| extension == "wal");
        is_segment.then(|| entry.metadata().ok()?.modified().ok()).flatten()
    });
    Timestamp::try_from(times.max()?).ok()
}

fn corrupt_members(database: &Database) -> quorate_etcd_files::Result<Vec<String>> {
    let alarms = stored_alarms(database)?.into_iter();
    let corrupt = alarms.filter(|alarm| alarm.alarm() == AlarmType::Corrupt);
    Ok(corrupt.map(|alarm| format!("{:x}", alarm.member_id)).collect())
}

/// Checks the log too, because the alarm is often among a member's last writes and has not reached the database yet.
fn has_nospace_alarm(survivor: &Survivor) -> quorate_etcd_files::Result<bool> {
    let stored = stored_alarms(survivor.database())?.into_iter();
    let stored = stored.filter(|alarm| alarm.alarm() == AlarmType::Nospace);
    let mut members: Vec<_> = stored.map(|alarm| alarm.member_id).collect();
    for entry in survivor.pending(TailPolicy::KeepTail) {
        let request = InternalRaftRequest::decode(entry?.data.unwrap_or_default()).ok();
        let alarm = request.and_then(|request| request.alarm);
        let Some(alarm) = alarm.filter(|it| it.alarm() == AlarmType::Nospace) else { continue };
        match alarm.action() {
            AlarmAction::Activate => members.push(alarm.member_id),
            AlarmAction::Deactivate => members.retain(|id| *id != alarm.member_id),
            AlarmAction::Get => {}
        }
    }
    Ok(!members.is_empty())
}

/// Describes what an entry would do.
fn describe(entry: &raftpb::Entry) -> TailEntry {
    let index = entry.index();
    if entry.r#type() != raftpb::EntryType::EntryNormal {
        return TailEntry { index, what: "change the membership".into() };
    }
    let data = entry.data.clone().unwrap_or_default();
    if data.is_empty() {
        return TailEntry { index, what: "nothing (a new leader's first entry)".into() };
    }
    let what = match InternalRaftRequest::decode(data) {
        Ok(request) => describe_request(&request),
        Err(_) => "an entry that cannot be read".into(),
    };
    TailEntry { index, what }
}

fn describe_request(request: &InternalRaftRequest) -> String {
    if let Some(put) = &request.put {
        return format!("put {}", key(&put.key));
    }
    if let Some(delete) = &request.delete_range {
        let end = if delete.range_end.is_empty() { "" } else { " and a range after it" };
        return format!("delete {}{end}", key(&delete.key));
    }
    if let Some(txn) = &request.txn {
        return format!("txn on {}", txn_keys(txn).join(", "));
    }
    if let Some(v2) = &request.v2 {
        // Users' keys lie below `/1`.
        let path = v2.path.strip_prefix(b"/1").unwrap_or(&v2.path);
        return match v2.method.as_str() {
            "SYNC" => "expire v2 API keys".into(),
            method => format!("{method} {} in the v2 API", key(path)),
        };
    }
    let kinds = [
        (request.lease_grant.is_some(), "grant a lease"),
        (request.lease_revoke.is_some(), "revoke a lease"),
        (request.lease_checkpoint.is_some(), "checkpoint leases"),
        (request.compaction.is_some(), "compact"),
        (request.alarm.is_some(), "set or clear an alarm"),
        (request.cluster_member_attr_set.is_some(), "publish a member's client URLs"),
        (request.cluster_version_set.is_some(), "set the cluster version"),
    ];
    let known = kinds.iter().find(|(is_it, _)| *is_it);
    known.map_or("a change of users, roles or settings", |(_, what)| what).to_owned()
}

fn txn_keys(txn: &TxnRequest) -> Vec<String> {
    let mut keys = Vec::new();
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(request_op::Request::RequestPut(put)) => keys.push(key(&put.key)),
            Some(request_op::Request::RequestDeleteRange(delete)) => keys.push(key(&delete.key)),
            Some(request_op::Request::RequestTxn(inner)) => keys.extend(txn_keys(inner)),
            Some(request_op::Request::RequestRange(_)) | None => {}
        }
    }
    keys
}

/// Quotes and truncates a key for display.
fn key(bytes: &[u8]) -> String {
    let text: String = String::from_utf8_lossy(bytes).chars().take(KEY_SHOWN_MAX).collect();
    format!("{text:?}")
}

//! What a recovery starts from: the survivor's data directory, read without changing it, or a backup's manifest.

use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use prost::Message;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::datadir::{Survivor, TailPolicy};
use quorate_etcd_files::snapfile;
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::{AlarmType, InternalRaftRequest, TxnRequest, request_op};
use quorate_proto::raftpb;
use quorate_storage::{OpenMember, Owner, StoppedError, StoppedMember};
use serde::Serialize;

use crate::error::{AgentError, Result};
use crate::format::manifest::{Manifest, MemberFacts};
use crate::snapshot::{file_error, member_facts, stored_alarms};

/// Tail entries that are described one by one; further ones are only counted.
const TAIL_SHOWN_MAX: usize = 20;
/// How long to wait for a stopping server to release its directory.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest key shown.
const KEY_SHOWN_MAX: usize = 60;

/// The contents of the recovery source.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Inventory {
    Survivor(Box<SurvivorFacts>),
    Backup(Box<BackupFacts>),
}

/// The server that wrote a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerKind {
    Etcd,
    Quorate,
}

/// What a survivor's data directory holds.
#[derive(Clone, Debug, Serialize)]
pub struct SurvivorFacts {
    pub server: ServerKind,
    /// Cluster id, hexadecimal.
    pub cluster_id: String,
    /// Member id, hexadecimal.
    pub member_id: String,
    /// Members according to the database and the WAL.
    pub members: Vec<MemberFacts>,
    /// Newest revision in the database, before the log is replayed.
    pub database_revision: Option<i64>,
    /// Entries in the log that are not in the database yet, the tail included. A copied database alone loses them.
    pub n_pending: Option<u64>,
    /// Index of the last entry known to be committed.
    pub commit_index: u64,
    /// Index of the last entry.
    pub last_index: u64,
    /// Entries after the commit index, up to the display limit.
    pub tail: Vec<TailEntry>,
    /// Size of the database.
    pub size_bytes: u64,
    /// Term of the last entry.
    pub last_term: u64,
    /// Upper bound of the unapplied entries that create a revision.
    pub n_writes: u64,
    /// When the WAL was last modified.
    pub written_at: Option<Timestamp>,
    /// Members that a CORRUPT alarm names, hexadecimal.
    pub corrupt_members: Vec<String>,
    /// The database or the log holds a NOSPACE alarm.
    pub has_nospace_alarm: bool,
    /// Describes synced log entries that the disk has lost. The rest is recovered.
    pub lost: Option<String>,
}

/// One entry that is not known to be committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TailEntry {
    /// Log index.
    pub index: u64,
    /// What it would do, for example `put "/registry/x"`.
    pub what: String,
}

/// What is known of a backup.
#[derive(Clone, Debug, Serialize)]
pub struct BackupFacts {
    pub manifest: Manifest,
    /// The deltas that are restored on top of it.
    pub recorded: Option<RecordedFacts>,
    /// Seconds since the last change in it: every write since then is lost.
    pub age_seconds: i64,
}

/// The deltas after a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct RecordedFacts {
    /// The last revision in the deltas.
    pub revision: i64,
    /// The time up to which the deltas are complete.
    pub until: Timestamp,
}

impl BackupFacts {
    /// The revision that will be restored.
    pub fn revision(&self) -> i64 {
        self.recorded.map_or(self.manifest.snapshot.revision, |recorded| recorded.revision)
    }

    /// The point in time that will be restored.
    pub fn as_of(&self) -> Timestamp {
        self.recorded.map_or(self.manifest.started_at, |recorded| recorded.until)
    }
}

impl Inventory {
    pub fn cluster_id(&self) -> &str {
        match self {
            Self::Survivor(survivor) => &survivor.cluster_id,
            Self::Backup(backup) => &backup.manifest.cluster_id,
        }
    }

    pub fn members(&self) -> &[MemberFacts] {
        match self {
            Self::Survivor(survivor) => &survivor.members,
            Self::Backup(backup) => &backup.manifest.members,
        }
    }

    /// Size of the restored database.
    pub fn size_bytes(&self) -> u64 {
        match self {
            Self::Survivor(survivor) => survivor.size_bytes,
            Self::Backup(backup) => backup.manifest.snapshot.size_bytes,
        }
    }

    /// The highest revision that may be restored.
    pub fn revision_max(&self) -> i64 {
        match self {
            Self::Survivor(survivor) => {
                let revision = survivor.database_revision.unwrap_or_default();
                revision.saturating_add_unsigned(survivor.n_writes)
            }
            Self::Backup(backup) => backup.revision(),
        }
    }

    /// Term and index of the last entry of a survivor's log.
    pub fn log_end(&self) -> Option<(u64, u64)> {
        match self {
            Self::Survivor(survivor) => Some((survivor.last_term, survivor.last_index)),
            Self::Backup(_) => None,
        }
    }

    pub fn has_nospace_alarm(&self) -> bool {
        match self {
            Self::Survivor(survivor) => survivor.has_nospace_alarm,
            Self::Backup(backup) => backup.manifest.alarms.iter().any(|it| it.contains("NOSPACE")),
        }
    }

    /// The member that the data came from.
    pub fn source_member(&self) -> Option<&MemberFacts> {
        let id = match self {
            Self::Survivor(survivor) => &survivor.member_id,
            Self::Backup(backup) => &backup.manifest.source.member_id,
        };
        self.members().iter().find(|member| member.id == *id)
    }
}

impl SurvivorFacts {
    /// Entries not known to be committed.
    pub fn n_tail(&self) -> u64 {
        self.last_index.saturating_sub(self.commit_index)
    }
}

/// Reads a survivor's directory on a blocking thread, without modifying it.
///
/// # Errors
/// A server has it open, the database or WAL is damaged, or there is a gap between them.
pub async fn read_survivor(path: &Path, wal_dir: Option<&Path>) -> Result<SurvivorFacts> {
    let member = StoppedMember::new(path, wal_dir, Some(STOP_TIMEOUT));
    let root = path.to_owned();
    let read = tokio::task::spawn_blocking(move || {
        member.outline().and_then(|open| facts(&open).map_err(StoppedError::Files))
    });
    read.await.map_err(|_| AgentError::Cancelled)?.map_err(|error| survivor_error(&root, error))
}

/// An error about a survivor's directory, with what to do about it.
pub fn survivor_error(root: &Path, error: StoppedError) -> AgentError {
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

fn facts(open: &OpenMember) -> quorate_etcd_files::Result<SurvivorFacts> {
    let survivor = open.survivor();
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
        server: match open.owner() {
            Owner::Etcd => ServerKind::Etcd,
            Owner::Quorate(_) => ServerKind::Quorate,
        },
        cluster_id: format!("{:x}", replay.metadata.cluster_id()),
        member_id: format!("{:x}", replay.metadata.node_id()),
        members,
        database_revision: Some(snapfile::current_revision(survivor.database())?),
        n_pending: Some(last_index - survivor.consistent_index()),
        commit_index: survivor.commit_index(),
        last_index,
        tail: tail.collect::<quorate_etcd_files::Result<_>>()?,
        size_bytes: open.size_bytes(),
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

/// An alarm is often among a member's last writes, which have not reached the database.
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

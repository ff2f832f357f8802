//! Reads and exports a survivor's data directory, without changing it. Damaged files are salvaged.

use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use quorate_advice::Tip;
use quorate_advice::progress::Progress;
use quorate_backup::error::BackupError;
use quorate_backup::snapshot::{SnapshotContent, file_error, member_facts, stored_alarms};
use quorate_backup::system::spool::Spool;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::datadir::{DataDir, Survivor, TailPolicy};
use quorate_etcd_files::rescue::{
    Findings, MemberLog, Rescued, Salvage, Salvaged, describe, may_write, request_of,
};
use quorate_etcd_files::snapfile;
use quorate_etcd_files::wal::LogCache;
use quorate_observe::{ClusterId, MemberId};
use quorate_proto::etcdserverpb::AlarmType;
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_storage::{SalvagedMember, StoppedError, StoppedMember};
use serde::{Deserialize, Serialize};

use crate::error::{RecoveryError, Result};
use crate::inventory::{ServerKind, SurvivorFacts, TailEntry, id_text};
use crate::member::Administrators;

/// Tail entries that are described one by one; further ones are only counted.
const TAIL_SHOWN_MAX: usize = 20;
/// How long to wait for a stopping server to release its directory.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A recovery opens its survivor for the plan, for the export, after the stop and before the move.
static LOG_CACHE: LogCache = LogCache::new();

/// What to do with log entries that are not known to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tail {
    /// The old leader may have acknowledged some of them.
    #[default]
    Keep,
    CommittedOnly,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exported {
    pub revision: i64,
    /// One short line for each damaged file, also if nothing is lost. Empty for intact data.
    pub damage: Vec<String>,
    /// What the snapshot lacks or may have wrong because of a damaged database: one line for each
    /// key, revision range or bucket. A lost end of the log is in [`SurvivorFacts::lost`] instead.
    pub missing: Vec<String>,
    pub n_v2_keys: u64,
    /// Why the WAL does not continue the database. The snapshot is then the database alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mismatch: Option<String>,
    /// What the export found when it read its file back. It says nothing about a copy of that file,
    /// and is not journaled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<SnapshotContent>,
}

impl Exported {
    /// Whether it has no keys and no users to log in as. `file` is the export.
    pub fn is_empty(&self, file: &Path) -> bool {
        let has_no_keys = self.revision <= 1 && self.n_v2_keys == 0 && self.missing.is_empty();
        has_no_keys && Administrators::of_snapshot(file).is_ok_and(|users| !users.is_auth_enabled())
    }

    fn new(rescued: &Rescued, findings: Findings) -> Self {
        let Findings { damage, missing, n_v2_keys, mismatch, .. } = findings;
        let content = Some(SnapshotContent::new(rescued.inspection.clone(), rescued.digest));
        Self { revision: rescued.revision, damage, missing, n_v2_keys, mismatch, content }
    }
}

impl From<Tail> for TailPolicy {
    fn from(tail: Tail) -> Self {
        match tail {
            Tail::Keep => Self::KeepTail,
            Tail::CommittedOnly => Self::CommittedOnly,
        }
    }
}

fn stopped(data_dir: &DataDir) -> StoppedMember {
    StoppedMember::new(data_dir.root(), Some(&data_dir.wal()), Some(STOP_TIMEOUT))
        .with_log_cache(&LOG_CACHE)
}

/// # Errors
/// A server has the directory open, or nothing can be recovered.
pub async fn read_stopped(data_dir: DataDir) -> Result<SurvivorFacts> {
    let read = tokio::task::spawn_blocking(move || {
        let read = stopped(&data_dir).salvage_outline().and_then(|member| Ok(facts(&member)?));
        read.map_err(|error| survivor_error(data_dir.root(), error))
    });
    read.await.map_err(|_| BackupError::Cancelled)?
}

/// [`SurvivorFacts::log_end`] alone, which is faster to read, and needs no usable database.
pub fn read_log_end(data_dir: &DataDir) -> Result<(u64, u64)> {
    let read =
        stopped(data_dir).salvage_outline().map(|outline| outline.salvage.survivor().log_end());
    read.or_else(|error| match survivor_error(data_dir.root(), error) {
        error @ RecoveryError::Backup(BackupError::Integrity { .. }) => {
            MemberLog::read(data_dir).map(|log| log.end()).map_err(|_| error)
        }
        error => Err(error),
    })
}

/// Updates the facts of a WAL that an earlier run has joined to a backup, without that backup.
pub fn reread_joined(data_dir: &DataDir, planned: SurvivorFacts) -> Result<SurvivorFacts> {
    let (last_term, last_index) = read_log_end(data_dir)?;
    let n_writes = planned.n_writes + last_index.saturating_sub(planned.last_index);
    Ok(SurvivorFacts { last_term, last_index, n_writes, ..planned })
}

/// Like [`export_survivor`], with the verified snapshot file `base` in place of the database.
/// Fails unless the log provably continues it.
pub fn export_joined(
    data_dir: &DataDir,
    tail: Tail,
    base: &Path,
    is_id_unique: bool,
    target: &Path,
) -> quorate_etcd_files::Result<(SurvivorFacts, Exported)> {
    let _progress = Progress::work("applying the WAL to the backup");
    let log = MemberLog::read(data_dir)?;
    let (is_quorate, salvage) = (log.is_quorate(), log.join(base, is_id_unique)?);
    let Salvaged { rescued, findings } = salvage.export(tail.into(), true, target)?;
    Ok((facts_of(&salvage, is_quorate, rescued.size)?, Exported::new(&rescued, findings)))
}

/// Applies the log to a copy of the database, and writes a snapshot to `target`. Gaps in a damaged
/// database are filled from the log and from `backup`, a snapshot file of the same history.
///
/// Takes no lock, so it works on a running member without a quorum too. If the database changes
/// while it is read, the export is retried and then fails.
pub fn export_survivor(
    data_dir: &DataDir,
    tail: Tail,
    backup: Option<&Path>,
    omits_digest: bool,
    target: &Path,
) -> Result<Exported> {
    let _progress = Progress::work("reading database and log");
    let scratch = target.parent().unwrap_or(Path::new("."));
    let member =
        stopped(data_dir).ignoring_lock().with_scratch(scratch).omitting_digest(omits_digest);
    let exported = member.salvage(tail.into(), backup, true, target);
    let exported = exported.map_err(|error| survivor_error(data_dir.root(), error))?;
    Ok(Exported::new(&exported.rescued, exported.findings))
}

/// Whether no client has ever written a key. Revision 1 is an empty store, but only an export shows the keys of the v2 API.
pub fn is_empty(data_dir: &DataDir, facts: &SurvivorFacts) -> bool {
    if facts.revision_max() > 1 || facts.has_gaps {
        return false;
    }
    let Ok(spool) = Spool::open(&std::env::temp_dir()) else { return false };
    let file = spool.path().join("snapshot.db");
    export_survivor(data_dir, Tail::Keep, None, true, &file)
        .is_ok_and(|exported| exported.is_empty(&file))
}

/// Whether an earlier read has found no damage in the log as it is now.
pub fn is_log_intact(data_dir: &DataDir) -> bool {
    LOG_CACHE.contains(&data_dir.wal())
}

/// Reads the files of a member that may be running, for the plan. A member without a quorum applies no entries, so its
/// files do not change. The API is not an alternative, because etcd serves no clients after a restart without a quorum.
/// Once the member is stopped, the data is read again under its lock.
pub fn read_live(data_dir: &DataDir) -> Result<(SurvivorFacts, Administrators)> {
    let read = || -> Result<_, StoppedError> {
        let member = stopped(data_dir).ignoring_lock().salvage_outline()?;
        Ok((facts(&member)?, Administrators::read(member.salvage.survivor().database())?))
    };
    // A member that does have a quorum may be caught in the middle of a write.
    let read = read().or_else(|_| read()).or_else(|_| read());
    read.map_err(|error| survivor_error(data_dir.root(), error))
}

fn survivor_error(root: &Path, error: StoppedError) -> RecoveryError {
    if error.is_in_use() {
        return RecoveryError::refused(
            format!("a running server has {} open", root.display()),
            "Stop it first. While it runs, `backup now --without-quorum` takes a snapshot from it.",
        );
    }
    match error {
        StoppedError::Files(error) if error.is_not_found() => RecoveryError::refused(
            format!("{} is not a data directory of etcd or Quorate: {error}", root.display()),
            "Specify the member's --data-dir, which is the directory that contains member/.",
        ),
        StoppedError::Files(error) => match file_error(error) {
            BackupError::Integrity { what, .. } => damaged_member(what),
            other => other.into(),
        },
        StoppedError::State(error) => damaged_member(error.to_string()),
        StoppedError::Room(source) => BackupError::Io {
            action: "write a temporary file in",
            path: std::env::temp_dir(),
            source,
        }
        .into(),
    }
}

fn damaged_member(what: String) -> RecoveryError {
    BackupError::Integrity { what, hint: Tip::DamagedSurvivor.into() }.into()
}

fn facts(member: &SalvagedMember) -> quorate_etcd_files::Result<SurvivorFacts> {
    facts_of(&member.salvage, member.is_quorate, member.size_bytes)
}

fn facts_of(
    salvage: &Salvage,
    is_quorate: bool,
    size_bytes: u64,
) -> quorate_etcd_files::Result<SurvivorFacts> {
    let survivor = salvage.survivor();
    let replay = survivor.replay();
    let (last_term, last_index) = survivor.log_end();
    let tail = survivor
        .tail()
        .take(TAIL_SHOWN_MAX)
        .map(|entry| entry.map(|entry| TailEntry { index: entry.index(), what: describe(&entry) }));
    // The keys can be recovered even if no file lists the members.
    let membership = survivor.membership_with_pending(TailPolicy::KeepTail).unwrap_or_default();
    let mut members: Vec<_> = membership.members.into_values().map(member_facts).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(SurvivorFacts {
        server: if is_quorate { ServerKind::Quorate } else { ServerKind::Etcd },
        cluster_id: id_text(replay.metadata.cluster_id.map(ClusterId)),
        member_id: replay.metadata.node_id.map(MemberId),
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
        lost: salvage.lost(),
        has_gaps: salvage.has_gaps(),
        base: None,
    })
}

/// Counts the unapplied entries that may create a revision. It is an upper bound, because a compare or the request may fail.
fn count_writes(survivor: &Survivor) -> quorate_etcd_files::Result<u64> {
    let mut n_writes = 0;
    for entry in survivor.pending(TailPolicy::KeepTail) {
        n_writes += u64::from(request_of(&entry?).is_some_and(|request| may_write(&request)));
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

fn corrupt_members(database: &Database) -> quorate_etcd_files::Result<Vec<MemberId>> {
    let alarms = stored_alarms(database)?.into_iter();
    let corrupt = alarms.filter(|alarm| alarm.alarm() == AlarmType::Corrupt);
    Ok(corrupt.map(|alarm| MemberId(alarm.member_id)).collect())
}

/// Checks the log too, because the alarm is often among a member's last writes and has not reached the database yet.
fn has_nospace_alarm(survivor: &Survivor) -> quorate_etcd_files::Result<bool> {
    let stored = stored_alarms(survivor.database())?.into_iter();
    let stored = stored.filter(|alarm| alarm.alarm() == AlarmType::Nospace);
    let mut members: Vec<_> = stored.map(|alarm| alarm.member_id).collect();
    for entry in survivor.pending(TailPolicy::KeepTail) {
        let alarm = request_of(&entry?).and_then(|request| request.alarm);
        let Some(alarm) = alarm.filter(|alarm| alarm.alarm() == AlarmType::Nospace) else {
            continue;
        };
        match alarm.action() {
            AlarmAction::Activate => members.push(alarm.member_id),
            AlarmAction::Deactivate => members.retain(|id| *id != alarm.member_id),
            AlarmAction::Get => {}
        }
    }
    Ok(!members.is_empty())
}

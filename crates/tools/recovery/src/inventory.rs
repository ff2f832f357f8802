//! What a recovery starts from: the survivor's data directory, read without changing it, or a backup's manifest.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::manifest::{Manifest, MemberFacts};
use quorate_observe::MemberId;
pub use quorate_observe::count_voters;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inventory {
    Survivor(Box<SurvivorFacts>),
    Backup(Box<BackupFacts>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerKind {
    Etcd,
    Quorate,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurvivorFacts {
    pub server: ServerKind,
    /// Hexadecimal. Only the WAL records it, so it is empty if that is lost.
    pub cluster_id: String,
    /// `None` if the WAL is lost. Journals and replies encode `None` as an empty string.
    #[serde(serialize_with = "write_id", deserialize_with = "read_id")]
    pub member_id: Option<MemberId>,
    /// Members according to the database and the WAL.
    pub members: Vec<MemberFacts>,
    /// Newest revision in the database, before the log is replayed.
    pub database_revision: Option<i64>,
    /// The number of log entries not yet applied to the database, including the uncommitted tail. A copy of the database alone lacks them.
    pub n_pending: Option<u64>,
    pub commit_index: u64,
    pub last_index: u64,
    /// The uncommitted tail: the entries after the commit index, up to the display limit.
    pub tail: Vec<TailEntry>,
    /// Size of the database.
    pub size_bytes: u64,
    pub last_term: u64,
    /// Upper bound of the unapplied entries that create a revision.
    pub n_writes: u64,
    /// When the WAL was last modified.
    pub written_at: Option<Timestamp>,
    /// Members that a CORRUPT alarm names.
    pub corrupt_members: Vec<MemberId>,
    /// The database or the log holds a NOSPACE alarm.
    pub has_nospace_alarm: bool,
    /// Describes synced log entries that the disk has lost. The rest is recovered.
    pub lost: Option<String>,
    /// The database lacks rows, so its revision may be higher than it appears.
    #[serde(default)]
    pub has_gaps: bool,
    /// Set if a backup or a file takes the place of the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Base>,
}

/// The backup, snapshot file or empty database that a member's WAL continues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// For example "the backup of 2027-01-01 14:00:00Z".
    pub name: String,
    pub origin: BaseOrigin,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BaseOrigin {
    Backup(BackupId),
    File(PathBuf),
    /// The WAL has its cluster's whole history.
    Empty,
}

impl Base {
    pub const EMPTY: &str = "an empty database";
}

/// One entry that is not known to be committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailEntry {
    pub index: u64,
    /// What it would do, for example `put "/registry/x"`.
    pub what: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFacts {
    pub manifest: Manifest,
    /// The deltas that are restored on top of it.
    pub recorded: Option<RecordedFacts>,
    /// Seconds since the backup's last change: every write since then is lost.
    pub age_seconds: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
            Self::Survivor(survivor) => survivor.revision_max(),
            Self::Backup(backup) => backup.revision(),
        }
    }

    /// Term and index of the last entry of a survivor's log.
    pub fn log_end(&self) -> Option<(u64, u64)> {
        match self {
            Self::Survivor(survivor) => Some(survivor.log_end()),
            Self::Backup(_) => None,
        }
    }

    /// The survivor, if its WAL is joined to a backup or a file. It is always on this host.
    pub fn joined(&self) -> Option<&SurvivorFacts> {
        match self {
            Self::Survivor(survivor) if survivor.base.is_some() => Some(survivor),
            _ => None,
        }
    }

    pub fn has_nospace_alarm(&self) -> bool {
        match self {
            Self::Survivor(survivor) => survivor.has_nospace_alarm,
            Self::Backup(backup) => {
                backup.manifest.alarms.iter().any(|alarm| alarm.contains("NOSPACE"))
            }
        }
    }

    pub fn source_member(&self) -> Option<&MemberFacts> {
        match self {
            Self::Survivor(survivor) => survivor.own(),
            Self::Backup(backup) => {
                self.members().iter().find(|member| member.id == backup.manifest.source.member_id)
            }
        }
    }
}

impl SurvivorFacts {
    /// Term and index of the last entry.
    pub fn log_end(&self) -> (u64, u64) {
        (self.last_term, self.last_index)
    }

    /// The member's own record.
    pub fn own(&self) -> Option<&MemberFacts> {
        self.members.iter().find(|member| self.is_own(member))
    }

    pub fn is_own(&self, member: &MemberFacts) -> bool {
        self.member_id == Some(member.member_id())
    }

    /// The highest revision that replaying the log may reach.
    pub fn revision_max(&self) -> i64 {
        self.database_revision.unwrap_or_default().saturating_add_unsigned(self.n_writes)
    }

    /// Entries not known to be committed.
    pub fn n_tail(&self) -> u64 {
        self.last_index.saturating_sub(self.commit_index)
    }
}

/// Empty for an unknown ID.
pub fn id_text(id: Option<impl ToString>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}

fn write_id<S: Serializer>(id: &Option<MemberId>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&id_text(*id))
}

fn read_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<MemberId>, D::Error> {
    Ok(String::deserialize(deserializer)?.parse().ok())
}

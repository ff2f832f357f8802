//! What a recovery starts from: the survivor's data directory, read without changing it, or a backup's manifest.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::format::manifest::{Manifest, MemberFacts};

/// The contents of the recovery source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inventory {
    Survivor(Box<SurvivorFacts>),
    Backup(Box<BackupFacts>),
}

/// The server that wrote a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerKind {
    Etcd,
    Quorate,
}

/// What a survivor's data directory holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The number of log entries not yet applied to the database, including the uncommitted tail. A copy of the database alone lacks them.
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailEntry {
    /// Log index.
    pub index: u64,
    /// What it would do, for example `put "/registry/x"`.
    pub what: String,
}

/// What is known of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFacts {
    pub manifest: Manifest,
    /// The deltas that are restored on top of it.
    pub recorded: Option<RecordedFacts>,
    /// Seconds since the last change in it: every write since then is lost.
    pub age_seconds: i64,
}

/// The deltas after a backup.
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

    pub fn has_nospace_alarm(&self) -> bool {
        match self {
            Self::Survivor(survivor) => survivor.has_nospace_alarm,
            Self::Backup(backup) => {
                backup.manifest.alarms.iter().any(|alarm| alarm.contains("NOSPACE"))
            }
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
    /// Term and index of the last entry.
    pub fn log_end(&self) -> (u64, u64) {
        (self.last_term, self.last_index)
    }

    /// The member's own record.
    pub fn own(&self) -> Option<&MemberFacts> {
        self.members.iter().find(|member| member.id == self.member_id)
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

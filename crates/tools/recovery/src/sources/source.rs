//! A candidate for a recovery: a survivor's data directory, a backup with or without deltas, or a file.

use std::fmt;
use std::path::PathBuf;

use jiff::Timestamp;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::manifest::{Manifest, Verdict};
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::resolve::{Target, resolve, windows};
use serde::{Deserialize, Serialize};

use crate::inventory::Base;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    DataDir {
        path: PathBuf,
        wal_dir: Option<PathBuf>,
    },
    Backup {
        id: String,
    },
    /// A backup and its deltas.
    Recorded {
        id: String,
        /// The last revision in the deltas.
        revision: i64,
    },
    File {
        path: PathBuf,
        manifest: Box<Manifest>,
    },
}

/// How well a source's content has been verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum Trust {
    /// A drill has restored it.
    #[strum(to_string = "restored in a drill")]
    Proved,
    /// Other members had the same content.
    #[strum(to_string = "confirmed by members")]
    Confirmed,
    /// No other member was available for a cross-check.
    Unconfirmed,
    /// The database and the WAL are readable and contiguous.
    #[strum(to_string = "no damage found")]
    Read,
    /// The disk lost the end of the WAL. The rest is intact.
    #[strum(to_string = "its disk has lost writes")]
    Cut,
    /// The database is damaged, and parts of it are missing.
    #[strum(to_string = "damaged, partly salvaged")]
    Salvaged,
    /// The WAL does not continue the database, and the source is the database alone.
    #[strum(to_string = "its database does not match its WAL")]
    Mismatched,
    /// Other members or the store had other content, or a CORRUPT alarm names the member.
    Contradicted,
    /// The backup turned out to be damaged when it was last downloaded.
    Damaged,
}

impl Trust {
    /// Whether a source may be recommended.
    pub fn is_usable(self) -> bool {
        !matches!(self, Self::Mismatched | Self::Contradicted | Self::Damaged)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverySource {
    pub origin: Origin,
    /// Cluster id, hexadecimal.
    pub cluster_id: String,
    /// Name of the member that the data came from.
    pub member: String,
    /// Lower bound of its revision.
    pub revision: i64,
    /// Upper bound of its revision, because not every log entry creates one.
    pub revision_max: i64,
    /// The time of its last change, or of the backup.
    pub as_of: Option<Timestamp>,
    /// The keys that a client would see, if they have been counted.
    #[serde(default)]
    pub n_keys: Option<u64>,
    pub trust: Trust,
    /// Term and index of the last entry of a survivor's log.
    pub log_end: Option<(u64, u64)>,
    /// Names the backup or file that a survivor's WAL continues, if its database is not used.
    #[serde(default)]
    pub base: Option<String>,
}

impl fmt::Display for RecoverySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.origin {
            Origin::DataDir { path, .. } => {
                self.base.iter().try_for_each(|base| write!(f, "{base} and the WAL in "))?;
                write!(f, "{} ({})", path.display(), self.member)
            }
            Origin::Backup { id } => write!(f, "backup {id}"),
            Origin::Recorded { id, .. } => write!(f, "backup {id} and changes"),
            Origin::File { path, .. } => write!(f, "{}", path.display()),
        }
    }
}

impl RecoverySource {
    pub(super) fn is_stored(&self) -> bool {
        matches!(self.origin, Origin::Backup { .. } | Origin::Recorded { .. })
    }

    /// Whether it is a WAL with its cluster's whole history.
    pub fn is_wal_alone(&self) -> bool {
        self.base.as_deref() == Some(Base::EMPTY)
    }

    /// Whether `self` is the database of a member, and `other` has its WAL.
    pub(super) fn is_replaced_in(&self, other: &RecoverySource) -> bool {
        let is_same_member = self.origin == other.origin && self.member == other.member;
        self.trust == Trust::Mismatched && other.base.is_some() && is_same_member
    }

    pub fn of_manifest(backup: &Manifest) -> Self {
        Self {
            origin: Origin::Backup { id: backup.id.to_string() },
            cluster_id: backup.cluster_id.clone(),
            member: backup.source.member_name.clone(),
            revision: backup.snapshot.revision,
            revision_max: backup.snapshot.revision,
            as_of: Some(backup.started_at),
            n_keys: Some(backup.snapshot.total_keys),
            trust: Trust::Unconfirmed,
            log_end: None,
            base: None,
        }
    }

    /// The state at `revision`, from `base` and its deltas.
    pub(super) fn recorded(catalogue: &Catalogue, base: &Manifest, revision: i64) -> Self {
        let backup = Self::backup(catalogue, base);
        if revision == backup.revision {
            return backup;
        }
        Self {
            origin: Origin::Recorded { id: base.id.to_string(), revision },
            revision,
            revision_max: revision,
            n_keys: None,
            as_of: recorded_at(catalogue, &base.cluster_id, revision),
            ..backup
        }
    }

    pub(super) fn backup(catalogue: &Catalogue, backup: &Manifest) -> Self {
        let proved = catalogue.notes(&backup.cluster_id).proved.as_ref();
        let is_proved = proved.is_some_and(|proved| proved.id == backup.id.as_str());
        let trust = match backup.proof.verdict {
            Verdict::Disputed => Trust::Contradicted,
            _ if catalogue.quarantine_reason(&backup.id).is_some() => Trust::Damaged,
            _ if is_proved => Trust::Proved,
            Verdict::Confirmed => Trust::Confirmed,
            Verdict::Unconfirmed => Trust::Unconfirmed,
        };
        // A date in the future is unreliable.
        let as_of = (!catalogue.is_in_future(backup.started_at)).then_some(backup.started_at);
        Self { as_of, trust, ..Self::of_manifest(backup) }
    }
}

#[cfg(test)]
impl RecoverySource {
    /// An intact survivor whose data directory has its name.
    pub fn example(member: &str, log_end: (u64, u64), revision: i64) -> Self {
        Self {
            origin: Origin::DataDir { path: member.into(), wal_dir: None },
            cluster_id: "c".into(),
            member: member.into(),
            revision,
            revision_max: revision,
            as_of: None,
            n_keys: None,
            trust: Trust::Read,
            log_end: Some(log_end),
            base: None,
        }
    }
}

/// A timeline's sources: every backup, and the newest one with its deltas.
pub fn in_store(catalogue: &Catalogue, timeline: &str) -> Vec<RecoverySource> {
    let backups = catalogue.of_timeline(Some(timeline));
    let mut sources: Vec<_> =
        backups.map(|backup| RecoverySource::backup(catalogue, backup)).collect();
    if let Ok(plan) = resolve(catalogue, Some(&selector(timeline)), &Target::LatestRecorded)
        && !plan.deltas.is_empty()
    {
        sources.push(RecoverySource::recorded(catalogue, &plan.base, plan.last_revision()));
    }
    sources
}

/// The highest revision that can be restored from a timeline, or 0.
pub fn stored_revision(catalogue: &Catalogue, timeline: &str) -> i64 {
    let usable =
        in_store(catalogue, timeline).into_iter().filter(|source| source.trust.is_usable());
    usable.map(|source| source.revision).max().unwrap_or_default()
}

/// The time up to which a timeline's deltas are complete, if they end at this revision.
pub fn recorded_at(catalogue: &Catalogue, timeline: &str, revision: i64) -> Option<Timestamp> {
    let window = windows(catalogue, timeline).into_iter().find(|window| window.to == revision);
    let delta = catalogue.deltas_of(timeline).find(|delta| delta.last >= revision);
    window.map(|window| window.until).or(delta.map(|delta| delta.until))
}

/// Whether data may belong to the cluster in `scope`, a value such as that of `--cluster-id`. Data
/// that has lost its WAL has an empty `cluster_id`, and always matches.
pub fn is_wanted(cluster_id: &str, scope: Option<&str>) -> bool {
    cluster_id.is_empty()
        || scope.is_none_or(|scope| cluster_of(scope.trim()).eq_ignore_ascii_case(cluster_id))
}

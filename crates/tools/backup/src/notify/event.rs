//! The content of a notification. The webhook and the commands get the same fields.

use quorate_advice::{Call, Flag, Hint};
use serde::{Deserialize, Serialize};

use crate::error::BackupError;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::{cluster_of, selector};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    BackupSucceeded,
    BackupFailed,
    /// The first success after a failure.
    BackupRecovered,
    RecordingFailed,
    RecordingRecovered,
    /// A store is failing, but enough others have the backups.
    StoreFailed,
    /// The store fails `check` for a reason that has no other event, such as failed pruning.
    CheckFailed,
    DrillFailed,
    DefragFailed,
    NewTimeline,
    KeyLoss,
    /// A cluster that a recovery has replaced serves beside its replacement.
    TwoClusters,
    // The cluster's own faults, each followed by its end. They run no command.
    NoQuorum,
    QuorumRecovered,
    MemberDown,
    MemberRecovered,
    AlarmRaised,
    AlarmCleared,
    SpaceLow,
    SpaceRecovered,
    CertificateExpiring,
    CertificateRenewed,
    /// Sent by `setup`.
    Test,
}

impl Kind {
    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::BackupSucceeded | Self::BackupRecovered | Self::RecordingRecovered)
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::BackupSucceeded => "Backup succeeded",
            Self::BackupFailed => "Backup failed",
            Self::BackupRecovered => "Backups work again",
            Self::RecordingFailed => "Recording of changes failed",
            Self::RecordingRecovered => "Recording of changes works again",
            Self::StoreFailed => "A backup store is failing",
            Self::CheckFailed => "The backups fail their check",
            Self::DrillFailed => "Restore drill failed",
            Self::DefragFailed => "Defragmentation failed",
            Self::NewTimeline => "New timeline",
            Self::KeyLoss => "The cluster lost most of its keys",
            Self::TwoClusters => "CRITICAL: split brain",
            Self::NoQuorum => "CRITICAL: the cluster is not serving",
            Self::QuorumRecovered => "The cluster serves again",
            Self::MemberDown => "A member is down",
            Self::MemberRecovered => "A member is no longer down",
            Self::AlarmRaised => "CRITICAL: the cluster has an alarm",
            Self::AlarmCleared => "An alarm was cleared",
            Self::SpaceLow => "The database will soon be full",
            Self::SpaceRecovered => "The database has room again",
            Self::CertificateExpiring => "A certificate needs renewal",
            Self::CertificateRenewed => "The certificates were renewed",
            Self::Test => "Test message",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Event {
    #[serde(rename = "event")]
    pub kind: Kind,
    pub message: String,
    /// The notifier writes it.
    #[serde(skip)]
    pub hint: Option<Hint>,
    pub time: jiff::Timestamp,
    pub timeline: Option<String>,
    pub backup_id: Option<String>,
    pub revision: Option<i64>,
    pub keys: Option<u64>,
    pub keys_before_loss: Option<u64>,
}

impl Event {
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            hint: None,
            time: jiff::Timestamp::now(),
            timeline: None,
            backup_id: None,
            revision: None,
            keys: None,
            keys_before_loss: None,
        }
    }

    pub fn of_error(kind: Kind, error: &BackupError) -> Self {
        Self { hint: error.hint(), ..Self::new(kind, error.to_string()) }
    }

    pub fn about(self, backup: &Manifest) -> Self {
        Self {
            timeline: Some(selector(&backup.cluster_id)),
            backup_id: Some(backup.id.to_string()),
            revision: Some(backup.snapshot.revision),
            keys: Some(backup.snapshot.total_keys),
            keys_before_loss: backup.lineage.as_ref().and_then(|lineage| lineage.keys_before_loss),
            ..self
        }
    }

    pub fn succeeded(backup: &Manifest) -> Self {
        Self::new(Kind::BackupSucceeded, format!("backup {} stored", backup.id)).about(backup)
    }

    pub fn recording_recovered(at: jiff::Timestamp) -> Self {
        Self::new(Kind::RecordingRecovered, format!("all changes up to {at:.0} are stored"))
    }

    /// The events that a stored backup reveals: a rollback or replacement of the cluster, and the loss of most keys.
    pub fn findings(backup: &Manifest) -> Vec<Self> {
        let new_timeline = backup.history_break().map(|origin| {
            let what =
                if origin.fork_revision.is_some() { "rolled back or restored" } else { "replaced" };
            let message =
                format!("the cluster was {what} ({}: {origin})", selector(&backup.cluster_id));
            let hint = origin.parent.as_deref().map(selector).map(|parent| {
                let diff = Call::new(["backup", "diff"]).with_value(Flag::ClusterId, parent);
                Hint::from("To compare the discarded state with the live cluster, run ")
                    .code(diff.with_cluster_and_store())
                    .then(".")
            });
            Self { hint, ..Self::new(Kind::NewTimeline, message) }
        });
        let loss = backup.lineage.as_ref().and_then(|lineage| lineage.keys_before_loss).map(|before| {
            let keys = backup.snapshot.total_keys;
            let message = format!(
                "the key count went from {before} to {keys}; the last backups before the loss are pinned"
            );
            let status = Call::new(["backup", "status"]).with_value(Flag::ClusterId, cluster_of(&backup.cluster_id));
            let hint = Hint::from("For the command that restores the keys, run ");
            let hint = Some(hint.code(status.with_store()).then("."));
            Self { hint, ..Self::new(Kind::KeyLoss, message) }
        });
        new_timeline.into_iter().chain(loss).map(|event| event.about(backup)).collect()
    }
}

/// The error for a backup that is stored, but counts as failed because its member had no quorum.
pub fn no_quorum(backup: &Manifest) -> BackupError {
    BackupError::Cluster {
        what: format!(
            "backup {} is stored, but may lack recent changes: its member has no quorum",
            backup.id
        ),
    }
}

//! The content of a notification. The webhook and the commands get the same fields.

use serde::Serialize;

use crate::error::AgentError;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::selector;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    BackupSucceeded,
    BackupFailed,
    /// The first success after a failure.
    BackupRecovered,
    RecordingFailed,
    RecordingRecovered,
    DrillFailed,
    NewTimeline,
    KeyLoss,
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
            Self::DrillFailed => "Restore drill failed",
            Self::NewTimeline => "New timeline",
            Self::KeyLoss => "The cluster lost most of its keys",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Event {
    #[serde(rename = "event")]
    pub kind: Kind,
    pub message: String,
    pub hint: Option<String>,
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

    pub fn of_error(kind: Kind, error: &AgentError) -> Self {
        Self { hint: error.hint().map(str::to_owned), ..Self::new(kind, error.to_string()) }
    }

    pub fn about(self, backup: &Manifest) -> Self {
        Self {
            timeline: Some(selector(&backup.cluster_id)),
            backup_id: Some(backup.id.to_string()),
            revision: Some(backup.snapshot.revision),
            keys: Some(backup.snapshot.total_keys),
            keys_before_loss: backup.lineage.as_ref().and_then(|it| it.keys_before_loss),
            ..self
        }
    }

    pub fn succeeded(backup: &Manifest) -> Self {
        Self::new(Kind::BackupSucceeded, format!("backup {} stored", backup.id)).about(backup)
    }

    /// What a stored backup has revealed about the cluster.
    pub fn findings(backup: &Manifest) -> Vec<Self> {
        let timeline = backup.history_break().map(|origin| {
            Self::new(Kind::NewTimeline, format!("{}: {origin}", selector(&backup.cluster_id)))
        });
        let loss = backup.lineage.as_ref().and_then(|it| it.keys_before_loss).map(|before| {
            let keys = backup.snapshot.total_keys;
            let message = format!(
                "the key count went from {before} to {keys}; the last backups before the loss are pinned"
            );
            Self::new(Kind::KeyLoss, message)
        });
        timeline.into_iter().chain(loss).map(|event| event.about(backup)).collect()
    }
}

/// Why a stored backup is reported as a failure.
pub fn no_quorum(backup: &Manifest) -> AgentError {
    AgentError::Cluster {
        what: format!(
            "backup {} is stored, but may lack recent changes: its member has no quorum",
            backup.id
        ),
    }
}

//! Pins exempt a backup from retention. A pin is a small object next to the manifest, so listing the store finds all of them.

use serde::Serialize;

use crate::format::backup_id::BackupId;
use crate::format::manifest::Manifest;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Pin {
    Manual,
    /// Set by the agent on the last backups from before most keys disappeared.
    KeyLoss,
    /// Keeps the deltas after the backup, up to this revision. `pin latest` sets it together with `Manual`.
    Deltas(i64),
}

impl Pin {
    /// The pins that keep the backup itself.
    pub const OF_BACKUP: [Self; 2] = [Self::Manual, Self::KeyLoss];

    pub fn object(self, backup: &Manifest) -> String {
        let stem = format!("{}/{}", backup.cluster_id, backup.id);
        match self {
            Self::Manual => format!("{stem}.pin"),
            Self::KeyLoss => format!("{stem}.key-loss.pin"),
            Self::Deltas(revision) => format!("{stem}.to-{revision}.pin"),
        }
    }

    /// Reads an object name. `None` if it is not a pin.
    pub fn parse(object: &str) -> Option<(BackupId, Self)> {
        let stem = object.split_once('/')?.1.strip_suffix(".pin")?;
        let (id, pin) = match stem.split_once('.') {
            None => (stem, Self::Manual),
            Some((id, "key-loss")) => (id, Self::KeyLoss),
            Some((id, kind)) => (id, Self::Deltas(kind.strip_prefix("to-")?.parse().ok()?)),
        };
        Some((id.parse().ok()?, pin))
    }
}

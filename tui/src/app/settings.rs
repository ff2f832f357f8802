//! Settings that stay fixed while one cluster or file is shown.

use std::path::PathBuf;
use std::time::Duration;

use jiff::tz::TimeZone;
use quorate_advice::{Place, QUORATE};
use quorate_cluster::findings::Thresholds;
use quorate_kubernetes::{EncryptionConfig, SECRETS_PREFIX};

use crate::value::is_secret;
use crate::workers::BackupSource;

/// Values under this prefix are always hidden until revealed.
pub const HIDDEN_ALWAYS: &str = SECRETS_PREFIX;

#[derive(Debug, Clone)]
pub struct Settings {
    /// The profile name. Without one, the cluster is named by its ID.
    pub name: Option<String>,
    pub endpoints: Vec<String>,
    /// The file of `--open`. If this is set, there is no cluster.
    pub file: Option<PathBuf>,
    /// The initial polling interval.
    pub interval: Duration,
    pub thresholds: Thresholds,
    /// Prefixes whose values are hidden, in addition to [`HIDDEN_ALWAYS`].
    pub hide: Vec<String>,
    /// The keys for Kubernetes objects that are encrypted at rest.
    pub encryption: EncryptionConfig,
    /// The profile's backup command. Empty if it has none.
    pub backup: Vec<String>,
    /// Where to get the time of the last backup.
    pub backup_source: Option<BackupSource>,
    /// Whether `:write` asks for the cluster's name.
    pub is_protected: bool,
    /// Whether Esc on the overview leads to the profile picker.
    pub has_profiles: bool,
    pub zone: TimeZone,
    /// Where the operator types the commands that the dashboard advises.
    pub place: Place,
    /// The file that runs `quorate` as a child.
    pub own_path: PathBuf,
}

impl Settings {
    /// Default settings for these endpoints.
    pub fn new(endpoints: Vec<String>) -> Self {
        Self {
            name: None,
            endpoints,
            file: None,
            interval: Duration::from_secs(1),
            thresholds: Thresholds::default(),
            hide: Vec::new(),
            encryption: EncryptionConfig::default(),
            backup: Vec::new(),
            backup_source: None,
            is_protected: false,
            has_profiles: false,
            zone: TimeZone::UTC,
            place: Place::default(),
            own_path: QUORATE.into(),
        }
    }

    /// Whether all values under this key or prefix are hidden until revealed.
    pub fn is_hidden(&self, key: &[u8]) -> bool {
        let mut hidden = self.hide.iter().map(String::as_str).chain([HIDDEN_ALWAYS]);
        hidden.any(|prefix| key.starts_with(prefix.as_bytes()))
    }

    pub fn hidden_prefixes(&self) -> Vec<String> {
        self.hide.iter().cloned().chain([HIDDEN_ALWAYS.to_owned()]).collect()
    }

    /// Whether a value is hidden until revealed, because of its key or because it is a Kubernetes Secret.
    pub fn is_value_hidden(&self, key: &[u8], value: &[u8]) -> bool {
        self.is_hidden(key)
            || self.encryption.decrypt(key, value).is_ok_and(|plain| is_secret(&plain))
    }
}

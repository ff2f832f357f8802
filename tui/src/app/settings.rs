//! What does not change while one cluster is shown.

use std::time::Duration;

use jiff::tz::TimeZone;
use quorate_cluster::model::Thresholds;

use crate::workers::BackupSource;

/// Values below these prefixes are hidden until they are asked for.
pub const HIDDEN_ALWAYS: &str = "/registry/secrets/";

/// The settings.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The profile's name; without one the cluster is called by its id.
    pub name: Option<String>,
    /// The endpoints as given.
    pub endpoints: Vec<String>,
    /// The time between rounds at the start.
    pub interval: Duration,
    /// The limits behind the findings.
    pub thresholds: Thresholds,
    /// Prefixes of keys whose values are hidden, beside [`HIDDEN_ALWAYS`].
    pub hide: Vec<String>,
    /// The command that takes a backup now; empty if the profile names none.
    pub backup: Vec<String>,
    /// Who knows when the last backup was taken.
    pub backup_source: Option<BackupSource>,
    /// Whether `:write` asks for the cluster's name.
    pub is_protected: bool,
    /// Whether Esc on the opening screen leads to a list of clusters.
    pub has_profiles: bool,
    /// The zone of the times shown.
    pub zone: TimeZone,
}

impl Settings {
    /// Settings for these endpoints, everything else as usual.
    pub fn new(endpoints: Vec<String>) -> Self {
        Self {
            name: None,
            endpoints,
            interval: Duration::from_secs(1),
            thresholds: Thresholds::default(),
            hide: Vec::new(),
            backup: Vec::new(),
            backup_source: None,
            is_protected: false,
            has_profiles: false,
            zone: TimeZone::UTC,
        }
    }

    /// Whether the value of a key is hidden until it is asked for.
    pub fn is_hidden(&self, key: &[u8]) -> bool {
        let mut hidden = self.hide.iter().map(String::as_str).chain([HIDDEN_ALWAYS]);
        hidden.any(|prefix| key.starts_with(prefix.as_bytes()))
    }
}

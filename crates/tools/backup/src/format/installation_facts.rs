//! How a member was installed, so that it can be installed again after every host is lost.
//!
//! Manifests are not encrypted, so only the settings that are listed here are recorded.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_host::installation::{Installation, Kind, Server};
use serde::{Deserialize, Deserializer, Serialize};

/// The settings that belong to one host.
pub const ADDRESSES: [&str; 6] = [
    "advertise-client-urls",
    "initial-advertise-peer-urls",
    "listen-client-urls",
    "listen-client-http-urls",
    "listen-metrics-urls",
    "listen-peer-urls",
];
/// The settings that name certificates and keys.
pub const TLS_FILES: [&str; 12] = [
    "trusted-ca-file",
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "client-crl-file",
    "peer-trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-crl-file",
];
/// The other settings that affect where the data is, and what clients can do. `auth-token` is not among them, because
/// its value is free-form.
pub const GENERAL: [&str; 25] = [
    "data-dir",
    "wal-dir",
    "quota-backend-bytes",
    "max-request-bytes",
    "max-txn-ops",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "snapshot-count",
    "heartbeat-interval",
    "election-timeout",
    "enable-v2",
    "enable-grpc-gateway",
    "feature-gates",
    "auth-token-ttl",
    "auto-tls",
    "peer-auto-tls",
    "client-cert-auth",
    "peer-client-cert-auth",
    "client-cert-allowed-hostname",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "cipher-suites",
    "tls-min-version",
    "tls-max-version",
    "storage-engine",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallationFacts {
    pub member_name: String,
    pub kind: Kind,
    pub server: Server,
    /// The etcd version that the member reported. `None` if it did not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The systemd unit that ran it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// By flag name. Paths are as the server saw them, inside its container.
    pub settings: BTreeMap<String, String>,
    /// When `setup` saved the settings, if the agent could not read the current ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_at: Option<Timestamp>,
}

impl InstallationFacts {
    pub fn of(installation: &Installation) -> Self {
        Self {
            member_name: installation.name.clone(),
            kind: installation.kind,
            server: installation.server,
            version: None,
            unit: installation.control.unit().map(str::to_owned),
            image: installation.image.clone(),
            settings: public_settings(|name| installation.value(name)),
            saved_at: None,
        }
    }
}

fn public_settings<'a>(value_of: impl Fn(&str) -> &'a str) -> BTreeMap<String, String> {
    let names = ADDRESSES.into_iter().chain(TLS_FILES).chain(GENERAL);
    // A URL can have credentials before its host and in its query. A key can be pasted in place of its path.
    let is_public = |value: &str| {
        !value.is_empty() && !value.contains(['@', '?', '\n']) && !value.contains("-----BEGIN")
    };
    let settings = names.map(|name| (name, value_of(name))).filter(|(_, value)| is_public(value));
    settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// A later release may know more kinds of installation, and its backups must stay readable.
pub(super) fn ignore_unreadable<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Box<InstallationFacts>>, D::Error> {
    Ok(serde_json::from_value(serde_json::Value::deserialize(deserializer)?).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_settings_without_credentials_are_recorded() {
        let all = BTreeMap::from([
            ("key-file", "/pki/server.key"),
            ("peer-key-file", "-----BEGIN PRIVATE KEY----- abc"),
            ("initial-cluster-token", "abc"),
            ("auth-token", "jwt,priv-key=abc"),
            ("advertise-client-urls", "https://root:abc@host:2379"),
            ("listen-metrics-urls", "http://host:2381/?token=abc"),
        ]);
        let recorded = public_settings(|name| all.get(name).copied().unwrap_or_default());
        assert_eq!(Vec::from_iter(recorded), [("key-file".into(), "/pki/server.key".into())]);
    }
}

//! The clusters that the user has named in their config file. The dashboard reads the rest of that file.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::flags::{ConnectionFlags, EtcdctlFlags, OwnFlags, Secret};

/// The settings for one cluster, named like the flags.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Profile {
    /// The seed endpoints, as a list or a comma-separated string.
    #[serde(deserialize_with = "urls")]
    pub endpoints: Vec<String>,
    /// URLs that serve the members' `/metrics`, in the same form as `endpoints`.
    #[serde(deserialize_with = "urls")]
    pub metrics_urls: Vec<String>,
    /// The members' heartbeat interval in milliseconds.
    pub heartbeat_interval: Option<NonZeroU64>,
    /// The members' election timeout in milliseconds.
    pub election_timeout: Option<NonZeroU64>,
    pub cacert: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub insecure_skip_tls_verify: bool,
    pub user: Option<String>,
    /// File whose first line is the password.
    pub password_file: Option<PathBuf>,
    /// The command that the dashboard's `:backup` runs.
    pub backup: Vec<String>,
    /// Where to get the time of the last backup: the agent's status file, or its metrics URL.
    pub backup_status: Option<String>,
    /// Whether the dashboard's `:write` requires typing the cluster's name.
    pub protected: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Profiles {
    pub profiles: BTreeMap<String, Profile>,
}

#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    #[error("no profile {name} in {}. Available profiles: {known}", path.display())]
    Unknown { name: String, path: PathBuf, known: String },
    #[error("the profile {0} has no endpoints")]
    NoEndpoints(String),
    #[error("--profile cannot be used through kubectl, whose tunnels lead to one cluster")]
    InPlugin,
}

impl Profiles {
    pub fn default_path() -> PathBuf {
        quorate_files::user_config_dir().unwrap_or_default().join("dashboard.yaml")
    }

    /// Reads the profile with this name from a file.
    pub fn find(path: &Path, name: &str) -> Result<Profile, ProfileError> {
        let invalid = |reason: String| ProfileError::File { path: path.to_owned(), reason };
        let bytes = std::fs::read(path).map_err(|error| invalid(error.to_string()))?;
        let text = quorate_input::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
        let file = serde_yaml_ng::from_str::<Option<Self>>(&text);
        let mut profiles =
            file.map_err(|error| invalid(error.to_string()))?.unwrap_or_default().profiles;
        profiles.remove(name).ok_or_else(|| ProfileError::Unknown {
            name: name.to_owned(),
            path: path.to_owned(),
            known: Vec::from_iter(profiles.into_keys()).join(", "),
        })
    }
}

impl Profile {
    pub fn connection(&self) -> ConnectionFlags {
        let file = |path: &Option<PathBuf>| path.as_deref().map(from_home);
        let etcdctl = EtcdctlFlags {
            endpoints: self.endpoints.clone(),
            cacert: file(&self.cacert),
            cert: file(&self.cert),
            key: file(&self.key),
            user: self.user.clone().map(Secret),
            insecure_skip_tls_verify: self.insecure_skip_tls_verify.then_some(true),
            ..EtcdctlFlags::default()
        };
        let own = OwnFlags {
            password_file: file(&self.password_file),
            metrics_urls: self.metrics_urls.clone(),
            ..OwnFlags::default()
        };
        ConnectionFlags { etcdctl, own }
    }
}

/// Expands a leading `~/` to the home directory.
pub fn from_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.to_owned(),
    }
}

fn urls<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either {
        Text(String),
        List(Vec<String>),
    }
    let texts = match Either::deserialize(input)? {
        Either::Text(text) => vec![text],
        Either::List(list) => list,
    };
    Ok(texts.iter().flat_map(|text| quorate_input::split_list(text)).map(str::to_owned).collect())
}

//! The config file: appearance, key bindings and one profile per cluster. Flags override it.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::keymap::{Keymap, KeymapError};
use crate::style::ThemeName;
use crate::system;

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct FileConfig {
    /// `dark`, `light` or `plain`.
    #[serde(deserialize_with = "theme")]
    pub theme: Option<ThemeName>,
    /// Use only ASCII characters.
    pub ascii: bool,
    /// Prefixes whose values are hidden until revealed.
    pub hide: Vec<String>,
    /// Custom key bindings, by action name.
    pub keys: BTreeMap<String, String>,
    pub profiles: BTreeMap<String, Profile>,
}

/// Connection settings for one cluster, named like the flags.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Profile {
    /// The seed endpoints, as a list or a comma-separated string.
    #[serde(deserialize_with = "endpoints")]
    pub endpoints: Vec<String>,
    /// URLs that serve the members' `/metrics`, in the same form as `endpoints`.
    #[serde(deserialize_with = "endpoints")]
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
    /// The command that `:backup` runs.
    pub backup: Vec<String>,
    /// Where to get the time of the last backup: the agent's status file, or its metrics URL.
    pub backup_status: Option<String>,
    /// Whether `:write` requires typing the cluster's name.
    pub protected: bool,
}

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot read {path}")]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{path}: {reason}")]
    Wrong { path: PathBuf, reason: String },
    /// The key bindings are invalid.
    #[error("{path}")]
    Keys { path: PathBuf, source: KeymapError },
    /// No profile has this name.
    #[error("no profile {name} in {path}. Available profiles: {known}")]
    NoProfile {
        name: String,
        path: PathBuf,
        /// The available profile names.
        known: String,
    },
}

fn theme<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<ThemeName>, D::Error> {
    let word = String::deserialize(input)?;
    let unknown = || serde::de::Error::custom(format!("theme: {}", ThemeName::CHOICES));
    ThemeName::of(&word.to_lowercase()).map(Some).ok_or_else(unknown)
}

fn endpoints<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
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
    let parts = texts.iter().flat_map(|text| text.split(','));
    Ok(parts.map(|part| part.trim().to_owned()).filter(|part| !part.is_empty()).collect())
}

/// Expands a leading `~/` to the home directory.
pub fn from_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::var_os(system::HOME)) {
        (Ok(rest), Some(home)) => PathBuf::from(home).join(rest),
        _ => path.to_owned(),
    }
}

/// `$XDG_CONFIG_HOME/quorate/dashboard.yaml`, falling back to `~/.config`.
pub fn default_path() -> Option<PathBuf> {
    Some(quorate_files::user_config_dir()?.join("dashboard.yaml"))
}

impl FileConfig {
    /// Reads the config file. A missing file is only an error if `is_required`.
    pub fn read(path: &Path, is_required: bool) -> Result<Self, FileError> {
        let bytes = match std::fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !is_required => {
                return Ok(Self::default());
            }
            Err(source) => return Err(FileError::Unreadable { path: path.to_owned(), source }),
        };
        let config = Self::parse(&bytes)
            .map_err(|reason| FileError::Wrong { path: path.to_owned(), reason })?;
        Keymap::with(&config.keys)
            .map_err(|source| FileError::Keys { path: path.to_owned(), source })?;
        Ok(config)
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = quorate_input::decode(bytes).map_err(|error| error.to_string())?;
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        // A file that holds only comments is valid.
        let read = serde_yaml_ng::from_str::<Option<Self>>(&text);
        let mut config = read.map_err(|error| error.to_string())?.unwrap_or_default();
        for profile in config.profiles.values_mut() {
            let files = [&mut profile.cacert, &mut profile.cert, &mut profile.key];
            for file in files.into_iter().chain([&mut profile.password_file]).flatten() {
                *file = from_home(file);
            }
        }
        Ok(config)
    }

    /// Looks up a profile by name.
    pub fn profile(&self, name: &str, path: &Path) -> Result<&Profile, FileError> {
        self.profiles.get(name).ok_or_else(|| FileError::NoProfile {
            name: name.to_owned(),
            path: path.to_owned(),
            known: self.profiles.keys().cloned().collect::<Vec<_>>().join(", "),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts a byte-order mark, Windows line endings, and endpoints as a string or a list.
    #[test]
    fn a_file_is_read() {
        let text = "\u{feff}theme: Light\r\nkeys:\r\n  menu: o\r\nprofiles:\r\n  prod-eu:\r\n    endpoints: a:1, b:2\r\n    protected: true\r\n  test:\r\n    endpoints: [c:3]\r\n";
        let config = FileConfig::parse(text.as_bytes()).unwrap();
        assert_eq!(config.theme, Some(ThemeName::Light));
        assert_eq!(config.profiles["prod-eu"].endpoints, ["a:1", "b:2"]);
        assert!(config.profiles["prod-eu"].protected);
        assert_eq!(FileConfig::parse(b"# nothing yet\n").unwrap(), FileConfig::default());
    }

    /// Accepts UTF-16, which Notepad calls "Unicode". For other encodings, the error names the line.
    #[test]
    fn encodings_are_distinguished() {
        let units = "\u{feff}theme: light\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        let config = FileConfig::parse(&units.collect::<Vec<u8>>()).unwrap();
        assert_eq!(config.theme, Some(ThemeName::Light));
        let error = FileConfig::parse(b"theme: light\nprofiles: {K\xf6ln: {}}\n").unwrap_err();
        assert!(error.contains("line 2"), "{error}");
    }

    /// Typos are reported, not ignored.
    #[test]
    fn typos_are_reported() {
        let error = |text: &str| FileConfig::parse(text.as_bytes()).unwrap_err();
        assert!(error("colour: dark").contains("colour"));
        assert!(error("theme: pink").contains("dark, light and plain"));
        assert!(error("profiles:\n  a:\n    endpoint: b\n").contains("line 3"));
    }
}

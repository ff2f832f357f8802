//! The configuration file: looks, keys, and a profile for each cluster. Flags win over it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::keymap::{Keymap, KeymapError};
use crate::style::ThemeName;
use crate::system;

/// The file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct FileConfig {
    /// `dark`, `light` or `plain`.
    #[serde(deserialize_with = "theme")]
    pub theme: Option<ThemeName>,
    /// Only ASCII characters.
    pub ascii: bool,
    /// Prefixes of keys whose values are hidden until they are asked for.
    pub hide: Vec<String>,
    /// Other keys for actions, by the actions' names.
    pub keys: BTreeMap<String, String>,
    /// The clusters by name.
    pub profiles: BTreeMap<String, Profile>,
}

/// How to reach one cluster. The names are those of the flags.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Profile {
    /// Where to ask first: a list, or a text with commas.
    #[serde(deserialize_with = "endpoints")]
    pub endpoints: Vec<String>,
    /// The CA bundle.
    pub cacert: Option<PathBuf>,
    /// The client certificate.
    pub cert: Option<PathBuf>,
    /// Its key.
    pub key: Option<PathBuf>,
    /// Accept any server certificate.
    pub insecure_skip_tls_verify: bool,
    /// The user's name.
    pub user: Option<String>,
    /// File whose first line is the password.
    pub password_file: Option<PathBuf>,
    /// The command that takes a backup now, for `:backup`.
    pub backup: Vec<String>,
    /// Who knows when the last backup was taken: the agent's status file, or the address of its metrics.
    pub backup_status: Option<String>,
    /// `:write` asks for the cluster's name.
    pub protected: bool,
}

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// It cannot be read.
    #[error("cannot read {path}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// Its content is wrong.
    #[error("{path}: {reason}")]
    Wrong {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// Its keys cannot be used.
    #[error("{path}")]
    Keys {
        /// The file.
        path: PathBuf,
        /// Why.
        source: KeymapError,
    },
    /// No profile has this name.
    #[error("no profile {name} in {path}. Available profiles: {known}")]
    NoProfile {
        /// The name asked for.
        name: String,
        /// The file.
        path: PathBuf,
        /// The names there are.
        known: String,
    },
}

fn theme<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<ThemeName>, D::Error> {
    let word = String::deserialize(input)?;
    let unknown = || serde::de::Error::custom("theme: the themes are dark, light and plain");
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

/// A path as a shell takes it: `~/` is the operator's home.
pub fn from_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::var_os(system::HOME)) {
        (Ok(rest), Some(home)) => PathBuf::from(home).join(rest),
        _ => path.to_owned(),
    }
}

/// `$XDG_CONFIG_HOME/quorate/dashboard.yaml`, or below `~/.config`.
pub fn usual_path() -> Option<PathBuf> {
    let of = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config =
        of("XDG_CONFIG_HOME").or_else(|| of(system::HOME).map(|home| home.join(".config")));
    config.map(|config| config.join("quorate/dashboard.yaml"))
}

impl FileConfig {
    /// Reads a file. Only one that was asked for has to exist.
    ///
    /// # Errors
    /// It cannot be read, or what it says cannot be used.
    pub fn read(path: &Path, is_wanted: bool) -> Result<Self, FileError> {
        let bytes = match std::fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !is_wanted => {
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
        // Nothing but comments is no slip.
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

    /// The profile of a name.
    ///
    /// # Errors
    /// There is none.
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

    /// A file as people write it: with a byte-order mark, Windows line ends, endpoints as text or list.
    #[test]
    fn a_file_is_read() {
        let text = "\u{feff}theme: Light\r\nkeys:\r\n  menu: o\r\nprofiles:\r\n  prod-eu:\r\n    endpoints: a:1, b:2\r\n    protected: true\r\n  test:\r\n    endpoints: [c:3]\r\n";
        let config = FileConfig::parse(text.as_bytes()).unwrap();
        assert_eq!(config.theme, Some(ThemeName::Light));
        assert_eq!(config.profiles["prod-eu"].endpoints, ["a:1", "b:2"]);
        assert!(config.profiles["prod-eu"].protected);
        assert_eq!(FileConfig::parse(b"# nothing yet\n").unwrap(), FileConfig::default());
    }

    /// As Notepad saves "Unicode"; of any other encoding the line is named.
    #[test]
    fn encodings_are_told_apart() {
        let units = "\u{feff}theme: light\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        let config = FileConfig::parse(&units.collect::<Vec<u8>>()).unwrap();
        assert_eq!(config.theme, Some(ThemeName::Light));
        let error = FileConfig::parse(b"theme: light\nprofiles: {K\xf6ln: {}}\n").unwrap_err();
        assert!(error.contains("line 2"), "{error}");
    }

    /// A slip is named, not passed over.
    #[test]
    fn slips_are_named() {
        let error = |text: &str| FileConfig::parse(text.as_bytes()).unwrap_err();
        assert!(error("colour: dark").contains("colour"));
        assert!(error("theme: pink").contains("dark, light and plain"));
        assert!(error("profiles:\n  a:\n    endpoint: b\n").contains("line 3"));
    }
}

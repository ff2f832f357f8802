//! The config file: appearance, key bindings and one profile per cluster. Flags override it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_context::connection::Profile;
use serde::Deserialize;

use crate::keymap::{Keymap, KeymapError};
use crate::style::ThemeName;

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
}

fn theme<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<ThemeName>, D::Error> {
    let word = String::deserialize(input)?;
    let unknown = |_| serde::de::Error::custom(format!("theme: {}", ThemeName::CHOICES));
    word.to_lowercase().parse().map(Some).map_err(unknown)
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
        Ok(read.map_err(|error| error.to_string())?.unwrap_or_default())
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

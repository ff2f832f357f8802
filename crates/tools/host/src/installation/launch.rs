//! Computes the effective settings from a command line and an environment, with etcd's precedence.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_yaml_ng::Value;

use crate::installation::host::{Host, ReadError, normalize};
use crate::installation::installed::{Mount, Owner, Setting, SettingSource, value};
use crate::installation::syntax::{expand_command, flag_name, parse_flags};

pub(crate) type Settings = BTreeMap<String, Setting>;

/// How a server is, or would be, started.
#[derive(Clone, Debug, Default)]
pub(crate) struct Launch {
    /// The server's arguments, without the program. Until `follow` in `sources/command.rs` has
    /// removed the wrappers, scripts and program, this is the whole command.
    pub args: Vec<String>,
    /// The file that contains `args`.
    pub file: Option<PathBuf>,
    /// The host path of the innermost script that the command runs.
    pub script: Option<PathBuf>,
    /// By variable name.
    pub environment: BTreeMap<String, Setting>,
    pub working_dir: PathBuf,
    pub mounts: Vec<Mount>,
    /// Paths outside `mounts` are in a container's image, not on the host.
    pub has_image: bool,
    /// The image's reference, if it is known.
    pub image: Option<String>,
    pub owner: Option<Owner>,
    /// Why the command could not be interpreted completely.
    pub unsupported: Option<String>,
}

/// Substitutes variables in a command. An unknown variable becomes `$(NAME)`, which [`Launch::uncertainty`] looks for.
/// An unknown whole word such as `$OPTIONS` is dropped instead, unless it is a flag's value: such variables are often unset.
pub(crate) fn expand_or_mark(
    words: &[String],
    lookup: impl Fn(&str) -> Option<String>,
) -> Vec<String> {
    let mut expanded: Vec<String> = Vec::new();
    for word in words {
        let is_flag_value =
            expanded.last().is_some_and(|last| last.starts_with('-') && !last.contains('='));
        let is_whole_word =
            word.strip_prefix('$').is_some_and(|name| name.starts_with(char::is_alphabetic));
        let is_optional = is_whole_word && !is_flag_value;
        let marker = |name: &str| (!is_optional).then(|| format!("$({name})"));
        let value = |name: &str| lookup(name).or_else(|| marker(name));
        expanded.extend(expand_command(std::slice::from_ref(word), value));
    }
    expanded
}

/// Whether a value depends on an unset variable or on a command's output.
pub(crate) fn is_unknown(text: &str) -> bool {
    text.contains("$(") || text.contains('`')
}

impl Launch {
    /// Sets a variable that the command line itself assigns.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        let source = SettingSource::Flag { file: self.file.clone() };
        self.environment.insert(name.to_owned(), Setting { value: value.to_owned(), source });
    }

    /// Why `settings` may differ from the ones that the server would start with.
    pub fn uncertainty(&self, settings: &Settings) -> Option<String> {
        let unknown_setting = settings.iter().find(|(_, setting)| {
            is_unknown(&setting.value)
                && !matches!(setting.source, SettingSource::ConfigFile { .. })
        });
        let unknown_part = match unknown_setting {
            Some((name, _)) => Some(name.as_str()),
            None => self.has_unknown_argument().then_some("an argument"),
        };
        if unknown_part.is_none() && self.has_hidden_config(settings) {
            return Some("its config file is inside the container's image".to_owned());
        }
        let unknown_dir =
            is_unknown(&self.working_dir.to_string_lossy()).then_some("the working directory");
        self.unsupported.clone().or_else(|| {
            let what = unknown_part.or(unknown_dir)?;
            Some(format!("{what} depends on an unset variable or on a command's output"))
        })
    }

    /// Whether `settings` has all of the server's settings, although some values may be unknown.
    pub fn has_known_flags(&self, settings: &Settings) -> bool {
        self.unsupported.is_none()
            && !self.has_unknown_argument()
            && !self.has_hidden_config(settings)
    }

    /// Whether an unknown word is in a position where it could be a flag.
    fn has_unknown_argument(&self) -> bool {
        let flags = parse_flags(&self.args);
        let is_value = |at: &usize| flags.iter().any(|flag| flag.args.contains(at));
        (0..self.args.len()).any(|at| self.args[at].starts_with(['$', '`']) && !is_value(&at))
    }

    /// Whether the config file's path is unknown, or leads into a container's image.
    fn has_hidden_config(&self, settings: &Settings) -> bool {
        value(settings, "config-file").is_some_and(|path| !self.is_on_host(path))
    }

    fn is_on_host(&self, path: &str) -> bool {
        !is_unknown(path) && (!self.has_image || self.mount_of(path).is_some())
    }

    /// Like [`Self::host_path`], but `None` for an unknown path and for a file in an image.
    pub fn host_file(&self, host: &Host, path: &str) -> Option<PathBuf> {
        self.is_on_host(path).then(|| self.host_path(host, path))
    }

    /// Makes a path from the settings absolute, as the server sees it.
    pub fn absolute(&self, path: &str) -> PathBuf {
        normalize(&self.working_dir.join(path))
    }

    /// The innermost mount that contains a path from the settings.
    pub fn mount_of(&self, path: &str) -> Option<&Mount> {
        let path = self.absolute(path);
        let containing = self.mounts.iter().filter(|mount| path.starts_with(&mount.container));
        containing.max_by_key(|mount| mount.container.components().count())
    }

    /// Translates a path from the settings to a host path.
    pub fn host_path(&self, host: &Host, path: &str) -> PathBuf {
        let absolute = self.absolute(path);
        let Some(mount) = self.mount_of(path) else { return host.path(absolute) };
        let rest = absolute.strip_prefix(&mount.container).unwrap_or(&absolute);
        mount.host.components().chain(rest.components()).collect()
    }

    /// A config file replaces all flags and variables. Otherwise a flag wins over its variable.
    ///
    /// Returns `None`, and reports why, if the config file is unusable.
    pub fn settings(&self, host: &Host) -> Option<Settings> {
        let mut settings = self.variables();
        for flag in parse_flags(&self.args) {
            let source = SettingSource::Flag { file: self.file.clone() };
            settings.insert(flag.name, Setting { value: flag.value, source });
        }
        if let Some(named) = settings.remove("config-file").filter(|file| !file.value.is_empty()) {
            settings.clear();
            if let Some(file) = self.host_file(host, &named.value) {
                let read = host.read(&file, self.owner).and_then(|text| config_file(&text, &file));
                settings = read.inspect_err(|error| host.report_file(&file, error)).ok()?;
            }
            settings.insert("config-file".to_owned(), named);
        }
        settings.retain(|name, _| !is_secret(name));
        Some(settings)
    }

    /// The settings that have both a flag and a variable. etcd 3.4 and later do not start with these.
    pub fn conflicts(&self) -> Vec<String> {
        let variables = self.variables();
        let flags = parse_flags(&self.args).into_iter().map(|flag| flag.name);
        flags.filter(|name| variables.contains_key(name)).collect()
    }

    /// etcd treats an empty variable as unset.
    fn variables(&self) -> Settings {
        let set = self.environment.iter().filter(|(_, setting)| !setting.value.is_empty());
        set.filter_map(|(name, setting)| Some((flag_name(name)?, setting.clone()))).collect()
    }
}

/// Settings are printed, so secrets are left out.
fn is_secret(name: &str) -> bool {
    let is_discovery = name.starts_with("discovery-") && name != "discovery-fallback";
    name.contains("password") || name.contains("secret") || is_discovery
}

/// Flattens etcd's YAML file to flag names. Keys are case-insensitive, and the last duplicate wins.
fn config_file(text: &str, file: &Path) -> Result<Settings, ReadError> {
    let Some(document) = serde_yaml_ng::Deserializer::from_str(text).next() else {
        return Ok(Settings::new());
    };
    let top: Option<BTreeMap<String, Value>> = serde::Deserialize::deserialize(document)
        .map_err(|error| ReadError::Invalid(format!("invalid YAML: {error}")))?;
    let mut settings = Settings::new();
    let mut set = |name: String, value: &Value| {
        if let Some(value) = scalar(value) {
            let source = SettingSource::ConfigFile { file: file.to_owned() };
            settings.insert(name, Setting { value, source });
        }
    };
    for (key, value) in top.unwrap_or_default() {
        let key = key.to_lowercase();
        let prefix = match key.as_str() {
            "client-transport-security" => "",
            "peer-transport-security" => "peer-",
            "socket-options" => "socket-",
            _ => {
                set(key, &value);
                continue;
            }
        };
        for (key, value) in value.as_mapping().into_iter().flatten() {
            set(format!("{prefix}{}", key.as_str().unwrap_or_default().to_lowercase()), value);
        }
    }
    Ok(settings)
}

/// Formats a scalar or a list as a flag value.
pub(crate) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::Bool(value) => Some(value.to_string()),
        // Helm writes large integers with an exponent.
        Value::Number(number) if number.is_f64() => number.as_f64().map(|float| float.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::String(text) => Some(text.clone()),
        Value::Sequence(items) => Some(Vec::from_iter(items.iter().filter_map(scalar)).join(",")),
        Value::Null | Value::Mapping(_) | Value::Tagged(_) => None,
    }
}

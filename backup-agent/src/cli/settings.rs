//! Resolves each flag from the first layer that sets it: the command line, its variable, the installed service, the TOML config
//! file, the default.
//!
//! Every flag that has a variable also has a key in the file.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use quorate_advice::{Call, Flag, Hint};
use quorate_backup::cluster_policy::PolicySettings;
use quorate_backup::error::{BackupError, Result};
use quorate_context::connection::{Connection, HEADING};
use quorate_input::decode;
use quorate_input::environment::{self, Environment};
use toml::{Table, Value};

use super::variables::{self, canonical, similar};

/// One key of the config file: the flag's name, and its values as a command line would have them.
pub type FileEntry = (String, Vec<String>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Flag,
    Variable,
    Service,
    File,
    Default,
}

/// The flags of the command that was invoked.
pub struct Settings {
    /// Its name, without `backup` before it.
    pub command: Option<String>,
    /// Only what was typed, up to the first mistake.
    pub typed: ArgMatches,
    /// Each flag's layer and values, by flag name. For `Source::Default` the list is empty, and clap supplies the default.
    resolved: BTreeMap<String, (Source, Vec<OsString>)>,
    definitions: Vec<Arg>,
    /// The whole config file, which may have keys for other commands too.
    file: Vec<FileEntry>,
    arguments: Vec<OsString>,
}

impl Settings {
    /// The command line and the environment. Returns `None` if the arguments ask for help or the version. Usage errors
    /// are left to [`Self::parse`].
    ///
    /// # Errors
    /// A variable is invalid.
    pub fn of_caller(command: &Command, arguments: &[OsString]) -> Result<Option<Self>> {
        let lenient = map_flags(command.clone(), &|arg| arg.env(None)).ignore_errors(true);
        let Ok(matches) = lenient.try_get_matches_from(arguments) else { return Ok(None) };
        // The top-level command and each invoked subcommand, with their matches.
        let levels = std::iter::successors(Some((command, &matches)), |(command, given)| {
            let (name, below) = given.subcommand()?;
            Some((command.find_subcommand(name)?, below))
        });
        let (mut resolved, mut definitions) = (BTreeMap::new(), Vec::new());
        for (command, given) in levels {
            for arg in command.get_arguments() {
                let (id, Some(name)) = (arg.get_id().as_str(), arg.get_long()) else { continue };
                let layer = if given.value_source(id) == Some(ValueSource::CommandLine) {
                    let values = given.get_raw(id).into_iter().flatten();
                    (Source::Flag, values.map(OsString::from).collect())
                } else {
                    (Source::Default, Vec::new())
                };
                resolved.insert(name.to_owned(), layer);
                definitions.push(arg.clone());
            }
        }
        let mut names =
            std::iter::successors(matches.subcommand(), |(_, below)| below.subcommand());
        let name = names.find(|(name, _)| *name != "backup").map(|(name, _)| name.to_owned());
        let mut settings = Self {
            command: name,
            typed: matches,
            resolved,
            definitions,
            file: Vec::new(),
            arguments: arguments.to_vec(),
        };
        let environment = Environment::with(BTreeMap::new());
        settings.add_layer(Source::Variable, |arg| variables::values_of(arg, &environment))?;
        Ok(Some(settings))
    }

    /// Adds the service's variables, and the config file that they may name.
    pub fn add_service(
        &mut self,
        service: &BTreeMap<String, String>,
        command: &Command,
    ) -> Result<()> {
        let environment = Environment::with(service.clone());
        self.add_layer(Source::Service, |arg| variables::values_of(arg, &environment))?;
        self.add_config_file(command)
    }

    pub fn file(&self) -> &[FileEntry] {
        &self.file
    }

    /// Adds the config file, if a layer names one. An empty key does not set its flag.
    ///
    /// # Errors
    /// The file is unreadable, is not TOML, or has an unknown key.
    pub fn add_config_file(&mut self, command: &Command) -> Result<()> {
        let [path] = self.values(Flag::Config) else { return Ok(()) };
        let file = read_known_settings(Path::new(path), command)?;
        self.add_layer(Source::File, |arg| {
            let key = file.iter().find(|(key, _)| setting_name(arg) == Some(key));
            let key = key.filter(|(_, values)| values.iter().any(|value| !value.trim().is_empty()));
            Ok(key.map(|(_, values)| {
                values.iter().map(|value| canonical(arg, value).into()).collect()
            }))
        })?;
        self.file = file;
        Ok(())
    }

    /// Sets the flags that no earlier layer has set.
    fn add_layer(
        &mut self,
        source: Source,
        values_of: impl Fn(&Arg) -> Result<Option<Vec<OsString>>>,
    ) -> Result<()> {
        for arg in &self.definitions {
            if let Some(layer) = arg.get_long().and_then(|name| self.resolved.get_mut(name))
                && layer.0 == Source::Default
                && let Some(values) = values_of(arg)?
            {
                *layer = (source, values);
            }
        }
        Ok(())
    }

    pub fn has_flag(&self, flag: Flag) -> bool {
        self.resolved.contains_key(&flag.name())
    }

    /// Whether the flag was set on the command line or by a variable, including the service's.
    pub fn is_given(&self, flag: Flag) -> bool {
        self.is_name_given(&flag.name())
    }

    fn is_name_given(&self, name: &str) -> bool {
        matches!(
            self.resolved.get(name),
            Some((Source::Flag | Source::Variable | Source::Service, _))
        )
    }

    /// Whether the flag was set on the command line.
    pub fn is_typed(&self, name: &str) -> bool {
        matches!(self.resolved.get(name), Some((Source::Flag, _)))
    }

    pub fn is_from_service(&self, name: &str) -> bool {
        matches!(self.resolved.get(name), Some((Source::Service, _)))
    }

    pub fn values(&self, flag: Flag) -> &[OsString] {
        self.values_by_name(&flag.name())
    }

    fn values_by_name(&self, name: &str) -> &[OsString] {
        self.resolved.get(name).map_or(&[], |(_, values)| values)
    }

    /// Passes the resolved values to clap for validation and conversion.
    ///
    /// Variables are passed to clap as flags, and config file keys as
    /// defaults, because `requires` and `conflicts_with` apply to variables but not to the file.
    pub fn parse(&self, command: Command) -> clap::error::Result<ArgMatches> {
        let command = map_flags(command, &|arg| {
            let arg = match setting_name(&arg).and_then(|name| self.resolved.get(name)) {
                Some((Source::File, values)) => {
                    // clap needs `'static` defaults.
                    let values = values.iter().map(|value| &*value.clone().leak());
                    arg.default_values(values).required(false)
                }
                _ if self.is_given(Flag::PrintConfig) => arg.required(false),
                _ => arg,
            };
            arg.env(None)
        });
        let variables = self
            .resolved
            .iter()
            .filter(|(_, (source, _))| matches!(source, Source::Variable | Source::Service));
        let flags = variables.flat_map(|(name, (_, values))| {
            let flag = OsString::from(format!("--{name}="));
            values.iter().map(move |value| OsString::from_iter([&flag, value].map(|part| &**part)))
        });
        let end = self.arguments.iter().take_while(|word| *word != "--").count();
        let (before, after) = self.arguments.split_at(end);
        command.try_get_matches_from([before, &Vec::from_iter(flags), after].concat())
    }

    /// The names and values of the given flags in `group`, for another invocation.
    pub fn given_in(&self, group: &Command) -> Vec<(String, String)> {
        let mut given = Vec::new();
        for arg in group.get_arguments() {
            let Some(name) = arg.get_long().filter(|name| self.is_name_given(name)) else {
                continue;
            };
            for value in self.portable_values(arg) {
                given.push((name.to_owned(), value));
            }
        }
        given
    }

    /// Every setting that a flag, a variable or the config file sets, in the form of a variable's value. The connection has its own.
    pub fn explicit(&self) -> Vec<(String, String)> {
        let own = self.definitions.iter().filter(|arg| arg.get_help_heading() != Some(HEADING));
        let settings = own.filter_map(|arg| {
            let (name, values) = (setting_name(arg)?, self.portable_values(arg));
            (!values.is_empty()).then(|| (name.to_owned(), values.join(",")))
        });
        settings.collect()
    }

    /// Those of the explicit settings that belong to the cluster's policy, and whose name is selected.
    pub fn policy(&self, is_selected: impl Fn(&str) -> bool) -> Result<PolicySettings> {
        let explicit = self.explicit();
        let pairs = explicit.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        PolicySettings::of(pairs.filter(|(name, _)| is_selected(name)))
    }

    /// The flag's values, for use from another directory.
    fn portable_values(&self, arg: &Arg) -> Vec<String> {
        let name = arg.get_long().unwrap_or_default();
        // A program's name is looked up on the PATH.
        let is_path = arg.get_value_parser().type_id() == std::any::TypeId::of::<PathBuf>()
            && name != Flag::ServerBinary.name();
        let values = self.values_by_name(name).iter().map(|value| {
            let absolute = std::path::absolute(value).ok().filter(|_| is_path);
            absolute.unwrap_or_else(|| value.into()).display().to_string()
        });
        values.collect()
    }

    /// Rejects an empty recipient list, which a template leaves when it fails to fill in the key.
    pub fn require_recipients_if_set(&self) -> Result<()> {
        let flag = Flag::EncryptTo;
        let Some((Source::Default, _)) = self.resolved.get(&flag.name()) else { return Ok(()) };
        let source = match environment::var_os(flag.variable()) {
            Some(_) => flag.variable(),
            None if self.is_in_file(&flag.name()) => format!("{} in the config file", flag.name()),
            None => return Ok(()),
        };
        Err(BackupError::configuration(
            format!("{source} is empty, so backups would not be encrypted"),
            "Set it to an age public key. To store backups unencrypted, set it to none.",
        ))
    }

    fn is_in_file(&self, name: &str) -> bool {
        self.file.iter().any(|(key, _)| key == name)
    }

    /// Formats a command's settings as documented TOML. Defaults are commented out.
    pub fn to_toml(
        &self,
        command: &Command,
        matches: &ArgMatches,
        connection: &Connection,
    ) -> String {
        let connection = connection.sources().merge(connection.service_in_use()).settings();
        let mut text = String::from(
            "# Settings of quorate-backup-agent. Variables (QUORATE_BACKUP_…) and flags override them.\n\
             # Do not put secrets here: use the settings that point to files.\n",
        );
        for arg in command.get_arguments() {
            let Some(name) = setting_name(arg) else { continue };
            let help = arg.get_long_help().or(arg.get_help()).cloned().unwrap_or_default();
            let help = help.to_string().replace("\n\n", "\n").replace('\n', "\n# ");
            let values = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
            let mut value = toml_value(values.map(|value| value.to_string_lossy()));
            let mut is_set = self.is_name_given(name) || self.is_in_file(name);
            // These have their own merge, with more sources.
            if arg.get_help_heading() == Some(HEADING) {
                let merged = connection.iter().find(|(merged, _)| *merged == name);
                let is_item_end = |letter| Some(letter) == arg.get_value_delimiter();
                value = toml_value(merged.iter().flat_map(|(_, value)| value.split(is_item_end)));
                is_set = merged.is_some();
            }
            let mark = if is_set { "" } else { "# " };
            let _ = writeln!(text, "\n# {help}\n{mark}{name} = {value}");
        }
        for (name, values) in self.file.iter().filter(|(name, _)| !self.resolved.contains_key(name))
        {
            let value = toml_value(values.iter());
            let _ = writeln!(text, "\n# Used by another command\n{name} = {value}");
        }
        text
    }
}

/// The matches of the subcommand, if there is one.
pub fn top_level(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, below)| below)
}

/// Changes the flags of a command and of its subcommands.
pub fn map_flags(command: Command, change: &dyn Fn(Arg) -> Arg) -> Command {
    command.mut_args(change).mut_subcommands(|below| map_flags(below, change))
}

/// Reads the config file, and rejects a key that no command has.
fn read_known_settings(path: &Path, command: &Command) -> Result<Vec<FileEntry>> {
    let settings = read(path)?;
    let mut known = Vec::from_iter(variables::flags(command).into_iter().filter_map(setting_name));
    known.sort_unstable();
    if let Some((unknown, _)) = settings.iter().find(|(name, _)| !known.contains(&name.as_str())) {
        let meant = similar(unknown, &known).map(|name| format!("; did you mean {name}?"));
        let (path, meant) = (path.display(), meant.unwrap_or_default());
        return Err(BackupError::configuration(
            format!("{path}: \"{unknown}\" is not a known setting{meant}"),
            Hint::default()
                .code(Call::new(["backup", "run"]).with(Flag::PrintConfig))
                .then(" lists all settings."),
        ));
    }
    Ok(settings)
}

pub fn read(path: &Path) -> Result<Vec<FileEntry>> {
    let bytes = std::fs::read(path).map_err(BackupError::io("read", path))?;
    let invalid = |what: String| {
        BackupError::configuration(
            format!("{}: {what}", path.display()),
            "Write it as TOML: key = \"value\".",
        )
    };
    let text = decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    let table: Table = text.parse().map_err(|error: toml::de::Error| invalid(error.to_string()))?;
    let mut settings = Vec::new();
    flatten("", table, &mut settings).map_err(invalid)?;
    Ok(settings)
}

/// `[keep]` with `daily = 7` is `keep-daily = 7`; letter case and underscores do not matter.
fn flatten(prefix: &str, table: Table, settings: &mut Vec<FileEntry>) -> Result<(), String> {
    for (key, value) in table {
        let name = format!("{prefix}{}", key.trim().to_lowercase().replace('_', "-"));
        let word = |value: Value| match value {
            Value::String(text) => Ok(text),
            Value::Integer(number) => Ok(number.to_string()),
            Value::Boolean(boolean) => Ok(boolean.to_string()),
            other => Err(format!("{name}: a {} is not a valid value", other.type_str())),
        };
        let values = match value {
            Value::Table(inner) => {
                flatten(&format!("{name}-"), inner, settings)?;
                continue;
            }
            Value::Array(values) => values.into_iter().map(word).collect::<Result<_, _>>()?,
            value => vec![word(value)?],
        };
        if settings.iter().any(|(known, _)| *known == name) {
            return Err(format!("{name} is given twice"));
        }
        settings.push((name, values));
    }
    Ok(())
}

/// The config key of an argument, if it has one.
fn setting_name(arg: &Arg) -> Option<&str> {
    arg.get_long().filter(|name| arg.get_env().is_some() && *name != Flag::Config.name())
}

fn toml_value(values: impl Iterator<Item = impl AsRef<str>>) -> String {
    match &Vec::from_iter(values.map(|value| toml_word(value.as_ref())))[..] {
        [] => "\"\"".to_owned(),
        [one] => one.clone(),
        several => format!("[{}]", several.join(", ")),
    }
}

fn toml_word(text: &str) -> String {
    match (text.parse::<i64>(), text.parse::<bool>()) {
        (Ok(number), _) if number.to_string() == text => number.to_string(),
        (_, Ok(boolean)) => boolean.to_string(),
        _ => Value::String(text.to_owned()).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(bytes: &[u8]) -> Result<Vec<FileEntry>> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("backup.toml");
        std::fs::write(&path, bytes).expect("written");
        read(&path)
    }

    /// CRLF, a BOM and UTF-16 do not change the settings.
    #[test]
    fn config_files_are_read_in_any_encoding() {
        let text = "# a comment\nStore = \"file:///b\"\nkeep_last = 3\n[keep]\ndaily = 7\n";
        let expected = settings(text.as_bytes()).expect("settings");
        assert_eq!(expected.len(), 3);
        assert!(expected.contains(&("keep-daily".into(), vec!["7".into()])));
        let crlf = text.replace('\n', "\r\n");
        let little: Vec<_> = crlf.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<_> = crlf.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
        for saved in [
            crlf.clone().into_bytes(),
            marked(b"\xef\xbb\xbf", crlf.as_bytes()),
            marked(b"\xff\xfe", &little),
            marked(b"\xfe\xff", &big),
        ] {
            assert_eq!(settings(&saved).expect("settings"), expected, "{:?}", &saved[..4]);
        }
        assert!(settings(&little).is_err(), "UTF-16 needs its byte-order mark");
    }

    /// The error names the line or the key.
    #[test]
    fn invalid_config_files_are_rejected() {
        for (text, message) in [
            ("store = ", "line 1"),
            ("store = 2026-06-01", "datetime"),
            ("keep-last = 1\n[keep]\nlast = 2", "twice"),
        ] {
            let error = settings(text.as_bytes()).expect_err(text);
            assert!(error.to_string().contains(message), "{error}");
            assert_eq!(error.exit_code(), 2);
        }
    }
}

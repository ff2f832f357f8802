//! Parses the logging flags: level, format, outputs and rotation. The outputs are opened by `logging`.

use super::ConfigError;
use super::parse::Values;
use super::reader::{Reader, one_of};
use serde::Deserialize;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    /// Also selected by `default`.
    Stderr,
    Stdout,
    /// systemd's journal.
    Journal,
    /// A file, appended to.
    File(PathBuf),
}

/// Log rotation settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The file is rotated at this size.
    pub bytes_max: u64,
    /// Rotated files are deleted at this age.
    pub age_max: Option<Duration>,
    /// Number of rotated files to keep; 0 keeps all.
    pub backups_max: usize,
    /// Name rotated files by local time instead of UTC.
    pub is_local_time: bool,
    /// Compress rotated files with gzip.
    pub compresses: bool,
}

#[derive(Clone, Debug)]
pub struct LogConfig {
    /// `--log-level`.
    pub level: String,
    /// `--log-outputs`.
    pub outputs: Vec<LogOutput>,
    /// JSON instead of text.
    pub is_json: bool,
    /// `--log-rotation-config-json`, if `--enable-log-rotation` is set.
    pub rotation: Option<Rotation>,
}

/// The settings of lumberjack, etcd's rotation library. A size of 0 means 100 MB.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RotationJson {
    maxsize: u64,
    maxage: u64,
    maxbackups: usize,
    localtime: bool,
    compress: bool,
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        let outputs = vec![LogOutput::Stderr];
        LogConfig { level: "info".to_owned(), outputs, is_json: true, rotation: None }
    }
}

impl LogConfig {
    /// Reads only the logging flags, so that an error in another flag can be logged.
    ///
    /// # Errors
    /// A logging flag is invalid.
    pub fn from_values(values: &Values) -> Result<LogConfig, ConfigError> {
        LogConfig::read(&Reader(values))
    }

    pub(super) fn read(read: &Reader<'_>) -> Result<LogConfig, ConfigError> {
        let level = match read.text("log-level").to_lowercase() {
            level if level == "warning" => "warn".to_owned(),
            level => level,
        };
        let levels = ["debug", "info", "warn", "error", "dpanic", "panic", "fatal"];
        if !levels.contains(&level.as_str()) {
            let text =
                format!("unrecognized log level {level:?}: expected one of {}", levels.join(", "));
            return Err(ConfigError::Syntax(text));
        }
        if read.text("logger") != "zap" {
            let text = format!(
                "--logger={} is not supported: the only logger is zap",
                read.text("logger")
            );
            return Err(ConfigError::Invalid(text));
        }
        let outputs = outputs(&read.text("log-outputs"))?;
        let rotation = match read.switch("enable-log-rotation")? {
            true => Some(rotation(&outputs, &read.text("log-rotation-config-json"))?),
            false => None,
        };
        let is_json = one_of(read, "log-format", ["json", "console"])? == "json";
        Ok(LogConfig { level, outputs, is_json, rotation })
    }
}

fn outputs(text: &str) -> Result<Vec<LogOutput>, ConfigError> {
    let names: Vec<&str> = text.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    if names.len() > 1 && names.contains(&"default") {
        let text = "multi logoutput for \"default\" is not supported yet";
        return Err(ConfigError::Invalid(text.to_owned()));
    }
    let output = |name: &&str| match *name {
        "default" | "stderr" => LogOutput::Stderr,
        "stdout" => LogOutput::Stdout,
        "systemd/journal" => LogOutput::Journal,
        // etcd's logger also takes file URLs.
        path => LogOutput::File(PathBuf::from(path.strip_prefix("file://").unwrap_or(path))),
    };
    let mut outputs: Vec<LogOutput> = Vec::new();
    for output in names.iter().map(output) {
        if !outputs.contains(&output) {
            outputs.push(output);
        }
    }
    Ok(if outputs.is_empty() { vec![LogOutput::Stderr] } else { outputs })
}

fn rotation(outputs: &[LogOutput], json: &str) -> Result<Rotation, ConfigError> {
    let files = outputs.iter().filter(|output| matches!(output, LogOutput::File(_))).count();
    if files > 1 || (files == 0 && outputs.len() == 1) {
        let text =
            "--log-outputs requires a single file path when --log-rotate-config-json is defined";
        return Err(ConfigError::Invalid(text.to_owned()));
    }
    let json: RotationJson = serde_json::from_str(json)
        .map_err(|error| ConfigError::Invalid(format!("invalid log rotation config: {error}")))?;
    let megabytes = if json.maxsize == 0 { 100 } else { json.maxsize };
    Ok(Rotation {
        bytes_max: megabytes.saturating_mul(1 << 20),
        age_max: (json.maxage > 0).then(|| Duration::from_secs(json.maxage.saturating_mul(86_400))),
        backups_max: json.maxbackups,
        is_local_time: json.localtime,
        compresses: json.compress,
    })
}

#[cfg(test)]
mod tests {
    use super::super::{Config, Invocation, parse};
    use super::*;

    fn log(args: &[&str]) -> Result<LogConfig, ConfigError> {
        match parse(args.iter().map(|s| (*s).to_owned()), [])? {
            Invocation::Serve(values, _) => Config::from_values(&values).map(|config| config.log),
            other => panic!("not a serve: {other:?}"),
        }
    }

    /// Duplicate outputs are merged, and `default` cannot be combined with others.
    #[test]
    fn outputs_and_levels() {
        let file = LogOutput::File(PathBuf::from("/x/log"));
        assert_eq!(log(&[]).unwrap().outputs, [LogOutput::Stderr]);
        let outputs = log(&["--log-outputs=stderr,/x/log,stdout,stderr"]).unwrap().outputs;
        assert_eq!(outputs, [LogOutput::Stderr, file, LogOutput::Stdout]);
        assert!(log(&["--log-outputs=default,stderr"]).is_err());
        assert_eq!(log(&["--log-level=INFO"]).unwrap().level, "info");
        assert_eq!(log(&["--log-level=warning"]).unwrap().level, "warn");
        assert_eq!(log(&["--log-level=silly"]).unwrap_err().exit_code(), 2);
        assert_eq!(log(&["--logger=capnslog"]).unwrap_err().exit_code(), 1);
    }

    /// Rotation requires exactly one file among the outputs, and JSON in etcd's format.
    #[test]
    fn rotations() {
        let json = "--log-rotation-config-json={\"maxsize\": 1, \"maxbackups\": 2}";
        let args = ["--enable-log-rotation", "--log-outputs=/x/log", json];
        let rotation = log(&args).unwrap().rotation.unwrap();
        assert_eq!(
            (rotation.bytes_max, rotation.backups_max, rotation.age_max),
            (1 << 20, 2, None)
        );
        assert!(log(&["--enable-log-rotation"]).is_err());
        let with = |outputs: &str| log(&["--enable-log-rotation", outputs, json]);
        assert!(with("--log-outputs=stderr,/x/log").unwrap().rotation.is_some());
        assert!(with("--log-outputs=/x/log,/y/log").is_err());
        let wrong = "--log-rotation-config-json={\"maxsize\": \"x\"}";
        assert!(log(&["--enable-log-rotation", "--log-outputs=/x/log", wrong]).is_err());
    }
}

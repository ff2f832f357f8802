//! A set of file changes that can be shown, applied and reverted.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use quorate_backup::error::{BackupError, Result};
use quorate_backup::system::secret::read_text;
use quorate_control::config_file;
use quorate_files::durable::write_atomic;
use serde::Serialize;

use super::environment::redact;

const PRIVATE_MODE: u32 = 0o600;
const PUBLIC_MODE: u32 = 0o644;
const PROGRAM_MODE: u32 = 0o755;

#[derive(Default, Serialize)]
pub(super) struct Changes(Vec<Change>);

/// The contents are not serialized, because they may be secrets.
#[derive(Serialize)]
struct Change {
    path: PathBuf,
    /// `create`, `change` or `remove`.
    action: &'static str,
    /// `None` if there is no file.
    #[serde(skip)]
    old: Option<String>,
    #[serde(skip)]
    new: Option<String>,
    /// The program that the new file is a copy of, in place of `new`.
    #[serde(skip)]
    source: Option<PathBuf>,
    #[serde(skip)]
    mode: u32,
    /// The lines that are shown to the operator.
    diff: Vec<String>,
}

impl Changes {
    /// Plans to create or replace a file.
    pub fn write(&mut self, path: PathBuf, new: String) -> Result<()> {
        self.add(path, Some(new), None, diff)
    }

    /// Like [`Self::write`], but shows only the lines that differ from `base`.
    pub fn write_generated_from(&mut self, path: PathBuf, base: &str, new: String) -> Result<()> {
        let has_password = new.lines().any(|line| redact(line) != line);
        self.add(path, Some(new), has_password.then_some(PRIVATE_MODE), |_, new| diff(base, new))
    }

    pub fn write_secret(&mut self, path: PathBuf, new: String) -> Result<()> {
        self.add(path, Some(new), Some(PRIVATE_MODE), |_, _| {
            vec!["(a secret, mode 0600)".to_owned()]
        })
    }

    /// Unlike [`Self::write`], does not show the old content.
    pub fn remove_secret(&mut self, path: PathBuf) -> Result<()> {
        self.add(path, None, Some(PRIVATE_MODE), |_, _| vec!["(a secret)".to_owned()])
    }

    /// Plans to copy a program to a path that has no file.
    pub fn copy_program(&mut self, source: PathBuf, path: PathBuf) {
        self.0.push(Change {
            path,
            action: "create",
            old: None,
            new: None,
            source: Some(source),
            mode: PROGRAM_MODE,
            diff: Vec::new(),
        });
    }

    fn add(
        &mut self,
        path: PathBuf,
        new: Option<String>,
        mode: Option<u32>,
        describe: impl FnOnce(&str, &str) -> Vec<String>,
    ) -> Result<()> {
        // Two settings may name the same file.
        if self.0.iter().any(|change| change.path == path) {
            return Ok(());
        }
        let old = path.exists().then(|| read_text(&path)).transpose()?;
        let old_mode =
            fs::metadata(&path).ok().map(|metadata| metadata.permissions().mode() & 0o777);
        if old != new || (mode.is_some() && mode != old_mode) {
            let diff =
                describe(old.as_deref().unwrap_or_default(), new.as_deref().unwrap_or_default());
            let mode = mode.or(old_mode).unwrap_or(PUBLIC_MODE);
            let action = match (&old, &new) {
                (None, _) => "create",
                (_, None) => "remove",
                _ => "change",
            };
            self.0.push(Change { path, action, old, new, source: None, mode, diff });
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies the changes. Saves each replaced file as `NAME.TIME.bak` first, and returns those copies.
    /// systemd ignores files with that ending.
    pub fn apply(&self) -> Result<Vec<PathBuf>> {
        let mut copies = Vec::new();
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        for change in &self.0 {
            if change.old.is_some() {
                let copy = PathBuf::from(format!("{}.{time}.bak", change.path.display()));
                write_or_remove(&copy, change.old.as_deref(), change.mode)?;
                copies.push(copy);
            }
            if let Some(source) = &change.source {
                let program = fs::read(source).map_err(BackupError::io("read", source))?;
                write(&change.path, &program, change.mode)?;
            } else {
                write_or_remove(&change.path, change.new.as_deref(), change.mode)?;
            }
        }
        Ok(copies)
    }

    pub fn revert(&self) -> Result<()> {
        self.0.iter().try_for_each(|change| {
            write_or_remove(&change.path, change.old.as_deref(), change.mode)
        })
    }

    /// One line for each file. The short form only counts the new files, and omits the diffs.
    pub fn describe(&self, is_verbose: bool) -> Vec<String> {
        let (summarized, named): (Vec<_>, Vec<_>) = self
            .0
            .iter()
            .partition(|change| change.old.is_none() && change.source.is_none() && !is_verbose);
        let mut lines = Vec::new();
        for change in named {
            let path = change.path.display();
            lines.push(match change.source {
                Some(_) => format!("copy this program to {path}, where the service can run it"),
                None => format!("{} {path}", change.action),
            });
            lines.extend(change.diff.iter().filter(|_| is_verbose).map(|line| format!("  {line}")));
        }
        match summarized[..] {
            [] if lines.is_empty() => lines.push("the service's files need no changes".to_owned()),
            [] => {}
            [change] => lines.push(format!("create {}", change.path.display())),
            _ => lines.push(format!("create {} files in /etc (-v shows them)", summarized.len())),
        }
        lines
    }
}

/// The changed settings, without comments and section headers.
fn diff(old: &str, new: &str) -> Vec<String> {
    let is_setting = |line: &&str| !line.is_empty() && !line.starts_with(['#', '[']);
    let settings = |text: &str| Vec::from_iter(text.lines().filter(is_setting).map(str::to_owned));
    let (old, new) = (settings(old), settings(new));
    config_file::changed_lines(&old, &new)
        .into_iter()
        .map(|(sign, line)| format!("{sign} {}", redact(&line)))
        .collect()
}

fn write_or_remove(path: &Path, text: Option<&str>, mode: u32) -> Result<()> {
    text.map_or_else(|| Ok(config_file::remove(path)?), |text| write(path, text.as_bytes(), mode))
}

fn write(path: &Path, content: &[u8], mode: u32) -> Result<()> {
    let dir = path.parent().unwrap_or(path);
    let created = fs::DirBuilder::new().recursive(true).mode(0o755).create(dir);
    created.map_err(BackupError::io("create", dir))?;
    write_atomic(path, content)?;
    Ok(quorate_files::durable::set_mode(path, mode)?)
}

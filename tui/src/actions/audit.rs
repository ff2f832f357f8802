//! The audit file: a line before and one after each step, in the operator's own state folder.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use quorate_files::OwnerOnly;
use serde::Serialize;

use crate::system;

/// One line. The names are stable.
#[derive(Debug, Clone, Serialize)]
pub struct AuditLine {
    /// When, in UTC.
    pub time: jiff::Timestamp,
    /// The act's number in this session.
    pub act: u64,
    /// For example `1/3`.
    pub step: String,
    /// `begun`, `done`, `failed` or `unknown`.
    pub state: &'static str,
    /// How long it took.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ms: Option<u64>,
    /// Who, on which machine.
    pub by: String,
    /// The cluster's user, if there is one.
    #[serde(rename = "as")]
    pub as_user: Option<String>,
    /// The cluster's id.
    pub cluster: String,
    /// Its name here.
    pub name: String,
    /// What was to be done.
    pub what: String,
    /// The `etcdctl` line that does the same.
    pub line: String,
    /// Why it failed.
    pub error: Option<String>,
}

/// The file.
#[derive(Debug, Clone)]
pub struct Audit {
    path: Option<PathBuf>,
    by: String,
}

impl Audit {
    /// `$XDG_STATE_HOME/quorate/audit.jsonl`, or below `~/.local/state`.
    pub fn of_environment() -> Self {
        let of = |name: &str| {
            std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
        };
        let state =
            of("XDG_STATE_HOME").or_else(|| of(system::HOME).map(|home| home.join(".local/state")));
        let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
        let user = user.or_else(|_| std::env::var("USERNAME"));
        let by =
            format!("{}@{}", user.unwrap_or_else(|_| "unknown".into()), system::machine_name());
        Self { path: state.map(|state| state.join("quorate/audit.jsonl")), by }
    }

    /// Who acts.
    pub fn by(&self) -> &str {
        &self.by
    }

    /// Where the lines go.
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Where the files of running acts lie.
    pub fn acts_folder(&self) -> Option<PathBuf> {
        self.path.as_ref().map(|path| path.with_file_name("acts"))
    }

    /// Appends a line.
    ///
    /// # Errors
    /// The file cannot be written. An act goes on all the same: a full disk here must not stop a repair there.
    pub fn write(&self, line: &AuditLine) -> io::Result<()> {
        let path = self
            .path
            .as_ref()
            .ok_or_else(|| io::Error::other("neither XDG_STATE_HOME nor HOME is set"))?;
        if let Some(folder) = path.parent() {
            std::fs::DirBuilder::new().recursive(true).owner_only().create(folder)?;
        }
        let mut file = OpenOptions::new().append(true).create(true).owner_only().open(path)?;
        let mut text = serde_json::to_string(line)?;
        text.push('\n');
        // One write: lines of two sessions do not mix.
        file.write_all(text.as_bytes())?;
        file.sync_data()
    }
}

//! The audit log, in the operator's state directory. It gets one line before and one after each step.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::PathBuf;

use quorate_files::OwnerOnly;
use serde::Serialize;

use super::LoggedState;
use crate::system;

/// One line of the audit log. The field names are stable.
#[derive(Debug, Clone, Serialize)]
pub struct AuditLine {
    /// When, in UTC.
    pub time: jiff::Timestamp,
    /// The action's number within this session.
    pub act: u64,
    /// For example `1/3`.
    pub step: String,
    pub state: LoggedState,
    /// The step's duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ms: Option<u64>,
    /// The operator, as `user@host`.
    pub by: String,
    /// The etcd user, if any.
    #[serde(rename = "as")]
    pub as_user: Option<String>,
    pub cluster: String,
    /// The cluster's name in the dashboard.
    pub name: String,
    /// The step's description.
    pub what: String,
    /// The equivalent `etcdctl` command.
    pub line: String,
    pub error: Option<String>,
}

#[derive(Debug, Clone, Default)]
pub struct Audit {
    path: Option<PathBuf>,
    by: String,
}

impl Audit {
    /// Uses `audit.jsonl` in the user's state directory.
    pub fn of_environment() -> Self {
        let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
        let user = user.or_else(|_| std::env::var("USERNAME"));
        let by = format!("{}@{}", user.unwrap_or_else(|_| "unknown".into()), system::host_name());
        Self { path: quorate_files::user_state_dir().map(|dir| dir.join("audit.jsonl")), by }
    }

    pub fn by(&self) -> &str {
        &self.by
    }

    /// The directory for the journals of running actions.
    pub fn journal_dir(&self) -> Option<PathBuf> {
        self.path.as_ref().map(|path| path.with_file_name("acts"))
    }

    /// Appends a line. Callers continue after an error, because a full local disk must not block a cluster repair.
    pub fn write(&self, line: &AuditLine) -> io::Result<()> {
        let unset = || io::Error::other("neither XDG_STATE_HOME nor HOME is set");
        let path = self.path.as_ref().ok_or_else(unset)?;
        if let Some(dir) = path.parent() {
            std::fs::DirBuilder::new().recursive(true).owner_only().create(dir)?;
        }
        let mut file = OpenOptions::new().append(true).create(true).owner_only().open(path)?;
        let mut text = serde_json::to_string(line)?;
        text.push('\n');
        // A single write keeps the lines of concurrent sessions from interleaving.
        file.write_all(text.as_bytes())?;
        file.sync_data()
    }
}

//! One store, which is read in this process unless its backup command runs another program.

use std::io::ErrorKind;
use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::Arc;

use quorate_advice::Flag;
use quorate_observe::ClusterId;
use quorate_observe::agent_json::{Backups, Checked, Fetched, Rejected};
use serde::de::DeserializeOwned;
use tokio::process::Command;

use super::command::{agent_for, own_store};
use super::reader::{BackupReader, ReadError, StateChoice};

/// The agent's exit code for a store without a backup.
const EXIT_NO_BACKUP: i32 = 4;

/// How much of a child's standard error is shown.
const LINES_SHOWN: usize = 6;

#[derive(Clone, Debug)]
pub enum BackupStore {
    /// With the store's flags.
    InProcess(Arc<dyn BackupReader>, Vec<String>),
    /// With the other program's `backup now` command.
    Program(Vec<String>),
}

impl BackupStore {
    /// The store that `backup` writes to. `None` if that is not the agent's command.
    pub fn of(backup: &[String], reader: &Arc<dyn BackupReader>) -> Option<Self> {
        match own_store(backup) {
            Some(store) => Some(Self::InProcess(Arc::clone(reader), store)),
            None => agent_for(backup, &[]).map(|_| Self::Program(backup.to_vec())),
        }
    }

    pub async fn list(&self) -> Result<Backups, ReadError> {
        match self {
            Self::InProcess(reader, store) => reader.list(store.clone()).await,
            Self::Program(backup) => parse(&run(backup, "list", &[]).await?),
        }
    }

    /// Writes the state to `file`, as a verified snapshot.
    pub async fn fetch(&self, state: &StateChoice, file: &Path) -> Result<Fetched, ReadError> {
        let backup = match self {
            Self::InProcess(reader, store) => {
                return reader.fetch(store.clone(), state.clone(), file.to_owned()).await;
            }
            Self::Program(backup) => backup,
        };
        let mut arguments = state.arguments();
        arguments.push(file.display().to_string());
        let fetched = parse(&run(backup, "fetch", &arguments).await?)?;
        if !file.exists() {
            return Err(ReadError::Failed(format!(
                "the agent wrote {} on another host or in a container. Copy that file here and use :open --from-file, or delete it: it is not encrypted.",
                file.display()
            )));
        }
        Ok(fetched)
    }

    /// `None` if the store has no backup.
    pub async fn check(&self, cluster: Option<ClusterId>) -> Result<Option<Checked>, ReadError> {
        let backup = match self {
            Self::InProcess(reader, store) => return reader.check(store.clone(), cluster).await,
            Self::Program(backup) => backup,
        };
        let scope = Vec::from_iter(cluster.map(|id| format!("{}={id}", Flag::ClusterId)));
        let output = run(backup, "check", &scope).await?;
        if output.status.code() == Some(EXIT_NO_BACKUP) {
            return Ok(None);
        }
        // A check that fails has a report too.
        serde_json::from_slice(&output.stdout).map(Some).map_err(|_| failure(&output))
    }
}

/// The child does not interfere with the terminal, and is killed when the future is dropped.
async fn run(backup: &[String], command: &str, arguments: &[String]) -> Result<Output, ReadError> {
    let as_json = format!("{}=json", Flag::Output);
    let mut words = vec!["backup", command, &as_json];
    words.extend(arguments.iter().map(String::as_str));
    let line = agent_for(backup, &words).unwrap_or_default();
    let (program, arguments) = line.split_first().ok_or(ReadError::NoStore)?;
    let mut child = Command::new(program);
    // A separate process group keeps the terminal's signals away from the agent.
    child.args(arguments).stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    child.output().await.map_err(|error| match error.kind() {
        ErrorKind::NotFound => ReadError::NotInstalled(program.clone()),
        _ => ReadError::Failed(format!("cannot start {program}: {error}")),
    })
}

fn parse<T: DeserializeOwned>(output: &Output) -> Result<T, ReadError> {
    if !output.status.success() {
        return Err(failure(output));
    }
    serde_json::from_slice(&output.stdout).map_err(|error| {
        ReadError::Failed(format!(
            "cannot read the agent's output: {error}. Use the agent of the same release as the dashboard."
        ))
    })
}

/// A wrapper, and an agent of 0.4.0, explain a failure only on standard error.
fn failure(output: &Output) -> ReadError {
    if let Ok(rejected) = serde_json::from_slice::<Rejected>(&output.stdout) {
        return rejected.into();
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let lines = Vec::from_iter(stderr.lines().map(str::trim).filter(|line| !line.is_empty()));
    if lines.is_empty() {
        return ReadError::Failed(format!("the backup agent gave no report ({})", output.status));
    }
    ReadError::Failed(lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    impl BackupStore {
        /// A store whose agent is a shell script.
        pub(crate) fn of_script(script: &str) -> Self {
            Self::Program(["sh", "-c", script, "backup", "now"].map(str::to_owned).into())
        }
    }

    #[tokio::test]
    async fn a_childs_error_is_its_json_or_else_its_standard_error() {
        let failed = |text: &str| ReadError::Failed(text.to_owned());
        for (script, expected) in [
            (r#"echo '{"error":"no_store"}'; exit 2"#, ReadError::NoStore),
            (
                r#"echo '{"error":"failed","message":"a","hint":"b"}'; echo log >&2; exit 6"#,
                failed("a\nhint: b"),
            ),
            (r"printf 'error: a\n\nhint: b\n' >&2; exit 6", failed("error: a\nhint: b")),
            ("exit 255", failed("the backup agent gave no report (exit status: 255)")),
        ] {
            assert_eq!(BackupStore::of_script(script).list().await, Err(expected), "{script}");
        }
    }
}

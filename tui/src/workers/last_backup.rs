//! Looks up the time of the last backup from the backup agent's status file, its metrics, or its `check` command.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_client::{Config, HttpEndpoint};
use quorate_cluster::model::Access;
use serde::Deserialize;
use tokio::process::Command;
use tokio::sync::{Notify, mpsc};

use crate::app::Message;
use crate::system;

/// Backups are typically hourly, and each request to an object store costs money.
const PAUSE: Duration = Duration::from_secs(60);

/// Generous, because the store may be remote.
const LIMIT: Duration = Duration::from_secs(30);

/// The agent's metric for the last successful backup.
const METRIC: &str = "quorate_backup_last_success_timestamp_seconds";

/// The agent's exit code for a store without a backup.
const NO_BACKUP: i32 = 4;

/// Where to get the time of the last backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupSource {
    /// The file of the agent's `--status-file`.
    File(PathBuf),
    /// The address of the agent's `--metrics-address`.
    Page(String),
    /// An agent command that inspects the store.
    Agent(Vec<String>),
}

impl BackupSource {
    /// Uses the profile's `backup-status`, or else the store that its `backup` command writes to.
    pub fn of(status: Option<&str>, backup: &[String]) -> Option<Self> {
        match status {
            Some(url) if url.contains("://") => Some(Self::Page(url.to_owned())),
            Some(path) => Some(Self::File(path.into())),
            None => {
                let question = ["check", "--output", "json", "--max-age", "3650d"];
                agent_for(backup, &question).map(Self::Agent)
            }
        }
    }

    /// Looks up the time once. `None` means that there is no backup.
    pub async fn ask(&self) -> Result<Option<Timestamp>, String> {
        match self {
            Self::File(path) => {
                let text = tokio::fs::read_to_string(path).await;
                let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
                in_status(&text).map_err(|error| format!("{}: {error}", path.display()))
            }
            Self::Page(url) => {
                let endpoint = HttpEndpoint::new(&Config::new(vec![url.clone()]), url);
                let endpoint = endpoint.map_err(|error| error.to_string())?;
                let page =
                    endpoint.get("/metrics", LIMIT).await.map_err(|error| error.to_string())?;
                Ok(in_metrics(&page.text()))
            }
            Self::Agent(command) => by_command(command).await,
        }
    }
}

/// Derives another agent command for the same store from the profile's backup command: `AGENT backup now --store X …`
/// becomes `AGENT WORDS --store X`. Returns `None` if the command is not the agent's.
pub fn agent_for(backup: &[String], words: &[&str]) -> Option<Vec<String>> {
    let at = backup.windows(2).position(|words| words == ["backup", "now"])?;
    let words = words.iter().map(|word| (*word).to_owned());
    let mut command: Vec<String> = backup[..at].iter().cloned().chain(words).collect();
    let names_store = |flag: &str| {
        let names = ["--store", "--s3-", "--config", "--identity-file"];
        names.iter().any(|name| flag.starts_with(name))
    };
    let mut flags = backup[at + 2..].iter().peekable();
    while let Some(flag) = flags.next() {
        if names_store(flag) {
            command.push(flag.clone());
            // The flag's value may be a separate argument.
            let value = flags.next_if(|next| !flag.contains('=') && !next.starts_with("--"));
            command.extend(value.cloned());
        }
    }
    Some(command)
}

/// Adds the displayed cluster's endpoints to the profile's backup command, since the agent would otherwise use its
/// default endpoint. The command is unchanged if it is not the agent, runs it on another host, or names a cluster
/// itself.
pub fn backup_of(backup: &[String], shown: &Access) -> Vec<String> {
    let mut command = backup.to_vec();
    let program = backup.first().and_then(|program| Path::new(program).file_name());
    let is_agent = program.is_some_and(|name| name == "quorate-backup-agent");
    let has = |flag: &str| {
        let mut words = backup.iter().filter_map(|word| word.split('=').next());
        words.any(|word| word == flag)
    };
    if !is_agent || has("--endpoints") {
        return command;
    }
    command.push(format!("--endpoints={}", shown.endpoints.join(",")));
    let is_known = |flag: &&String| {
        let name = flag.split('=').next().unwrap_or_default();
        ["--cacert", "--cert", "--key", "--user"].contains(&name) && !has(name)
    };
    command.extend(shown.flags.iter().filter(is_known).cloned());
    command
}

fn in_status(text: &str) -> Result<Option<Timestamp>, String> {
    #[derive(Deserialize)]
    struct Status {
        last_success_at: Option<Timestamp>,
    }
    let status: Status = serde_json::from_str(text).map_err(|error| error.to_string())?;
    Ok(status.last_success_at)
}

fn in_metrics(text: &str) -> Option<Timestamp> {
    let value = text.lines().find_map(|line| line.strip_prefix(METRIC)?.split_whitespace().last());
    Timestamp::from_second(value?.parse::<f64>().ok()? as i64).ok()
}

async fn by_command(command: &[String]) -> Result<Option<Timestamp>, String> {
    #[derive(Deserialize)]
    struct Checked {
        age_seconds: i64,
    }
    let Some((program, arguments)) = command.split_first() else { return Err("no command".into()) };
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    system::detach_process_group(&mut command);
    let output = tokio::time::timeout(LIMIT, command.output()).await;
    let output = output.map_err(|_| format!("{program} timed out"))?;
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    if output.status.code() == Some(NO_BACKUP) {
        return Ok(None);
    }
    match serde_json::from_slice::<Checked>(&output.stdout) {
        Ok(Checked { age_seconds }) => {
            let age = SignedDuration::from_secs(age_seconds);
            Timestamp::now().checked_sub(age).map(Some).map_err(|error| error.to_string())
        }
        Err(_) => {
            let errors = String::from_utf8_lossy(&output.stderr);
            let last = errors.lines().rfind(|line| !line.trim().is_empty());
            Err(last.unwrap_or("the backup agent printed no output").to_owned())
        }
    }
}

/// Polls periodically and whenever `wake` is notified, until the receiver is dropped.
pub async fn follow(source: BackupSource, wake: Arc<Notify>, answers: mpsc::Sender<Message>) {
    while answers.send(Message::Backup(source.ask().await)).await.is_ok() {
        // A timeout and a notification both trigger the next lookup.
        let _ = tokio::time::timeout(PAUSE, wake.notified()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    /// The check command targets the backup's store, and omits the flags that it does not accept.
    #[test]
    fn check_command_targets_the_backup_store() {
        let backup = "ssh b agent --config c backup now --endpoints x:1 --store s3://b/p --s3-region=eu --yes";
        let asked = "ssh b agent --config c check --output json --max-age 3650d --store s3://b/p --s3-region=eu";
        assert_eq!(BackupSource::of(None, &words(backup)), Some(BackupSource::Agent(words(asked))));
        assert_eq!(BackupSource::of(None, &words("make backup")), None);
        let named = |status| BackupSource::of(Some(status), &words(backup));
        assert_eq!(named("/run/a.json"), Some(BackupSource::File("/run/a.json".into())));
        assert_eq!(named("http://a:9379"), Some(BackupSource::Page("http://a:9379".into())));
    }

    /// The agent backs up the displayed cluster with the same credentials, unless the command overrides them.
    #[test]
    fn the_cluster_shown_is_backed_up() {
        let flags = ["--cacert=ca.pem", "--insecure-skip-tls-verify", "--user=root"];
        let flags = flags.map(str::to_owned).to_vec();
        let endpoints = vec!["https://a:1".into(), "https://b:1".into()];
        let shown = Access { endpoints, flags, ..Access::default() };
        let check_command = |backup: &str| backup_of(&words(backup), &shown).join(" ");
        assert_eq!(
            check_command("/bin/quorate-backup-agent backup now --store s3://b/p --cacert=own.pem"),
            "/bin/quorate-backup-agent backup now --store s3://b/p --cacert=own.pem \
             --endpoints=https://a:1,https://b:1 --user=root"
        );
        for own in [
            "ssh b quorate-backup-agent backup now",
            "quorate-backup-agent backup now --endpoints x:1",
        ] {
            assert_eq!(check_command(own), own);
        }
    }

    /// Parses the agent's status file and metrics.
    #[test]
    fn agent_status_and_metrics_are_parsed() {
        let at = Timestamp::from_second(1_780_272_000).unwrap();
        let status =
            r#"{"state":"waiting","last_success_at":"2026-06-01T00:00:00Z","n_failures":0}"#;
        assert_eq!(in_status(status), Ok(Some(at)));
        assert_eq!(in_status(r#"{"last_success_at":null}"#), Ok(None));
        assert!(in_status("{").is_err());
        let page = format!("# TYPE {METRIC} gauge\n{METRIC} 1780272000\n");
        assert_eq!(in_metrics(&page), Some(at));
        assert_eq!(in_metrics("other 1\n"), None);
    }
}

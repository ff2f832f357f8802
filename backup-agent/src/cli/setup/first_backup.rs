//! The backup that proves the settings. The service takes it, because only there do its account, its sandbox and its
//! credentials apply.
//!
//! `setup` leaves a request and restarts the service. That carries it out before it joins the election or prunes, so a
//! standby proves its settings too, and settings that fail delete nothing.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use quorate_advice::{Flag, own_command};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::system::child::run_with_timeout;
use quorate_control::config_file::remove;
use quorate_files::durable::{set_mode, write_atomic};
use quorate_net::ServiceManager;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::dialogue::Dialogue;
use super::drills::Drills;
use super::{encryption, systemd};
use crate::cli::service::{CREDENTIALS_DIR, OLD_CREDENTIALS_DIR};

const REQUEST_FILE: &str = "/run/quorate-backup-agent.setup";
const OUTCOME_FILE: &str = "/run/quorate-backup-agent/setup.json";
/// The exit code of [`BackupError::Refused`].
const REFUSED: i32 = 7;
const POLL: Duration = Duration::from_millis(200);
/// After a failure, the service waits this long for `setup` to stop it.
const STOP_WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct FirstBackup {
    pub verifies: bool,
    pub drills: bool,
    /// A drill that cannot run on this host is no failure.
    #[serde(default)]
    may_skip_drill: bool,
    /// For each step.
    pub deadline: Duration,
}

pub(super) struct Taken {
    pub id: String,
    /// Why no drill could run.
    pub no_drill: Option<String>,
}

/// The service may be of release 0.4.0, which has only the first two.
#[derive(Serialize, Deserialize)]
enum Outcome {
    /// With the backup's ID.
    Ok(String),
    Err(Failure),
    WithoutDrill {
        id: String,
        reason: String,
    },
}

impl Outcome {
    fn into_result(self) -> Result<Taken> {
        match self {
            Self::Ok(id) => Ok(Taken { id, no_drill: None }),
            Self::WithoutDrill { id, reason } => Ok(Taken { id, no_drill: Some(reason) }),
            Self::Err(failure) => Err(rejected(failure)),
        }
    }
}

struct CommandFailure {
    text: String,
    /// The error, if a precondition does not hold.
    refusal: Option<String>,
}

impl From<String> for CommandFailure {
    fn from(text: String) -> Self {
        Self { text, refusal: None }
    }
}

/// With what the failed command printed.
#[derive(Serialize, Deserialize)]
enum Failure {
    Backup(String),
    Drill(String),
}

#[derive(Clone, Copy, PartialEq)]
enum Environment {
    Inherited,
    /// Only the saved settings can make a command succeed.
    Cleared,
}

impl FirstBackup {
    pub fn of(dialogue: &Dialogue, deadline: Duration) -> Self {
        Self {
            verifies: encryption::can_decrypt(dialogue),
            drills: matches!(dialogue.drills, Drills::Here { .. }),
            may_skip_drill: matches!(dialogue.drills, Drills::Here { is_required: false, .. }),
            deadline,
        }
    }

    /// Enables and restarts the service, and waits for its backup.
    pub async fn take_in_service(self) -> Result<Taken> {
        let request = Path::new(REQUEST_FILE);
        remove(Path::new(OUTCOME_FILE))?;
        write_json(REQUEST_FILE, &self)?;
        set_mode(request, 0o644)?;
        // The service reads the request before it reports that it has started.
        let started = systemd::enable();
        remove(request)?;
        started?;
        let pid = systemd::main_pid()?;
        loop {
            let has_moved_on = systemd::status_of(&pid).is_some();
            match read_json::<Outcome>(OUTCOME_FILE) {
                Some(outcome) => return outcome.into_result(),
                // The unit runs an earlier release, which ignores the request.
                None if has_moved_on => return self.take_here().await,
                None => systemd::require_running(&pid)?,
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// For a service that is not started, or keeps running.
    pub async fn take_here(self) -> Result<Taken> {
        self.take(Environment::Cleared).await.into_result()
    }

    async fn take(self, environment: Environment) -> Outcome {
        let id = match self.back_up(environment).await {
            Ok(id) => id,
            Err(failure) => return Outcome::Err(Failure::Backup(failure.text)),
        };
        if !self.drills {
            return Outcome::Ok(id);
        }
        let drilled = run_agent(&["backup", "drill", &id], environment, self).await;
        match drilled {
            Ok(_) => Outcome::Ok(id),
            Err(CommandFailure { refusal: Some(reason), .. }) if self.may_skip_drill => {
                Outcome::WithoutDrill { id, reason }
            }
            Err(failure) => Outcome::Err(Failure::Drill(failure.text)),
        }
    }

    async fn back_up(self, environment: Environment) -> Result<String, CommandFailure> {
        let manifest = run_agent(&["backup", "now"], environment, self).await?;
        let id = manifest["id"].as_str().unwrap_or("latest");
        if self.verifies {
            run_agent(&["backup", "verify", id], environment, self).await?;
        }
        Ok(id.to_owned())
    }
}

/// The service's side.
pub async fn take_first_backup_if_requested(manager: &ServiceManager) {
    let is_service = std::env::var("CREDENTIALS_DIRECTORY")
        .is_ok_and(|dir| dir == CREDENTIALS_DIR || dir == OLD_CREDENTIALS_DIR);
    let Some(request) = read_json::<FirstBackup>(REQUEST_FILE).filter(|_| is_service) else {
        return;
    };
    // A backup may take longer than systemd waits for a start. The daemon logs it if systemd cannot be notified.
    _ = manager.ready("taking the first backup");
    let outcome = request.take(Environment::Inherited).await;
    if let Err(error) = write_json(OUTCOME_FILE, &outcome) {
        tracing::error!(%error, "cannot report the first backup to setup");
    }
    match outcome {
        Outcome::Ok(id) | Outcome::WithoutDrill { id, .. } => {
            tracing::info!(id, "the first backup is stored");
        }
        Outcome::Err(Failure::Backup(error) | Failure::Drill(error)) => {
            tracing::error!("{error}");
            tokio::time::sleep(STOP_WAIT).await;
        }
    }
}

async fn run_agent(
    arguments: &[&str],
    environment: Environment,
    FirstBackup { deadline, .. }: FirstBackup,
) -> Result<serde_json::Value, CommandFailure> {
    let mut command = tokio::process::Command::from(own_command());
    let format = [(Flag::Output, "json"), (Flag::LogLevel, "error"), (Flag::LogFormat, "text")];
    command.args(arguments).args(format.map(|(flag, value)| format!("{flag}={value}")));
    if environment == Environment::Cleared {
        command.env_clear();
        let of_host = ["AWS_EC2_METADATA_DISABLED", "AWS_EC2_METADATA_SERVICE_ENDPOINT"];
        for name in ["PATH", "TMPDIR", "QUORATE_HOST_ROOT"].into_iter().chain(of_host) {
            command.envs(std::env::var_os(name).map(|value| (name, value)));
        }
    }
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = run_with_timeout(&mut command, deadline)
        .await
        .map_err(|error| error.to_string())?
        .ok_or_else(|| format!("`{}` did not finish within --deadline", arguments.join(" ")))?;
    let json = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
    json.ok_or_else(|| {
        let printed = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "\n  ");
        let text = format!(
            "`{}` failed with the new settings ({}):\n  {printed}",
            arguments.join(" "),
            output.status
        );
        let error = printed.lines().find_map(|line| line.trim().strip_prefix("error: "));
        let refusal = error.filter(|_| output.status.code() == Some(REFUSED));
        CommandFailure { refusal: refusal.map(str::to_owned), text }
    })
}

fn rejected(failure: Failure) -> BackupError {
    match failure {
        Failure::Backup(what)
            if ["/tmp/", "/home/", "/root/"].iter().any(|path| what.contains(path)) =>
        {
            BackupError::refused(
                what,
                "Fix that, then run setup again. The service cannot see /tmp or home directories.",
            )
        }
        Failure::Backup(what) => BackupError::refused(what, "Fix that, then run setup again."),
        Failure::Drill(what) => BackupError::refused(
            what,
            "The backup itself works. Fix that and run setup again, or add --drill-schedule off.",
        ),
    }
}

fn read_json<T: DeserializeOwned>(file: &str) -> Option<T> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}

fn write_json(file: &str, value: &impl Serialize) -> Result<()> {
    Ok(write_atomic(Path::new(file), serde_json::json!(value).to_string().as_bytes())?)
}

//! Runs the commands of `quorate` that the demo shows.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use quorate_advice::{Flag, Place, QUORATE, own_path};
use quorate_backup::system::child::run_with_timeout;
use serde::de::DeserializeOwned;

use super::deadline::WAIT_MAX;
use super::error::{DemoError, Result};
use super::scratch::RECOVERY_DIR_VARIABLE;
use super::variables;

pub const STORE: &str = "backups";
pub const STATUS_FILE: &str = "status.json";

/// Runs our tools, confined to the demo's cluster, store and directory.
pub struct Tools {
    pub place: Place,
    pub dir: PathBuf,
    pub endpoints: String,
}

impl Tools {
    /// The settings are variables, so that the dashboard passes them on to the commands that it runs.
    pub fn command(&self) -> Command {
        let mut command = variables::command(own_path());
        command.arg0(QUORATE).current_dir(&self.dir);
        // A command that has a store does not adopt the settings of the host's backup service.
        command.env(Flag::Store.variable(), self.store());
        command.env(Flag::Endpoints.variable(), &self.endpoints);
        // Undo files, exports and the audit log are removed with the demo. The user's profiles name real clusters.
        for name in
            [Flag::SpoolDir.variable().as_str(), "TMPDIR", "XDG_STATE_HOME", "XDG_CONFIG_HOME"]
        {
            command.env(name, &self.dir);
        }
        // Even as root, the wizard then leaves the host's installed members and recovery state alone.
        command.env(RECOVERY_DIR_VARIABLE, self.dir.join("recovery"));
        command
    }

    fn store(&self) -> String {
        format!("file://{}", self.dir.join(STORE).display())
    }

    pub fn status_file(&self) -> (String, PathBuf) {
        (Flag::StatusFile.variable(), self.dir.join(STATUS_FILE))
    }

    pub fn store_flag(&self) -> String {
        format!("{}={}", Flag::Store, self.store())
    }

    pub fn endpoints_flag(&self) -> String {
        format!("{}={}", Flag::Endpoints, self.endpoints)
    }

    pub fn dashboard(&self) -> Command {
        let mut command = self.command();
        command.arg(self.endpoints_flag()).envs([self.status_file()]);
        command
    }

    /// A command, as the user would type it.
    pub fn shown(&self, arguments: &[&str]) -> String {
        self.place.command(arguments)
    }

    /// Runs a command of `quorate`, and returns its output.
    pub async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut command = self.command();
        command.args(arguments).stdin(Stdio::null()).process_group(0);
        let mut command = tokio::process::Command::from(command);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let output = run_with_timeout(&mut command, WAIT_MAX)
            .await
            .map_err(DemoError::system("run a backup command"))?
            .ok_or_else(|| DemoError::timeout("a backup command", WAIT_MAX))?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr).trim_end().to_owned();
            let failed = format!("`{}` failed ({})", self.shown(arguments), output.status);
            return Err(DemoError::failed(format!("{failed}:\n{errors}")));
        }
        Ok(output.stdout)
    }

    /// Like [`Tools::run`], with JSON output.
    pub async fn run_json<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T> {
        let output = self.run(&[arguments, &[Flag::Output.as_ref(), "json"]].concat()).await?;
        serde_json::from_slice(&output).map_err(|error| {
            DemoError::failed(format!("cannot read the output of a backup command: {error}"))
        })
    }
}

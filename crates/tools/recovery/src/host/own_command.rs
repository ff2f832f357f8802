//! Runs one of this program's own commands on a host, without a terminal.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::process::Stdio;

use quorate_advice::own_command;
use quorate_backup::system::spool::Spool;
use quorate_files::durable::write_atomic;
use quorate_input::environment;
use serde::{Deserialize, Serialize};

use crate::error::{RecoveryError, Result};

/// It may run twice after a lost connection, so the command must be safe to repeat.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct OwnCommand {
    /// What follows `quorate`. They must have no secrets.
    pub arguments: Vec<String>,
    pub variables: BTreeMap<String, String>,
    /// Each of these variables is set to the path of a private, temporary file with this text.
    pub files: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommandOutput {
    /// `None` after a signal.
    pub exit_code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    /// `None` if it has succeeded, or has crashed.
    pub error: Option<CommandError>,
}

/// Names the file in which a command leaves its [`CommandError`].
const ERROR_FILE_VARIABLE: &str = "QUORATE_ERROR_FILE";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommandError {
    pub what: String,
    /// Written for the command's host.
    pub hint: Option<String>,
}

impl CommandError {
    /// Does nothing unless this process is an [`OwnCommand`].
    pub fn send(&self) {
        if let Some((file, json)) =
            std::env::var_os(ERROR_FILE_VARIABLE).zip(serde_json::to_vec(self).ok())
        {
            // The caller then shows the end of standard error.
            let _ = std::fs::write(file, json);
        }
    }
}

impl OwnCommand {
    pub(super) fn run(&self) -> Result<CommandOutput> {
        let mut command = own_command();
        command
            .args(&self.arguments)
            .envs(environment::adopted())
            .envs(&self.variables)
            .stdin(Stdio::null());
        // Not `$TMPDIR`: `setup` copies a file that it finds in `/tmp`, and would refer to one elsewhere.
        let spool = Spool::open(Path::new("/tmp"))?;
        for (index, (variable, text)) in self.files.iter().enumerate() {
            let file = spool.path().join(index.to_string());
            write_atomic(&file, text.as_bytes())?;
            command.env(variable, file);
        }
        let error_file = spool.path().join("error.json");
        command.env(ERROR_FILE_VARIABLE, &error_file);
        let output = command.output();
        let output = output.map_err(RecoveryError::io("run", Path::new(command.get_program())))?;
        Ok(CommandOutput {
            exit_code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            error: std::fs::read(error_file)
                .ok()
                .and_then(|json| serde_json::from_slice(&json).ok()),
        })
    }
}

/// Omits the variables and the files, which have secrets.
impl fmt::Debug for OwnCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnCommand").field("arguments", &self.arguments).finish_non_exhaustive()
    }
}

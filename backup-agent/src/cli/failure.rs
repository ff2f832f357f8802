//! How a command fails: with one line, a hint and an exit code.

use std::process::ExitCode;

use quorate_advice::Place;
use quorate_backup::error::BackupError;
use quorate_recovery::error::RecoveryError;
use quorate_recovery::host::CommandError;

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
}

impl Failure {
    /// Prints it to standard error.
    pub fn report(self, place: &Place) -> ExitCode {
        let (hint, code) = match &self {
            Self::Backup(error) => (error.hint(), error.exit_code()),
            Self::Recovery(error) => (error.hint(), error.exit_code()),
        };
        let error =
            CommandError { what: self.to_string(), hint: hint.map(|hint| hint.render(place)) };
        eprintln!("error: {}", error.what);
        if let Some(hint) = &error.hint {
            eprintln!("hint: {hint}");
        }
        error.send();
        ExitCode::from(code)
    }
}

//! Warnings and errors shared by the commands that read a stopped member's data directory.

use crate::failure::{Failure, exit};
use crate::log::log;
use quorate_context::Ui;
use quorate_storage::{Exported, StoppedError};
use std::path::Path;

pub fn warn_of_lost_entries(ui: &Ui, exported: &Exported) {
    if let Some(lost) = &exported.lost {
        let text = "the write-ahead log has lost entries; using the remaining ones";
        log(ui, "warn", text, &[("error", lost)]);
    }
}

/// Fails if the export of `data_dir` may lack acknowledged writes.
pub fn reject_lost_entries(exported: &Exported, data_dir: &Path) -> Result<(), Failure> {
    let Some(lost) = &exported.lost else { return Ok(()) };
    let text = format!(
        "the write-ahead log has lost entries: {lost}. To save what remains, run `snapshot export {} FILE --skip-damaged`.",
        data_dir.display()
    );
    Err(Failure::new(exit::ERROR, text))
}

/// Combines the error with its hint.
pub fn files_failure(error: quorate_etcd_files::Error) -> Failure {
    let text = match error.hint() {
        Some(hint) => format!("{error}. {hint}"),
        None => error.to_string(),
    };
    Failure::new(exit::ERROR, text)
}

/// Like [`files_failure`], for any error from reading a stopped member.
pub fn stopped_failure(error: StoppedError) -> Failure {
    match error {
        StoppedError::Files(error) => files_failure(error),
        // `Files` errors come from etcd's file formats, and `State` errors from Quorate's storage.
        StoppedError::State(error) if error.is_in_use() => {
            let text = "the data directory is in use: stop the server that has it open";
            Failure::new(exit::ERROR, text)
        }
        StoppedError::State(error) => Failure::new(exit::ERROR, error.to_string()),
        StoppedError::Room(error) => {
            let text = format!(
                "failed to write the state to a temporary file: {}. Set TMPDIR to a directory with enough free space.",
                crate::go::io_text(&error)
            );
            Failure::new(exit::IO, text)
        }
    }
}

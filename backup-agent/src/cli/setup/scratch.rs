//! The private directory that holds typed secrets until `setup` installs them.

use quorate_backup::error::{BackupError, Result};
use quorate_backup::system::spool::Spool;
use tokio::signal::unix::{SignalKind, signal};

use crate::cli::run::{signal_error, stop_on_signal};

/// It is also removed if a signal ends the command, which drops nothing.
pub(super) fn open(is_interactive: bool) -> Result<Spool> {
    let stop = stop_on_signal()?;
    // A script may run under `nohup`, which a handler would defeat.
    let hangups = is_interactive.then(|| signal(SignalKind::hangup()));
    let hangups = hangups.transpose().map_err(signal_error)?;
    let scratch = Spool::open(&std::env::temp_dir())?;
    let directory = scratch.path().to_owned();
    tokio::spawn(async move {
        match hangups {
            Some(mut hangups) => _ = stop.run_until_cancelled(hangups.recv()).await,
            None => stop.cancelled().await,
        }
        // If this fails, the next run removes it.
        _ = std::fs::remove_dir_all(directory);
        std::process::exit(BackupError::Cancelled.exit_code().into());
    });
    Ok(scratch)
}

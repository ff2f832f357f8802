//! Sends an operation to another host, and receives its reply. `quorate_survey::ssh` logs in.

use std::io;
use std::path::Path;
use std::time::Duration;

use quorate_backup::error::BackupError;
use quorate_backup::system::durable::create_private_file;
use quorate_backup::system::progress::Progress;
use quorate_survey::ssh::{Cause, Process, Remote, SshError};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};

use super::operation::Operation;
use super::serve::{LINE_BYTES_MAX, REPLY_PREFIX, Reply};
use crate::error::{RecoveryError, Result};

/// Attempts per operation, if the connection is lost. Operations are idempotent.
const TRIES: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn run(
    remote: &Remote,
    operation: &Operation,
    output: Option<&Path>,
) -> Result<Value> {
    let mut n_tries = 1;
    let reply = loop {
        match exchange(remote, operation, output).await? {
            Ok(reply) => break reply,
            Err(error) if matches!(error.cause, Cause::Interrupted(_)) && n_tries < TRIES => {
                tracing::warn!(%error, "retrying");
                tokio::time::sleep(RETRY_PAUSE).await;
                n_tries += 1;
            }
            Err(error) => return Err(error.into()),
        }
    };
    match reply {
        Reply::Done { value, .. } => Ok(value),
        Reply::Failed { what, hint, exit_code } => {
            let what = format!("{}: {what}", remote.destination());
            let hint = hint.as_deref().unwrap_or("Fix this, then run the command again.").into();
            // The codes are those of `RecoveryError::exit_code`.
            Err(match exit_code {
                3 => BackupError::Integrity { what, hint }.into(),
                7 => RecoveryError::Refused { what, hint },
                _ => RecoveryError::Host { what, hint },
            })
        }
    }
}

/// The outer error is a failure on this host.
async fn exchange(
    remote: &Remote,
    operation: &Operation,
    output: Option<&Path>,
) -> Result<Result<Reply, SshError>> {
    let mut process = match remote.start("backup host-operation").await {
        Ok(process) => process,
        Err(error) => return Ok(Err(error)),
    };
    let file = output.map(create_private_file).transpose()?;
    match (request(&mut process, operation, file).await, output) {
        (Ok(reply), _) => Ok(Ok(reply)),
        (Err(error), Some(path)) if error.kind() == io::ErrorKind::StorageFull => {
            Err(RecoveryError::io("write", path)(error))
        }
        (Err(error), _) => Ok(Err(remote.explain(process, &error).await)),
    }
}

/// Sends the request and receives the reply. Standard input stays open until then; see `serve`.
async fn request(
    process: &mut Process,
    operation: &Operation,
    output: Option<std::fs::File>,
) -> io::Result<Reply> {
    let Process { stdin, stdout, .. } = process;
    stdin.write_all(format!("{}\n", serde_json::to_string(operation)?).as_bytes()).await?;
    let closed = || io::Error::other("the connection closed before the reply was complete");
    let reply = loop {
        let mut line = Vec::new();
        if (&mut *stdout).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await? == 0 {
            return Err(closed());
        }
        if let Some(json) = line.strip_prefix(REPLY_PREFIX.as_bytes()) {
            break serde_json::from_slice(json)?;
        }
    };
    if let (Reply::Done { output_bytes, .. }, Some(file)) = (&reply, output) {
        let _progress = Progress::work("copying the snapshot");
        let mut file = tokio::fs::File::from_std(file);
        let mut body = (&mut *stdout).take(*output_bytes);
        if tokio::io::copy_buf(&mut body, &mut file).await? != *output_bytes {
            return Err(closed());
        }
        file.sync_all().await?;
    }
    // Wait for the exit, so that the other end removes its temporary files.
    let _ = tokio::time::timeout(Duration::from_secs(5), stdout.read_u8()).await;
    Ok(reply)
}

impl From<SshError> for RecoveryError {
    fn from(error: SshError) -> Self {
        match error.cause {
            Cause::Cancelled => BackupError::Cancelled.into(),
            Cause::NoClient(_) | Cause::NeedsRelease { .. } => {
                Self::refused(error.to_string(), error.hint())
            }
            _ => Self::host(error.to_string(), error.hint()),
        }
    }
}

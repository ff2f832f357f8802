//! `snapshot save`: downloads and verifies a member's snapshot. The file gets its final name only
//! once it is complete. The offline subcommands are in `snapshot_file`.

use super::key::text;
use super::snapshot_file;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::go::{format_duration, format_size, io_text};
use crate::log::log;
use crate::print::Output;
use quorate_advice::progress::Amount;
use quorate_client::ClientError;
use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Saves, inspects, exports and restores snapshots
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    pub action: Action,
}

#[derive(clap::Subcommand, Debug)]
pub enum Action {
    /// Saves a snapshot to FILE. --endpoints must name exactly one member
    Save {
        /// Snapshot file to write
        #[arg(value_name = "FILE")]
        file: Vec<OsString>,
    },
    #[command(flatten)]
    File(snapshot_file::Action),
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    // `dispatch` runs the other subcommands before a client is created.
    let Action::Save { file } = args.action else { return Ok(()) };
    let [file] = file.as_slice() else {
        return Err(Failure::bad_args("snapshot save expects one argument <filename>"));
    };
    let endpoints = session.endpoints();
    if endpoints.len() != 1 {
        let text = format!(
            "snapshot must be requested to one selected node, not multiple [{}]",
            endpoints.join(" ")
        );
        return Err(save_failure(text));
    }
    let (version, bytes) = save(Path::new(file), &endpoints[0], session).await?;
    let mut lines = vec![format!("Snapshot saved at {}", text(file))];
    if !version.is_empty() {
        lines.push(format!("Server version {version}"));
    }
    let fields = vec![
        ("path", text(file).into()),
        ("size", bytes.into()),
        ("serverVersion", version.into()),
    ];
    session.printer.print(&Output::Plain { lines, fields })
}

/// etcdctl uses the exit code for "interrupted" for every snapshot failure.
fn save_failure(text: impl Into<String>) -> Failure {
    Failure::new(exit::INTERRUPTED, text)
}

/// Streams to `<file>.part`, syncs it, renames it and syncs the directory. Returns the server's
/// storage version and the size in bytes.
async fn save(target: &Path, endpoint: &str, session: &Session) -> Outcome<(String, u64)> {
    let ui = session.ui();
    let part = PartFile::create(target)?;
    log(ui, "info", "created temporary db file", &[("path", &part.path.display().to_string())]);
    let start = Instant::now();
    let transfer = receive(&part, endpoint, session);
    // No default timeout, because a large snapshot can take a long time.
    let (version, bytes) = match session.context.connection.flags().etcdctl.command_timeout {
        Some(limit) => tokio::time::timeout(limit, transfer).await.unwrap_or_else(|_| {
            Err(Failure { is_timeout: true, ..save_failure("context deadline exceeded") })
        })?,
        None => transfer.await?,
    };
    let fields = [
        ("endpoint", endpoint),
        ("size", &format_size(bytes)),
        ("took", &format_duration(start.elapsed())),
        ("etcd-version", &version),
    ];
    log(ui, "info", "fetched snapshot", &fields);
    part.persist(target)?;
    log(ui, "info", "saved", &[("path", &target.display().to_string())]);
    Ok((version, bytes))
}

async fn receive(part: &PartFile, endpoint: &str, session: &Session) -> Outcome<(String, u64)> {
    log(session.ui(), "info", "fetching snapshot", &[("endpoint", endpoint)]);
    // etcdctl usually prints etcd's own errors without their gRPC code, but for this stream it
    // includes the code.
    let failed = |error: ClientError| match &error {
        ClientError::Server { status, .. } => {
            let (code, text) = (status.code(), status.message());
            save_failure(format!("rpc error: code = {code:?} desc = {text}"))
        }
        _ => Failure::from(error).with_code(exit::INTERRUPTED),
    };
    let mut stream = session.client.maintenance().snapshot().await.map_err(failed)?;
    let mut file = quorate_client::PacedFile::new(&part.file);
    let progress = session.ui().progress("saving", Amount::Bytes(0));
    while let Some(chunk) = stream.next().await.map_err(failed)? {
        file.write_all(&chunk).map_err(|error| part.failed("write", &error))?;
        let received = stream.received();
        progress.set(received, received + stream.remaining());
    }
    Ok((stream.version().to_owned(), stream.received()))
}

/// The incomplete file, which is removed on drop.
struct PartFile {
    path: PathBuf,
    file: File,
    is_persisted: bool,
}

impl PartFile {
    fn create(target: &Path) -> Outcome<PartFile> {
        let mut path = target.as_os_str().to_owned();
        path.push(".part");
        let path = PathBuf::from(path);
        let file = quorate_files::create_private(&path).map_err(|error| {
            let name = path.display();
            save_failure(format!("could not open {name} (open {name}: {})", io_text(&error)))
        })?;
        Ok(PartFile { path, file, is_persisted: false })
    }

    fn failed(&self, verb: &str, error: &std::io::Error) -> Failure {
        save_failure(format!("{verb} {}: {}", self.path.display(), io_text(error)))
    }

    /// Syncs the file and durably renames it to `target`.
    fn persist(mut self, target: &Path) -> Outcome {
        self.file.sync_all().map_err(|error| self.failed("fsync", &error))?;
        std::fs::rename(&self.path, target).map_err(|error| {
            let (from, to) = (self.path.display(), target.display());
            save_failure(format!("could not rename {from} to {to} ({})", io_text(&error)))
        })?;
        self.is_persisted = true;
        let dir = target.parent().unwrap_or(Path::new("."));
        quorate_files::sync_directory(dir).map_err(|error| self.failed("sync directory of", &error))
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if !self.is_persisted {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

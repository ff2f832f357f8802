//! Lets the packaged service, which is unprivileged, back up files that only root can read.
//!
//! systemd starts [`serve`] as root for each connection to [`SOCKET`], which only the service's account may open. A request
//! names no path. So the service gets the files that root has configured and those of the member, as they are now, and no others.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use quorate_host::installation::host_root;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::archive::Archive;
use super::members;
use crate::format::member_files::MemberFiles;

pub const SOCKET: &str = "/run/quorate-backup-agent.files";
const TIMEOUT: Duration = Duration::from_secs(60);
const REQUEST_BYTES_MAX: u64 = 64;

#[derive(Serialize, Deserialize)]
enum Request {
    Included,
    Members,
}

/// The files of `--include`.
#[derive(Serialize, Deserialize)]
pub(super) struct Collected {
    pub paths: Vec<PathBuf>,
    pub n_files: u64,
    pub problems: Vec<String>,
    /// It follows the line of JSON.
    #[serde(skip)]
    pub tar: Vec<u8>,
}

impl Collected {
    fn of(paths: &[PathBuf]) -> Self {
        let Archive { mut tar, n_files, problems, .. } = Archive::of(paths);
        Self { paths: paths.to_vec(), n_files, problems, tar: std::mem::take(tar.get_mut()) }
    }

    pub fn read(paths: &[PathBuf]) -> Self {
        match ask::<Self>(&Request::Included) {
            // A hook may run a command with other paths than the service's.
            Ok(Some((found, tar))) if paths.iter().all(|path| found.paths.contains(path)) => {
                return Self { tar, ..found };
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "cannot read the included files through {SOCKET}"),
        }
        Self::of(paths)
    }
}

/// The files of this host's members. Blocks.
pub fn member_files(included: &[PathBuf]) -> Result<Vec<MemberFiles>, String> {
    match ask(&Request::Members) {
        Ok(Some((reply, _))) => reply,
        Ok(None) => members::read(included),
        Err(error) => Err(format!("{SOCKET}: {error}")),
    }
}

/// The reply, and the bytes after it. `None` unless this process is the service, and `setup` has given it the socket.
fn ask<T: DeserializeOwned>(request: &Request) -> io::Result<Option<(T, Vec<u8>)>> {
    if rustix::process::geteuid().is_root() {
        return Ok(None);
    }
    let Ok(mut stream) = UnixStream::connect(host_root().join(SOCKET.trim_start_matches('/')))
    else {
        return Ok(None);
    };
    stream.set_read_timeout(Some(TIMEOUT))?;
    write_line(&mut stream, request)?;
    let mut input = BufReader::new(stream);
    let reply = read_line(&mut input)?;
    let mut rest = Vec::new();
    input.read_to_end(&mut rest)?;
    Ok(Some((reply, rest)))
}

/// Answers one request. `included` is the service's `--include`.
pub fn serve(included: &[PathBuf], input: impl BufRead, mut output: impl Write) -> io::Result<()> {
    match read_line(input.take(REQUEST_BYTES_MAX))? {
        Request::Included => {
            let collected = Collected::of(included);
            write_line(&mut output, &collected)?;
            output.write_all(&collected.tar)?;
        }
        Request::Members => write_line(&mut output, &members::read(included))?,
    }
    output.flush()
}

fn read_line<T: DeserializeOwned>(mut input: impl BufRead) -> io::Result<T> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

fn write_line(mut output: impl Write, value: &impl Serialize) -> io::Result<()> {
    output.write_all((serde_json::to_string(value)? + "\n").as_bytes())
}

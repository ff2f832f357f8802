//! Runs the load generator in `xtask/load`, which answers each line of JSON with another.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;
use testbed::{Client, Cluster};

use crate::clients;

/// Mirrors `request` in `xtask/load/actions.go`.
pub trait Request: Serialize {
    type Response: DeserializeOwned;
}

/// The binary that the user has named, or else one built from the source.
pub fn program(named: Option<&Path>) -> Result<PathBuf> {
    if let Some(program) = named {
        return Ok(program.to_owned());
    }
    clients::ensure(Client::Load, false)?;
    Ok(Client::Load.dir()?.join("client"))
}

/// The members' process IDs, separated by commas.
pub fn pids(cluster: &Cluster) -> Result<String> {
    let pids = cluster.members.iter().map(|member| Ok(member.process.pid()?.to_string()));
    Ok(pids.collect::<Result<Vec<_>>>()?.join(","))
}

/// The process is killed on drop.
pub struct Generator {
    child: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
}

impl Generator {
    pub fn start(command: &mut Command) -> Result<Self> {
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = spawned.context("cannot start the load generator")?;
        let (requests, responses) =
            child.stdin.take().zip(child.stdout.take()).context("the generator has no pipes")?;
        Ok(Self { child, requests, responses: BufReader::new(responses) })
    }

    /// Starts a client of all members.
    pub fn connect(program: &Path, cluster: &Cluster, flags: &[String]) -> Result<Self> {
        let data_dirs = cluster.members.iter().map(|member| member.data_dir.display().to_string());
        Self::start(
            Command::new(program)
                .arg(format!("--endpoints={}", cluster.client_urls().join(",")))
                .arg(format!("--pids={}", pids(cluster)?))
                .arg(format!("--data-dirs={}", data_dirs.collect::<Vec<_>>().join(",")))
                .args(flags),
        )
    }

    pub fn perform<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        // If this fails, the generator has exited, which `receive` reports.
        writeln!(self.requests, "{}", serde_json::to_string(request)?).ok();
        self.receive()
    }

    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        let mut line = String::new();
        if self.responses.read_line(&mut line)? == 0 {
            // The generator has printed the cause on stderr.
            bail!("the load generator failed ({})", self.child.wait()?);
        }
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Generator {
    fn drop(&mut self) {
        // A failure cannot be handled here.
        self.child.kill().and_then(|()| self.child.wait()).ok();
    }
}

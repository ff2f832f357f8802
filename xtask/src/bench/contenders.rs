//! Selects the programs that the benchmark compares.

use std::path::{self, Path, PathBuf};

use anyhow::{Result, ensure};
use serde::Serialize;

use crate::{reference, repo};

/// Whose server or backup tool is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    Quorate,
    Etcd,
}

#[derive(clap::Args)]
pub struct Contenders {
    /// Do not measure Quorate's server
    #[arg(long, conflicts_with = "skip_etcd")]
    skip_quorate: bool,
    /// Do not measure etcd's server
    #[arg(long)]
    skip_etcd: bool,
    /// Use this server binary instead of building Quorate's
    #[arg(long)]
    server: Option<PathBuf>,
    /// Use this `quorate` for the tasks and the backups instead of building it
    #[arg(long)]
    agent: Option<PathBuf>,
    /// Use this etcd binary instead of 3.7.4
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// A flag for Quorate's server only, for example `--server-flag=--storage-engine=sled`
    #[arg(long = "server-flag")]
    server_flags: Vec<String>,
}

#[derive(Clone)]
pub struct Contender {
    pub subject: Subject,
    pub program: PathBuf,
    pub flags: Vec<String>,
}

impl Contenders {
    pub fn servers(&self) -> Result<Vec<Contender>> {
        let mut servers = Vec::new();
        if !self.skip_quorate {
            let server = ours(self.server.as_deref(), "quorate-server")?;
            servers.push(Contender { flags: self.server_flags.clone(), ..server });
        }
        if !self.skip_etcd {
            servers.push(self.etcd()?);
        }
        Ok(servers)
    }

    pub fn etcd(&self) -> Result<Contender> {
        let program = match &self.etcd {
            Some(path) => path.clone(),
            None => reference::ensure(reference::Version::V3_7_4, false)?.join("etcd"),
        };
        Ok(Contender { subject: Subject::Etcd, program, flags: Vec::new() })
    }

    pub fn tools(&self) -> Result<Programs> {
        let quorate = ours(self.agent.as_deref(), "quorate")?.program;
        Ok(Programs { quorate, etcd_tools: reference::ensure(reference::Version::V3_7_4, false)? })
    }
}

/// The tools that the tasks and the backup phases compare.
pub struct Programs {
    pub quorate: PathBuf,
    /// The directory of etcdctl and etcdutl.
    pub etcd_tools: PathBuf,
}

impl Programs {
    /// The agent and the cron script.
    pub fn contenders(&self) -> [Contender; 2] {
        [(Subject::Quorate, self.quorate.clone()), (Subject::Etcd, self.etcd_tools.join("etcdctl"))]
            .map(|(subject, program)| Contender { subject, program, flags: Vec::new() })
    }
}

/// The binary that the user has named, or else a release build of `binary`.
fn ours(named: Option<&Path>, binary: &str) -> Result<Contender> {
    let path = match named {
        Some(path) => path.to_owned(),
        None => repo::build_binaries(&[binary], true)?.join(binary),
    };
    // The agent runs in another directory.
    let program = path::absolute(&path)?;
    ensure!(program.is_file(), "cannot find {}", path.display());
    Ok(Contender { subject: Subject::Quorate, program, flags: Vec::new() })
}

/// Reverses the order in even rounds, so that neither contender always runs first.
pub fn in_order(contenders: &[Contender], round: usize) -> Vec<&Contender> {
    let mut order: Vec<&Contender> = contenders.iter().collect();
    if round.is_multiple_of(2) {
        order.reverse();
    }
    order
}

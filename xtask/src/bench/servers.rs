//! Selects the servers that a benchmark compares.

use std::path::PathBuf;

use anyhow::Result;
use serde::Serialize;

use crate::{reference, repo};

/// The server under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    Quorate,
    Etcd,
    /// The echo server.
    Floor,
    /// The echo server that syncs a record for each put.
    Synced,
}

#[derive(clap::Args)]
pub struct Servers {
    /// Do not measure Quorate
    #[arg(long, conflicts_with = "skip_etcd")]
    skip_quorate: bool,
    /// Do not measure etcd
    #[arg(long)]
    skip_etcd: bool,
    /// Use this server binary instead of building Quorate's
    #[arg(long)]
    server: Option<PathBuf>,
    /// Use this etcd binary instead of 3.7.4
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// A flag for Quorate's server only, for example `--server-flag=--storage-engine=sled`
    #[arg(long = "server-flag")]
    server_flags: Vec<String>,
}

pub struct Server {
    pub subject: Subject,
    pub program: PathBuf,
    pub flags: Vec<String>,
}

impl Servers {
    /// Whether the caller must build Quorate's server with the release profile.
    pub fn needs_build(&self) -> bool {
        self.server.is_none() && !self.skip_quorate
    }

    pub fn selected(&self) -> Result<Vec<Server>> {
        let mut servers = Vec::new();
        if !self.skip_quorate {
            let built = || repo::target_dir().join("release/quorate-server");
            let program = self.server.clone().unwrap_or_else(built);
            let flags = self.server_flags.clone();
            servers.push(Server { subject: Subject::Quorate, program, flags });
        }
        if !self.skip_etcd {
            let program = match &self.etcd {
                Some(program) => program.clone(),
                None => reference::ensure(reference::Version::V3_7_4, false)?.join("etcd"),
            };
            servers.push(Server { subject: Subject::Etcd, program, flags: Vec::new() });
        }
        Ok(servers)
    }
}

/// Reverses the order in even rounds, so that neither server always runs first.
pub fn in_order(servers: &[Server], round: usize) -> Vec<&Server> {
    let mut order: Vec<&Server> = servers.iter().collect();
    if round.is_multiple_of(2) {
        order.reverse();
    }
    order
}

//! One server's turn in a round: starts its clusters, and records its samples.

use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;
use testbed::{Cluster, Pki, Plan};

use super::generator::{Action, Generator};
use super::metric::Metric;
use super::options::Options;
use super::phase::Phase;
use super::report::{Record, Report};
use super::sample::Sample;
use crate::bench::servers::Server;

/// 8 GiB, the largest quota that etcd recommends.
const QUOTA_FLAG: &str = "--quota-backend-bytes=8589934592";

pub struct Round<'a> {
    pub options: &'a Options,
    pub generator: &'a Path,
    pub server: &'a Server,
    pub number: usize,
    pub report: &'a mut Report,
}

/// A running cluster and its load generator. The fields are dropped in this order.
pub struct Deployment {
    pub generator: Generator,
    pub cluster: Cluster,
    _dir: TempDir,
}

impl Round<'_> {
    /// Starts three members with mutual TLS.
    pub fn deploy(&self) -> Result<Deployment> {
        let dir = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
        let pki = Pki::new(&dir.path().join("pki"))?;
        let extra = &[&[QUOTA_FLAG.to_owned()], &self.server.flags[..]].concat();
        let plan = Plan { program: &self.server.program, members: 3, dir: dir.path(), extra };
        let cluster = Cluster::start_tls(&plan, &pki)?;
        let (mut pids, mut data_dirs) = (Vec::new(), Vec::new());
        for member in &cluster.members {
            pids.push(member.process.pid()?.to_string());
            data_dirs.push(dir.path().join(&member.process.name).display().to_string());
        }
        let pids = pids.join(",");
        eprintln!("bench: {self}: PIDs {pids}, data in {}", dir.path().display());
        let generator = Generator::start(
            Command::new(self.generator)
                .arg(format!("--endpoints={}", cluster.client_urls().join(",")))
                .arg(format!("--pids={pids}"))
                .arg(format!("--data-dirs={}", data_dirs.join(",")))
                .arg(format!("--objects={}", self.options.objects))
                .arg(format!("--clients={}", self.options.clients))
                .args(pki.client("root")?.client_flags(&pki)),
        )?;
        Ok(Deployment { generator, cluster, _dir: dir })
    }

    /// Runs a phase and records its sample, if the phase is selected.
    pub fn measure(&mut self, phase: Phase, run: impl FnOnce() -> Result<Sample>) -> Result<()> {
        if !self.options.selects(phase) {
            return Ok(());
        }
        eprintln!("bench: {self}: starting {phase}");
        let sample = run().with_context(|| format!("phase {phase}"))?;
        let shown = Metric::of(phase).into_iter().map(|metric| metric.shown(&sample));
        eprintln!("bench: {self}: finished {phase}: {}", shown.collect::<Vec<_>>().join(", "));
        let (server, round) = (self.server.subject, self.number);
        self.report.add(Record { phase, server, round, sample });
        Ok(())
    }

    /// Like [`Round::measure`], for a phase that later ones depend on. It runs even if it is not selected.
    pub fn require(&mut self, phase: Phase, load: &mut Generator, action: &Action) -> Result<()> {
        if self.options.selects(phase) {
            return self.measure(phase, || load.perform(action));
        }
        eprintln!("bench: {self}: preparing the data ({phase})");
        load.perform(action).map(drop)
    }
}

impl fmt::Display for Round<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "round {}, {:?}", self.number, self.server.subject)
    }
}

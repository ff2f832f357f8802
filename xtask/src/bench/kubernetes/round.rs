//! One server's turn in a round: runs the selected phases, and records their samples.

use std::fmt::{self, Display};
use std::path::Path;

use anyhow::{Context, Result};

use super::action::Action;
use super::metric::Metric;
use super::options::Options;
use super::phase::Phase;
use super::report::{Record, Report};
use super::sample::Sample;
use crate::bench::generator::Generator;
use crate::bench::interruption::Interruption;
use crate::bench::servers::Server;

pub struct Round<'a> {
    pub options: &'a Options,
    /// The load generator's binary, which also emulates the slow disks.
    pub generator: &'a Path,
    pub server: &'a Server,
    pub number: usize,
    pub report: &'a mut Report,
    pub interruption: &'a Interruption,
}

impl Round<'_> {
    /// Reports progress on stderr. Fails after SIGINT or SIGTERM, so that the run stops before its next step.
    pub fn announce(&self, progress: impl Display) -> Result<()> {
        self.interruption.check()?;
        eprintln!("bench: {self}: {progress}");
        Ok(())
    }

    /// Runs a phase and records its sample, if the phase is selected.
    pub fn measure(
        &mut self,
        phase: Phase,
        run: impl FnOnce(&Self) -> Result<Sample>,
    ) -> Result<()> {
        if !self.options.selects(phase) {
            return Ok(());
        }
        self.announce(format_args!("starting {phase}"))?;
        let sample = run(self).with_context(|| format!("phase {phase}"))?;
        self.announce(format_args!("finished {phase}: {}", Metric::summary(phase, &sample)))?;
        let (server, round) = (self.server.subject, self.number);
        self.report.add(Record { phase, server, round, sample });
        Ok(())
    }

    /// Like [`Round::measure`], for a phase that later ones depend on. It runs even if it is not selected.
    pub fn require(&mut self, phase: Phase, load: &mut Generator, action: &Action) -> Result<()> {
        if self.options.selects(phase) {
            return self.measure(phase, |_| load.perform(action));
        }
        self.announce(format_args!("preparing the data ({phase})"))?;
        load.perform(action).map(drop)
    }
}

impl Display for Round<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "round {}, {:?}", self.number, self.server.subject)
    }
}

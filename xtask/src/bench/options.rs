//! The command line of `cargo xtask bench`.

use std::path::PathBuf;

use clap::{ValueEnum, value_parser};

use super::contenders::Contenders;
use super::phase::Phase;
use super::tasks;

/// The size of the standard workload. A larger one measures the same number of operations.
const STANDARD_OBJECTS: u32 = 40_000;

#[derive(clap::Args)]
pub struct Options {
    /// Report only these phases
    #[arg(long, value_delimiter = ',')]
    only: Vec<Phase>,
    /// Also run the replace, rolling restart, slow disk, outage, API server, backup and restore phases, the cases in which the server may be slower, churn with any number of objects, and the tasks
    #[arg(long, conflicts_with = "only")]
    all: bool,
    /// Number of objects of 2 to 10 kB. Above the default, churn is skipped unless it is requested
    #[arg(long, default_value_t = STANDARD_OBJECTS, value_parser = value_parser!(u32).range(1..))]
    pub objects: u32,
    /// Number of updates at saturation. Churn sends twice as many
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u32).range(10..))]
    pub updates: u32,
    /// Concurrent requests at saturation
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..))]
    pub clients: u32,
    /// Updates per second in the steady phase
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..))]
    pub rate: u32,
    /// Puts per second while members are replaced or restarted
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(1..))]
    pub maintenance_rate: u32,
    /// Duration of the steady phase. The idle phase takes half as long, and each rate on the slow disk a third
    #[arg(long, default_value_t = 12, value_parser = value_parser!(u32).range(1..))]
    pub seconds: u32,
    /// Milliseconds between probes during the compaction. Shorter intervals time a stall more precisely, and add CPU time
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..))]
    pub probe_interval: u32,
    /// Throughput of each member's slow disk, in MB/s
    #[arg(long, default_value_t = 125, value_parser = value_parser!(u32).range(1..))]
    pub disk_throughput: u32,
    /// The highest p99, in milliseconds, at which a rate on the slow disk counts as sustained
    #[arg(long, default_value_t = 100)]
    pub p99_limit: u32,
    /// MiB of large values to back up and restore
    #[arg(long, default_value_t = 1_024, value_parser = value_parser!(u32).range(1..))]
    pub backup_mib: u32,
    /// Number of small keys to back up and restore
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    pub backup_keys: u32,
    /// Number of puts in an hour of deltas
    #[arg(long, default_value_t = 72_000, value_parser = value_parser!(u32).range(1..))]
    pub delta_puts: u32,
    /// Number of rounds. Results are medians over the rounds
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Print the medians and every sample as JSON instead of a table
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub tasks: tasks::Options,
    #[command(flatten)]
    pub contenders: Contenders,
    /// Use this load generator instead of building xtask/load
    #[arg(long)]
    pub generator: Option<PathBuf>,
}

impl Options {
    pub fn selects(&self, phase: Phase) -> bool {
        if !self.only.is_empty() || (self.tasks.is_requested() && !self.all) {
            return self.only.contains(&phase);
        }
        match phase {
            Phase::SlowDisk | Phase::ApiCreate | Phase::ApiList => self.all,
            Phase::Replace | Phase::RollingRestart | Phase::Outages => self.all,
            Phase::Churn => self.all || self.objects <= STANDARD_OBJECTS,
            _ if phase.is_server_case() => self.all,
            _ => self.all || !phase.compares_tools(),
        }
    }

    pub fn selects_tasks(&self) -> bool {
        self.all || self.tasks.is_requested()
    }

    pub fn phases(&self) -> impl Iterator<Item = Phase> {
        Phase::value_variants().iter().copied().filter(|&phase| self.selects(phase))
    }

    pub fn selects_any(&self, phases: &[Phase]) -> bool {
        phases.iter().any(|&phase| self.selects(phase))
    }

    /// `objects`, capped at the standard workload. Operation counts derive from it.
    pub fn measured_objects(&self) -> u32 {
        self.objects.min(STANDARD_OBJECTS)
    }
}

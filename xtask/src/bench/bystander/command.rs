//! Runs every neighbour at every distance against each server, and prints the report.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{ValueEnum, value_parser};

use super::neighbour::Neighbour;
use super::report::Report;
use super::run::Run;
use super::sample::Case;
use crate::bench::generator;
use crate::bench::interruption::Interruption;
use crate::bench::servers::{Servers, in_order};
use crate::repo;

#[derive(clap::Args)]
pub struct Options {
    /// Run only these neighbours
    #[arg(long, value_delimiter = ',')]
    only: Vec<Neighbour>,
    /// Round-trip times between the members, in milliseconds
    #[arg(long, value_delimiter = ',', default_value = "0,20")]
    round_trips: Vec<u32>,
    /// Size of each neighbour's work, in percent
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    size: u32,
    /// How long the bystander runs, unless the neighbour takes longer
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// Number of rounds. Results are medians over the rounds
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// Print the comparisons and every sample as JSON instead of tables
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    servers: Servers,
    /// Use this load generator instead of building xtask/load
    #[arg(long)]
    generator: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    if options.servers.needs_build() {
        repo::build_binaries(&["quorate-server"], true)?;
    }
    let servers = options.servers.selected()?;
    let generator = &generator::program(options.generator.as_deref())?;
    let interruption = Interruption::catch()?;
    let (percent, seconds) = (options.size, options.seconds);
    let mut report = Report::default();
    for round in 1..=options.rounds {
        for case in cases(options) {
            for server in in_order(&servers, round) {
                interruption.check()?;
                let name = format!("round {round}, {:?}, {case}", server.subject);
                let run = Run { case, server, generator, percent, seconds };
                let sample = run.measure().with_context(|| name.clone())?;
                eprintln!("bench: {name}: {sample}");
                report.add(sample);
            }
        }
    }
    if options.json {
        println!("{}", report.json()?);
    } else {
        print!("{}", report.text());
    }
    Ok(())
}

fn cases(options: &Options) -> impl Iterator<Item = Case> {
    let neighbours = match options.only.is_empty() {
        true => Neighbour::value_variants(),
        false => &options.only,
    };
    options.round_trips.iter().flat_map(|&round_trip_ms| {
        neighbours.iter().map(move |&neighbour| Case { round_trip_ms, neighbour })
    })
}

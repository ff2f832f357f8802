//! Builds the programs, benchmarks each server in turn, and prints the report.

use anyhow::{Context, Result};

use super::options::Options;
use super::report::Report;
use super::round::Round;
use super::{api_server, maintenance, objects, scattered, slow_disk};
use crate::bench::generator;
use crate::bench::interruption::Interruption;
use crate::bench::servers::in_order;
use crate::repo;

pub fn run(options: &Options) -> Result<()> {
    if options.servers.needs_build() {
        repo::build_binaries(&["quorate-server"], true)?;
    }
    let servers = options.servers.selected()?;
    let generator = &generator::program(options.generator.as_deref())?;
    let interruption = &Interruption::catch()?;
    let mut report = Report::default();
    for number in 1..=options.rounds {
        for server in in_order(&servers, number) {
            let report = &mut report;
            let mut round = Round { options, generator, server, number, report, interruption };
            for workload in
                [objects::run, maintenance::run, scattered::run, slow_disk::run, api_server::run]
            {
                workload(&mut round).with_context(|| round.to_string())?;
            }
        }
    }
    if options.json {
        println!("{}", report.json()?);
    } else {
        print!("{}", report.table());
    }
    Ok(())
}

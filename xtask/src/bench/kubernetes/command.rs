//! Builds the programs, benchmarks each server in turn, and prints the report.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use signal_hook::consts::{SIGINT, SIGTERM};
use testbed::Client;

use super::options::Options;
use super::report::Report;
use super::round::Round;
use super::{api_server, maintenance, objects, scattered, slow_disk};
use crate::bench::servers::in_order;
use crate::{clients, repo};

pub fn run(options: &Options) -> Result<()> {
    if options.servers.needs_build() {
        repo::build_binaries(&["quorate-server"], true)?;
    }
    let (servers, generator) = (options.servers.selected()?, &generator(options)?);
    // A signal becomes an error, so that the destructors stop the members and delete their data.
    let is_interrupted = &Arc::default();
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(is_interrupted))?;
    }
    let mut report = Report::default();
    for number in 1..=options.rounds {
        for server in in_order(&servers, number) {
            let report = &mut report;
            let mut round = Round { options, generator, server, number, report, is_interrupted };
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

fn generator(options: &Options) -> Result<PathBuf> {
    if let Some(program) = &options.generator {
        return Ok(program.clone());
    }
    clients::ensure(Client::Load, false)?;
    Ok(Client::Load.dir()?.join("client"))
}

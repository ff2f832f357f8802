//! Builds the programs, benchmarks each server in turn, and prints the report.

use std::path::PathBuf;

use anyhow::{Context, Result};
use testbed::Client;

use super::objects;
use super::options::Options;
use super::report::Report;
use super::round::Round;
use crate::bench::servers::in_order;
use crate::{clients, repo};

pub fn run(options: &Options) -> Result<()> {
    if options.servers.needs_build() {
        repo::build_binaries(&["quorate-server"], true)?;
    }
    let (servers, generator) = (options.servers.selected()?, &generator(options)?);
    let mut report = Report::default();
    for number in 1..=options.rounds {
        for server in in_order(&servers, number) {
            let mut round = Round { options, generator, server, number, report: &mut report };
            objects::run(&mut round).with_context(|| round.to_string())?;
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

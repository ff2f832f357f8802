//! Builds the programs, benchmarks each contender in turn, and prints the report.

use anyhow::{Context, Result};

use super::contenders::in_order;
use super::interruption::Interruption;
use super::options::Options;
use super::phase::Phase;
use super::report::Report;
use super::round::Round;
use super::{api_server, backups, generator, maintenance, objects, outages, scattered, slow_disk};

pub fn run(options: &Options) -> Result<()> {
    let contenders = &options.contenders;
    // Everything is built first, so that a missing program does not end a long run halfway.
    let needs_servers = options.phases().any(|phase| !phase.compares_tools());
    let servers = if needs_servers { contenders.servers()? } else { Vec::new() };
    let needs_tools = options.phases().any(Phase::compares_tools);
    let tools = needs_tools.then(|| contenders.backup_tools()).transpose()?;
    let generator = &generator::program(options.generator.as_deref())?;
    let interruption = &Interruption::catch()?;
    let mut report = Report::default();
    for number in 1..=options.rounds {
        for contender in in_order(&servers, number) {
            let report = &mut report;
            let mut round = Round { options, generator, contender, number, report, interruption };
            for workload in [
                objects::run,
                maintenance::run,
                scattered::run,
                slow_disk::run,
                outages::run,
                api_server::run,
            ] {
                workload(&mut round).with_context(|| round.to_string())?;
            }
        }
    }
    if let Some(tools) = tools {
        let (contender, report) = (&contenders.etcd()?, &mut report);
        let mut setup = Round { options, generator, contender, number: 1, report, interruption };
        backups::run(&mut setup, &tools)?;
    }
    if options.json {
        println!("{}", report.json()?);
    } else {
        print!("{}", report.table());
    }
    Ok(())
}

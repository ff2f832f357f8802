//! Builds the programs, benchmarks each contender in turn, and prints the report.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::contenders::{Contender, Programs, in_order};
use super::interruption::Interruption;
use super::options::Options;
use super::phase::Phase;
use super::report::Report;
use super::round::Round;
use super::{
    api_server, backups, generator, maintenance, objects, outages, scattered, server_cases,
    slow_disk, tasks,
};
use crate::stores;

pub fn run(options: &Options) -> Result<()> {
    let contenders = &options.contenders;
    // Everything is built first, so that a missing program does not end a long run halfway.
    let needs_servers = options.phases().any(|phase| !phase.compares_tools());
    let servers = if needs_servers { contenders.servers()? } else { Vec::new() };
    let needs_tools = options.selects_tasks() || options.phases().any(Phase::compares_tools);
    let tools =
        needs_tools.then(|| stores::ensure().and_then(|()| contenders.tools())).transpose()?;
    let has_phases = options.phases().next().is_some();
    let generator =
        has_phases.then(|| generator::program(options.generator.as_deref())).transpose()?;
    let interruption = &Interruption::catch()?;

    let phases = match &generator {
        Some(generator) => run_phases(options, generator, &servers, tools.as_ref(), interruption)?,
        None => Report::default(),
    };
    let tasks = match tools.filter(|_| options.selects_tasks()) {
        Some(tools) => {
            let etcd = contenders.etcd()?.program;
            tasks::run(&options.tasks, options.rounds, &tools, &etcd, interruption)?
        }
        None => tasks::Report::default(),
    };
    if options.json {
        let mut json: serde_json::Value = serde_json::from_str(&phases.json()?)?;
        json["tasks"] = serde_json::to_value(&tasks)?;
        println!("{json:#}");
    } else {
        print!("{}{}", if has_phases { phases.table() } else { String::new() }, tasks.table());
    }
    ensure!(!tasks.has_failures(), "some tasks failed");
    Ok(())
}

fn run_phases(
    options: &Options,
    generator: &Path,
    servers: &[Contender],
    tools: Option<&Programs>,
    interruption: &Interruption,
) -> Result<Report> {
    let mut report = Report::default();
    for number in 1..=options.rounds {
        for contender in in_order(servers, number) {
            let report = &mut report;
            let mut round = Round { options, generator, contender, number, report, interruption };
            for workload in [
                objects::run,
                maintenance::run,
                scattered::run,
                slow_disk::run,
                outages::run,
                api_server::run,
                server_cases::run,
            ] {
                workload(&mut round).with_context(|| round.to_string())?;
            }
        }
    }
    if let Some(tools) = tools.filter(|_| options.phases().any(Phase::compares_tools)) {
        let contender = &options.contenders.etcd()?;
        let report = &mut report;
        let mut setup = Round { options, generator, contender, number: 1, report, interruption };
        backups::run(&mut setup, tools)?;
    }
    Ok(report)
}

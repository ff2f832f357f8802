//! Runs both sides of each selected task in alternating rounds. A side that fails is reported, and the run continues.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::catalogue::{Side, Task};
use super::data::Data;
use super::options::Options;
use super::report::{Measurement, Outcome, Report, summary};
use super::scene::{Bench, Scene};
use crate::bench::contenders::Programs;
use crate::bench::interruption::Interruption;

pub fn run(
    options: &Options,
    rounds: usize,
    programs: &Programs,
    etcd: &Path,
    interruption: &Interruption,
) -> Result<Report> {
    let data = &Data::new(options.seed);
    let limit = Duration::from_secs(options.task_timeout);
    let mut report = Report::default();
    for &size in &options.size {
        let bench = Bench { programs, etcd, data, size, limit, dir: tempfile::tempdir()? };
        let mut scene = None;
        for task in options.selected() {
            let mut sides = [Side::Peer, Side::Quorate].map(|side| (side, Outcome::default()));
            for round in 0..rounds {
                for turn in round..round + 2 {
                    let (side, outcome) = &mut sides[turn % 2];
                    if outcome.error.is_some() {
                        continue;
                    }
                    let result = attempt(&bench, &mut scene, task, *side);
                    interruption.check()?;
                    let text = result.as_ref().map_or_else(|e| format!("FAILED: {e:#}"), summary);
                    eprintln!("bench: {}, {size}, round {}, {side}: {text}", task.name, round + 1);
                    outcome.add(result);
                }
            }
            let [(_, peer), (_, quorate)] = sides;
            report.add(task, size, quorate, peer);
        }
    }
    Ok(report)
}

/// Leaves the scene in `kept` if the next task can use it. After a failure, the members may still be overloaded.
fn attempt<'a>(
    bench: &'a Bench<'a>,
    kept: &mut Option<Scene<'a>>,
    task: &Task,
    side: Side,
) -> Result<Measurement> {
    let scene = match kept.take().filter(|scene| scene.setup == task.setup) {
        Some(scene) => scene,
        None => task.setup.prepare(bench).context("cannot prepare the data")?,
    };
    let measurement = (task.run)(&scene, side)?;
    if !scene.is_spent.get() {
        *kept = Some(scene);
    }
    Ok(measurement)
}

//! The main workload: one cluster goes through the life cycle of Kubernetes objects.

use std::time::Instant;

use anyhow::Result;

use super::generator::Action;
use super::options::STANDARD_OBJECTS;
use super::phase::Phase;
use super::round::{Deployment, Round};
use super::sample::Sample;

/// The phases that need the objects to be partly overwritten.
const AFTER_UPDATES: [Phase; 6] =
    [Phase::Update, Phase::List, Phase::KeysOnly, Phase::Compact, Phase::Churn, Phase::Restart];
const CHURN_ROUNDS: u32 = 4;
/// Repetitions at the standard size.
const LISTS: u32 = 3;
const KEY_LISTS: u32 = 15;

pub fn run(round: &mut Round<'_>) -> Result<()> {
    let options = round.options;
    let (objects, updates, seconds) = (options.objects, options.updates, options.seconds.into());
    let mut deployment = round.deploy()?;
    let load = &mut deployment.generator;
    load.perform(&Action::Watch)?;

    // Only the last creates are measured, so that the result is the cost at this size.
    let measured = objects.min(STANDARD_OBJECTS);
    if objects > measured {
        eprintln!("bench: {round}: creating the first {} objects", objects - measured);
        load.perform(&Action::Create { count: objects - measured })?;
    }
    round.require(Phase::Create, load, &Action::Create { count: measured })?;
    if AFTER_UPDATES.iter().any(|&phase| options.selects(phase)) {
        round.require(Phase::Update, load, &Action::Update { count: updates })?;
    }
    let repetitions = |standard: u32| (standard * measured).div_ceil(objects);
    for (phase, action) in [
        (Phase::Steady, Action::Steady { rate: options.rate, seconds }),
        (Phase::List, Action::List { count: repetitions(LISTS) }),
        (Phase::KeysOnly, Action::ListKeys { count: repetitions(KEY_LISTS) }),
        (Phase::Compact, Action::Compact { probe_interval_ms: options.probe_interval }),
        (Phase::Churn, Action::Churn { rounds: CHURN_ROUNDS, count: 2 * updates / CHURN_ROUNDS }),
        (Phase::Idle, Action::Idle { seconds: seconds / 2.0 }),
    ] {
        round.measure(phase, || load.perform(&action))?;
    }
    round.measure(Phase::Restart, || restart(&mut deployment, updates / 4))
}

/// Kills a follower right after a burst of updates, and times its return.
fn restart(deployment: &mut Deployment, updates: u32) -> Result<Sample> {
    let member = deployment.generator.perform(&Action::PrepareCrash { count: updates })?.follower;
    let process = &mut deployment.cluster.members[member].process;
    process.kill()?;
    let start = Instant::now();
    process.start()?;
    deployment.generator.perform(&Action::AwaitRead { member })?;
    let (seconds, usage) = (start.elapsed().as_secs_f64(), process.usage()?);
    Ok(Sample {
        operations: 1.0,
        seconds,
        cpu_seconds: usage.cpu.as_secs_f64(),
        peak_rss_bytes: usage.peak_rss_bytes as f64,
        ..Sample::default()
    })
}

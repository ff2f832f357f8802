//! The main workload: one cluster goes through the life cycle of Kubernetes objects.

use std::fs;
use std::time::Instant;

use anyhow::Result;

use super::action::Action;
use super::deployment::{Deployment, Layout};
use super::phase::Phase;
use super::round::Round;
use super::sample::Sample;
use crate::reference;

/// The phases that need only the objects.
const AFTER_CREATES: &[Phase] = &[Phase::Create, Phase::Steady, Phase::Idle];
/// The phases that need the objects to be partly overwritten.
const AFTER_UPDATES: &[Phase] = &[
    Phase::Update,
    Phase::List,
    Phase::KeysOnly,
    Phase::Snapshot,
    Phase::Compact,
    Phase::Churn,
    Phase::Restart,
];
const CHURN_ROUNDS: u32 = 4;
/// Repetitions of each list. Beyond the standard number of objects, there are proportionally fewer.
const LISTS: u32 = 3;
const KEY_LISTS: u32 = 15;

pub fn run(round: &mut Round<'_>) -> Result<()> {
    let options = round.options;
    if !options.selects_any(&[AFTER_CREATES, AFTER_UPDATES].concat()) {
        return Ok(());
    }
    let (objects, updates, seconds) = (options.objects, options.updates, options.seconds.into());
    let mut deployment = Deployment::start(round, Layout::Production)?;
    let load = &mut deployment.generator;
    load.perform(&Action::Watch)?;

    // Only the last creates are measured, so that the result is the cost at this size.
    let measured = options.measured_objects();
    if objects > measured {
        round.announce(format_args!("creating the first {} objects", objects - measured))?;
        load.perform(&Action::Create { count: objects - measured })?;
    }
    round.require(Phase::Create, || load.perform(&Action::Create { count: measured }))?;
    if options.selects_any(AFTER_UPDATES) {
        round.require(Phase::Update, || load.perform(&Action::Update { count: updates }))?;
    }
    let repetitions = |base: u32| (base * measured).div_ceil(objects);
    for (phase, action) in [
        (Phase::Steady, Action::Steady { rate: options.rate, seconds }),
        (Phase::List, Action::List { count: repetitions(LISTS) }),
        (Phase::KeysOnly, Action::ListKeys { count: repetitions(KEY_LISTS) }),
    ] {
        round.measure(phase, |_| deployment.generator.perform(&action))?;
    }
    round.measure(Phase::Snapshot, |_| snapshot(&mut deployment))?;
    for (phase, action) in [
        (Phase::Compact, Action::Compact { probe_interval_ms: options.probe_interval }),
        (Phase::Churn, Action::Churn { rounds: CHURN_ROUNDS, count: 2 * updates / CHURN_ROUNDS }),
        (Phase::Idle, Action::Idle { seconds: seconds / 2.0 }),
    ] {
        round.measure(phase, |_| deployment.generator.perform(&action))?;
    }
    round.measure(Phase::Restart, |_| restart(&mut deployment, updates / 4))
}

/// Saves a snapshot of the first member with etcd's etcdctl.
pub fn snapshot(deployment: &mut Deployment) -> Result<Sample> {
    let etcdctl = reference::ensure(reference::Version::V3_7_4, false)?.join("etcdctl");
    let file = deployment.dir.path().join("snapshot.db");
    let mut command = vec![etcdctl.display().to_string()];
    command.push(format!("--endpoints={}", deployment.cluster.members[0].client_url));
    command.extend_from_slice(&deployment.tls_flags);
    command.extend(["snapshot".to_owned(), "save".to_owned(), file.display().to_string()]);
    let sample = deployment.generator.perform(&Action::Run { command })?;
    fs::remove_file(file)?;
    Ok(sample)
}

/// Kills a follower right after a burst of updates, and times its return.
fn restart(deployment: &mut Deployment, updates: u32) -> Result<Sample> {
    let member = deployment.generator.perform(&Action::PrepareCrash { count: updates })?.member;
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

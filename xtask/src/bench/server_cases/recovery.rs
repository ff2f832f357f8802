//! Saves a snapshot of one member under writes, and then recovers the member from its data directory.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testbed::Process;

use crate::bench::action::Action;
use crate::bench::deployment::{Deployment, Layout};
use crate::bench::objects;
use crate::bench::phase::Phase;
use crate::bench::round::Round;
use crate::bench::sample::Sample;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub fn run(round: &mut Round<'_>) -> Result<()> {
    let options = round.options;
    if !options.selects_any(&[Phase::SnapshotUnderWrites, Phase::ManualRecovery]) {
        return Ok(());
    }
    let deployment = &mut Deployment::start(round, Layout::Single)?;
    round.announce(format_args!("creating {} objects", options.objects))?;
    deployment.generator.perform(&Action::Create { count: options.objects })?;
    round.measure(Phase::SnapshotUnderWrites, |_| {
        deployment.generator.perform(&Action::StartPuts { member: 0, rate: options.rate })?;
        let snapshot = objects::snapshot(deployment)?;
        let slowest_put_ms = deployment.generator.perform(&Action::StopPuts)?.slowest_put_ms;
        Ok(Sample { slowest_put_ms, ..snapshot })
    })?;
    round.measure(Phase::ManualRecovery, |_| {
        recover(deployment, &options.contenders.tools()?.quorate)
    })
}

/// The start hook only creates a file. The server is then started from here, so that it ends with the benchmark.
fn recover(deployment: &mut Deployment, agent: &Path) -> Result<Sample> {
    let dir = deployment.dir.path();
    let member = &mut deployment.cluster.members[0];
    let data_dir_flag = format!("--data-dir={}", dir.join("recovered").display());
    let marker = dir.join("restored");
    let mut arguments = ["recover", "--yes", "--no-store"].map(str::to_owned).to_vec();
    arguments.extend([
        format!("--from-data-dir={}", member.data_dir.display()),
        data_dir_flag.clone(),
        format!("--work-dir={}", dir.join("work").display()),
        r#"--start-hook=touch "$MARKER""#.to_owned(),
    ]);
    let mut recovery = Process::new("recover", dir, agent, &arguments)
        .with_variable("MARKER", &marker.to_string_lossy());
    member.process.kill()?;
    member.process.add_argument(&data_dir_flag);

    let start = Instant::now();
    recovery.start()?;
    while !marker.exists() {
        ensure!(recovery.is_running(), "the recovery failed\n{}", recovery.log_end());
        thread::sleep(POLL_INTERVAL);
    }
    let restored = start.elapsed();
    member.process.start()?;
    deployment.generator.perform(&Action::AwaitWrite { member: 0 })?;
    let written = start.elapsed();
    ensure!(recovery.wait()?.success(), "the recovery failed\n{}", recovery.log_end());
    Ok(Sample {
        operations: 1.0,
        seconds: written.as_secs_f64(),
        startup_seconds: Some(written.saturating_sub(restored).as_secs_f64()),
        peak_rss_bytes: member.process.usage()?.peak_rss_bytes as f64,
        ..Sample::default()
    })
}

//! Measures what a command costs: its time, CPU time, reads and memory.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::Process;

use super::sample::Sample;

#[derive(Clone, Copy, Default)]
pub struct Cost {
    pub elapsed: Duration,
    /// Without the command's children. `None` if it was not seen.
    pub peak_rss_bytes: Option<u64>,
}

/// Starts the process, and blocks until it has succeeded or `is_done`.
pub fn run_until(
    process: &mut Process,
    limit: Duration,
    is_done: impl Fn(&Process) -> Result<bool>,
) -> Result<Cost> {
    let start = Instant::now();
    let mut peak_rss_bytes = None;
    process.start()?;
    while process.is_running() {
        peak_rss_bytes = process.usage().ok().map(|usage| usage.peak_rss_bytes).or(peak_rss_bytes);
        if is_done(process)? {
            return Ok(Cost { elapsed: start.elapsed(), peak_rss_bytes });
        }
        ensure!(start.elapsed() < limit, "timed out after {limit:?}\n{}", process.log_end());
        std::thread::sleep(Duration::from_millis(2) + start.elapsed() / 200);
    }
    let elapsed = start.elapsed();
    let status = process.wait()?;
    ensure!(status.success(), "the command failed ({status})\n{}", process.log_end());
    Ok(Cost { elapsed, peak_rss_bytes })
}

/// Adds the CPU time and the reads to the cost of a command. No other child of this process may be reaped meanwhile.
pub fn sample_of(run: impl FnOnce() -> Result<Cost>) -> Result<Sample> {
    let before = reaped_children()?;
    let cost = run()?;
    let after = reaped_children()?;
    Ok(Sample {
        operations: 1.0,
        seconds: cost.elapsed.as_secs_f64(),
        command_cpu_seconds: Some(after.0 - before.0),
        command_read_bytes: Some(after.1 - before.1),
        command_rss_bytes: cost.peak_rss_bytes.map(|bytes| bytes as f64),
        ..Sample::default()
    })
}

/// The CPU seconds and the bytes read of all children that have exited. The bytes include this process's few.
fn reaped_children() -> Result<(f64, f64)> {
    let (stat, io) = (fs::read_to_string("/proc/self/stat")?, fs::read_to_string("/proc/self/io")?);
    // `cutime` and `cstime` are the 14th and 15th fields after the name.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks = fields.skip(13).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    let read = io.lines().find_map(|line| line.strip_prefix("rchar: ")).context("no rchar")?;
    Ok((ticks / rustix::param::clock_ticks_per_second() as f64, read.parse()?))
}

//! The tasks that read every key: opening a folder, a search, an export and `du`.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::Value;

use super::catalogue::Side;
use super::client::Load;
use super::report::{Figure, Measurement};
use super::scene::Scene;
use super::terminal::Terminal;
use crate::bench::command_cost::Cost;

/// A prefix must follow.
pub const GET: &str = "etcdctl $CLUSTER --command-timeout 1h get --prefix";
/// Without a scan, the other client's latency is measured for about as long as with one, so that both include etcd's
/// periodic work.
const BASELINE_PER_KEY: Duration = Duration::from_micros(60);
/// The folder `/app/` has this row near the end of its first screen.
const LATE_ROW: &str = "tenant-30";

pub fn open_folder(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    if side == Side::Peer {
        return list_keys(scene);
    }
    let mut dashboard = Terminal::dashboard(&scene.shell)?;
    time_line(scene, Load::Idle, &mut dashboard, ":keys /app/", LATE_ROW)
}

pub fn search(scene: &Scene<'_>, side: Side, load: Load) -> Result<Measurement> {
    if side == Side::Peer {
        return peer(scene, load, list_keys);
    }
    let mut dashboard = Terminal::dashboard(&scene.shell)?;
    dashboard.enter(":keys /app/", &[LATE_ROW])?;
    let (key, _) = scene.bench.data.pair(scene.keys, scene.n_keys - 1);
    let name = &key[key.rfind('/').context("the key has no folder")?..];
    let measurement = time_line(scene, load, &mut dashboard, name, "found among")?;
    dashboard
        .wait_for(&[&format!(" 1 found among {} keys", scene.n_keys), &key["/app/".len()..]])?;
    Ok(measurement)
}

pub fn export(scene: &Scene<'_>, side: Side, load: Load) -> Result<Measurement> {
    if side == Side::Peer {
        return peer(scene, load, get);
    }
    let mut dashboard = Terminal::dashboard(&scene.shell)?;
    let measurement = time_line(scene, load, &mut dashboard, ":export /app/ --file out", "saved ")?;
    check_output(scene, r#""value":"#)?;
    Ok(measurement)
}

pub fn du(scene: &Scene<'_>, side: Side, load: Load) -> Result<Measurement> {
    if side == Side::Peer {
        return peer(scene, load, get);
    }
    let measurement = scene.time(load, "quorate ctl $CLUSTER du /app/ -w json >out")?;
    let usage: Value = serde_json::from_slice(&fs::read(scene.shell.path("out"))?)?;
    scene.check_count(usage["root"]["keys"].as_u64().unwrap_or_default())?;
    fs::remove_file(scene.shell.path("out"))?;
    Ok(measurement)
}

/// Counts a text that the file `out` has once for each key, and removes the file.
pub fn check_output(scene: &Scene<'_>, text: &str) -> Result<()> {
    scene.check_count(scene.shell.occurrences(text, "out")?)?;
    Ok(fs::remove_file(scene.shell.path("out"))?)
}

fn time_line(
    scene: &Scene<'_>,
    load: Load,
    dashboard: &mut Terminal<'_>,
    line: &str,
    result: &str,
) -> Result<Measurement> {
    scene.measure(load, || {
        let start = Instant::now();
        dashboard.enter(line, &[result])?;
        Ok(dashboard.cost(start))
    })
}

/// On a busy cluster, a scan is compared with the other client's latency without one.
fn peer(
    scene: &Scene<'_>,
    load: Load,
    scan: fn(&Scene<'_>) -> Result<Measurement>,
) -> Result<Measurement> {
    if load == Load::Idle {
        return scan(scene);
    }
    let mut measurement = scene.measure(load, || {
        std::thread::sleep(BASELINE_PER_KEY * u32::try_from(scene.n_keys)?);
        Ok(Cost::default())
    })?;
    measurement.retain(|figure, _| *figure == Figure::P99Ms);
    Ok(measurement)
}

fn list_keys(scene: &Scene<'_>) -> Result<Measurement> {
    let measurement = scene.time(Load::Idle, &format!("{GET} /app/ --keys-only >out"))?;
    check_output(scene, "/item-")?;
    Ok(measurement)
}

fn get(scene: &Scene<'_>) -> Result<Measurement> {
    let measurement = scene.time(Load::Idle, &format!("{GET} /app/ -w json >out"))?;
    check_output(scene, r#""value":"#)?;
    Ok(measurement)
}

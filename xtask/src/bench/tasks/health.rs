//! `doctor` on a healthy cluster, and commands beside a member that is frozen with SIGSTOP.

use anyhow::{Result, ensure};
use rustix::process::Signal;

use super::backups::{AGENT, check_backup};
use super::catalogue::Side;
use super::client::{Load, PROBE_KEY};
use super::report::Measurement;
use super::scene::Scene;
use super::undo::deletion;
use crate::bench::command_cost::Cost;

/// A command may pick its first endpoint at random. So many calls begin with the frozen one in 97% of the rounds.
const CALLS: usize = 9;
/// A backup asks every member.
const BACKUP_CALLS: usize = 3;

pub fn doctor(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    let (command, verdict) = match side {
        Side::Quorate => ("quorate doctor $CLUSTER", "HEALTHY  3 of 3"),
        Side::Peer => ("etcdctl $CLUSTER endpoint health", "is healthy"),
    };
    let measurement = scene.time(Load::Idle, command)?;
    check_printed(scene, verdict)?;
    Ok(measurement)
}

pub fn get(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    let command = format!("quorate ctl $CLUSTER get {PROBE_KEY}");
    slowest(scene, side, CALLS, &command, || check_printed(scene, PROBE_KEY))
}

pub fn du(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    let total = format!(r#""keys":{},"#, scene.client.count("/")?);
    slowest(scene, side, CALLS, "quorate ctl $CLUSTER du -w json", || check_printed(scene, &total))
}

pub fn history(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    let command = format!("quorate history {} --live $CLUSTER", scene.keys.prefix());
    slowest(scene, side, CALLS, &command, || check_printed(scene, &deletion(scene)))
}

pub fn backup(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    slowest(scene, side, BACKUP_CALLS, AGENT.backup, || {
        check_backup(scene)?;
        scene.store.clear()
    })
}

/// The slowest of several calls, with each member listed first in turn. The members' figures cover all calls.
fn slowest(
    scene: &Scene<'_>,
    side: Side,
    calls: usize,
    command: &str,
    check: impl Fn() -> Result<()>,
) -> Result<Measurement> {
    let follower = &scene.cluster.members[1].process;
    if side == Side::Quorate {
        follower.signal(Signal::STOP)?;
    }
    let measurement = scene.measure(Load::Idle, || {
        let mut urls = scene.cluster.client_urls();
        let mut slowest = Cost::default();
        for _ in 0..calls {
            urls.rotate_left(1);
            let endpoints = format!("--endpoints {}", urls.join(","));
            let cost = scene.shell.run(&command.replace("$CLUSTER", &endpoints))?;
            check()?;
            slowest = std::cmp::max_by_key(slowest, cost, |cost| cost.elapsed);
        }
        Ok(slowest)
    });
    follower.signal(Signal::CONT)?;
    measurement
}

fn check_printed(scene: &Scene<'_>, text: &str) -> Result<()> {
    let printed = scene.shell.printed()?;
    ensure!(printed.contains(text), "the output lacks {text:?}\n{printed}");
    Ok(())
}

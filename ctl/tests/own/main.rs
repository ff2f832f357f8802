//! Tests of what `quorate ctl` adds to etcdctl and etcdutl: offline commands, guarded changes,
//! structured output and `--watch`. The differential suite covers the shared features.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod audit;
mod disk;
mod divergence;
mod doctor;
mod down;
mod du;
mod guarded;
mod input;
mod leases;
mod output;
mod pages;
mod passwords;
mod private_files;
mod salvage;
mod stopped;
mod termination;
mod upgrade;
mod v2;

use std::path::Path;
use std::process::{Command, Output};
use testbed::wait::{Polling, block_until, require};
use testbed::{Cluster, programs};

/// A Quorate cluster in `dir`.
fn start(dir: &Path, members: usize) -> Cluster {
    Cluster::launch(programs::server(), dir, members, &[])
}

/// Three members that keep their leader even if a loaded host stalls it for longer than the default election timeout.
fn start_with_stable_leader(program: &Path, dir: &Path) -> Cluster {
    Cluster::launch(program, dir, 3, &["--election-timeout=3000"])
}

/// `quorate`, without the caller's variables.
fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(programs::quorate());
    command.env_clear().env("PATH", programs::path()).args(arguments);
    command
}

fn quorate(arguments: &[&str]) -> Output {
    command(arguments).output().unwrap()
}

fn ctl(arguments: &[&str]) -> Output {
    quorate(&[&["ctl"], arguments].concat())
}

/// Runs `quorate ctl`, asserts success and returns stdout.
fn ctl_ok(arguments: &[&str]) -> String {
    let output = ctl(arguments);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until each member serves a linearizable read, so it has a leader and has applied all earlier writes.
fn wait_until_caught_up(urls: &[String]) {
    for url in urls {
        block_until(&format!("{url} to catch up"), Polling::secs(60).every_ms(100), || {
            let output = ctl(&["--endpoints", url, "get", "any"]);
            require(output.status.success(), format!("{output:?}"))
        });
    }
}

/// Like [`ctl_ok`], with the output parsed as JSON.
fn json(arguments: &[&str]) -> serde_json::Value {
    let mut all = vec!["--output", "json"];
    all.extend_from_slice(arguments);
    let text = ctl_ok(&all);
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"))
}

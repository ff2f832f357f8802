//! Runs tests in a private network namespace. A client that outlives its servers, or a program that probes for cloud metadata,
//! then cannot reach anything.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use crate::repo;

/// `unshare` arguments that create a network namespace, bring up its loopback and exec the command.
const NETWORK: &[&str] = &["--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"];
/// Also creates a PID namespace, so that all child processes exit with the test. The shell stays as PID 1 to reap them, and
/// finally prints their user and system CPU time.
const NETWORK_AND_PROCESSES: &[&str] = &[
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
    "sh",
    "-c",
    "ip link set lo up && \"$@\"; code=$?; times; exit $code",
    "sh",
];

static HAS_NETWORK: LazyLock<bool> = LazyLock::new(|| {
    let may = may_enter(NETWORK);
    if !may {
        println!("test: network namespaces need root; using the host's network");
    }
    may
});

/// The strongest isolation for a single test that this user and host allow.
static ALONE: LazyLock<Option<&[&str]>> = LazyLock::new(|| {
    if *HAS_NETWORK && may_enter(NETWORK_AND_PROCESSES) {
        return Some(NETWORK_AND_PROCESSES);
    }
    HAS_NETWORK.then_some(NETWORK)
});

fn may_enter(way: &[&str]) -> bool {
    let mut attempt = Command::new("unshare");
    attempt.args(way).arg("true").stdout(Stdio::null()).stderr(Stdio::null());
    attempt.status().is_ok_and(|status| status.success())
}

/// Whether this user can create network namespaces.
pub fn has_own() -> bool {
    *HAS_NETWORK
}

/// A cargo command, in a network namespace if possible.
pub fn cargo_inside() -> Command {
    let cargo = repo::cargo();
    if !*HAS_NETWORK {
        return cargo;
    }
    let mut inside = Command::new("unshare");
    inside.args(NETWORK).arg(cargo.get_program()).current_dir(repo::root());
    // The build has already downloaded all crates.
    inside.env("CARGO_NET_OFFLINE", "true");
    inside
}

/// A command that runs `program` in its own namespaces, if possible.
pub fn alone(program: &Path) -> Command {
    let Some(way) = *ALONE else { return Command::new(program) };
    let mut alone = Command::new("unshare");
    alone.args(way).arg(program);
    alone
}

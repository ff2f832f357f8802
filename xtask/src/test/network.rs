//! Runs tests in a private network namespace. A client that outlives its servers, or a program that probes for cloud metadata,
//! then cannot reach anything.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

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

static CAN_ISOLATE: LazyLock<bool> = LazyLock::new(|| {
    let allowed = can_unshare(NETWORK);
    if !allowed {
        println!("test: network namespaces need root; using the host's network");
    }
    allowed
});

/// The strongest isolation for a single test that this user and host allow.
static ISOLATION_ARGS: LazyLock<Option<&[&str]>> = LazyLock::new(|| {
    if *CAN_ISOLATE && can_unshare(NETWORK_AND_PROCESSES) {
        return Some(NETWORK_AND_PROCESSES);
    }
    CAN_ISOLATE.then_some(NETWORK)
});

fn can_unshare(unshare_args: &[&str]) -> bool {
    let mut attempt = Command::new("unshare");
    attempt.args(unshare_args).arg("true").stdout(Stdio::null()).stderr(Stdio::null());
    attempt.status().is_ok_and(|status| status.success())
}

/// Whether this user can create network namespaces.
pub fn is_isolated() -> bool {
    *CAN_ISOLATE
}

/// A command that runs `program` in a network namespace, if possible.
pub fn without_network(program: &Path) -> Command {
    let mut command = Command::new(if *CAN_ISOLATE { Path::new("unshare") } else { program });
    if *CAN_ISOLATE {
        // Some tests run cargo. All crates are downloaded before the build.
        command.args(NETWORK).arg(program).env("CARGO_NET_OFFLINE", "true");
    }
    command
}

/// A command that runs `program` in a network namespace and a PID namespace, as far as the host allows.
pub fn isolated(program: &Path) -> Command {
    let Some(unshare_args) = *ISOLATION_ARGS else { return Command::new(program) };
    let mut isolated = Command::new("unshare");
    isolated.args(unshare_args).arg(program);
    isolated
}

//! Runs xtask's own commands, so that their checks have a turn like any other test. `cargo xtask test` downloads and builds
//! what they need beforehand, because tests have no network.

mod bench;
mod etcd_robustness;
mod etcd_suites;
mod faults;
mod fuzz;
mod platforms;
mod policies;
mod release;

use std::process::Command;

const XTASK: &str = env!("CARGO_BIN_EXE_xtask");

fn xtask(arguments: &[&str]) {
    let status = Command::new(XTASK).args(arguments).status().expect("xtask starts");
    assert!(status.success(), "xtask {}: {status}", arguments.join(" "));
}

/// The flag that makes a command use the server under test instead of building one.
fn server_flag() -> String {
    format!("--server={}", programs::server().display())
}

/// Generates one long test for each name. Together they run all shards of the xtask command with these arguments.
macro_rules! shards {
    ($arguments:expr; $($name:ident)*) => {
        const SHARDS: &[&str] = &[$(stringify!($name)),*];
        $(#[test]
        #[ignore = "long"]
        fn $name() {
            crate::run_shard(&$arguments, SHARDS, stringify!($name));
        })*
    };
}
use shards;
use testbed::programs;

fn run_shard(arguments: &[&str], shards: &[&str], name: &str) {
    let index = shards.iter().position(|shard| *shard == name).expect("the shard is listed");
    let shard = format!("--shard={}/{}", index + 1, shards.len());
    xtask(&[arguments, &[&shard]].concat());
}

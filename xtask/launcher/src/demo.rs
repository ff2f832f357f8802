//! What must be known about the demo before it is compiled.

use std::ffi::OsString;

/// The CPU time of the first build, from docs/figures.md.
const CPU_MINUTES: usize = 26;
/// The longest chain of crates, which more cores do not shorten.
const MINUTES_MIN: usize = 4;

pub const WITHOUT_LINUX: &str = "\
error: the demo runs Quorate's server, which needs Linux
hint: run it in a container:
  docker run --rm -it -v \"$PWD\":/src -w /src -e CARGO_TARGET_DIR=/target -v quorate-target:/target rust:1.95 cargo xtask demo
hint: or open the dashboard on an etcd that you already run:
  cargo run --bin quorate-tui -- --endpoints HOST:2379";

/// The debug programs that the demo runs with these arguments. One build of them and the demo keeps all cores busy.
pub fn programs(arguments: &[OsString]) -> &'static [&'static str] {
    let mut flags = arguments.iter().filter_map(|argument| argument.to_str()?.split('=').next());
    match flags.any(|flag| ["--release", "--programs", "--help", "-h"].contains(&flag)) {
        true => &[],
        false => &["quorate-server", "quorate-backup-agent", "quorate-tui"],
    }
}

pub fn minutes() -> usize {
    let n_cores = std::thread::available_parallelism().map_or(1, usize::from);
    CPU_MINUTES.div_ceil(n_cores).max(MINUTES_MIN)
}

//! The CPU and memory use of an idle dashboard, with a typical cluster and polling interval.

use std::time::{Duration, Instant};

use testbed::temporary::Cluster;
use testbed::{Usage, programs};

use crate::tmux::Terminal;

/// The dashboard starts with all its checks, including those that repeat only hourly.
const START_UP: Duration = Duration::from_secs(10);

/// The other checks repeat at least this often, so each has its true share of the window.
const WINDOW: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long"]
fn idle_cpu_and_memory_are_low() {
    let cluster = Cluster::start(7);
    let terminal = Terminal::open(200, 60);
    let program = programs::quorate().display();
    terminal.type_line(&format!("clear; {program} --endpoints {}", cluster.endpoints().join(",")));
    terminal.wait_for("7 of 7 alive");
    std::thread::sleep(START_UP);
    let pid = u32::try_from(terminal.child()).expect("a process id");
    let (before, start) = (Usage::of(pid).expect("the dashboard runs"), Instant::now());
    std::thread::sleep(WINDOW);
    let after = Usage::of(pid).expect("the dashboard runs");
    let share = (after - before).as_secs_f64() / start.elapsed().as_secs_f64();
    // The targets apply to the release. A debug build needs many times more CPU, so its limits only catch a busy loop or a leak.
    let is_optimised = programs::is_optimised(programs::quorate()).expect("a version");
    let (share_max, memory_max) = if is_optimised { (0.015, 30 << 20) } else { (0.3, 11 << 20) };
    // Most of a debug build's memory is code, and how much of that is resident depends on the page cache.
    let memory = if is_optimised {
        after.peak_rss_bytes
    } else {
        after.anonymous_bytes - relocated_bytes(pid)
    };
    println!("idle: {:.2} % of a core, {} KiB", share * 100.0, memory >> 10);
    assert!(share < share_max, "{:.2} % of a core", share * 100.0);
    assert!(memory < memory_max, "{} KiB", memory >> 10);
    terminal.press("q");
}

/// The pages of mapped files that the loader has written to. A debug build is position-independent, so they grow with every tool in
/// `quorate`. The release is not.
fn relocated_bytes(pid: u32) -> u64 {
    let mappings =
        std::fs::read_to_string(format!("/proc/{pid}/smaps")).expect("the dashboard runs");
    let mut is_file = false;
    let mut kib = 0;
    for line in mappings.lines() {
        match Vec::from_iter(line.split_whitespace())[..] {
            ["Anonymous:", size, _] if is_file => kib += size.parse::<u64>().expect("a size"),
            [range, _, _, _, inode, ..] if range.contains('-') => is_file = inode != "0",
            _ => {}
        }
    }
    kib << 10
}

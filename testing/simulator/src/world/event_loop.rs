//! Simulated time, and the loop that advances it. All times are milliseconds since the start of the run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Process, process, random, threads, trace};

/// Real time without simulated progress after which a run counts as deadlocked or spinning.
const WATCHDOG: Duration = Duration::from_secs(10);

static NOW: AtomicU64 = AtomicU64::new(0);
static TIMERS: Mutex<BTreeMap<u64, Vec<Waker>>> = Mutex::new(BTreeMap::new());

/// The true simulated time. Members cannot read it: each has only its own drifting clock.
pub fn now() -> u64 {
    NOW.load(Ordering::Relaxed)
}

/// Sleeps for a time that is measured by the calling process's clock.
pub async fn sleep(milliseconds: u64) {
    tokio::time::sleep(Duration::from_millis(milliseconds)).await;
}

pub fn wake_at(time: u64, waker: Waker) {
    TIMERS.lock().entry(time).or_default().push(waker);
}

/// Runs `scenario` in a simulated process on machine 0, whose clock does not drift, and exits with the result.
pub fn run(
    seed: u64,
    prints_trace: bool,
    scenario: impl Future<Output = ()> + Send + 'static,
) -> ! {
    random::seed(seed);
    trace::install(seed, prints_trace);
    threads::install();
    // The watchdog: fails the run if simulated time has not advanced between two of its checks.
    std::thread::spawn(|| {
        let mut seen = u64::MAX;
        while std::mem::replace(&mut seen, now()) != seen {
            std::thread::sleep(WATCHDOG);
        }
        trace::fail("simulated time stopped: a thread is deadlocked or spinning");
    });
    let scenario = Process::start(0, 1000).spawn(scenario);
    while !scenario.is_finished() {
        let time = NOW.fetch_add(1, Ordering::Relaxed) + 1;
        let due = TIMERS.lock().remove(&time);
        due.into_iter().flatten().for_each(Waker::wake);
        // Work takes no simulated time, so everything that can run now runs before time moves on.
        while process::run_ready() | threads::run_ready() {}
    }
    trace::pass()
}

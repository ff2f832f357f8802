//! A simulated process: a tokio runtime with its own clock, which can drift, pause and die.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, EnterGuard, Runtime};
use tokio::task::JoinHandle;

use super::{net, now};

/// Milliseconds. An idle runtime checks its timers this often, so they fire up to this late.
const TIMER_RESOLUTION: u64 = 10;

static LIVE: Mutex<Vec<&'static Process>> = Mutex::new(Vec::new());

thread_local! {
    static CURRENT: Cell<Option<&'static Process>> = const { Cell::new(None) };
}

/// Never dropped: a killed process runs no destructors.
#[derive(Debug)]
pub struct Process {
    /// The machine that the process runs on. Machine 0 runs the clients.
    pub machine: usize,
    runtime: Runtime,
    started: u64,
    /// The speed of the process's clock in thousandths: 1000 keeps true time.
    rate: u64,
    /// The true time to which the runtime's clock has been advanced.
    stepped_to: AtomicU64,
    /// The number of active pauses, which can overlap.
    pauses: AtomicU64,
    is_dead: AtomicBool,
}

impl Process {
    pub fn start(machine: usize, rate: u64) -> &'static Process {
        let mut builder = Builder::new_current_thread();
        unstable::seed(&mut builder);
        let runtime = builder.enable_time().start_paused(true).build().expect("needs no I/O");
        let (started, pauses, is_dead) = (now(), AtomicU64::new(0), AtomicBool::new(false));
        let stepped_to = AtomicU64::new(started);
        let process = Process { machine, runtime, started, rate, stepped_to, pauses, is_dead };
        let process = &*Box::leak(Box::new(process));
        LIVE.lock().push(process);
        process
    }

    /// The process whose task or thread is calling.
    pub fn current() -> Option<&'static Process> {
        CURRENT.get()
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.runtime.spawn(task)
    }

    /// Like `kill -9`: none of its tasks and threads runs again.
    pub fn kill(&self) {
        self.is_dead.store(true, Relaxed);
        LIVE.lock().retain(|process| !process.is_dead());
        net::wake_all_streams();
    }

    /// Like SIGSTOP. The clock keeps running.
    pub fn pause(&self) {
        self.pauses.fetch_add(1, Relaxed);
    }

    pub fn resume(&self) {
        self.pauses.fetch_sub(1, Relaxed);
    }

    pub fn is_dead(&self) -> bool {
        self.is_dead.load(Relaxed)
    }

    pub(super) fn may_run(&self) -> bool {
        !self.is_dead() && self.pauses.load(Relaxed) == 0
    }

    /// The reading of its monotonic clock.
    pub fn uptime(&self) -> Duration {
        self.uptime_at(self.stepped_to.load(Relaxed))
    }

    fn uptime_at(&self, time: u64) -> Duration {
        Duration::from_millis((time - self.started) * self.rate / 1000)
    }

    /// How many milliseconds of true time pass while this process's clock advances by `duration`.
    pub(super) fn true_duration(&self, duration: Duration) -> u64 {
        (duration.as_micros() as u64).div_ceil(self.rate)
    }

    /// Attaches the calling thread to this process and its clock.
    pub(super) fn adopt_thread(&'static self) -> EnterGuard<'static> {
        CURRENT.set(Some(self));
        self.runtime.enter()
    }

    /// Advances the clock and runs the ready tasks, if the clock is behind the true time.
    pub(super) fn catch_up(&'static self) {
        if self.stepped_to.load(Relaxed) < now() {
            self.step();
        }
    }

    /// Advances the clock to the present and runs tasks until all of them wait.
    fn step(&'static self) {
        let elapsed = self.uptime_at(now()) - self.uptime_at(self.stepped_to.swap(now(), Relaxed));
        let metrics = self.runtime.metrics();
        CURRENT.set(Some(self));
        self.runtime.block_on(async {
            tokio::time::advance(elapsed).await;
            while metrics.global_queue_depth() + unstable::local_queue_depth(&metrics) > 0 {
                tokio::task::yield_now().await;
            }
        });
        CURRENT.set(None);
    }
}

/// Steps each process that has work. Returns false if there was no such process.
pub(super) fn run_ready() -> bool {
    let mut has_run = false;
    // Iterate by index, because a step can start and kill processes.
    for index in 0.. {
        let Some(process) = LIVE.lock().get(index).copied() else { break };
        let has_work = process.stepped_to.load(Relaxed) + TIMER_RESOLUTION <= now()
            || process.runtime.metrics().global_queue_depth() > 0;
        if has_work && process.may_run() {
            process.step();
            has_run = true;
        }
    }
    has_run
}

#[cfg(tokio_unstable)]
mod unstable {
    use tokio::runtime::{Builder, RngSeed, RuntimeMetrics};

    pub fn seed(builder: &mut Builder) {
        builder.rng_seed(RngSeed::from_bytes(&crate::world::random::next().to_le_bytes()));
    }

    pub fn local_queue_depth(metrics: &RuntimeMetrics) -> usize {
        metrics.worker_local_queue_depth(0)
    }
}

/// Keeps the workspace building when `RUSTFLAGS` overrides the flags of `.cargo/config.toml`.
#[cfg(not(tokio_unstable))]
mod unstable {
    use tokio::runtime::{Builder, RuntimeMetrics};

    pub fn seed(_: &mut Builder) {
        crate::world::trace::fail("built without `--cfg tokio_unstable`; add it to RUSTFLAGS");
    }

    pub fn local_queue_depth(_: &RuntimeMetrics) -> usize {
        0
    }
}

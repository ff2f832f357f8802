//! The server's threads as real threads that take turns: one runs until it blocks, and the seed picks the next.

use std::cell::OnceCell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::{Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Process, now, random, trace};

const NEVER: u64 = u64::MAX;

static THREADS: Mutex<Vec<Arc<Thread>>> = Mutex::new(Vec::new());
/// The thread of the event loop, on which all async tasks run.
static EVENT_LOOP: OnceLock<std::thread::Thread> = OnceLock::new();

thread_local! {
    static CURRENT: OnceCell<Arc<Thread>> = const { OnceCell::new() };
}

struct Thread {
    process: &'static Process,
    native: OnceLock<std::thread::Thread>,
    /// The simulated time from which it may run, or `NEVER` until something wakes it.
    ready_at: AtomicU64,
    has_turn: AtomicBool,
    has_ended: AtomicBool,
}

impl Thread {
    /// Called by the event loop. Lets the thread run until it blocks or ends.
    fn run(&self) {
        self.ready_at.store(NEVER, SeqCst);
        self.has_turn.store(true, SeqCst);
        self.native.wait().unpark();
        while self.has_turn.load(SeqCst) {
            std::thread::park();
        }
    }

    fn wait_for_turn(&self) {
        while !self.has_turn.load(SeqCst) {
            std::thread::park();
        }
    }

    fn end_turn(&self) {
        self.has_turn.store(false, SeqCst);
        EVENT_LOOP.wait().unpark();
    }
}

impl Wake for Thread {
    fn wake(self: Arc<Self>) {
        self.ready_at.fetch_min(now() + scheduling_delay(), SeqCst);
    }
}

/// How long a woken thread waits before it runs. Usually zero, as on an idle host, but sometimes long, as on a busy
/// one.
fn scheduling_delay() -> u64 {
    match random::between(0..=999) {
        0..=1 => random::between(10..=80),
        2..=99 => random::between(1..=3),
        _ => 0,
    }
}

struct Scheduler;

impl quorate_threads::Scheduler for Scheduler {
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) {
        let thread = Arc::new(Thread {
            process: Process::current().expect("threads are started by a process"),
            native: OnceLock::new(),
            ready_at: AtomicU64::new(now() + scheduling_delay()),
            has_turn: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
        });
        THREADS.lock().push(thread.clone());
        let own = thread.clone();
        let native = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            own.wait_for_turn();
            CURRENT.with(|current| drop(current.set(own.clone())));
            let _context = own.process.adopt_thread();
            work();
            own.has_ended.store(true, SeqCst);
            own.end_turn();
        });
        thread.native.get_or_init(|| native.expect("the system has threads").thread().clone());
    }

    fn waker(&self) -> Waker {
        current().into()
    }

    fn park(&self, timeout: Option<Duration>) {
        let thread = current();
        if let Some(timeout) = timeout {
            thread.ready_at.fetch_min(now() + thread.process.true_duration(timeout).max(1), SeqCst);
        }
        thread.end_turn();
        thread.wait_for_turn();
    }

    fn random(&self) -> u64 {
        random::next()
    }
}

fn current() -> Arc<Thread> {
    let thread = CURRENT.with(|current| current.get().cloned());
    thread.unwrap_or_else(|| fail_for_blocking("blocked"))
}

/// Fails the run if the caller is an async task. A task that does disk I/O would block its member's heartbeats, timers
/// and connections for as long as the disk hangs.
pub(super) fn require_worker_thread(action: &str) {
    if std::thread::current().id() == EVENT_LOOP.wait().id() {
        fail_for_blocking(action);
    }
}

fn fail_for_blocking(action: &str) -> ! {
    let backtrace = std::backtrace::Backtrace::force_capture().to_string();
    let callers = backtrace.lines().filter(|line| line.contains("quorate_"));
    let callers: Vec<_> = callers.filter(|line| !line.contains("simulator")).take(12).collect();
    trace::fail(&format!("an async task {action}, in:\n{}", callers.join("\n")))
}

pub(super) fn install() {
    EVENT_LOOP.get_or_init(std::thread::current);
    quorate_threads::install_scheduler(&Scheduler);
}

/// Runs one thread that is ready. Returns false if there is none.
pub(super) fn run_ready() -> bool {
    let mut threads = THREADS.lock();
    let is_ready =
        |thread: &&Arc<Thread>| thread.ready_at.load(SeqCst) <= now() && thread.process.may_run();
    let ready: Vec<_> = threads.iter().filter(is_ready).collect();
    if ready.is_empty() {
        return false;
    }
    let thread = random::pick(&ready).clone();
    threads.retain(|thread| !thread.process.is_dead());
    drop(threads);
    thread.process.catch_up();
    if thread.process.may_run() {
        thread.run();
    }
    if thread.has_ended.load(SeqCst) {
        THREADS.lock().retain(|other| !Arc::ptr_eq(other, &thread));
    }
    true
}

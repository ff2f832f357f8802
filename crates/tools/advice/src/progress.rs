//! How a library reports long work without printing. As with `tracing`, reports go to the one listener that the program
//! has set, and nowhere without one.

use std::fmt::Debug;
use std::io::{self, Read};
use std::sync::{Arc, OnceLock};

static LISTENER: OnceLock<Box<dyn Listener>> = OnceLock::new();

/// The size of a piece of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    Bytes(u64),
    Keys(u64),
    Revisions(u64),
    Unknown,
}

pub trait Listener: Send + Sync {
    fn begin(&self, what: String, amount: Amount) -> Arc<dyn Tracker>;
    fn step(&self, line: &str);
    fn warning(&self, text: &str);
}

/// The listener's side of a [`Progress`].
pub trait Tracker: Debug + Send + Sync {
    fn add(&self, amount: u64);
    fn set_done(&self, done: u64);
    fn set_total(&self, total: u64);
    fn end(&self);
}

/// Only the first call has an effect.
pub fn set_listener(listener: impl Listener + 'static) {
    LISTENER.get_or_init(|| Box::new(listener));
}

/// Reports a step that is done, or one that waits for the operator.
pub fn report_step(line: &str) {
    if let Some(listener) = LISTENER.get() {
        listener.step(line);
    }
}

/// Reports what the operator must act on, while the work continues.
pub fn report_warning(text: &str) {
    if let Some(listener) = LISTENER.get() {
        listener.warning(text);
    }
}

/// Work that is under way until this is dropped.
#[derive(Debug)]
pub struct Progress(Option<Arc<dyn Tracker>>);

impl Progress {
    /// Work that moves or reads `total` bytes.
    pub fn bytes(what: &str, total: u64) -> Self {
        Self::begin(what, Amount::Bytes(total))
    }

    /// Work of unknown length.
    pub fn work(what: impl Into<String>) -> Self {
        Self::begin(what, Amount::Unknown)
    }

    pub fn begin(what: impl Into<String>, amount: Amount) -> Self {
        Self(LISTENER.get().map(|listener| listener.begin(what.into(), amount)))
    }

    pub fn tracked_by(tracker: Arc<dyn Tracker>) -> Self {
        Self(Some(tracker))
    }

    pub fn add(&self, amount: u64) {
        self.0.iter().for_each(|tracker| tracker.add(amount));
    }

    pub fn set_done(&self, done: u64) {
        self.0.iter().for_each(|tracker| tracker.set_done(done));
    }

    /// Sets a total that was unknown at the start.
    pub fn set_total(&self, total: u64) {
        self.0.iter().for_each(|tracker| tracker.set_total(total));
    }

    pub fn set(&self, done: u64, total: u64) {
        // Each call can draw the bar, which must not show more than its total.
        self.set_total(total);
        self.set_done(done);
    }

    /// Advances by the number of bytes read.
    pub fn reading<R: Read>(&self, input: R) -> impl Read + use<R> {
        CountingReader { input, tracker: self.0.clone() }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.iter().for_each(|tracker| tracker.end());
    }
}

struct CountingReader<R> {
    input: R,
    tracker: Option<Arc<dyn Tracker>>,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n_bytes = self.input.read(buffer)?;
        self.tracker.iter().for_each(|tracker| tracker.add(n_bytes as u64));
        Ok(n_bytes)
    }
}

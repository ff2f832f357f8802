//! A one-line progress bar on stderr. It is drawn only on a terminal, so it never reaches logs or
//! scripts.

use indicatif::{ProgressBar, ProgressState, ProgressStyle};
use quorate_advice::text::{bytes, short_duration};
use quorate_keyspace::Unit;
use std::fmt::Write;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

const TEMPLATE: &str = "{msg} [{bar:30}] {percent:>3}% {amounts}";
const POLL_EVERY: Duration = Duration::from_millis(200);

/// A line that shows progress until it is dropped.
pub struct Progress(ProgressBar);

impl Progress {
    /// `what` labels the line, for example `saving`.
    pub fn new(what: &'static str, unit: Unit) -> Progress {
        let amounts = move |state: &ProgressState, out: &mut dyn Write| {
            let numbers = [state.pos(), state.len().unwrap_or(0), state.per_sec() as u64];
            let [done, total, rate] = numbers.map(|number| match unit {
                Unit::Bytes => bytes(number),
                Unit::Keys => format!("{number} keys"),
                Unit::Revisions => format!("{number} revisions"),
            });
            let _ =
                write!(out, "{done} of {total} ({rate}/s, {} left)", short_duration(state.eta()));
        };
        let style = ProgressStyle::with_template(TEMPLATE).expect("the template is fixed");
        let style = style.with_key("amounts", amounts).progress_chars("##-");
        Progress(ProgressBar::no_length().with_style(style).with_message(what))
    }

    pub fn show(&self, done: u64, total: u64) {
        self.0.update(|state| {
            state.set_len(total);
            state.set_pos(done);
        });
    }
}

/// Runs `work`, and meanwhile shows the size of a file that it writes, against `total` bytes.
pub fn show_growth<T>(what: &'static str, file: &Path, total: u64, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        // Dropping the sender stops the thread.
        let (_running, stopped) = sync_channel::<()>(0);
        scope.spawn(move || {
            let progress = Progress::new(what, Unit::Bytes);
            while stopped.recv_timeout(POLL_EVERY) == Err(RecvTimeoutError::Timeout) {
                if let Ok(metadata) = file.metadata() {
                    progress.show(metadata.len(), total);
                }
            }
        });
        work()
    })
}

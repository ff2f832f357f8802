//! Progress bars on standard error. Nothing is drawn unless it is a terminal.

use std::sync::Arc;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressState, ProgressStyle};
use quorate_advice::progress::{self, Amount, Listener, Progress, Tracker};
use quorate_advice::text::bytes;

use super::streams::Ui;

const BAR: &str = "{msg} [{bar:30}] {percent:>3}% {done} of {total} ({rate}/s, {eta} left)";
const SPINNER: &str = "{msg} {spinner} {elapsed}";
const DRAW_EVERY: Duration = Duration::from_millis(200);

impl Ui {
    /// A progress bar that is shown until it is dropped.
    pub fn progress(&self, what: impl Into<String>, amount: Amount) -> Progress {
        Progress::tracked_by(self.begin(what.into(), amount))
    }

    /// A spinner, for work of unknown length.
    pub fn spinner(&self, what: impl Into<String>) -> Progress {
        self.progress(what, Amount::Unknown)
    }

    /// Shows what libraries report through [`progress`], for the rest of the process. The dashboard does not call it.
    pub fn show_library_progress(&self) {
        progress::set_listener(self.clone());
    }
}

impl Listener for Ui {
    fn begin(&self, what: String, amount: Amount) -> Arc<dyn Tracker> {
        let (bar, template) = match amount {
            Amount::Unknown => (ProgressBar::new_spinner(), SPINNER),
            // A total that is still unknown would be drawn as complete.
            Amount::Bytes(0) | Amount::Keys(0) | Amount::Revisions(0) => {
                (ProgressBar::no_length(), BAR)
            }
            Amount::Bytes(total) | Amount::Keys(total) | Amount::Revisions(total) => {
                (ProgressBar::new(total), BAR)
            }
        };
        let bars = self.shared.bars.clone();
        let bar = bars.add(bar.with_style(style(template, amount)));
        bar.set_message(what);
        // Bars are drawn at most 20 times a second. Force a draw, so that short work is shown too.
        bars.suspend(|| ());
        // A hidden bar does not need a ticker thread.
        if amount == Amount::Unknown && !bars.is_hidden() {
            bar.enable_steady_tick(DRAW_EVERY);
        }
        Arc::new(Bar { bar, bars })
    }

    fn step(&self, line: &str) {
        self.note(line);
    }

    fn warning(&self, text: &str) {
        self.warn(text);
    }
}

fn style(template: &str, amount: Amount) -> ProgressStyle {
    let with_unit = move |number: u64| match amount {
        Amount::Bytes(_) | Amount::Unknown => bytes(number),
        Amount::Keys(_) => format!("{number} keys"),
        Amount::Revisions(_) => format!("{number} revisions"),
    };
    let size = |value: fn(&ProgressState) -> u64| {
        move |state: &ProgressState, out: &mut dyn std::fmt::Write| {
            let _ = out.write_str(&with_unit(value(state)));
        }
    };
    ProgressStyle::with_template(template)
        .expect("the templates are fixed")
        .with_key("done", size(ProgressState::pos))
        .with_key("total", size(|state| state.len().unwrap_or_default()))
        .with_key("rate", size(|state| state.per_sec() as u64))
        .progress_chars("##-")
        .tick_chars("|/-\\ ")
}

#[derive(Debug)]
struct Bar {
    bar: ProgressBar,
    bars: MultiProgress,
}

impl Tracker for Bar {
    fn add(&self, amount: u64) {
        self.bar.inc(amount);
    }

    fn set_done(&self, done: u64) {
        self.bar.set_position(done);
    }

    fn set_total(&self, total: u64) {
        self.bar.set_length(total);
    }

    fn end(&self) {
        self.bar.finish_and_clear();
        self.bars.remove(&self.bar);
    }
}

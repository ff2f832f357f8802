//! A one-line progress bar on stderr. It is drawn only on a terminal, so it never reaches logs or
//! scripts.

use quorate_cluster::text::bytes;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const DRAW_EVERY: Duration = Duration::from_millis(200);
/// Width of the bar in characters.
const BAR_CELLS: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Shown as `25 KiB`.
    Bytes,
    /// Shown as a number.
    Keys,
}

/// A line that shows progress until it is dropped.
pub struct Progress {
    what: &'static str,
    unit: Unit,
    started: Instant,
    drawn: Option<Instant>,
    is_shown: bool,
}

impl Progress {
    /// `what` labels the line, for example `saving`.
    pub fn new(what: &'static str, unit: Unit) -> Progress {
        let is_shown = io::stderr().is_terminal();
        Progress { what, unit, started: Instant::now(), drawn: None, is_shown }
    }

    /// Redraws at most once per `DRAW_EVERY`. `total` is 0 if unknown.
    pub fn show(&mut self, done: u64, total: u64) {
        let is_due = self.drawn.is_none_or(|drawn| drawn.elapsed() >= DRAW_EVERY);
        if self.is_shown && is_due {
            self.drawn = Some(Instant::now());
            let line = line(self.what, self.unit, done, total, self.started.elapsed());
            // Return to column 0, print, then erase the rest of the old line.
            let _ = write!(io::stderr(), "\r{line}\x1b[K");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.drawn.is_some() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

/// Formats the amount and rate, plus a bar, percentage and ETA if the total is known.
fn line(what: &str, unit: Unit, done: u64, total: u64, elapsed: Duration) -> String {
    let amount = |n: u64| match unit {
        Unit::Bytes => bytes(n),
        Unit::Keys => format!("{n} keys"),
    };
    let seconds = elapsed.as_secs_f64().max(0.001);
    let rate = done as f64 / seconds;
    let speed = amount(rate as u64);
    if total == 0 {
        return format!("{what} {} ({speed}/s)", amount(done));
    }
    let part = (done as f64 / total as f64).clamp(0.0, 1.0);
    let filled = (part * BAR_CELLS as f64) as usize;
    let bar = format!("{}{}", "#".repeat(filled), "-".repeat(BAR_CELLS - filled));
    let left = match rate >= 1.0 {
        true => format!(", {} s left", (total.saturating_sub(done) as f64 / rate).ceil() as u64),
        false => String::new(),
    };
    let percent = (part * 100.0) as u64;
    format!("{what} [{bar}] {percent:>3}% {} of {} ({speed}/s{left})", amount(done), amount(total))
}

/// Shows the growth of a file that other code writes, until dropped.
pub struct FileProgress {
    worker: Option<(SyncSender<()>, JoinHandle<()>)>,
}

impl FileProgress {
    /// Polls the size of the file at `path`, which need not exist yet, against `total` bytes.
    pub fn file(what: &'static str, path: PathBuf, total: u64) -> FileProgress {
        if !io::stderr().is_terminal() {
            return FileProgress { worker: None };
        }
        let (stop, stopped) = sync_channel(1);
        let worker = std::thread::spawn(move || {
            let mut progress = Progress::new(what, Unit::Bytes);
            while stopped.recv_timeout(DRAW_EVERY) == Err(RecvTimeoutError::Timeout) {
                if let Ok(metadata) = path.metadata() {
                    progress.show(metadata.len(), total);
                }
            }
        });
        FileProgress { worker: Some((stop, worker)) }
    }
}

impl Drop for FileProgress {
    fn drop(&mut self) {
        if let Some((stop, worker)) = self.worker.take() {
            drop(stop);
            let _ = worker.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_share_and_time_left() {
        let line = line("saving", Unit::Bytes, 512 << 10, 2 << 20, Duration::from_secs(1));
        assert_eq!(
            line,
            "saving [#######-----------------------]  25% 512 KiB of 2.0 MiB (512 KiB/s, 3 s left)"
        );
    }

    #[test]
    fn shows_amount_without_total() {
        let line = line("mirroring", Unit::Keys, 30, 0, Duration::from_secs(2));
        assert_eq!(line, "mirroring 30 keys (15 keys/s)");
    }

    #[test]
    fn caps_at_100_percent() {
        let line = line("restoring", Unit::Bytes, 3_000, 2_000, Duration::from_secs(1));
        assert!(line.contains("100%"), "{line}");
    }
}

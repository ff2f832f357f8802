//! `check disk`: measures a directory's sync latency with the writes of a WAL. It needs no server.

use super::candidate::interrupted;
use crate::failure::{Failure, Outcome, exit};
use crate::go::io_text;
use crate::print::{Output, Printer};
use quorate_advice::text::printable;
use quorate_cluster::findings::limits;
use quorate_host::examination::is_in_memory;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The size and number of the writes are those of the usual fio test for etcd, so the results can be compared.
const WRITE_BYTES: usize = 2300;
const SYNCS_MAX: usize = 10_000;
const TIME_MAX: Duration = Duration::from_secs(10);

/// Measures whether a disk syncs fast enough for a member's WAL
///
/// Appends to a temporary file in DIR, and syncs after each write, for at most 10 s and 23 MB. No member has to be
/// installed. A running member on the same disk may slow down meanwhile. The exit code is 1 if the disk will not do.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// A directory on the disk for the data, or for --wal-dir
    dir: PathBuf,
}

pub async fn run(args: Args, printer: &Printer) -> Outcome {
    let (dir, is_interrupted) = (args.dir.clone(), Arc::new(AtomicBool::new(false)));
    let should_stop = Arc::clone(&is_interrupted);
    let mut task = tokio::task::spawn_blocking(move || measure(&dir, &should_stop));
    let measured = tokio::select! {
        biased;
        () = interrupted() => {
            is_interrupted.store(true, Ordering::Relaxed);
            drop(task.await);
            return Err(Failure::new(exit::INTERRUPTED, "interrupted; the test file was deleted"));
        }
        measured = &mut task => measured.unwrap_or_else(|error| Err(io::Error::other(error))),
    };
    let name = printable(args.dir.as_os_str().as_encoded_bytes());
    let latencies = measured.map_err(|error| Failure {
        hint: "name an existing directory on that disk, in which you may write 23 MB".to_owned(),
        ..Failure::new(exit::IO, format!("cannot write a test file in {name}: {}", io_text(&error)))
    })?;
    let (is_pass, output) = report(&name, latencies, is_in_memory(&args.dir));
    printer.print(&output)?;
    if is_pass { Ok(()) } else { Err(Failure::silent(exit::ERROR)) }
}

/// The duration of each sync, which is what `etcd_disk_wal_fsync_duration_seconds` records. There is at least one.
fn measure(dir: &Path, should_stop: &AtomicBool) -> io::Result<Vec<Duration>> {
    dir.metadata()?;
    // The file has a name, because Btrfs does not log the changes of an unlinked one.
    let mut file = tempfile::Builder::new().prefix(".quorate-check-disk-").tempfile_in(dir)?;
    // As in a WAL segment, the space is reserved first, so that a write does not change the file's size.
    let size = (WRITE_BYTES * SYNCS_MAX) as u64;
    match quorate_files::allocate(file.as_file(), 0..size) {
        Err(error) if error.kind() != io::ErrorKind::Unsupported => return Err(error),
        _ => file.as_file().set_len(size)?,
    }
    file.as_file().sync_all()?;
    let (began, mut latencies) = (Instant::now(), Vec::new());
    loop {
        // Some file systems and volumes do not store zeros.
        file.write_all(&[0xa5; WRITE_BYTES])?;
        let start = Instant::now();
        file.as_file().sync_data()?;
        latencies.push(start.elapsed());
        if latencies.len() == SYNCS_MAX
            || began.elapsed() >= TIME_MAX
            || should_stop.load(Ordering::Relaxed)
        {
            return Ok(latencies);
        }
    }
}

fn report(name: &str, mut latencies: Vec<Duration>, is_in_memory: bool) -> (bool, Output) {
    latencies.sort();
    let n_syncs = latencies.len();
    let [p50, p99, slowest] =
        [50, 99, 100].map(|percent| latencies[(n_syncs * percent).div_ceil(100) - 1]);
    let limit = limits::FSYNC_GOOD;
    let target = format!("etcd needs a p99 of at most {} ms.", limit.as_millis());
    // A sync on tmpfs is instant, because it does nothing.
    let is_pass = p99 <= limit && !is_in_memory;
    let (verdict, advice) = match (is_pass, is_in_memory) {
        (true, _) => {
            ("is fast enough", format!("{target} Other writers on this disk will raise it."))
        }
        (_, true) => (
            "is in memory",
            "A reboot would delete the data. Use a directory on a disk.".to_owned(),
        ),
        _ => (
            "is too slow",
            format!("{target} Stop other writers, or use a faster disk for --wal-dir."),
        ),
    };
    let [median, tail, worst] = [p50, p99, slowest].map(|latency| latency.as_secs_f64() * 1e3);
    let lines = vec![
        format!("{}: {name} {verdict}", if is_pass { "PASS" } else { "FAIL" }),
        format!("{n_syncs} syncs: median {median:.2} ms, p99 {tail:.2} ms, slowest {worst:.2} ms"),
        advice,
    ];
    let fields = vec![
        ("pass", is_pass.into()),
        ("syncs", n_syncs.into()),
        ("medianSeconds", p50.as_secs_f64().into()),
        ("p99Seconds", p99.as_secs_f64().into()),
        ("slowestSeconds", slowest.as_secs_f64().into()),
        ("inMemory", is_in_memory.into()),
    ];
    (is_pass, Output::Plain { lines, fields })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_sync_in_a_hundred_is_tolerated() {
        let verdict = |n_slow: usize, is_in_memory| {
            let latencies =
                (0..200).map(|at| Duration::from_millis(if at < n_slow { 11 } else { 10 }));
            report("/d", latencies.collect(), is_in_memory).0
        };
        assert_eq!([verdict(2, false), verdict(3, false), verdict(0, true)], [true, false, false]);
    }
}

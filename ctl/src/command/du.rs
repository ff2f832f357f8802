//! `du`: shows what uses the space in a live cluster, a snapshot or a stopped member.

use super::key;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::{Format, Printer, usage as print_usage};
use quorate_keyspace::usage::{self, Options, Usage};
use quorate_keyspace::{Error, FileView, Progress};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Bounds the memory for prefixes to about 20 MiB.
const PREFIXES_MAX: usize = 100_000;

/// Shows what uses the space: sizes by prefix, the largest keys, history and free pages
///
/// Reads every key, so the sizes are exact. They count the bytes of keys and values. A live cluster
/// does not report the size of its history; to see it, run `snapshot save` and use --file.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Measure only the keys that start with this [default: all keys]
    #[arg(value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Number of levels to show below PREFIX. A level ends at a slash
    #[arg(long, value_name = "N", default_value_t = 2)]
    depth: usize,
    /// Number of prefixes to list on each level, and of keys in each ranking
    #[arg(long, value_name = "N", default_value_t = 10)]
    top: usize,
    /// Measure a snapshot, a database file or a stopped member's data directory instead of a cluster
    #[arg(long, value_name = "SNAPSHOT")]
    pub file: Option<PathBuf>,
    /// Read at most this many MiB per second from a live cluster; 0 means no limit
    #[arg(long, value_name = "MIB", default_value_t = 0)]
    rate: u64,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    check_format(&session.printer)?;
    let (options, rate) = (args.options(), args.rate.saturating_mul(1 << 20));
    let usage =
        usage::of_cluster(&session.client, &options, rate, &Progress::labelled("scanning")).await;
    args.print(usage.map_err(failure)?, &session.client.current_endpoint(), &session.printer);
    Ok(())
}

pub fn run_on_file(args: &Args, path: &Path, printer: &Printer) -> Outcome {
    check_format(printer)?;
    let view = FileView::open(path, &std::env::temp_dir()).map_err(failure)?;
    let usage = usage::of_file(&view, &args.options(), &Progress::labelled("scanning"));
    args.print(usage.map_err(failure)?, &path.to_string_lossy(), printer);
    Ok(())
}

impl Args {
    fn options(&self) -> Options {
        let prefix = self.prefix.clone().map(key::bytes).unwrap_or_default();
        Options { prefix, depth: self.depth, top_keys: self.top, prefixes_max: PREFIXES_MAX }
    }

    fn print(&self, mut usage: Usage, source: &str, printer: &Printer) {
        usage.root.truncate(self.top);
        printer.ui.print(match printer.format {
            Format::Json => print_usage::json(&usage, source),
            _ => print_usage::text(&usage, source),
        });
    }
}

/// Rejects a format before the scan, which can take minutes.
fn check_format(printer: &Printer) -> Outcome {
    match printer.format {
        Format::Simple | Format::Table | Format::Json => Ok(()),
        _ => Err(Failure::new(exit::BAD_FEATURE, "du supports the output formats simple and json")),
    }
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Cluster(cause) if error.hint().is_none() => cause.into(),
        error => Failure::new(exit::ERROR, error.with_hint()),
    }
}

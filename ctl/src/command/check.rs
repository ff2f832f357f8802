//! `check perf` tests write performance; `check datascale` measures memory usage. `check disk` is in `check_disk`.

use super::candidate::interrupted;
use super::check_disk;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Output;
use bytes::Bytes;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, http_get, prefix_end};
use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Sizes of the generated keys and values.
const KEY_BYTES: usize = 256;
const VALUE_BYTES: usize = 1024;

/// How long `check perf` writes.
const PERF_TIME: Duration = Duration::from_secs(60);

/// The thresholds for passing: the slowest latency and the standard deviation in seconds, and the
/// throughput as a fraction of the target rate.
const SLOWEST_MAX: f64 = 0.5;
const DEVIATION_MAX: f64 = 0.1;
const THROUGHPUT_MIN: f64 = 0.9;

/// Checks a cluster's performance and memory usage by writing test keys, or a disk's latency
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    pub action: Action,
}

#[derive(clap::Subcommand, Debug)]
pub enum Action {
    /// Writes at a fixed rate for one minute and reports whether the cluster keeps up
    Perf {
        #[command(flatten)]
        common: Common,
        /// Prefix for the test keys; must contain no keys
        #[arg(long, default_value = "/etcdctl-check-perf/")]
        prefix: String,
    },
    /// Writes many keys and reports how much memory the member uses for them
    Datascale {
        #[command(flatten)]
        common: Common,
        /// Prefix for the test keys; must contain no keys
        #[arg(long, default_value = "/etcdctl-check-datascale/")]
        prefix: String,
    },
    Disk(check_disk::Args),
}

#[derive(clap::Args, Debug)]
pub struct Common {
    #[arg(hide = true)]
    rest: Vec<OsString>,
    /// Workload size: s, m, l or xl
    #[arg(long, default_value = "s")]
    load: String,
    /// Compact after the check
    #[arg(long)]
    auto_compact: bool,
    /// Defragment after the check
    #[arg(long)]
    auto_defrag: bool,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    match args.action {
        Action::Perf { common, prefix } => perf(&common, &prefix, session).await,
        Action::Datascale { common, prefix } => data_scale(&common, &prefix, session).await,
        Action::Disk(args) => check_disk::run(args, &session.printer).await,
    }
}

/// Picks the preset that `--load` names, from s, m, l and xl. A preset is the number of clients,
/// and the writes per second (`perf`) or the key count (`datascale`).
fn preset(name: &str, presets: [(u64, u64); 4]) -> Outcome<(u64, u64)> {
    match name.to_lowercase().as_str() {
        "s" | "small" => Ok(presets[0]),
        "m" | "medium" => Ok(presets[1]),
        "l" | "large" => Ok(presets[2]),
        "xl" | "xlarge" => Ok(presets[3]),
        _ => Err(Failure::new(exit::BAD_FEATURE, format!("unknown load option {name}"))),
    }
}

async fn require_empty_prefix(prefix: &str, session: &Session) -> Outcome {
    let request = pb::RangeRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix.as_bytes()),
        limit: 1,
        ..Default::default()
    };
    if session.client.kv().range(request).await?.kvs.is_empty() {
        return Ok(());
    }
    let quoted = crate::go::quote(prefix.as_bytes());
    let text = format!(
        "prefix {quoted} has keys. Delete with '{} del --prefix {prefix}' first",
        session.program
    );
    Err(Failure::new(exit::INVALID_INPUT, text))
}

async fn perf(common: &Common, prefix: &str, session: &Session) -> Outcome {
    let presets = [(50, 150), (200, 1000), (500, 8000), (1000, 15000)];
    let (clients, rate) = preset(&common.load, presets)?;
    require_empty_prefix(prefix, session).await?;
    let workload = Workload::new(rate * PERF_TIME.as_secs(), Some(rate));
    let stats = workload.run(clients, prefix, session, Some(PERF_TIME)).await?;
    clean_up_interruptibly(&stats, common, prefix, session).await?;
    let verdict = Verdict::of(&stats, rate);
    let (lines, fields) = (verdict.lines(&stats), verdict.fields());
    session.printer.print(&Output::Plain { lines, fields })?;
    if verdict.is_pass() { Ok(()) } else { Err(Failure::silent(exit::ERROR)) }
}

/// The measurements of `perf` and the throughput that it requires.
struct Verdict {
    min_throughput: f64,
    throughput: f64,
    slowest: f64,
    deviation: f64,
    errors: u64,
}

impl Verdict {
    fn of(stats: &Stats, rate: u64) -> Verdict {
        Verdict {
            min_throughput: rate as f64 * THROUGHPUT_MIN,
            throughput: stats.latencies.len() as f64 / stats.elapsed.as_secs_f64(),
            slowest: stats.latencies.iter().copied().fold(0.0, f64::max),
            deviation: deviation(&stats.latencies),
            errors: stats.errors,
        }
    }

    fn is_fast_enough(&self) -> bool {
        self.throughput > self.min_throughput
    }

    fn is_pass(&self) -> bool {
        let is_steady = self.slowest <= SLOWEST_MAX && self.deviation <= DEVIATION_MAX;
        self.errors == 0 && self.is_fast_enough() && is_steady
    }

    fn lines(&self, stats: &Stats) -> Vec<String> {
        let mut lines = error_lines(stats);
        let line = |good: bool, pass: String, fail: String| match good {
            true => format!("PASS: {pass}"),
            false => format!("FAIL: {fail}"),
        };
        let (rate, slowest, deviation) = (self.throughput as u64, self.slowest, self.deviation);
        lines.push(line(
            self.is_fast_enough(),
            format!("Throughput is {rate} writes/s"),
            format!("Throughput too low: {rate} writes/s"),
        ));
        lines.push(line(
            slowest <= SLOWEST_MAX,
            format!("Slowest request took {slowest:.6}s"),
            format!("Slowest request took too long: {slowest:.6}s"),
        ));
        lines.push(line(
            deviation <= DEVIATION_MAX,
            format!("Stddev is {deviation:.6}s"),
            format!("Stddev too high: {deviation:.6}s"),
        ));
        lines.push(if self.is_pass() { "PASS" } else { "FAIL" }.to_owned());
        lines
    }

    fn fields(&self) -> Vec<(&'static str, serde_json::Value)> {
        vec![
            ("pass", self.is_pass().into()),
            ("writesPerSecond", self.throughput.into()),
            ("slowestSeconds", self.slowest.into()),
            ("deviationSeconds", self.deviation.into()),
            ("errors", self.errors.into()),
        ]
    }
}

fn error_lines(stats: &Stats) -> Vec<String> {
    if stats.errors == 0 {
        return Vec::new();
    }
    let count = format!("FAIL: ERROR({}) -> {}", stats.last_error, stats.errors);
    vec!["FAIL: too many errors".to_owned(), count]
}

fn deviation(latencies: &[f64]) -> f64 {
    let count = latencies.len().max(1) as f64;
    let mean = latencies.iter().sum::<f64>() / count;
    (latencies.iter().map(|time| (time - mean).powi(2)).sum::<f64>() / count).sqrt()
}

async fn data_scale(common: &Common, prefix: &str, session: &Session) -> Outcome {
    let presets = [(50, 10_000), (200, 100_000), (500, 1_000_000), (1000, 3_000_000)];
    let (clients, keys) = preset(&common.load, presets)?;
    require_empty_prefix(prefix, session).await?;
    let before = resident_bytes(session).await?;
    session.printer.print_text(format!(
        "Start data scale check for work load [{keys} key-value pairs, {VALUE_BYTES} bytes per \
         key-value, {clients} concurrent clients]."
    ));
    let stats = Workload::new(keys, None).run(clients, prefix, session, None).await?;
    let after = resident_bytes(session).await;
    clean_up_interruptibly(&stats, common, prefix, session).await?;
    let after = after?;
    let used = (after - before).max(0.0);
    let megabytes = used / 1024.0 / 1024.0;
    let lines = match stats.errors {
        0 => vec![format!("PASS: Approximate system memory used : {megabytes:.2} MB.")],
        _ => error_lines(&stats),
    };
    let fields = vec![
        ("pass", (stats.errors == 0).into()),
        ("memoryUsedBytes", (used as u64).into()),
        ("errors", stats.errors.into()),
    ];
    session.printer.print(&Output::Plain { lines, fields })?;
    if stats.errors == 0 { Ok(()) } else { Err(Failure::silent(exit::ERROR)) }
}

/// Resident memory of the first endpoint's process, from its metrics.
async fn resident_bytes(session: &Session) -> Outcome<f64> {
    let endpoint = session.endpoints().into_iter().next().unwrap_or_default();
    let timeout = session.command_timeout();
    let response = http_get(session.client.config(), &endpoint, "/metrics", timeout).await?;
    let text = response.text();
    let line = text.lines().find(|line| line.starts_with("process_resident_memory_bytes"));
    let value = line.and_then(|line| line.split(' ').nth(1)).and_then(|value| value.parse().ok());
    let missing = "could not find process_resident_memory_bytes in the metrics";
    value.ok_or_else(|| Failure::new(exit::ERROR, missing))
}

/// Deletes the test keys, even after an interrupt. A second interrupt leaves them in place.
async fn clean_up_interruptibly(
    stats: &Stats,
    common: &Common,
    prefix: &str,
    session: &Session,
) -> Outcome {
    tokio::select! {
        cleaned = clean_up(common, prefix, session) => cleaned?,
        () = interrupted(), if stats.is_interrupted => {
            let text = format!(
                "interrupted while deleting the test keys. Delete the rest with '{} del --prefix {prefix}'",
                session.program
            );
            return Err(Failure::new(exit::INTERRUPTED, text));
        }
    }
    if stats.is_interrupted {
        return Err(Failure::new(exit::INTERRUPTED, "interrupted; the test keys were deleted"));
    }
    Ok(())
}

async fn clean_up(common: &Common, prefix: &str, session: &Session) -> Outcome {
    let request = pb::DeleteRangeRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix.as_bytes()),
        prev_kv: false,
    };
    let response = session.client.with_timeout(None).kv().delete(request).await?;
    let revision = response.header.unwrap_or_default().revision;
    if common.auto_compact {
        session.printer.print_text(format!("Compacting with revision {revision}"));
        let request = pb::CompactionRequest { revision, physical: true };
        session.client.with_timeout(None).kv().compact(request).await?;
        session.printer.print_text(format!("Compacted with revision {revision}"));
    }
    if common.auto_defrag {
        for endpoint in session.endpoints() {
            let quoted = crate::go::quote(endpoint.as_bytes());
            session.printer.print_text(format!("Defragmenting {quoted}"));
            session.client.at(&endpoint)?.with_timeout(None).maintenance().defragment().await?;
            session.printer.print_text(format!("Defragmented {quoted}"));
        }
    }
    Ok(())
}

/// A queue of numbered puts. Each idle client takes the next number, rate-limited if requested.
struct Workload {
    next: AtomicU64,
    count: u64,
    /// The time between the starts of two puts, if the rate is limited.
    interval: Option<Duration>,
    start: Instant,
}

/// Latencies and errors of the puts.
#[derive(Default)]
struct Stats {
    /// In seconds, one for each successful put.
    latencies: Vec<f64>,
    errors: u64,
    last_error: String,
    elapsed: Duration,
    is_interrupted: bool,
}

impl Workload {
    fn new(count: u64, rate: Option<u64>) -> Arc<Workload> {
        let interval = rate.map(|rate| Duration::from_secs(1) / u32::try_from(rate).unwrap_or(1));
        Arc::new(Workload { next: AtomicU64::new(0), count, interval, start: Instant::now() })
    }

    async fn run(
        self: Arc<Self>,
        clients: u64,
        prefix: &str,
        session: &Session,
        time_limit: Option<Duration>,
    ) -> Outcome<Stats> {
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..clients {
            let (workload, prefix) = (self.clone(), Bytes::from(prefix.to_owned()));
            let client = Client::connect(session.client.config().clone()).await?;
            tasks.spawn(async move { workload.put_all(&client, &prefix, time_limit).await });
        }
        let mut merged = Stats::default();
        let stop = interrupted();
        tokio::pin!(stop);
        loop {
            let part = tokio::select! {
                part = tasks.join_next() => part,
                () = &mut stop, if !merged.is_interrupted => {
                    merged.is_interrupted = true;
                    // Start no more puts, but let those in flight finish.
                    self.next.store(self.count, Ordering::Relaxed);
                    continue;
                }
            };
            let Some(part) = part else { break };
            let part = part.map_err(|error| Failure::new(exit::ERROR, error.to_string()))?;
            merged.latencies.extend(part.latencies);
            merged.errors += part.errors;
            if !part.last_error.is_empty() {
                merged.last_error = part.last_error;
            }
        }
        merged.elapsed = self.start.elapsed();
        Ok(merged)
    }

    async fn put_all(&self, client: &Client, prefix: &[u8], time_limit: Option<Duration>) -> Stats {
        let mut stats = Stats::default();
        let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let is_late = time_limit.is_some_and(|limit| self.start.elapsed() >= limit);
            if number >= self.count || is_late {
                return stats;
            }
            if let Some(interval) = self.interval {
                let due = interval.mul_f64(number as f64);
                tokio::time::sleep_until(self.start + due).await;
            }
            let key = [prefix, format!("{number:0KEY_BYTES$}").as_bytes()].concat();
            let put =
                pb::PutRequest { key: key.into(), value: value.clone(), ..Default::default() };
            let start = Instant::now();
            match client.kv().put(put).await {
                Ok(_) => stats.latencies.push(start.elapsed().as_secs_f64()),
                Err(error) => {
                    stats.errors += 1;
                    stats.last_error = crate::failure::error_text(&error);
                }
            }
        }
    }
}

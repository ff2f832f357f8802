//! Builds the binaries, benchmarks each server in turn, and prints the report.

use std::time::Duration;

use anyhow::{Context, Result};

use super::disk::synced_write_us;
use super::preload::preload;
use super::report::{Memory, Record, Report};
use crate::bench::case::{Case, Work};
use crate::bench::drive::{Sample, drive};
use crate::bench::fanout::fan_out;
use crate::bench::operation::leader_first;
use crate::bench::optimised::run_optimised;
use crate::bench::servers::{Server, Servers, Subject, in_order};
use testbed::{Cluster, Plan, Process, Usage, free_ports};

/// Gives both servers room for the leases and revisions of a long run.
const QUOTA_FLAG: &str = "--quota-backend-bytes=8589934592";

#[derive(clap::Args)]
pub struct Options {
    /// Cluster sizes
    #[arg(long, value_delimiter = ',', default_values_t = [1, 3])]
    members: Vec<usize>,
    /// Run only these workloads
    #[arg(long, value_delimiter = ',')]
    only: Vec<Work>,
    /// Client counts, instead of each workload's defaults
    #[arg(long, value_delimiter = ',')]
    clients: Vec<usize>,
    /// Seconds measured per case and round
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Number of rounds. Results are medians over the rounds
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Print every record as JSON instead of tables
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    servers: Servers,
    /// This process is already the release build
    #[arg(long, hide = true)]
    built: bool,
}

pub fn run(options: &Options) -> Result<()> {
    if options.built {
        return measure(options);
    }
    run_optimised(if options.servers.needs_build() { &["quorate-server"] } else { &[] })
}

/// Runs all rounds for each cluster size. The echo server (`Floor`) and the disk baseline do not depend on the size,
/// so they run only with the first. The echo server that syncs each put (`Synced`) runs only with one member.
fn measure(options: &Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let cases = Case::all(&options.only, &options.clients);
    let servers = options.servers.selected()?;
    let mut report = Report::default();
    for &members in &options.members {
        for round in 1..=options.rounds {
            for server in in_order(&servers, round) {
                let bench =
                    Bench { options, members, round, subject: server.subject, cases: &cases };
                runtime.block_on(bench.run(server, &mut report))?;
            }
            let floor = |subject, cases| Bench { options, members, round, subject, cases };
            if Some(&members) == options.members.first() {
                runtime.block_on(floor(Subject::Floor, &cases).run_floor(&mut report))?;
                report.synced_write_us.push(synced_write_us(tempfile::tempdir()?.path())?);
            }
            if members == 1 && cases.contains(&Case::SINGLE_CLIENT_PUT) {
                runtime.block_on(
                    floor(Subject::Synced, &[Case::SINGLE_CLIENT_PUT]).run_floor(&mut report),
                )?;
            }
        }
        if !options.json {
            print!("{}{}", report.table(members, &cases), report.goals(members, &cases));
        }
    }
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    }
    Ok(())
}

/// One server in one round.
struct Bench<'a> {
    options: &'a Options,
    members: usize,
    round: usize,
    subject: Subject,
    cases: &'a [Case],
}

impl Bench<'_> {
    async fn run(&self, server: &Server, report: &mut Report) -> Result<()> {
        let dir = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
        let extra = [&[QUOTA_FLAG.to_owned()], &server.flags[..]].concat();
        let (members, dir) = (self.members, dir.path());
        let plan = Plan { program: &server.program, members, dir, extra: &extra };
        let mut cluster = Cluster::start(&plan)?;
        let urls = leader_first(cluster.client_urls()).await?;
        preload(&urls).await.context("cannot preload the keys")?;
        for &case in self.cases {
            let cpu = || Ok(cluster.usage()?.cpu);
            let sample = self.sample(&urls, case, &cpu).await?;
            self.record(report, case, &sample);
        }
        let peak_rss_bytes = cluster.usage()?.peak_rss_bytes;
        let (subject, round) = (self.subject, self.round);
        report.memory.push(Memory { members, subject, round, peak_rss_bytes });
        cluster.stop()
    }

    /// Runs the cases that have a baseline against the echo server.
    async fn run_floor(&self, report: &mut Report) -> Result<()> {
        let dir = tempfile::tempdir()?;
        let port = free_ports(1)?[0];
        let url = format!("http://127.0.0.1:{port}");
        let mut args = vec!["echo-server".to_owned(), format!("--port={port}")];
        if self.subject == Subject::Synced {
            args.push(format!("--log-dir={}", dir.path().display()));
        }
        let myself = std::env::current_exe()?;
        let mut echo = Process::new("echo", dir.path(), &myself, &args);
        echo.start()?;
        echo.wait_ready(Duration::from_secs(10))?;
        for &case in self.cases.iter().filter(|case| case.has_floor()) {
            let cpu = || Ok(Usage::of(echo.pid()?)?.cpu);
            let sample = self.sample(std::slice::from_ref(&url), case, &cpu).await?;
            self.record(report, case, &sample);
        }
        echo.kill()
    }

    async fn sample(
        &self,
        urls: &[String],
        case: Case,
        cpu: &dyn Fn() -> Result<Duration>,
    ) -> Result<Sample> {
        let window = Duration::from_secs_f64(self.options.seconds);
        let sample = match case.work {
            Work::Watch => fan_out(urls, case, window, cpu).await,
            _ => drive(urls, case, window, cpu).await,
        };
        sample.with_context(|| format!("{case} on {:?}", self.subject))
    }

    fn record(&self, report: &mut Report, case: Case, sample: &Sample) {
        let record = Record::new(self.members, case, self.subject, self.round, sample);
        eprintln!(
            "bench: {} member(s), round {}, {:<8} {case:<24} {:>9.0}/s  p50 {:>8.2} ms  p99 {:>8.1} ms  CPU {:>7.1} µs",
            self.members,
            self.round,
            format!("{:?}", self.subject),
            record.per_second,
            record.p50_us as f64 / 1e3,
            record.p99_us as f64 / 1e3,
            record.server_cpu_us,
        );
        report.records.push(record);
    }
}

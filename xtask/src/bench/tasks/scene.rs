//! A cluster and a store in which tasks run, and the measurement of one run.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use tempfile::TempDir;
use testbed::{Cluster, Plan};

use super::client::{Client, Load, TXN_OPERATIONS, put, transactions};
use super::data::{Data, Keys, Pair};
use super::deltas::Recording;
use super::options::Size;
use super::report::{Figure, Measurement};
use super::setup::Setup;
use super::shell::Shell;
use super::store::Store;
use crate::bench::command_cost::Cost;
use crate::bench::contenders::Programs;

/// Members that share two cores with a large task can miss the default's heartbeats.
const FLAGS: [&str; 3] =
    ["--quota-backend-bytes=8589934592", "--heartbeat-interval=250", "--election-timeout=2500"];
/// The members count as idle once they use less than a tenth of a core for this long.
const QUIET_TIME: Duration = Duration::from_millis(200);
const SETTLING_TIME_MAX: Duration = Duration::from_secs(20);
/// The writer starts this long before a task, so that the task finds the cluster busy.
const WRITERS_LEAD: Duration = Duration::from_secs(1);
/// A check compares the values of this many keys.
const SAMPLES: u64 = 100;

/// What all scenes of one size share.
pub struct Bench<'a> {
    pub programs: &'a Programs,
    pub etcd: &'a Path,
    pub data: &'a Data,
    pub size: Size,
    pub limit: Duration,
    pub dir: TempDir,
}

pub struct Scene<'a> {
    pub bench: &'a Bench<'a>,
    pub setup: Setup,
    /// The kind and the number of the keys that the tasks work on.
    pub keys: Keys,
    pub n_keys: u64,
    /// The revision that deleted them, if one has.
    pub deleted_at: i64,
    /// The oldest revision that can be watched.
    pub history_start: i64,
    pub recording: Recording,
    /// A task sets this if it changes what the next one would find.
    pub is_spent: Cell<bool>,
    pub shell: Shell,
    /// Connected to the leader.
    pub client: Client,
    pub store: Store,
    /// The leader is the first member.
    pub cluster: Cluster,
    _dir: TempDir,
}

impl<'a> Scene<'a> {
    /// The cluster lacks the keys until [`Scene::fill`].
    pub fn start(
        bench: &'a Bench<'a>,
        setup: Setup,
        members: usize,
        keys: Keys,
        n_keys: u64,
    ) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
        let extra = &FLAGS.map(str::to_owned);
        let mut cluster =
            Cluster::start(&Plan { program: bench.etcd, members, dir: dir.path(), extra })?;
        let client = connect_to_leader(&mut cluster, bench.limit)?;
        client.touch()?;
        let store = Store::start()?;
        Ok(Self {
            bench,
            setup,
            keys,
            n_keys,
            deleted_at: 0,
            history_start: 1,
            recording: Recording::default(),
            is_spent: Cell::new(false),
            shell: Shell::new(bench.programs, &cluster.client_urls(), &store, bench.limit)?,
            client,
            store,
            cluster,
            _dir: dir,
        })
    }

    pub fn pairs(&self) -> impl Iterator<Item = Pair> {
        self.bench.data.pairs(self.keys, self.n_keys)
    }

    pub fn fill(&self, pairs: impl Iterator<Item = Pair>) -> Result<()> {
        self.client.commit(transactions(pairs.map(put), TXN_OPERATIONS), 4)
    }

    /// Checks that the scene's keys are under `prefix`: their number, and a sample of their values.
    pub fn check_keys(&self, prefix: &str) -> Result<()> {
        self.check_count(self.client.count(prefix)?)?;
        for n in 0..=SAMPLES {
            let (key, value) = self.bench.data.pair(self.keys, n * (self.n_keys - 1) / SAMPLES);
            let pair = (key.replacen(self.keys.prefix(), prefix, 1), value);
            ensure!(self.client.contains(&pair)?, "{} lacks its value", pair.0);
        }
        Ok(())
    }

    pub fn check_count(&self, found: u64) -> Result<()> {
        ensure!(found == self.n_keys, "the result has {found} of {} keys", self.n_keys);
        Ok(())
    }

    pub fn time(&self, load: Load, command: &str) -> Result<Measurement> {
        self.measure(load, || self.shell.run(command))
    }

    /// Runs `work` beside the other client. The members' CPU time includes that client's requests.
    pub fn measure(&self, load: Load, work: impl FnOnce() -> Result<Cost>) -> Result<Measurement> {
        self.settle()?;
        let client = &self.client;
        let stop = &AtomicBool::new(false);
        let (result, requests) = thread::scope(|scope| {
            let other = scope.spawn(|| client.apply_load(load, stop));
            thread::sleep(if load == Load::Busy { WRITERS_LEAD } else { Duration::ZERO });
            let start = Instant::now();
            let result = self.meter(work).map(|measurement| (start, measurement));
            stop.store(true, Ordering::Relaxed);
            (result, other.join().unwrap_or_else(|_| Err(anyhow!("it panicked"))))
        });
        let (start, mut measurement) = result?;
        let mut requests = requests.context("another client failed during the task")?;
        requests.retain(|(due, _)| *due >= start);
        requests.sort_by_key(|(_, latency)| *latency);
        let p99 = requests.get(requests.len() * 99 / 100);
        measurement.extend(p99.map(|(_, latency)| (Figure::P99Ms, latency.as_secs_f64() * 1e3)));
        Ok(measurement)
    }

    fn meter(&self, work: impl FnOnce() -> Result<Cost>) -> Result<Measurement> {
        for member in &self.cluster.members {
            // Resets the peak RSS.
            fs::write(format!("/proc/{}/clear_refs", member.process.pid()?), "5")?;
        }
        let before = self.cluster.usage()?;
        let cost = work()?;
        let after = self.cluster.usage()?;
        let mut measurement = Measurement::from([
            (Figure::Seconds, cost.elapsed.as_secs_f64()),
            (Figure::MembersCpuSeconds, (after - before).as_secs_f64()),
            (Figure::MembersRssMb, after.peak_rss_bytes as f64 / 1e6),
        ]);
        measurement.extend(cost.peak_rss_bytes.map(|bytes| (Figure::RssMb, bytes as f64 / 1e6)));
        Ok(measurement)
    }

    /// Neither side should wait for the work that the set-up or the other side has left.
    fn settle(&self) -> Result<()> {
        rustix::fs::sync();
        let start = Instant::now();
        loop {
            let before = self.cluster.usage()?;
            thread::sleep(QUIET_TIME);
            if self.cluster.usage()? - before <= QUIET_TIME / 10
                || start.elapsed() > SETTLING_TIME_MAX
            {
                return Ok(());
            }
        }
    }
}

/// Also moves the leader to the front.
fn connect_to_leader(cluster: &mut Cluster, limit: Duration) -> Result<Client> {
    for (n, url) in cluster.client_urls().iter().enumerate() {
        let client = Client::connect(url, limit)?;
        let status = client.status()?;
        if status.header.is_some_and(|header| header.member_id == status.leader) {
            cluster.members.swap(0, n);
            return Ok(client);
        }
    }
    Err(anyhow!("the cluster has no leader"))
}

//! The members' configuration. Sizes are tiny, so that a few hundred writes reach every limit.

use quorate_etcd_files::wal;
use quorate_server::config::{Config, Invocation, parse};
use quorate_server::raft::WalLimits;

use crate::world::random::{between, chance, pick};

/// The election timeout in milliseconds.
pub const ELECTION: u64 = 500;
/// A member's clock is at most this many thousandths fast or slow.
pub const CLOCK_DRIFT: u64 = 100;

/// Settings derived from the seed and shared by all members of a run.
#[derive(Clone, Debug)]
pub struct Settings {
    flags: Vec<String>,
    pub wal_limits: WalLimits,
    pub unflushed_bytes_max: usize,
    pub has_clock_drift: bool,
    /// The initial members start from a restored database, which their logs cannot rebuild.
    pub is_restored: bool,
    /// Disks go back in time, so there is no single history to record, and a member may stop when it notices.
    pub has_rollbacks: bool,
    /// The members use the production gRPC transport. It is slower, and knows no bandwidth or duplicates.
    pub uses_grpc: bool,
}

impl Settings {
    pub fn random() -> Settings {
        let flags = vec![
            format!("--snapshot-count={}", pick(&[5, 20, 10_000])),
            format!("--snapshot-catchup-entries={}", pick(&[1, 10, 5000])),
            format!("--backend-batch-interval={}ms", pick(&[100, 500, 1500])),
            format!("--compaction-batch-limit={}", pick(&[3, 1000])),
            format!("--pre-vote={}", chance(80)),
            format!("--max-wals={}", between(1..=3)),
            format!("--corrupt-check-time={}s", pick(&[3, 3600])),
        ];
        let segments =
            wal::Options { segment_bytes: pick(&[8 << 10, 64 << 10]), prepare_ahead: false };
        Settings {
            flags,
            wal_limits: WalLimits {
                segments,
                unsynced_bytes_max: pick(&[2 << 10, 1 << 20]),
                held_bytes_max: pick(&[16 << 10, WalLimits::default().held_bytes_max]),
            },
            unflushed_bytes_max: pick(&[4 << 10, 1 << 20]),
            has_clock_drift: chance(50),
            is_restored: false,
            has_rollbacks: false,
            uses_grpc: false,
        }
    }

    /// Settings with which a healthy majority has no reason to reject a request or to hold an election.
    pub fn steady() -> Settings {
        let mut settings = Settings::random().with(&["--pre-vote=true"]);
        settings.wal_limits.unsynced_bytes_max = 4 << 20;
        settings.wal_limits.held_bytes_max = WalLimits::default().held_bytes_max;
        settings.unflushed_bytes_max = 1 << 20;
        settings.with(&["--backend-batch-interval=100ms"])
    }

    /// Keeps only the last few entries, unless the leader retains more for a lagging follower.
    pub fn with_short_log(self) -> Settings {
        self.with(&[
            "--snapshot-count=5",
            pick(&["--snapshot-catchup-entries=1", "--snapshot-catchup-entries=10"]),
        ])
    }

    pub fn with(mut self, flags: &[&str]) -> Settings {
        for flag in flags {
            self.flags.retain(|old| old.split('=').next() != flag.split('=').next());
            self.flags.push((*flag).to_owned());
        }
        self
    }

    /// Parses the flags of a member, as its binary would.
    pub fn config(&self, name: &str) -> anyhow::Result<Config> {
        let fixed = [
            &format!("--name={name}"),
            &format!("--election-timeout={ELECTION}"),
            "--heartbeat-interval=100",
            "--data-dir=/simulated",
            "--enable-grpc-gateway=false",
            // The operator makes unsafe membership changes on purpose, without the five-second wait between them.
            "--strict-reconfig-check=false",
            "--max-learners=2",
            // These warnings measure real time, so they would make the trace differ between runs of one seed.
            "--warning-apply-duration=1h",
            "--warning-unary-request-duration=1h",
        ];
        let flags = fixed.map(str::to_owned).into_iter().chain(self.flags.clone());
        let Invocation::Serve(values, _) = parse(flags, [])? else {
            anyhow::bail!("the flags do not start a server")
        };
        Ok(Config::from_values(&values)?)
    }
}

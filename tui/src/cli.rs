//! The dashboard's own flags. The connection flags are those of every command.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgAction, Args, ValueEnum};
use quorate_cluster::findings::Thresholds;
use quorate_context::connection::{ConnectionFlags, Profile};

use crate::style::ThemeName;

/// Generous, since a local Status request takes about a millisecond.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Args)]
#[command(
    long_about = "Live dashboard for a Quorate or etcd (3.4 to 3.7) cluster. Shows member health, replication lag, \
                  space usage and latency, and reports each problem with evidence and advice.\n\n\
                  The dashboard starts read-only. --write enables actions; each one is shown as a plan that you \
                  confirm. The other members are discovered from the endpoints you pass. The dashboard stays \
                  responsive while members are down. Press ? for the key bindings.",
    after_help = "Example:\n  quorate dashboard --endpoints 10.0.0.1:2379",
    after_long_help = "Examples:\n  \
                  sudo quorate                   # on a member's host: find it and its certificates\n  \
                  quorate --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n  \
                  quorate --endpoints https://db1:2379 --cacert ca.pem --cert me.pem --key me-key.pem\n  \
                  quorate --open snapshot.db     # browse the keys in a file\n  \
                  quorate --once                 # print the status as text, for a ticket\n  \
                  quorate --output json | jq .findings\n  \
                  quorate --check                # one line and an exit code, for monitoring\n\n\
                  Exit codes: 0 success, 1 no endpoint responded or the dashboard failed,\n\
                  2 invalid arguments, 128 + N after signal N.\n\
                  With --check: 0 healthy, 1 warning, 2 critical, 3 unknown.\n\n\
                  Manual: /usr/share/doc/quorate/docs (under /usr/local with the tarball)"
)]
pub struct Flags {
    /// The members' --heartbeat-interval in milliseconds, used as a latency threshold [default: 100].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=50_000))]
    pub heartbeat_interval: Option<u64>,

    /// The members' --election-timeout in milliseconds, used as a latency threshold [default: 1000].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=50_000))]
    pub election_timeout: Option<u64>,

    /// Config file [default: ~/.config/quorate/dashboard.yaml].
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Polling interval.
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = duration)]
    pub refresh: Duration,

    /// Timeout of each request. A member that takes longer counts as not responding [default: 2s].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub timeout: Option<Duration>,

    /// Record the session to a new file, for --replay.
    #[arg(long, value_name = "FILE")]
    pub record: Option<PathBuf>,

    /// Stop recording at this file size. The dashboard keeps running.
    #[arg(long, value_name = "MIB", default_value_t = 500)]
    pub record_limit: u64,

    /// Follow this file and show its last line above the key hints, for demos and drills.
    #[arg(long, value_name = "FILE")]
    pub notes: Option<PathBuf>,

    /// Replay a recording instead of connecting to a cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["record", "profile", "write"])]
    pub replay: Option<PathBuf>,

    /// Browse a snapshot file or a stopped member's data directory, read-only and without a cluster.
    #[arg(long, value_name = "SNAPSHOT", conflicts_with_all = ["replay", "record", "profile", "write", "once", "check", "output", "notes"])]
    pub open: Option<PathBuf>,

    /// Start the replay at this time, for example 03:12:07.
    #[arg(long, value_name = "TIME", requires = "replay")]
    pub at: Option<String>,

    /// Print the cluster status once as text and exit.
    #[arg(long, conflicts_with = "output")]
    pub once: bool,

    /// Print one status line and exit with 0 (healthy), 1 (warning), 2 (critical) or 3 (unknown).
    #[arg(long, conflicts_with_all = ["once", "output"])]
    pub check: bool,

    /// Start in write mode, which allows actions. Otherwise type `:write` in the dashboard.
    #[arg(long)]
    pub write: bool,

    /// The Kubernetes API server's EncryptionConfiguration, to show objects that are encrypted at rest.
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,

    /// Colour theme: neutral, dark, light or plain [default: dark or light as the terminal or COLORFGBG reports, else neutral].
    #[arg(long, value_name = "NAME", value_parser = theme)]
    pub theme: Option<ThemeName>,

    /// Print the cluster status once in this format and exit.
    #[arg(long, short = 'w', visible_alias = "write-out", value_name = "FORMAT")]
    pub output: Option<Output>,

    /// Use only ASCII characters, even if the locale supports UTF-8.
    #[arg(long)]
    pub ascii: bool,

    /// Disable colour, like the NO_COLOR environment variable.
    #[arg(long)]
    pub no_color: bool,

    /// These change only etcdctl's output, and are accepted so that its command line works.
    #[arg(long, hide = true, alias = "debug", action = ArgAction::Count)]
    hex: u8,
}

/// The formats of `--output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// One JSON object.
    Json,
    /// The overview screen as text, like `--once`.
    Text,
    /// The members as a table.
    Table,
    /// The members as comma-separated values.
    Csv,
}

impl Flags {
    /// The rules' thresholds for the members' Raft timeouts.
    pub fn thresholds(&self, profile: Option<&Profile>) -> Thresholds {
        let heartbeat =
            self.heartbeat_interval.or(profile.and_then(|it| it.heartbeat_interval).map(u64::from));
        let election =
            self.election_timeout.or(profile.and_then(|it| it.election_timeout).map(u64::from));
        Thresholds::for_timeouts(
            heartbeat.map(Duration::from_millis),
            election.map(Duration::from_millis),
        )
    }

    /// Whether the status is printed once, without taking the terminal.
    pub fn prints_once(&self) -> bool {
        self.check || self.once || self.output.is_some()
    }

    /// An operator who raises the connection's timeouts on the command line has a slow link.
    pub fn polling_timeout(&self, typed: &ConnectionFlags) -> Duration {
        let longest = typed.etcdctl.dial_timeout.max(typed.etcdctl.command_timeout);
        self.timeout.unwrap_or(TIMEOUT_DEFAULT.max(longest.unwrap_or_default()))
    }
}

fn theme(text: &str) -> Result<ThemeName, &'static str> {
    text.to_lowercase().parse().map_err(|_| ThemeName::CHOICES)
}

/// The minimum is 100 ms, so a typo cannot overload the cluster.
fn duration(text: &str) -> Result<Duration, String> {
    let duration = quorate_input::duration(text).map_err(|error| error.to_string())?;
    if duration < Duration::from_millis(100) {
        return Err("must be at least 100 ms, to avoid overloading the members.".into());
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Valid durations are parsed, and invalid ones are rejected with advice.
    #[test]
    fn durations() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(duration("2"), Ok(Duration::from_secs(2)));
        assert!(duration("1ms").unwrap_err().contains("100 ms"));
        assert!(duration("3 parsecs").unwrap_err().contains("such as 500ms"));
    }
}

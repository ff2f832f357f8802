//! `run`: takes backups on a schedule until it is told to stop.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use jiff::SignedDuration;
use quorate_host::ServiceManager;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::flags::{ClusterFlags, RetentionFlags, StoreFlags, TakeFlags};
use crate::daemon::{Daemon, DaemonOptions, DrillOptions, StatusFile, serve};
use crate::error::{AgentError, Result};
use crate::policy::{Jitter, Schedule, parse_duration};

/// The flag that shows the settings instead of running.
pub const PRINT_CONFIG: &str = "--print-config";

/// Flags of `run`.
#[derive(Args, Debug)]
pub struct RunCommand {
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    take: TakeFlags,
    #[command(flatten)]
    retention: RetentionFlags,
    /// Cron expression: five fields, six with seconds first, or a name such as @hourly
    #[arg(long, env = "QUORATE_BACKUP_SCHEDULE", default_value = "0 * * * *")]
    schedule: String,
    /// Time zone of the schedule: an IANA name, UTC or local
    #[arg(long, env = "QUORATE_BACKUP_TIME_ZONE", default_value = "UTC")]
    time_zone: String,
    /// Also write every change between backups, this often: any moment can be restored, and at most this much is lost
    #[arg(long, env = "QUORATE_BACKUP_DELTA_EVERY", value_name = "DURATION", value_parser = parse_duration)]
    delta_every: Option<SignedDuration>,
    /// Delay every run by a fixed part of this, the same for this host and store at every run
    #[arg(long, env = "QUORATE_BACKUP_JITTER", default_value = "0s", value_parser = parse_duration)]
    jitter: SignedDuration,
    /// Give a run up after this many seconds
    #[arg(long, env = "QUORATE_BACKUP_DEADLINE", default_value_t = 3600)]
    deadline: u64,
    /// Seconds a run may go on after SIGTERM
    #[arg(long, env = "QUORATE_BACKUP_GRACE", default_value_t = 30)]
    grace: u64,
    /// File to keep the agent's status in, as JSON
    #[arg(long, env = "QUORATE_BACKUP_STATUS_FILE")]
    status_file: Option<PathBuf>,
    /// Restore a backup into a throw-away server and compare, at the first backup behind these times (cron)
    #[arg(long, env = "QUORATE_BACKUP_DRILL_SCHEDULE", value_name = "CRON")]
    drill_schedule: Option<String>,
    /// Server that drills boot: etcd or quorate-server
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY", default_value = "quorate-server")]
    server_binary: PathBuf,
    /// Serve /metrics and /health on this address, for example 127.0.0.1:9379
    #[arg(long, env = "QUORATE_BACKUP_METRICS_ADDRESS", value_name = "IP:PORT")]
    metrics_address: Option<SocketAddr>,
    /// Print a settings file with every setting and what it is for, and end
    #[arg(long)]
    pub print_config: bool,
    /// Stop after this many runs
    #[arg(long, value_name = "N")]
    runs: Option<u32>,
}

impl RunCommand {
    /// Runs the command.
    pub async fn run(self) -> Result<()> {
        let heartbeat = self.take.heartbeat()?;
        let client = self.cluster.connect().await?;
        let store = self.store.open().await?;
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let jitter = positive(self.jitter)?;
        let drill = match &self.drill_schedule {
            Some(cron) => Some(DrillOptions {
                schedule: Schedule::parse(cron, &self.time_zone)?,
                binary: self.server_binary.clone(),
                credentials: self.cluster.access.credentials()?,
            }),
            None => None,
        };
        let keys = self.store.keys()?;
        if drill.is_some() && keys.encrypts() && !keys.decrypts() {
            tracing::error!(
                "no drill will succeed: backups are encrypted, and --identity-file names no key that reads them"
            );
        }
        let options = DaemonOptions {
            schedule: Schedule::parse(&self.schedule, &self.time_zone)?,
            jitter: Jitter::stable(jitter, &format!("{host} {}", store.describe())),
            retention: self.retention.policy(),
            take: self.take.options(keys),
            deadline: Duration::from_secs(self.deadline),
            grace: Duration::from_secs(self.grace),
            delta_every: self.delta_every.map(positive).transpose()?,
            drill,
            heartbeat,
            runs_max: self.runs,
        };
        crate::included::check_options(&options.take)?;
        let stop = stop_on_signal()?;
        let status = StatusFile::new(self.status_file);
        if let Some(address) = self.metrics_address {
            serve(address, status.subscribe()).await?;
        }
        let manager = ServiceManager::of_the_environment();
        Box::pin(Daemon::new(client, store, options, status, manager).run(&stop)).await
    }
}

fn positive(duration: SignedDuration) -> Result<Duration> {
    Duration::try_from(duration)
        .map_err(|error| AgentError::configuration(error.to_string(), "Give a positive duration."))
}

/// A token that SIGTERM or SIGINT cancels.
fn stop_on_signal() -> Result<CancellationToken> {
    let failed =
        |error| AgentError::io("watch for signals in", std::path::Path::new("process"))(error);
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    let stop = CancellationToken::new();
    let token = stop.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        token.cancel();
    });
    Ok(stop)
}

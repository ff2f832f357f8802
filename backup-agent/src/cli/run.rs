//! `run`: takes backups on a schedule until it receives a stop signal.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use clap::{ArgAction, Args, value_parser};
use jiff::SignedDuration;
use quorate_advice::Place;
use quorate_backup::cluster_policy::PolicySettings;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::policy::{
    Jitter, RetentionPolicy, Schedule, is_off, parse_at_least, parse_delta_interval,
    parse_duration, parse_seconds,
};
use quorate_backup::system::secret::systemd_credentials;
use quorate_cluster::plan::MinGain;
use quorate_context::Context;
use quorate_context::connection::{Connection, DEFAULT_ENDPOINT};
use quorate_net::ServiceManager;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::cluster;
use super::flags::{BackupFlags, StoreFlags};
use super::notify::{NotifyFlags, state_file};
use super::setup::take_first_backup_if_requested;
use crate::daemon::{
    Connect, Connections, Daemon, DaemonOptions, DefragOptions, MembersFile, Reloader, StatusFile,
    serve,
};

#[derive(Args, Debug)]
pub struct RunCommand {
    #[command(flatten)]
    settings: RunSettings,
    /// Print a commented config file with all settings, and exit
    #[arg(long)]
    pub print_config: bool,
    /// Exit after this many backups. They run even if another agent is active
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    runs: Option<u32>,
}

/// Everything that `setup` can save.
#[derive(Args, Debug)]
pub struct RunSettings {
    /// Set when the daemon starts.
    #[arg(skip)]
    place: Place,
    #[arg(skip)]
    connection: Connection,
    /// The flags of the cluster's policy that are set. Their fields below only define and check them.
    #[arg(skip)]
    pub declared: PolicySettings,
    #[command(flatten)]
    pub store: StoreFlags,
    #[command(flatten)]
    pub backup: BackupFlags,
    #[command(flatten)]
    notify: NotifyFlags,
    #[command(flatten)]
    retention: RetentionPolicy,
    /// Cron expression: five fields, six with seconds first, a name such as @hourly, or "@every 90m"
    #[arg(long, env = "QUORATE_BACKUP_SCHEDULE", default_value = Schedule::HOURLY)]
    schedule: String,
    /// Time zone of the schedule: an IANA name, UTC or local
    #[arg(long, env = "QUORATE_BACKUP_TIME_ZONE", default_value = "UTC")]
    time_zone: String,
    /// Store a delta of all changes at this interval, or "off". Enables point-in-time restore
    ///
    /// The interval is from 100ms to 24h
    #[arg(long, env = "QUORATE_BACKUP_DELTA_EVERY", value_name = "DURATION", value_parser = parse_delta_interval)]
    delta_every: Option<DeltaInterval>,
    /// Delay each backup by up to this long. The delay is constant for a host and store, and shorter than the time between backups
    #[arg(long, env = "QUORATE_BACKUP_JITTER", default_value = "0s", value_parser = parse_duration)]
    jitter: SignedDuration,
    /// Timeout of each backup, in seconds
    #[arg(long, env = "QUORATE_BACKUP_DEADLINE", default_value_t = 3600)]
    #[arg(value_parser = parse_seconds::<1>)]
    deadline: u64,
    /// Report as unhealthy when a backup has not started this long after it was due, or recording has failed for this long
    ///
    /// The agent also checks this often that the newest backup still exists, and tolerates an unreadable store for twice as long.
    #[arg(long, env = "QUORATE_BACKUP_OVERDUE_AFTER", value_name = "DURATION", default_value = "60s", value_parser = parse_interval)]
    overdue_after: Duration,
    /// With several agents on one store, a standby takes over when the active agent has not renewed its lease for this long
    #[arg(long, env = "QUORATE_BACKUP_LEASE_DURATION", value_name = "DURATION", default_value = "30s", value_parser = parse_interval)]
    lease_duration: Duration,
    /// Seconds that a running backup may continue after SIGTERM
    #[arg(long, env = "QUORATE_BACKUP_GRACE", default_value_t = 30)]
    #[arg(value_parser = parse_seconds::<0>)]
    grace: u64,
    /// Write the agent's status to this file, as JSON
    #[arg(long, env = "QUORATE_BACKUP_STATUS_FILE")]
    status_file: Option<PathBuf>,
    /// Cron schedule for restore drills, or "off". A drill runs after the first backup that follows each scheduled time
    #[arg(long, env = "QUORATE_BACKUP_DRILL_SCHEDULE", value_name = "CRON")]
    drill_schedule: Option<String>,
    /// Server binary for drills [default: the cluster's server on the PATH, or else the other one]
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY")]
    server_binary: Option<PathBuf>,
    /// Cron schedule for defragmenting the members that have enough to gain, one at a time [default: off]
    #[arg(long, env = "QUORATE_BACKUP_DEFRAG_SCHEDULE", value_name = "CRON")]
    defrag_schedule: Option<String>,
    #[command(flatten)]
    defrag: DefragFlags,
    /// Serve /metrics and /health on this address, for example 127.0.0.1:9379
    #[arg(long, env = "QUORATE_BACKUP_METRICS_ADDRESS", value_name = "IP:PORT")]
    metrics_address: Option<SocketAddr>,
}

#[derive(Args, Debug)]
pub struct DefragFlags {
    /// Defragment a member only if this much of its database is free space, in percent
    #[arg(
        long,
        env = "QUORATE_BACKUP_DEFRAG_MIN_PERCENT",
        value_name = "PERCENT",
        hide_short_help = true
    )]
    #[arg(default_value_t = MinGain::DEFAULT.percent, value_parser = MinGain::parse_percent)]
    defrag_min_percent: u8,
    /// Defragment a member only if this much of its database is free space, in MiB
    #[arg(long, env = "QUORATE_BACKUP_DEFRAG_MIN_MIB", value_name = "MIB", hide_short_help = true)]
    #[arg(default_value_t = MinGain::DEFAULT.mib)]
    defrag_min_mib: u32,
    /// Also defragment an etcd cluster with one or two voters, which stops serving meanwhile
    #[arg(
        long,
        env = "QUORATE_BACKUP_DEFRAG_ALLOW_DOWNTIME",
        value_name = "BOOL",
        hide_short_help = true
    )]
    #[arg(action = ArgAction::Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true")]
    pub defrag_allow_downtime: bool,
}

/// `None` turns recording off.
type DeltaInterval = Option<Duration>;

impl DefragFlags {
    pub fn min_gain(&self) -> MinGain {
        MinGain { percent: self.defrag_min_percent, mib: self.defrag_min_mib }
    }
}

impl RunCommand {
    pub fn declare(&mut self, declared: PolicySettings) {
        self.settings.declared = declared;
    }

    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let Context { place, connection, .. } = context.clone();
        let settings = RunSettings { place, connection, ..self.settings };
        settings.run(self.runs).await
    }
}

impl RunSettings {
    async fn run(self, runs_max: Option<u32>) -> Result<()> {
        // Install this handler first, because by default SIGHUP terminates the process.
        let hangups = signal(SignalKind::hangup()).map_err(signal_error)?;
        let manager = ServiceManager::from_env();
        take_first_backup_if_requested(&manager).await;
        let options = DaemonOptions { runs_max, ..self.options()? };
        let (status, address) = (StatusFile::new(self.status_file.clone()), self.metrics_address);
        self.choose_or_keep_default().await?;
        let reloader = Reloader::open(Rc::new(self)).await?;
        let connections = reloader.current();
        let (keys, include) =
            (&connections.backup_options.packing.keys, &connections.backup_options.include);
        quorate_backup::backup::included::check_options(include, keys)?;
        let stop = stop_on_signal()?;
        if let Some(address) = address {
            serve(address, status.subscribe(), &reloader).await?;
        }
        Box::pin(Daemon::run(reloader, options, status, manager, hangups, &stop)).await
    }

    fn members_file(&self) -> Option<MembersFile> {
        cluster::members_file(&self.connection, &self.backup.spool_dir)
    }

    /// The daemon must keep running while its member is not up yet. It still refuses to back up another server in its place.
    async fn choose_or_keep_default(&self) -> Result<()> {
        match cluster::config(&self.connection, None).await {
            Err(error @ BackupError::Refused { .. }) => return Err(error),
            Err(error) if !self.connection.is_named() => {
                tracing::warn!("using {DEFAULT_ENDPOINT}: {error}");
                self.connection.keep_default();
            }
            _ => {}
        }
        Ok(())
    }

    pub fn options(&self) -> Result<DaemonOptions> {
        let defrag = match self.defrag_schedule.as_deref().filter(|cron| !is_off(cron)) {
            Some(cron) => Some(DefragOptions {
                schedule: Schedule::parse(cron, &self.time_zone)?,
                min_gain: self.defrag.min_gain(),
                allows_downtime: self.defrag.defrag_allow_downtime,
            }),
            None => None,
        };
        let host = quorate_backup::system::host_name();
        let jitter_seed = format!("{host} {}", self.store.describe());
        Ok(DaemonOptions {
            rules: self.declared.rules()?,
            declared: self.declared.clone(),
            jitter: Jitter::stable(self.jitter.unsigned_abs(), &jitter_seed),
            deadline: Duration::from_secs(self.deadline),
            overdue_after: self.overdue_after,
            grace: Duration::from_secs(self.grace),
            server_binary: self.server_binary.clone(),
            defrag,
            runs_max: None,
            lease_duration: self.lease_duration,
            host,
            place: self.place.clone(),
            members: self.members_file(),
            identity_lock: state_file("lock", &self.connection, &self.store, &self.backup),
        })
    }
}

#[async_trait(?Send)]
impl Connect for RunSettings {
    fn files(&self) -> Vec<PathBuf> {
        let urls = [&self.backup.heartbeat_url_file, &self.notify.webhook.notify_url_file];
        let urls = urls.into_iter().flatten().cloned().collect();
        [self.connection.flags().files(), self.store.files(), urls, systemd_credentials()].concat()
    }

    async fn connect(&self) -> Result<Connections> {
        Ok(Connections {
            heartbeat: self.backup.heartbeat()?,
            notifier: self.notify.notifier(
                &self.connection,
                &self.store,
                &self.backup,
                &self.place,
            )?,
            client: cluster::connect_following(&self.connection, self.members_file()).await?,
            store: self.store.without_lock().open().await?,
            backup_options: self.backup.options(self.store.keys()?),
        })
    }
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    parse_at_least(Duration::from_secs(1), text)
}

pub(super) fn signal_error(error: std::io::Error) -> BackupError {
    BackupError::io("watch for signals in", std::path::Path::new("process"))(error)
}

/// A token that SIGTERM or SIGINT cancels.
pub(super) fn stop_on_signal() -> Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate()).map_err(signal_error)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(signal_error)?;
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

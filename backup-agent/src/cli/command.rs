//! The backup and recovery commands of `quorate`, and the flags that they all have.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_advice::{Place, Scratch};
use quorate_backup::error::BackupError;
use quorate_backup::restore::tether::{self, Tethered};
use quorate_backup::store::DETAILS;
use quorate_context::{Context, Error, Output, Result, Ui};
use quorate_recovery::host::CommandError;

use super::backup::NowCommand;
use super::check::CheckCommand;
use super::copy::CopyCommand;
use super::drill::DrillCommand;
use super::fetch::FetchCommand;
use super::flags::LogFormat;
use super::import::ImportCommand;
use super::keys::{
    DiffCommand, ExportCommand, GetCommand, HistoryCommand, KeysCommand, RestoreKeysCommand,
};
use super::list::ListCommand;
use super::pin::{PinCommand, UnpinCommand};
use super::plugin::{InSession, PluginCommand};
use super::pod::PodCommand;
use super::prune::PruneCommand;
use super::recover::{RecoverCommand, RejoinCommand};
use super::restore::RestoreCommand;
use super::run::RunCommand;
use super::setup::{SetupCommand, prepare_service, read_files};
use super::status::StatusCommand;
use super::verify::VerifyCommand;
use super::{logs, print};

#[derive(Args, Debug)]
pub(super) struct GlobalFlags {
    /// Config file (TOML); `run --print-config` prints a template
    #[arg(long, global = true, env = "QUORATE_BACKUP_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Output format
    #[arg(long, global = true, env = "QUORATE_BACKUP_OUTPUT", value_enum, default_value_t)]
    pub output: Output,
    /// Log format; logs go to standard error
    #[arg(
        long,
        global = true,
        env = "QUORATE_BACKUP_LOG_FORMAT",
        value_enum,
        default_value_t,
        hide_short_help = true
    )]
    log_format: LogFormat,
    /// Log level (error, warn, info, debug), or a filter such as quorate_backup_agent=debug
    #[arg(long, global = true, env = "QUORATE_BACKUP_LOG_LEVEL", default_value = logs::DEFAULT_LEVEL, hide_short_help = true)]
    log_level: String,
    /// Show log lines on a terminal
    #[arg(long, short, global = true, hide_short_help = true)]
    verbose: bool,
}

/// Those at the top level of `quorate`.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Show when keys were changed or deleted, and how to undo it
    ///
    /// The list has the newest change first. It reaches up to the newest state in the store, or to the one under "State to read".
    History(HistoryCommand),
    /// Write keys from an earlier state into the live cluster
    ///
    /// On a terminal, it lists the changes that you can undo. Otherwise, pass --time, --revision, --from-backup, --from-file
    /// or --from-data-dir. --live also needs --revision.
    ///
    /// Shows a plan, and saves an undo file before the first write. By default it only creates missing keys. A key that
    /// another client writes meanwhile is never overwritten.
    RestoreKeys(RestoreKeysCommand),
    /// Recover a lost cluster, or roll a working one back
    ///
    /// Without flags, it looks at every member's host and at the backups, offers to examine the hosts that are up, and shows a plan. After you
    /// confirm, it stops the members, keeps the old data, edits the settings and starts a new cluster. A script names other hosts with --ssh.
    /// Run it again to resume, or add --undo.
    ///
    /// With --from-data-dir, --data-dir, --name, --initial-cluster, --client-urls or --start-hook, it changes no installation. It writes a
    /// new data directory, and you or the hook start the members.
    Recover(RecoverCommand),
    /// Add this host to a running cluster, or replace a failed member
    ///
    /// Stops this host's member, keeps its old data, edits its settings, adds it as a learner and promotes it. A member that responds
    /// is never removed. Run it again to resume. Without --endpoints, it asks the members that this host's settings and old data list.
    Rejoin(RejoinCommand),
}

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Set up scheduled backups on this host
    ///
    /// Saves the settings of `run` in /etc/default/quorate-backup-agent, and starts the systemd service. It finds the cluster, asks for
    /// the store, and tests both. After you confirm, the service takes and verifies a backup. Run it again to change a setting: the
    /// others are kept. It needs root. Unless you name a cluster, it uses the member on this host and never the default endpoint.
    ///
    /// By default, the service takes a backup every hour and deletes older ones, keeping 24 hourly, 7 daily, 5 weekly and 12 monthly
    /// backups. It also records every change, and tests a restore every week. If the store has a policy for the cluster, that
    /// applies instead, and a flag changes it for every host. For a new S3 store, it offers to generate a key. With --yes, pass
    /// --encrypt-to with a public key, or none.
    ///
    /// With --notify-url-file, it sends a test message, and saves the URL if the webhook accepts it.
    Setup(Box<SetupCommand>),
    /// Take one backup now
    ///
    /// Streams a snapshot from one member (preferably an up-to-date follower), verifies it, cross-checks its hash with the other
    /// members, uploads it and reads it back. The backup is valid once its manifest is stored. If at least as many members disagree
    /// with the snapshot as agree, it is stored for investigation only and the exit code is 3.
    Now(NowCommand),
    /// List the backups in a store
    List(ListCommand),
    /// Show whether the cluster is protected by its backups
    ///
    /// Says how much would be lost now, how far back you can go, how large the store is, and which drills have passed. It needs only
    /// the store, so it works on any host. It has the same verdict and exit codes as `check`.
    Status(StatusCommand),
    /// Fail if backups are too old or unhealthy (for monitoring)
    ///
    /// Fails if the agent has stopped or reports a problem, the newest backup is late or lacks v2 keys, the last scheduled drill has
    /// failed, a key loss alert is unacknowledged, the recording of changes has stopped or is incomplete, or pruning is failing.
    /// With --max-drill-age, it also fails if there is no recent successful drill.
    Check(CheckCommand),
    /// Download a backup and verify its integrity
    Verify(VerifyCommand),
    /// Download a backup as a plain snapshot file
    ///
    /// etcdutl, `quorate ctl` and quorate-server can read the file.
    Fetch(FetchCommand),
    /// Copy missing backups between stores
    Copy(CopyCommand),
    /// Verify and store snapshot files from etcdctl, k3s or RKE2
    Import(ImportCommand),
    /// Exempt backups from retention
    Pin(PinCommand),
    /// Remove the pins of backups, and acknowledge a key loss alert
    Unpin(UnpinCommand),
    /// Delete the backups that no retention rule keeps
    Prune(PruneCommand),
    /// Take backups on a schedule
    Run(Box<RunCommand>),
    /// Restore a backup or a point in time into a new data directory
    Restore(RestoreCommand),
    /// List the keys in a backup, snapshot, data directory or cluster
    ///
    /// Reads the newest state in the store, including deltas. The flags under "State to read" select another.
    Keys(KeysCommand),
    /// Print a value from a backup, snapshot, data directory or cluster
    ///
    /// Reads the newest state in the store, or the one under "State to read". Kubernetes objects are shown as YAML, with
    /// Secrets masked.
    Get(GetCommand),
    /// Show which keys differ from an earlier state
    ///
    /// By default, compares the newest state in the store with the live cluster. Value diffs mask
    /// Kubernetes Secrets.
    Diff(DiffCommand),
    /// Print a Kubernetes namespace as manifests for `kubectl apply`
    ///
    /// Reads the newest state in the store, or the one under "State to read". Leaves out what the cluster assigns or creates by
    /// itself, and reports it.
    Export(ExportCommand),
    /// Test a restore on a temporary server
    ///
    /// Restores a backup there, compares its data, and writes to it.
    Drill(DrillCommand),
    /// Look after a member of the Helm chart
    #[command(hide = true, subcommand)]
    Pod(PodCommand),
    /// Copy the credentials of the service, for systemd before 247
    #[command(hide = true)]
    PrepareService,
    /// Read private files for the service, which is connected to standard input
    #[command(hide = true)]
    ReadFiles,
    /// Become a drill's server, which ends with the drill
    #[command(hide = true, name = tether::COMMAND)]
    Tethered(Tethered),
}

impl Command {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Backup(command) => Box::pin(command.run(context)).await?,
            Self::History(command) => Box::pin(command.run(context)).await?,
            Self::RestoreKeys(command) => Box::pin(command.run(context)).await?,
            Self::Recover(command) => Box::pin(command.run(context)).await?,
            Self::Rejoin(command) => Box::pin(command.run(context)).await?,
        }
        Ok(())
    }

    /// Such a command only wraps another line, which the caller runs in its place.
    pub fn in_session(&self) -> Option<&InSession> {
        match self {
            Self::Backup(BackupCommand::Pod(PodCommand::Plugin(PluginCommand::InSession(
                line,
            )))) => Some(line),
            _ => None,
        }
    }

    pub(super) fn writes_backups(&self) -> bool {
        use BackupCommand::{Import, Now, Run, Setup};
        matches!(self, Self::Backup(Setup(_) | Now(_) | Run(_) | Import(_)))
    }

    pub(super) fn scratch(&self) -> Scratch {
        match self {
            Self::Recover(_) | Self::Rejoin(_) => Scratch::WorkDir,
            Self::Backup(BackupCommand::Fetch(_) | BackupCommand::Restore(_)) => Scratch::Fixed,
            _ => Scratch::SpoolDir,
        }
    }

    /// Whether an operator starts it in a member's pod, if it runs in one.
    pub(super) fn is_for_sidecar(&self) -> bool {
        match self {
            Self::Recover(recover) => !recover.is_manual(),
            Self::Backup(BackupCommand::Pod(PodCommand::Recovery(_))) => true,
            _ => false,
        }
    }
}

impl BackupCommand {
    async fn run(self, context: &Context) -> Result<()> {
        let as_json = |error: &BackupError| print::failure_as_json(context, error);
        match self {
            Self::Setup(command) => Box::pin(command.run(context)).await?,
            Self::Now(command) => command.run(context).await?,
            Self::List(command) => Box::pin(command.run(context)).await.inspect_err(as_json)?,
            Self::Status(command) => Box::pin(command.run(context)).await?,
            Self::Check(command) => Box::pin(command.run(context)).await?,
            Self::Verify(command) => Box::pin(command.run(context)).await?,
            Self::Fetch(command) => Box::pin(command.run(context)).await.inspect_err(as_json)?,
            Self::Copy(command) => command.run(context).await?,
            Self::Import(command) => command.run(context).await?,
            Self::Pin(command) => Box::pin(command.run(context)).await?,
            Self::Unpin(command) => command.run(context).await?,
            Self::Prune(command) => command.run(context).await?,
            Self::Run(command) => Box::pin(command.run(context)).await?,
            Self::Restore(command) => command.run(context).await?,
            Self::Keys(command) => Box::pin(command.run(context)).await?,
            Self::Get(command) => Box::pin(command.run(context)).await?,
            Self::Diff(command) => Box::pin(command.run(context)).await?,
            Self::Export(command) => Box::pin(command.run(context)).await?,
            Self::Drill(command) => Box::pin(command.run(context)).await?,
            Self::Pod(command) => Box::pin(command.run(context)).await?,
            Self::PrepareService => prepare_service()?,
            Self::ReadFiles => read_files()?,
            Self::Tethered(command) => command.run()?,
        }
        Ok(())
    }
}

impl GlobalFlags {
    /// Call it once. `asks_for_logs` is true if a flag or a variable sets the level or the format of the log.
    pub fn init_logs(&self, command: &Command, asks_for_logs: bool, ui: &Ui) {
        ui.show_library_progress();
        let Self { log_format, log_level, verbose, .. } = self;
        let is_daemon =
            matches!(command, Command::Backup(BackupCommand::Run(_) | BackupCommand::Pod(_)));
        // These commands print their own progress, which log lines would push off the screen.
        let is_brief = matches!(command, Command::Recover(_) | Command::Rejoin(_))
            && *log_format == LogFormat::Text;
        if ui.is_stderr_terminal() && !is_daemon && !verbose && !asks_for_logs {
            logs::init_sentences(ui);
        } else if *verbose && log_level == logs::DEFAULT_LEVEL {
            let level = if is_brief { "warn" } else { log_level };
            logs::init_lines(ui, *log_format, &format!("{level},{DETAILS}=debug"));
        } else if is_brief && log_level == logs::DEFAULT_LEVEL {
            logs::init_lines(ui, *log_format, "warn");
        } else {
            logs::init_lines(ui, *log_format, log_level);
        }
    }
}

/// Passes a failure to the recovery on another host that has started this command, if one has.
pub fn send_to_caller(error: &Error, place: &Place) {
    let hint = error.hint.as_ref().map(|hint| hint.render(place));
    CommandError { what: error.message.clone(), hint }.send();
}

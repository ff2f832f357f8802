//! The top-level command line: global flags, subcommands and logging.

use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use quorate_advice::{Call, Flags, Hint, Invocation, Place};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::restore::tether::{self, Tethered};
use quorate_backup::store::DETAILS;
use quorate_context::{Context, Output, Ui};
use quorate_observe::agent_json::{Rejected, Rejection};

use super::backup::BackupCommand;
use super::check::CheckCommand;
use super::completion::{CompletionCommand, GenerateCommand};
use super::copy::CopyCommand;
use super::drill::DrillCommand;
use super::fetch::FetchCommand;
use super::flags::LogFormat;
use super::help::with_layout;
use super::import::ImportCommand;
use super::keys::{
    DiffCommand, ExportCommand, GetCommand, HistoryCommand, KeysCommand, RestoreKeysCommand,
};
use super::list::ListCommand;
use super::pin::{PinCommand, UnpinCommand};
use super::place::{flags_to_repeat, in_sidecar};
use super::pod::PodCommand;
use super::prune::PruneCommand;
use super::recover::{HostOperationCommand, RecoverCommand, RejoinCommand};
use super::restore::RestoreCommand;
use super::run::RunCommand;
use super::service::adopt_settings;
use super::settings::Settings;
use super::setup::{SetupCommand, prepare_service};
use super::status::StatusCommand;
use super::variables::unknown_variable_warnings;
use super::verify::VerifyCommand;
use super::{examples, in_quorate, logs};

/// Back up, restore and recover etcd and Quorate clusters
#[derive(Debug, Parser)]
#[command(name = "quorate-backup-agent", version = quorate_version::FULL)]
pub struct CommandLine {
    /// Configuration warnings, logged once logging has started.
    #[arg(skip)]
    config_warnings: Vec<String>,
    #[arg(skip)]
    repeated: Flags,
    /// Whether a flag or a variable sets the level or the format of the log.
    #[arg(skip)]
    asks_for_logs: bool,
    #[command(flatten)]
    global: GlobalFlags,
    #[command(subcommand)]
    command: Command,
}

#[derive(Args, Debug)]
struct GlobalFlags {
    /// Config file (TOML); `run --print-config` prints a template
    #[arg(long, global = true, env = "QUORATE_BACKUP_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Output format
    #[arg(long, global = true, env = "QUORATE_BACKUP_OUTPUT", value_enum, default_value_t)]
    output: Output,
    /// Log format; logs go to standard error
    #[arg(long, global = true, env = "QUORATE_BACKUP_LOG_FORMAT", value_enum, default_value_t)]
    log_format: LogFormat,
    /// Log level (error, warn, info, debug), or a filter such as quorate_backup_agent=debug
    #[arg(long, global = true, env = "QUORATE_BACKUP_LOG_LEVEL", default_value = logs::DEFAULT_LEVEL)]
    log_level: String,
    /// Show log lines on a terminal
    #[arg(long, short, global = true, hide_short_help = true)]
    verbose: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Set up scheduled backups on this host
    ///
    /// Saves the settings of `run` in /etc/default/quorate-backup-agent, and starts the systemd service. It finds the cluster, asks for
    /// the store, and tests both. After you confirm, the service takes and verifies a backup. Run it again to change a setting: the
    /// others are kept. It needs root. Without --endpoints, it uses the member on this host and never the default endpoint.
    ///
    /// By default, the service takes a backup every hour and deletes older ones, keeping 24 hourly, 7 daily, 5 weekly and 12 monthly
    /// backups. On a terminal, it offers alerts, point-in-time recovery and a weekly drill. With --yes, these need
    /// --notify-url-file, --delta-every and --drill-schedule.
    ///
    /// With --notify-url-file, it sends a test message, and saves the URL if the webhook accepts it.
    Setup(Box<SetupCommand>),
    /// Take a backup
    #[command(subcommand)]
    Backup(BackupCommand),
    /// List the backups in a store
    List(ListCommand),
    /// Show whether the cluster is protected by its backups
    ///
    /// Reads only the store, so it works on any host. It has the same verdict and exit codes as `check`.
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
    /// Show when keys were changed or deleted, and how to undo it
    ///
    /// The list ends at the newest state in the store, or at the one under "State to read".
    History(HistoryCommand),
    /// Show which keys differ from an earlier state
    ///
    /// By default, compares the newest state in the store with the live cluster. Value diffs mask
    /// Kubernetes Secrets.
    Diff(DiffCommand),
    /// Write keys from an earlier state into the live cluster
    ///
    /// The earlier state is required: pass --time, --revision, --from-backup, --from-file or --from-data-dir. --live also
    /// needs --revision.
    ///
    /// Shows a plan, and saves an undo file before the first write. By default it only creates missing keys. A key that
    /// another client writes meanwhile is never overwritten.
    RestoreKeys(RestoreKeysCommand),
    /// Print a Kubernetes namespace as manifests for `kubectl apply`
    ///
    /// Reads the newest state in the store, or the one under "State to read". Leaves out what the cluster assigns or creates by
    /// itself, and reports it.
    Export(ExportCommand),
    /// Test a restore on a temporary server: compare its data, and write to it
    Drill(DrillCommand),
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
    /// is never removed. Run it again to resume.
    Rejoin(RejoinCommand),
    /// Run one operation for `recover --ssh`
    #[command(hide = true)]
    HostOperation(HostOperationCommand),
    /// Look after a member of the Helm chart
    #[command(hide = true, subcommand)]
    Pod(PodCommand),
    /// Print a shell completion script
    Completion(CompletionCommand),
    /// Write man pages and completion scripts into a directory
    #[command(hide = true)]
    Generate(GenerateCommand),
    /// Copy the credentials of the service, for systemd before 247
    #[command(hide = true)]
    PrepareService,
    /// Become a drill's server, which ends with the drill
    #[command(hide = true, name = tether::COMMAND)]
    Tethered(Tethered),
}

/// Parses the arguments and the config file. Exits the process for help, usage errors and `--print-config`.
pub fn read_command_line(invocation: &Invocation) -> Result<CommandLine> {
    let arguments = invocation.command_line();
    let is_long = arguments.iter().any(|word| word == "--help" || word == "help");
    let mut command = if invocation.is_quorate() {
        in_quorate::definition(invocation.name)
    } else {
        released_definition()
    };
    let laid_out = if invocation.is_quorate() {
        in_quorate::with_layout(command.clone(), is_long)
    } else {
        with_layout(command.clone(), is_long)
    };
    let Some(mut settings) = Settings::of_caller(&command, &arguments)? else {
        // Bypasses `Settings::parse`, which strips the environment variables that the help must list.
        laid_out.try_get_matches_from(arguments).expect_err("the arguments ask for help").exit()
    };
    adopt_settings(&command, &mut settings)?;
    settings.add_config_file(&command)?;
    let matches = match settings.parse(laid_out) {
        Ok(matches) => matches,
        Err(error) if lacks_store(&error) => return Err(no_store(&settings)),
        Err(error) => error.exit(),
    };
    if let Some(given) = matches.subcommand_matches("run")
        && settings.is_given("print-config")
    {
        // This copies the global flags into `run`.
        command.build();
        Ui::default()
            .write(settings.to_toml(command.find_subcommand("run").unwrap_or(&command), given));
        std::process::exit(0);
    }
    let repeated = flags_to_repeat(&command, &settings);
    let config_warnings = unknown_variable_warnings(&command);
    let global = GlobalFlags::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let mut command = chosen_command(&matches).unwrap_or_else(|error| error.exit());
    if matches!(
        command,
        Command::Setup(_) | Command::Backup(_) | Command::Run(_) | Command::Import(_)
    ) {
        settings.require_recipients_if_set()?;
    }
    if let Command::Setup(setup) = &mut command {
        setup.given = settings.explicit();
    }
    let asks_for_logs = logs::FLAGS.iter().any(|flag| settings.is_given(flag));
    Ok(CommandLine { config_warnings, repeated, asks_for_logs, global, command })
}

pub(super) fn lacks_store(error: &clap::Error) -> bool {
    let Some(ContextValue::Strings(flags)) = error.get(ContextKind::InvalidArg) else {
        return false;
    };
    error.kind() == ErrorKind::MissingRequiredArgument
        && flags.iter().any(|flag| flag.starts_with("--store "))
}

/// The exit code does not tell this error from other invalid settings, so JSON output names it.
fn no_store(settings: &Settings) -> BackupError {
    if settings.values("output").iter().any(|format| format == "json") {
        Ui::default().json(&Rejected { error: Rejection::NoStore, message: None, hint: None });
    }
    let hint = Hint::from("Pass --store. To schedule backups on this host, run ")
        .code(Call::new(["backup", "setup"]).as_root());
    BackupError::configuration("no backup store is configured", hint.then("."))
}

fn released_definition() -> clap::Command {
    examples::add(CommandLine::command())
}

fn chosen_command(matches: &ArgMatches) -> Result<Command, clap::Error> {
    match matches.subcommand_name() {
        Some(in_quorate::NOW) => BackupCommand::from_arg_matches(matches).map(Command::Backup),
        _ => Command::from_arg_matches(matches),
    }
}

impl CommandLine {
    pub(super) fn output(&self) -> Output {
        self.global.output
    }

    /// Completes `detected` with what the command line shows.
    pub(super) fn place(&self, detected: &Place) -> Place {
        let place = Place { flags: self.repeated.clone(), ..detected.clone() };
        match &self.command {
            Command::Recover(recover) if !recover.is_manual() => in_sidecar(place),
            Command::Pod(PodCommand::Recovery(_)) => in_sidecar(place),
            _ => place,
        }
    }
}

/// Initializes logging from the command-line flags. Call once.
pub fn init_logs(line: &CommandLine, ui: &Ui) {
    ui.show_library_progress();
    let GlobalFlags { log_format, log_level, verbose, .. } = &line.global;
    let is_daemon = matches!(line.command, Command::Run(_) | Command::Pod(_));
    // These commands print their own progress, which log lines would push off the screen.
    let is_brief = matches!(line.command, Command::Recover(_) | Command::Rejoin(_))
        && *log_format == LogFormat::Text;
    if ui.is_stderr_terminal() && !is_daemon && !verbose && !line.asks_for_logs {
        logs::init_sentences(ui);
    } else if *verbose && log_level == logs::DEFAULT_LEVEL {
        let level = if is_brief { "warn" } else { log_level };
        logs::init_lines(ui, *log_format, &format!("{level},{DETAILS}=debug"));
    } else if is_brief && log_level == logs::DEFAULT_LEVEL {
        logs::init_lines(ui, *log_format, "warn");
    } else {
        logs::init_lines(ui, *log_format, log_level);
    }
    for warning in &line.config_warnings {
        tracing::warn!("{warning}");
    }
}

pub async fn execute(line: CommandLine, context: &Context) -> quorate_context::Result<()> {
    match line.command {
        Command::Setup(command) => Box::pin(command.run(context)).await?,
        Command::Backup(command) => command.run(context).await?,
        Command::List(command) => command.run(context).await?,
        Command::Status(command) => Box::pin(command.run(context)).await?,
        Command::Check(command) => command.run(context).await?,
        Command::Verify(command) => command.run(context).await?,
        Command::Fetch(command) => command.run(context).await?,
        Command::Copy(command) => command.run(context).await?,
        Command::Import(command) => command.run(context).await?,
        Command::Pin(command) => command.run(context).await?,
        Command::Unpin(command) => command.run(context).await?,
        Command::Prune(command) => command.run(context).await?,
        Command::Run(command) => Box::pin(command.run(context)).await?,
        Command::Restore(command) => command.run(context).await?,
        Command::Keys(command) => Box::pin(command.run(context)).await?,
        Command::Get(command) => Box::pin(command.run(context)).await?,
        Command::History(command) => Box::pin(command.run(context)).await?,
        Command::Diff(command) => Box::pin(command.run(context)).await?,
        Command::RestoreKeys(command) => Box::pin(command.run(context)).await?,
        Command::Export(command) => Box::pin(command.run(context)).await?,
        Command::Drill(command) => Box::pin(command.run(context)).await?,
        Command::Recover(command) => Box::pin(command.run(context)).await?,
        Command::Rejoin(command) => Box::pin(command.run(context)).await?,
        Command::HostOperation(command) => command.run(context).await?,
        Command::Pod(command) => Box::pin(command.run(context)).await?,
        Command::Completion(command) => command.run(&context.ui, released_definition())?,
        Command::Generate(command) => command.run(released_definition())?,
        Command::PrepareService => prepare_service()?,
        Command::Tethered(command) => command.run()?,
    }
    Ok(())
}

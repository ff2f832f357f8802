//! The flags of `recover`, and its steps: survey, choose a pod, upload, and recover there.
//!
//! A release is one installation of Quorate's Helm chart. The backup agent in each pod's sidecar
//! reports what its volume holds (a survey), and runs the recovery itself.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};

use clap::Parser;
use quorate_context::{Error, Result};

use super::sidecar::{self, Failure};
use super::survey::findings;
use crate::arguments::Arguments;
use crate::discovery;
use crate::kubectl::{Kubectl, text};
use crate::process::Signals;

/// Recover a release of Quorate's chart from lost quorum, or roll it back
///
/// Compares the surviving volumes with the backups, shows a plan, and asks once. Run it again to
/// resume.
#[derive(Parser)]
#[command(bin_name = "kubectl quorate recover", no_binary_name = true)]
struct Flags {
    /// Recover from a backup in the release's store: an ID, or `latest`
    #[arg(long, value_name = "ID", conflicts_with_all = ["from_file", "no_store"])]
    from_backup: Option<String>,
    /// Recover from a snapshot file on this computer
    #[arg(long, value_name = "FILE", conflicts_with = "undo")]
    from_file: Option<PathBuf>,
    /// Recover the state at this time, such as "2 hours ago"
    #[arg(long, conflicts_with_all = ["from_backup", "from_file", "no_store", "undo"])]
    time: Option<String>,
    /// Recover the state right after this revision, from the store
    #[arg(long, conflicts_with_all = ["from_file", "time", "no_store", "undo"])]
    revision: Option<i64>,
    /// If a pod's WAL does not continue its database, recover the WAL
    #[arg(long, conflicts_with_all = ["time", "roll_back"])]
    with_wal: bool,
    /// If a pod's WAL does not continue its database, recover the database
    #[arg(long, conflicts_with_all = ["with_wal", "from_backup", "from_file", "time", "roll_back"])]
    without_wal: bool,
    /// Stop a working cluster, and return it to --time, --from-backup or --from-file
    #[arg(long, conflicts_with = "undo")]
    roll_back: bool,
    /// Use another cluster's volumes and backups, such as those before a recovery
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Give up the data of these pods, and do not wait for them
    #[arg(long, value_name = "POD", value_delimiter = ',')]
    leave_out: Vec<String>,
    /// Ignore the store: do not compare with it, and take no backup
    #[arg(long)]
    no_store: bool,
    /// Continue without the writes since the plan was made
    #[arg(long)]
    without_later_writes: bool,
    /// Undo a rollback, or a recovery whose cluster has not started
    #[arg(long)]
    undo: bool,
    /// How long to wait for the members [default: 1800]
    #[arg(long, value_name = "SECONDS")]
    wait: Option<u32>,
    /// Show the plan and exit
    #[arg(long)]
    dry_run: bool,
    /// Show every source, step and check
    #[arg(long, short)]
    verbose: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
}

impl Flags {
    /// `uploaded` is the path of `--from-file` in the pod.
    fn into_agent_args(self, uploaded: Option<String>) -> impl Iterator<Item = String> {
        let values = [
            ("from-backup", self.from_backup),
            ("from-file", uploaded),
            ("time", self.time),
            ("revision", self.revision.map(|revision| revision.to_string())),
            ("cluster-id", self.cluster_id),
            ("leave-out", Some(self.leave_out.join(",")).filter(|pods| !pods.is_empty())),
            ("wait", self.wait.map(|seconds| seconds.to_string())),
        ];
        let switches = [
            ("with-wal", self.with_wal),
            ("without-wal", self.without_wal),
            ("no-store", self.no_store),
            ("without-later-writes", self.without_later_writes),
            ("roll-back", self.roll_back),
            ("undo", self.undo),
            ("dry-run", self.dry_run),
            ("verbose", self.verbose),
            ("yes", self.yes),
        ];
        let values = values.map(|(name, value)| Some(format!("--{name}={}", value?)));
        let switches = switches.map(|(name, is_set)| is_set.then(|| format!("--{name}")));
        values.into_iter().chain(switches).flatten()
    }
}

pub async fn run(arguments: &Arguments) -> Result<ExitCode> {
    let flags = Flags::parse_from(&arguments.tool);
    let cluster = discovery::select(&arguments.kubectl, &arguments.selection, false).await?;
    if !cluster.is_chart() {
        let on_node = "run `sudo quorate recover` on a control plane node".to_owned();
        return Err(Error::failed(format!("{} is not a release of Quorate's chart", cluster.name))
            .hint(match cluster.kind.as_str() {
                "static" => &on_node,
                _ => "install a new release with restore.waitForFile=true, and run `kubectl quorate sts/NEW recover --from-file SNAPSHOT`",
            }));
    }
    let kubectl = arguments.kubectl.in_namespace(&cluster.namespace);
    let work = async { Ok(recover(&kubectl, &cluster.name, flags).await) };
    let outcome = Signals::catch()?.interruptible(Box::pin(work)).await;
    match outcome.map_err(|interrupted| interrupted.hint(sidecar::RESUME))? {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(Failure::Agent(code)) => Ok(code),
        Err(Failure::Plugin(error)) => Err(error),
    }
}

async fn recover(kubectl: &Kubectl, release: &str, flags: Flags) -> Result<(), Failure> {
    let ui = &kubectl.ui;
    let snapshot = flags.from_file.as_deref().map(open).transpose()?;
    ui.note(format!("Reading the volumes of {release}."));
    let mut findings = findings(kubectl, release, &flags.leave_out).await?;
    findings["cluster_id"] = flags.cluster_id.clone().into();
    findings["with_wal"] = flags.with_wal.into();
    findings["has_named_source"] =
        (flags.from_backup.is_some() || flags.from_file.is_some() || flags.time.is_some()).into();
    let has_terminal = ui.is_interactive();
    findings["may_roll_back"] =
        (flags.roll_back || flags.undo || (has_terminal && !flags.yes)).into();
    let any_pod = text(&findings["surveys"][0]["pod"]);
    // Any pod's agent can choose the pod that runs the recovery.
    let pod = sidecar::query(kubectl, any_pod, &["choose", &findings.to_string()], None).await?;
    let mut uploaded = None;
    if let Some((file, [name, size, time])) = snapshot {
        ui.note(format!("Uploading {name} to {pod}."));
        let receive = ["receive", "--", &name, &size, &time];
        uploaded = Some(sidecar::query(kubectl, &pod, &receive, Some(file)).await?);
    }
    ui.note(format!("Preparing the plan in {pod}."));
    let terminal = has_terminal.then_some("-it");
    let mut command = kubectl.command(&sidecar::exec(&pod, terminal.as_slice()));
    command.arg("recover").args(flags.into_agent_args(uploaded)).stdin(Stdio::inherit());
    sidecar::run(ui, &mut command, &pod).await.map(drop)
}

/// Returns the file with its name, size and modification time.
fn open(path: &Path) -> Result<(File, [String; 3])> {
    let name = path.display().to_string();
    let unreadable = |error| Error::failed(format!("cannot read {name}: {error}"));
    let metadata = path.metadata().map_err(unreadable)?;
    if !metadata.is_file() {
        return Err(Error::failed(format!("{name} is not a regular file")));
    }
    let file = File::open(path).map_err(unreadable)?;
    Ok((file, [name, metadata.len().to_string(), metadata.mtime().max(0).to_string()]))
}

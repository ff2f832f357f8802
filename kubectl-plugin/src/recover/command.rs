//! The steps of `recover`: survey, choose a pod, upload, and recover there.
//!
//! A release is one installation of Quorate's Helm chart. The backup agent in each pod's sidecar
//! reports what its volume holds (a survey), and runs the recovery itself.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;

use quorate_advice::Flag;
use quorate_context::{Error, Result};

use super::flags::{NAME, check, for_pod};
use super::sidecar;
use super::survey::findings;
use crate::arguments::Arguments;
use crate::discovery;
use crate::kubectl::{Kubectl, text};
use crate::process::Signals;
use crate::request::TypedFlags;

pub async fn run(arguments: &Arguments) -> Result<()> {
    let flags = &arguments.request.flags;
    check(flags)?;
    let cluster = discovery::select(&arguments.kubectl, &arguments.selection, false).await?;
    if !cluster.is_chart() {
        let hint = if cluster.kind == "static" {
            "run `sudo quorate recover` on a control plane node"
        } else {
            "install a new release with restore.waitForFile=true, and run `kubectl quorate sts/NEW recover --from-file SNAPSHOT`"
        };
        let what = format!("{} is not a release of Quorate's chart", cluster.name);
        return Err(Error::failed(what).hint(hint));
    }
    let kubectl = arguments.kubectl.in_namespace(&cluster.namespace);
    let work = async { Ok(recover(&kubectl, &cluster.name, flags).await) };
    let outcome = Signals::catch()?.interruptible(Box::pin(work)).await;
    outcome.map_err(|interrupted| interrupted.hint(sidecar::RESUME))?
}

async fn recover(kubectl: &Kubectl, release: &str, flags: &TypedFlags) -> Result<()> {
    let ui = &kubectl.ui;
    let snapshot = flags.path(Flag::FromFile).map(open).transpose()?;
    ui.note(format!("Reading the volumes of {release}."));
    let mut findings = findings(kubectl, release, &flags.values(Flag::LeaveOut)).await?;
    findings["cluster_id"] = flags.values(Flag::ClusterId).pop().into();
    findings["with_wal"] = flags.has(Flag::WithWal).into();
    findings["has_named_source"] =
        (flags.has(Flag::FromBackup) || flags.has(Flag::FromFile) || flags.has(Flag::Time)).into();
    let has_terminal = ui.is_interactive();
    let may_ask = has_terminal && !flags.has(Flag::Yes);
    findings["may_roll_back"] =
        (flags.has(Flag::RollBack) || flags.has(Flag::Undo) || may_ask).into();
    let any_pod = text(&findings["surveys"][0]["pod"]);
    // Any pod's agent can choose the pod that runs the recovery.
    let pod = sidecar::query(kubectl, any_pod, &["choose", &findings.to_string()], None).await?;
    let mut uploaded = String::new();
    if let Some((file, [name, size, time])) = snapshot {
        ui.note(format!("Uploading {name} to {pod}."));
        let receive = ["receive", "--", &name, &size, &time];
        uploaded = sidecar::query(kubectl, &pod, &receive, Some(file)).await?;
    }
    ui.note(format!("Preparing the plan in {pod}."));
    let terminal = has_terminal.then_some("-it");
    let mut command = kubectl.command(&sidecar::exec(&pod, terminal.as_slice()));
    command.arg(NAME).args(for_pod(flags, &uploaded)).stdin(Stdio::inherit());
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

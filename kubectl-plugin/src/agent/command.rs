//! Runs `history`, `restore-keys` and the commands under `backup`, each in its place.

use std::path::Path;

use quorate_advice::text::printable;
use quorate_advice::{Flag, Needs, Place};
use quorate_context::{Error, Result};

use super::session::{Agent, Site};
use crate::arguments::Arguments;
use crate::discovery::{self, Cluster, Selection, no_agent};
use crate::kubectl::is_forbidden;
use crate::pod::Pod;
use crate::request::TypedFlags;
use crate::session::Session;
use crate::setup;

pub async fn run(arguments: &Arguments, needs: Needs) -> Result<()> {
    let name = arguments.last_name();
    if needs == Needs::LocalFiles {
        let command = Place::detect().in_shell().command(&["backup", name]);
        let what = format!("`backup {name}` works on local files, so it does not run in a pod");
        return Err(Error::failed(what).hint(format!("run `{command}` with --store")));
    }
    let cluster = select(arguments, needs).await?;
    if name == "export" {
        // The agent in its pod sees only a pipe.
        quorate_files::protect_stdout().map_err(|error| {
            Error::failed(format!("cannot make the output file private: {error}"))
                .hint("run `umask 077` and redirect to a new file, or use a pipe")
        })?;
    }
    if needs == Needs::Setup {
        return Box::pin(setup::run(arguments, &cluster)).await;
    }
    Box::pin(run_in(arguments, &cluster, needs)).await
}

async fn run_in(arguments: &Arguments, cluster: &Cluster, needs: Needs) -> Result<()> {
    let needs_store = needs != Needs::History;
    match &cluster.backup_agent {
        _ if reads_local_file(&arguments.request.flags) => {}
        Some(pod) if pod.is_running() => {
            return Agent::new(arguments, cluster, Site::Pod(pod)).run().await;
        }
        Some(pod) => {
            let error = not_running(arguments, cluster, pod).await;
            if needs_store {
                return Err(error);
            }
            arguments.ui().warn(format!("the backups are not read, because {error}"));
        }
        None if needs_store => return Err(no_agent(&arguments.kubectl, cluster)),
        None => {}
    }
    let tunnels = Box::pin(Session::open(cluster, arguments)).await?;
    Agent::new(arguments, cluster, Site::Here(&tunnels)).run().await
}

/// An undo file that is not on this computer may be in the pod, where the image of 0.4.0 keeps it.
fn reads_local_file(flags: &TypedFlags) -> bool {
    let undo_file = flags.path(Flag::Undo).or(flags.path(Flag::Resume));
    flags.has(Flag::FromFile)
        || flags.has(Flag::FromDataDir)
        || undo_file.is_some_and(Path::is_file)
}

async fn select(arguments: &Arguments, needs: Needs) -> Result<Cluster> {
    let Arguments { kubectl, selection, request, .. } = arguments;
    let is_for_kubernetes = needs == Needs::Setup || request.flags.has(Flag::Namespace);
    if is_for_kubernetes && let Some(cluster) = discovery::control_plane(kubectl, selection).await {
        return Ok(cluster);
    }
    let selection = &Selection { prefers_agent: needs == Needs::Store, ..selection.clone() };
    discovery::select(kubectl, selection, request.is_harmless).await.map_err(|error| match &kubectl.namespace {
        Some(name) if needs == Needs::History && !is_for_kubernetes && !is_forbidden(&error) => error.hint(format!(
            "before the command, -n names etcd's namespace. For the objects in {name}, put it after: {} -n {name}",
            arguments.last_name()
        )),
        _ => error,
    })
}

/// An agent that cannot open its store exits, so its log has the cause.
async fn not_running(arguments: &Arguments, cluster: &Cluster, pod: &Pod) -> Error {
    let kubectl = arguments.kubectl.in_namespace(&cluster.namespace);
    let log = kubectl.output(&["logs", &pod.name, "--tail=2"]).await.unwrap_or_default();
    let lines = log.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    let log = String::from_iter(lines.map(|line| format!("\n  {}", printable(line))));
    let reason = pod.failure().unwrap_or("it has not started");
    let error =
        Error::failed(format!("the backup agent's pod {} does not run ({reason}){log}", pod.name));
    if !log.is_empty() {
        return error;
    }
    let describe = cluster.workload(&kubectl).kubectl(&format!("describe pod {}", pod.name));
    error.hint(format!("`{describe}` shows why"))
}

/// For `backup` without one of its commands.
pub fn unknown_command(arguments: &Arguments) -> Error {
    let hidden = arguments.names().get(1).map(|name| (*name).to_owned());
    let unknown = arguments.first_operand().map(|word| word.to_string_lossy().into_owned());
    let what = match hidden.or(unknown) {
        Some(word) => format!("unknown command {word:?} after `backup`"),
        None => "`backup` needs a command".to_owned(),
    };
    Error::failed(what).hint(
        "`quorate backup -h` lists the commands. To save a snapshot, run `kubectl quorate snapshot save FILE`",
    )
}

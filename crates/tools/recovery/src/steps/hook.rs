//! The steps of a manual recovery that start members: through the start hook, or by asking the operator.

use std::process::Stdio;
use std::time::Duration;

use quorate_advice::progress::report_step;
use quorate_backup::error::BackupError;
use quorate_backup::system::child::run_with_timeout;
use quorate_control::Started;
use quorate_input::environment;
use quorate_net::{host_of, listen_urls};
use tokio::process::Command;

use super::serving::{self, is_running};
use super::{Step, join};
use crate::error::{RecoveryError, Result};
use crate::hook_processes::HookProcesses;
use crate::request::RecoverRequest;
use crate::workspace::Workspace;

const HOOK_TIMEOUT: Duration = Duration::from_secs(300);

pub fn start_first(workspace: &Workspace) -> Step<'_> {
    let step = serving::start_first(workspace, start(workspace, 0));
    let step = step.equivalent([start_command(&workspace.request, 0)]);
    step.leaves("stop it; undoing the previous step renames the directory")
}

pub fn join(workspace: &Workspace, index: usize) -> Step<'_> {
    let commands = vec![start_command(&workspace.request, index)];
    let step = join::join(workspace, index, commands, async move |_| start(workspace, index).await);
    let name = &workspace.request.members[index].name;
    let note = format!("move the data directory of {name} away before it joins another cluster");
    step.undo("stop it and move its data directory away", async { Ok(note) })
}

/// Fails if a new member is still running, because a manual recovery cannot stop the members that
/// it has started.
pub async fn reject_running(workspace: &Workspace) -> Result<()> {
    for member in workspace.request.members.iter().filter(|member| member.client_url.is_some()) {
        if is_running(workspace, member).await.unwrap_or(false) {
            let name = &member.name;
            return Err(RecoveryError::refused(
                format!("{name} is still running: writes made since the recovery would be lost"),
                "To keep those writes, take a backup with `backup now` first. Then stop all members \
                 and run --undo again.",
            ));
        }
    }
    Ok(())
}

fn start_command(request: &RecoverRequest, index: usize) -> String {
    let member = &request.members[index];
    let client = member.client_url.as_deref().unwrap_or("CLIENT-URL");
    let (data_dir, state) = match index {
        0 => (request.data_dir.display().to_string(), String::new()),
        _ => {
            let cluster = request.initial_cluster(index + 1);
            let state = format!(" --initial-cluster {cluster} --initial-cluster-state existing");
            ("EMPTY-DATA-DIR".to_owned(), state)
        }
    };
    let quota = request.quota_bytes.map(|bytes| format!(" --quota-backend-bytes {bytes}"));
    format!(
        "{} --name {} --data-dir {data_dir} --listen-client-urls {} --advertise-client-urls {client} \
         --listen-peer-urls {} --initial-advertise-peer-urls {}{state}{}",
        request.server_binary.display(),
        member.name,
        listen_urls(&[client]),
        listen_urls(&member.peer_urls),
        member.peer_urls.join(","),
        quota.unwrap_or_default()
    )
}

/// Returns no log command, because the member's log is wherever the operator has put it.
async fn start(workspace: &Workspace, index: usize) -> Result<Started<'_>> {
    let (request, member) = (&workspace.request, &workspace.request.members[index]);
    // Started by an earlier run, or by the operator.
    if is_running(workspace, member).await? {
        return Ok(Started::default());
    }
    let Some(hook) = &request.start_hook else {
        let (name, command) = (&member.name, start_command(request, index));
        report_step(&format!(
            "  Start {name} now. Keep its other flags, especially those for TLS:"
        ));
        report_step(&format!("    {command}"));
        let listeners =
            listen_urls(&[&member.peer_urls[..], member.client_url.as_slice()].concat());
        if listeners.split(',').any(|url| host_of(url) == "0.0.0.0") {
            report_step("  To listen on one interface only, replace 0.0.0.0 with its address.");
        }
        if index > 0 {
            report_step(
                "  To change it or leave it out, run this again with another --initial-cluster.",
            );
        }
        return Ok(Started::default());
    };
    HookProcesses::adopt();
    let ended = run_with_timeout(&mut hook_command(request, index, hook), HOOK_TIMEOUT).await;
    workspace.hook_processes.borrow_mut().scan_children(&member.name);
    let what = match ended {
        Ok(Some(output)) if output.status.success() => return Ok(Started::default()),
        Ok(Some(output)) => format!("failed with {}", output.status),
        Err(error) => format!("cannot be run: {error}"),
        Ok(None) => format!("did not finish within {HOOK_TIMEOUT:?}"),
    };
    Err(BackupError::Server { what: format!("the start hook of {} {what}", member.name) }.into())
}

fn hook_command(request: &RecoverRequest, index: usize, hook: &str) -> Command {
    let member = &request.members[index];
    let quota = request.quota_bytes.map(|bytes| bytes.to_string()).unwrap_or_default();
    let mut command = Command::new("sh");
    command
        .args(["-c", hook])
        .envs(environment::adopted())
        .env("QUORATE_RECOVER_NAME", &member.name)
        .env("QUORATE_RECOVER_PEER_URLS", member.peer_urls.join(","))
        .env("QUORATE_RECOVER_CLIENT_URLS", member.endpoint())
        .env("QUORATE_RECOVER_LISTEN_PEER_URLS", listen_urls(&member.peer_urls))
        .env("QUORATE_RECOVER_LISTEN_CLIENT_URLS", listen_urls(member.client_url.as_slice()))
        .env("QUORATE_RECOVER_INITIAL_CLUSTER", request.initial_cluster(index + 1))
        .env("QUORATE_RECOVER_INITIAL_CLUSTER_STATE", if index == 0 { "new" } else { "existing" })
        .env("QUORATE_RECOVER_INITIAL_CLUSTER_TOKEN", &request.token)
        .env("QUORATE_RECOVER_QUOTA_BACKEND_BYTES", quota)
        .stdin(Stdio::null());
    if index == 0 {
        command.env("QUORATE_RECOVER_DATA_DIR", &request.data_dir);
    }
    command
}

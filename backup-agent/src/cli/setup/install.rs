//! Applies the plan, and proves it with a backup. If that fails, the files, the service and the policy return to their previous state.

use quorate_backup::error::Result;

use super::first_backup::{FirstBackup, Taken};
use super::old_systemd;
use super::policy_request::{PolicyRequest, PolicyStore};
use super::report::Report;
use super::sandbox::Access;
use super::systemd::{self, PreviousState};

pub(super) async fn install(
    report: &mut Report,
    access: &Access,
    mut first: FirstBackup,
    starts_service: bool,
    (policy, request): (&PolicyStore, &PolicyRequest),
) -> Result<()> {
    // A restart would interrupt the recording of changes.
    let is_proven = || report.changes.is_empty() && systemd::is_enabled_and_healthy();
    let restarts = starts_service && !is_proven();
    // A drill that passes as root says nothing about the service.
    first.drills &= restarts || !starts_service;
    let ui = report.ui.clone();
    let previous = restarts.then(PreviousState::read);
    let mut is_prepared = false;
    let installed: Result<_> = async {
        if restarts {
            systemd::pause_renewals();
        }
        write_files(report, access)?;
        let _progress = ui.spinner("taking and testing a backup");
        policy.prepare(request).await?;
        is_prepared = true;
        let taken =
            if restarts { first.take_in_service().await? } else { first.take_here().await? };
        policy.commit(request).await?;
        let problem = if restarts { systemd::wait_until_healthy().await? } else { None };
        Ok((taken, problem))
    }
    .await;
    if installed.is_err()
        && is_prepared
        && let Err(error) = policy.undo(request).await
    {
        ui.note(format!("Cannot restore the cluster's previous policy: {error}"));
    }
    let (Taken { id, no_drill }, problem) = installed.inspect_err(|_| {
        let revert = || report.changes.revert();
        match previous.map_or_else(revert, |previous| previous.restore(revert)) {
            Ok(()) => ui.note("The previous settings were restored."),
            Err(error) => ui.note(format!("Cannot restore the previous settings: {error}")),
        }
    })?;
    let proof = if first.verifies { " and verified" } else { ", and was read back" };
    report.line(format!("  ✓ backup {id} is stored{proof}"));
    report.backup_id = Some(id);
    if let Some(reason) = no_drill {
        report.line(format!("  - no test restore: {reason}"));
    } else if first.drills {
        report.is_drill_passed = true;
        report.line("  ✓ a test restore passed");
    }
    if let Some(problem) = problem {
        return Err(systemd::failed(format!(
            "the service has started, but does not work: {problem}"
        )));
    }
    if starts_service {
        report.is_service_started = true;
        report.line("  ✓ the service is enabled and running");
    }
    Ok(())
}

fn write_files(report: &mut Report, access: &Access) -> Result<()> {
    report.previous_files = report.changes.apply()?;
    for copy in &report.previous_files {
        report.detail(format!("kept the previous file as {}", copy.display()));
    }
    if access.needs_account() || old_systemd::is_installed() {
        systemd::create_account(&access.writable)?;
    }
    access.writable.iter().try_for_each(|directory| systemd::give_to_service(directory))
}

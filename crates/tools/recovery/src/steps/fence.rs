//! The checks against split brain. One old member is harmless, because the cluster ID changes. A
//! majority of them forms the old cluster again, and a lost host may boot at any time.
//!
//! If old members return before the first change, the recovery refuses. Until the new member starts, it stops, also for
//! a minority, which may have newer data. After that, it names the hosts that need `rejoin`, and fails for a majority.
//!
//! In the request, `is_fenced` is `--others-are-off`, and `is_later_lost` is
//! `--without-later-writes`.

use futures::future::{join, join_all};
use quorate_advice::progress::report_warning;
use quorate_advice::{Call, Flag, Hint};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::manifest::MemberFacts;
use quorate_client::proto::etcdserverpb::StatusResponse;
use quorate_cluster::membership::is_majority;
use quorate_control::config_file;
use quorate_host::installation::FormerCluster;
use quorate_observe::{Alarm, client_addresses};

use super::Step;
use crate::access::cannot;
use crate::afterwards::rejoin_command;
use crate::error::{RecoveryError, Result};
use crate::in_place::InPlace;
use crate::inventory::{Inventory, count_voters};
use crate::journal::StepId;
use crate::member::Administrators;
use crate::preflight::{check_lost, find_old_members, responds};
use crate::request::Succession;
use crate::sources::stored_revision;
use crate::succession::require_no_life;
use crate::workspace::Workspace;

const HEALTH_COMMAND: [&str; 1] = ["etcdctl endpoint health --cluster   # must fail everywhere"];

pub fn check_all_stopped(workspace: &Workspace) -> Step<'_> {
    let is_fenced = workspace.request.is_fenced;
    let title = match is_fenced {
        true => "assume that every old member is stopped (--others-are-off)",
        false => "check that every member of the old cluster is stopped",
    };
    let check = "no peer or client port of an old member responds";
    let step = Step::new(StepId::Fence, title, check, async move {
        reject_live_lease(workspace).await?;
        match is_fenced {
            true => Ok("not probed: confirmed by the operator".into()),
            false => reject_responding(workspace.inventory.members()).await,
        }
    });
    step.equivalent(HEALTH_COMMAND)
}

async fn reject_responding(members: &[MemberFacts]) -> Result<String> {
    let probes = members.iter().map(async |member| responds(member).await.then_some(member));
    let alive: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
    if alive.is_empty() {
        return Ok(format!("none of {} members responds", members.len()));
    }
    let names: Vec<_> = alive.iter().map(|member| member.label()).collect();
    let hint = if is_majority(count_voters(alive), count_voters(members)) {
        "A majority responds: the cluster is not lost. Repair the failed members instead: remove \
         each, then add it again as a learner."
    } else {
        "Stop them, or wait: if enough members come back there is nothing to recover. If the ports \
         belong to another service, pass --others-are-off."
    };
    Err(RecoveryError::refused(
        format!("old members are still running: {}", names.join(", ")),
        hint,
    ))
}

pub fn check_no_quorum<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Step<'a> {
    let (title, check) = match in_place.may_serve() {
        true => (
            "check again that every member can be stopped",
            "none runs on a host that was not reached",
        ),
        false => (
            "check again that the cluster has no quorum",
            "each running member has no leader, and none runs on a host that was not reached",
        ),
    };
    let step = Step::new(StepId::Fence, title, check, async {
        // A survivor's users were checked during planning. A backup has only now been read.
        let is_joined = workspace.inventory.joined().is_some() && workspace.snapshot().exists();
        if (in_place.source_member.is_none() || is_joined) && !in_place.first().is_embedded() {
            let users = Administrators::of_snapshot(&workspace.snapshot())?;
            users
                .check(&workspace.access)
                .map_err(|error| RecoveryError::Credentials(Box::new(error)))?;
        }
        let (connections, is_fenced) =
            ((&workspace.access, &workspace.hosts, &workspace.prober), workspace.request.is_fenced);
        let checked = Box::pin(check_lost(connections, in_place, is_fenced, None)).await;
        let evidence = checked.map_err(|stop| stop.refusal)?;
        reject_live_lease(workspace).await?;
        let place = if in_place.may_serve() { " elsewhere" } else { "" };
        Ok(format!("no quorum{place}; {}", describe_silence(workspace, evidence.unresolved.len())))
    });
    step.equivalent(HEALTH_COMMAND).repeats_until(StepId::Stop)
}

/// What is known when no old member has responded. `n_unresolved` could not be tried.
fn describe_silence(workspace: &Workspace, n_unresolved: usize) -> String {
    match (workspace.request.is_fenced, n_unresolved) {
        (true, _) => "other hosts were not probed (--others-are-off)".into(),
        (false, 0) => "no old member responds".into(),
        (false, _) => format!(
            "the state of {n_unresolved} is unknown, because their names do not resolve here"
        ),
    }
}

/// Lets `doctor` on this host notice if the old cluster comes back.
pub fn record_old_cluster(workspace: &Workspace, in_place: &InPlace) -> Result<()> {
    let named = Vec::from_iter(in_place.unreached().into_iter().flat_map(|old| {
        let urls = client_addresses(&old.client_urls, &old.peer_urls);
        urls.into_iter().map(|url| (url, old.name.clone()))
    }));
    let record = FormerCluster {
        id: workspace.old_cluster_id().to_owned(),
        successor_id: workspace.request.cluster_id()?.to_string(),
        endpoints: named.iter().map(|(url, _)| url.clone()).collect(),
        names: named.into_iter().collect(),
    };
    if record.endpoints.is_empty() || workspace.request.succession == Succession::Rehearsal {
        return Ok(());
    }
    Ok(config_file::write(
        &FormerCluster::path(),
        &serde_json::to_string(&record).expect("plain data"),
    )?)
}

pub fn check_old_cluster_is_down<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Step<'a> {
    Step::new(
        StepId::OldMembers,
        "check that the old cluster has not come back",
        "the old members that were not reached have no quorum",
        check_old_members(workspace, in_place),
    )
}

pub async fn check_old_members(workspace: &Workspace, in_place: &InPlace) -> Result<String> {
    let (names, has_quorum) = probe_old_members(workspace, in_place).await?;
    let remedy = format!("run `{}`", rejoin_command(in_place.first()).line(&workspace.place));
    if has_quorum {
        return Err(RecoveryError::host(
            format!("two clusters are running: the recovered one, and the old one on {names}"),
            format!(
                "Act now: writes to the old cluster will be lost. On each of those hosts, one after \
                 the other, {remedy}. Then run this command again."
            ),
        ));
    }
    if !names.is_empty() {
        report_warning(&format!("{names} came back with old data: {remedy} there."));
        return Ok(format!("no quorum on {names}"));
    }
    Ok(describe_silence(workspace, in_place.unresolved().len()))
}

/// Fails if the old cluster is active again. For the steps before the new one accepts writes.
pub async fn reject_old_quorum(workspace: &Workspace, in_place: &InPlace) -> Result<()> {
    let (returned, store_check) =
        join(probe_old_members(workspace, in_place), reject_new_writes(workspace)).await;
    let undo = Call::new(["recover"]).with(Flag::Undo);
    match returned? {
        (names, true) => Err(RecoveryError::refused(
            format!("the old cluster is back: a majority of it runs on {names}"),
            Hint::from("It may have newer data than this recovery. To return to it, run ")
                .code(undo)
                .then(". To discard it, stop those members and run this command again."),
        )),
        (names, false) if names.is_empty() || workspace.request.is_later_lost => store_check,
        (names, false) => Err(RecoveryError::refused(
            format!(
                "old members have come back, and may have newer data than this recovery: {names}"
            ),
            Hint::from("Run ").code(undo).then(
                ". That may bring the quorum back. If it does not, start over with their hosts in \
                 --ssh. To continue without their data, add --without-later-writes.",
            ),
        )),
    }
}

/// Repeats the planner's check, which costs one request unless the lease has changed since.
pub async fn reject_live_lease(workspace: &Workspace) -> Result<()> {
    let Some(store) = workspace.store.as_deref() else { return Ok(()) };
    for id in workspace.request.succession.silent() {
        match require_no_life(workspace, store, id).await {
            // The steps that need the store report its errors.
            Ok(_) | Err(RecoveryError::Backup(_)) => {}
            Err(refusal) => return Err(refusal),
        }
    }
    Ok(())
}

/// Fails if the old cluster's lease shows life, or its backups have advanced since the plan was made. A majority behind a
/// network partition does not respond, but its agent may still reach the store.
pub async fn reject_new_writes(workspace: &Workspace) -> Result<()> {
    reject_live_lease(workspace).await?;
    let (request, inventory) = (&workspace.request, &workspace.inventory);
    // A cluster that is rolled back writes until it is stopped. That matters only if its majority may be elsewhere.
    let is_stopped_here = request.rollback.is_some()
        && request
            .in_place
            .iter()
            .all(|hosts| hosts.present_members.len() == 1 || !hosts.is_majority(hosts.unreached()));
    let is_checked = !request.is_later_lost
        && !is_stopped_here
        && !request.is_copy()
        && request.succession != Succession::Rehearsal
        && !is_imported(workspace.old_cluster_id());
    let Some(store) = workspace.store.as_deref().filter(|_| is_checked) else { return Ok(()) };
    // The steps that need the store report its errors.
    let Ok(catalogue) = Catalogue::read(store).await else { return Ok(()) };
    let timeline = match inventory {
        Inventory::Backup(backup) if request.rollback.is_none() => {
            Some(backup.manifest.cluster_id.as_str())
        }
        _ => catalogue.current_timeline(workspace.old_cluster_id()),
    };
    let stored = timeline.map_or(0, |timeline| stored_revision(&catalogue, timeline));
    if stored <= request.known_revision.max(inventory.revision_max()) {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!(
            "the old cluster may still be running: since the plan was made, its backups have \
             advanced to revision {stored}"
        ),
        "Check whether its other members are cut off from this host, and roll back with --undo. If \
         they are down, you can then start over with the newer data. To continue without that data \
         instead, add --without-later-writes.",
    ))
}

/// The data of a cluster whose writes an agent has stopped still has that alarm.
pub async fn lift_replaced_alarm(workspace: &Workspace, status: &StatusResponse) -> Result<()> {
    if !Alarm::is_replaced_in(&status.errors) {
        return Ok(());
    }
    let maintenance = workspace.first_client().await?.maintenance();
    let disarmed = maintenance.alarm_disarm(Alarm::REPLACED).await;
    disarmed.map(drop).map_err(cannot("disarm the old cluster's alarm"))
}

/// The names of the old members that respond, and whether they have a quorum.
async fn probe_old_members(workspace: &Workspace, in_place: &InPlace) -> Result<(String, bool)> {
    if workspace.request.is_fenced {
        return Ok((String::new(), false));
    }
    let new_id = workspace.request.cluster_id()?;
    let all = find_old_members(&workspace.access, &workspace.prober, in_place).await;
    let mut found: Vec<_> =
        all.iter().filter_map(|old| Some((old.member, old.view.as_ref()?))).collect();
    // The operator may have rejoined the host already.
    found.retain(|(_, view)| view.cluster_id != Some(new_id));
    // A majority that is still electing its leader counts too.
    let is_majority = in_place.is_majority(found.iter().map(|(member, _)| *member));
    let names: Vec<_> = found.iter().map(|(member, _)| member.label()).collect();
    Ok((names.join(", "), is_majority || found.iter().any(|(_, view)| view.has_quorum())))
}

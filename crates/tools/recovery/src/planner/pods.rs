//! Plans or resumes the recovery of a Helm release, in the pod that `pods/choice.rs` has picked.
//!
//! The record is the state that the pods share, in the ConfigMap `RELEASE-cluster`. It names the
//! cluster to recover. The members of the new cluster are the release's pods, at their own
//! addresses, whichever members the source lists.

use quorate_backup::catalogue::BackupSelector;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_control::Hosts;

use super::context::{Planner, Task};
use super::resume::{adopt_flags, partly_rolled_back};
use super::source::{plan_rollback, select};
use super::store::{OpenStore, settle_succession};
use super::target::{is_same_request, new_request};
use crate::chart::{Foreign, Pod};
use crate::error::{RecoveryError, Result};
use crate::host::check_restore_space;
use crate::in_place::new_id;
use crate::in_pods::{InPods, state_dir};
use crate::journal::{Journal, Phase};
use crate::member::{Administrators, MemberTarget};
use crate::operator::Operator;
use crate::options::Options;
use crate::pods::{Sidecar, Unfinished, is_current_rollback, not_lost, own_survivor};
use crate::preflight::check_shared_certificate;
use crate::question::{Planning, Question, ask};
use crate::recovery::Recovery;
use crate::rollback::Undoing;
use crate::sources::{Candidates, Unreadable, Wal, is_wanted};
use crate::workspace::{JOURNAL, WORK_DIR};

/// Changes nothing. Asks nothing either, because the other pods could not use a password or a store
/// that is typed here.
pub async fn prepare(flags: &Options, operator: &dyn Operator) -> Planning<Task> {
    let sidecar = &Sidecar::current()?;
    let (record, work_dir) = (sidecar.api.record().await?, state_dir().join(WORK_DIR));
    let earlier = Journal::load(&work_dir.join(JOURNAL)).ok();
    let mut unfinished = None;
    if let Some(journal) = &earlier {
        journal.lock()?;
        unfinished = Unfinished::of(journal, sidecar, &record).await?;
    }
    let applies =
        |journal: &&Journal| unfinished.is_some() || is_current_rollback(journal, &record);
    match Undoing::of(flags, earlier.as_ref().filter(applies)) {
        Undoing::Reverse => check_undo_flag(unfinished, flags.is_undo(), &sidecar.pod)?,
        Undoing::RollBack(options) => {
            drop(earlier);
            return Box::pin(prepare(&options, operator)).await;
        }
        Undoing::Done => return Ok(Task::Nothing(Undoing::DONE.into())),
    }
    if let Some(id) = record.cluster_id.filter(|_| unfinished.is_none() && !flags.is_rollback())
        && operator.is_present()
        && sidecar.has_quorum().await?
    {
        return Err(ask(Question::Purpose { cluster_id: id.to_string() }, not_lost()));
    }
    let mut others = sidecar.other_pods().await?;
    others.retain(|other| flags.hosts.leave_out.iter().all(|left| left.host() != other.name));
    let mut options = Options { temp_dir: state_dir(), ..flags.clone() };
    // `--cluster-id` defaults to the record's cluster. A resumed recovery already has its source,
    // and a backup that is named by its ID may belong to another cluster. A rollback follows the lineage.
    if unfinished.is_none()
        && !flags.is_rollback()
        && !matches!(flags.backup(), Some(BackupSelector::Id(_)))
    {
        options.cluster_id = options.cluster_id.or(record.cluster_id.map(|id| id.to_string()));
    }
    let planner = &Planner::new(&options, operator, work_dir);
    let recovery = match earlier {
        Some(journal) if unfinished.is_some() => resume(planner, &journal, others).await?,
        earlier => Box::pin(plan(planner, &sidecar.pod, others, earlier)).await?,
    };
    Ok(Task::Recovery(Box::new(recovery)))
}

/// Rejects `--undo` if nothing can be rolled back, and requires it if an interrupted recovery has
/// left the data moved aside.
fn check_undo_flag(unfinished: Option<Unfinished>, is_undo: bool, pod: &Pod) -> Result<()> {
    match (unfinished, is_undo) {
        (None | Some(Unfinished::Published), true) => Err(RecoveryError::refused(
            "there is no recovery to roll back: that is possible only until its cluster starts",
            "To continue or to start a recovery, run this command without --undo.",
        )),
        (Some(Unfinished::Displaced), false) => Err(RecoveryError::refused(
            format!("an interrupted recovery has moved the data of {} aside", pod.name()),
            "Put that data back with --undo, then run this command again.",
        )),
        _ => Ok(()),
    }
}

async fn resume(
    planner: &Planner<'_>,
    journal: &Journal,
    others: Vec<MemberTarget>,
) -> Result<Recovery> {
    let (options, began) = (planner.options, journal.started_at());
    let mut request = journal.request().clone();
    match journal.phase() {
        _ if options.is_undo() => {}
        Phase::RollingBack => return Err(partly_rolled_back(journal)),
        _ if is_same_request(options, &request)? => adopt_flags(planner, journal, &mut request),
        _ => {
            return Err(RecoveryError::refused(
                format!("the unfinished recovery of {began:.0} has another source"),
                "Omit the source to resume it, or roll it back with --undo.",
            ));
        }
    }
    let in_pods = request.in_pods.as_mut().expect("`Unfinished::of` has checked the mode");
    in_pods.pods = others;
    let inventory = in_pods.inventory.clone();
    let access = planner.operator.access(vec![request.first().endpoint().to_owned()])?;
    let store = planner.store(Some(&request), true).await?;
    let workspace = planner.workspace(request, inventory, (store, access, Hosts::default()))?;
    Ok(Recovery::resumed(workspace))
}

/// A quorum is not looked for, because the choice of this pod has ruled it out, and each probe
/// prolongs the outage. The first step looks again.
async fn plan(
    planner: &Planner<'_>,
    pod: &Pod,
    others: Vec<MemberTarget>,
    earlier: Option<Journal>,
) -> Planning<Recovery> {
    let (options, data_dir) = (planner.options, pod.data_dir().root().to_owned());
    let access = planner.operator.access(vec![pod.client_url()])?;
    check_shared_certificate(&access, &pod.client_url())?;
    let (found, users) =
        own_data(pod, options.cluster_id.as_deref().filter(|_| !options.is_rollback()));
    let own = found.survivors.first().map(|own| (own.facts.log_end(), own.facts.revision_max()));
    let (log_end, own_revision) = own.unzip();
    let foreign = own.and_then(|_| Foreign::of(pod).ok().flatten());
    let is_copy = foreign.as_ref().is_some_and(|foreign| foreign.is_copy(&pod.release));

    let (id, present) = (new_id(), found.survivors.first().map(|own| &own.facts));
    let rollback = plan_rollback(options, present, &state_dir(), &id)?;
    let open = OpenStore::accept(planner, OpenStore::read(planner).await, &found).await?;
    let keys = planner.operator.keys()?;
    let history = open
        .history(&keys)
        .filter(|_| !is_copy || options.backup().is_some() || options.time().is_some());
    let choice = select(planner, found, history, rollback.as_ref()).await?;
    let OpenStore { store, catalogue } = open;
    let (inventory, is_own) = (choice.inventory.clone(), choice.source.log_end.is_some());
    let joined = choice.examined.as_ref().filter(|_| inventory.joined().is_some());
    let users = joined.map(|own| Administrators::of_snapshot(&own.file())).transpose()?.or(users);
    users.filter(|_| is_own).iter().try_for_each(|users| users.check(&access))?;
    check_restore_space(
        &planner.work_dir,
        inventory.size_bytes() + rollback.as_ref().map_or(0, |it| it.size_bytes),
    )?;

    let (name, client_url) = (pod.name(), Some(pod.client_url()));
    let first = MemberTarget { name: name.clone(), peer_urls: vec![pod.peer_url()], client_url };
    let (target, own_revision) = ((vec![first], data_dir.clone()), own_revision.unwrap_or(0));
    let mut request = new_request(options, &choice, target, (catalogue.as_ref(), own_revision))?;
    let original = cluster_of(inventory.cluster_id());
    let is_shared = catalogue.as_ref().is_some_and(|all| !all.timelines_of(original).is_empty());
    if is_copy && is_shared {
        request.warnings.push(SHARED_STORE.to_owned());
    }
    (request.quota_bytes, request.rollback) = (pod.quota_bytes(), rollback);
    request.in_pods = Some(Box::new(InPods {
        id,
        name,
        data_dir,
        inventory: inventory.clone(),
        log_end: inventory.log_end().or(log_end),
        pods: others,
        foreign: foreign.map(|foreign| foreign.to_string()),
        is_copy,
    }));
    let mut workspace = planner.workspace(request, inventory, (store, access, Hosts::default()))?;
    Box::pin(settle_succession(planner, &mut workspace, catalogue.as_ref(), &[])).await?;
    Ok(Recovery::new(options, workspace, choice, earlier)?)
}

const SHARED_STORE: &str = "backup.store has the original's backups. They are left alone, but with \
    two clusters in the store, a restore from it has to name one. To avoid that, give this release \
    a separate prefix first.";

/// The pod's data as a source, with its users. It is unusable unless it belongs to the cluster in
/// `scope`, because a volume may date from before an earlier recovery.
fn own_data(pod: &Pod, scope: Option<&str>) -> (Candidates, Option<Administrators>) {
    let reason = match pod.data_dir().member().exists().then(|| own_survivor(pod)) {
        None => return (Candidates::default(), None),
        Some(Ok((own, users))) if is_wanted(&own.facts.cluster_id, scope) => {
            return (Candidates { survivors: vec![own], ..Candidates::default() }, Some(users));
        }
        Some(Ok((other, _))) => format!("it belongs to cluster {}", other.facts.cluster_id),
        Some(Err(error)) => error.to_string(),
    };
    let (path, reason) = (pod.data_dir().root().to_owned(), format!("{}: {reason}", pod.name()));
    let wals = vec![Wal { name: Some(pod.name()), path: path.clone(), wal_dir: None }];
    (
        Candidates { unreadable: vec![Unreadable { path, reason }], wals, ..Candidates::default() },
        None,
    )
}

//! Plans or resumes a manual recovery, which writes a new data directory and leaves the installation alone.

use std::path::PathBuf;

use futures::future::OptionFuture;
use quorate_advice::Flag;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::import_facts::IMPORTED;
use quorate_backup::system::mount_point::is_vacant_volume;
use quorate_control::Hosts;
use quorate_control::state::detect_members;
use quorate_etcd_files::datadir::{DataDir, has_only_unfinished, resolve};
use quorate_host::installation::Installation;

use super::context::Planner;
use super::members::members;
use super::source::check_key_of;
use super::store::settle_succession;
use super::target::{is_same_source, new_request, reject_inside};
use crate::access::Access;
use crate::error::{RecoveryError, Result};
use crate::inventory::Inventory;
use crate::journal::{Journal, Phase};
use crate::options::{Directory, Options, absolute};
use crate::question::{Planning, Question, ask};
use crate::recovery::Recovery;
use crate::request::{RecoverRequest, SourceRequest};
use crate::sources::{
    Candidates, History, Origin, Survivor, Unreadable, Wal, choose, inventory_of, unusable_store,
};
use crate::survivor::{read_stopped, reread_joined};

/// Resumes the `earlier` recovery, or plans a new one if there is none or it has nothing left to resume.
pub async fn prepare(planner: &Planner<'_>, earlier: Option<Journal>) -> Planning<Recovery> {
    let Some(journal) = earlier else { return plan(planner, None).await };
    let (options, request) = (planner.options, journal.request());
    // `latest` or the same file name may now refer to different data.
    let source_may_have_changed = options.names_backup() && !journal.has_source();
    let is_same = is_same_source(options, &request.source)?;
    let why_not_resumed = match journal.phase() {
        _ if options.is_undo() => return Ok(resume(planner, request).await?),
        Phase::RolledBack => "was rolled back",
        Phase::Preparing if source_may_have_changed || !is_same => "has not changed anything",
        Phase::Finished if !responds(planner, request).await? => {
            reject_old_source(options, request)?;
            "is finished, and its cluster does not respond"
        }
        _ if is_same => return Ok(resume(planner, request).await?),
        _ => {
            return Err(RecoveryError::refused(
                format!("the recovery in {} has another source", planner.work_dir.display()),
                "Omit the source to resume it, add --undo to roll it back, or use another --work-dir.",
            ).into());
        }
    };
    journal.lock()?;
    let started_at = journal.started_at();
    planner
        .operator
        .notify(&format!("The recovery of {started_at:.0} {why_not_resumed}: starting a new one."));
    plan(planner, Some(journal)).await
}

async fn plan(planner: &Planner<'_>, earlier: Option<Journal>) -> Planning<Recovery> {
    let (options, operator) = (planner.options, planner.operator);
    let (store, keys) = (planner.store(None, false).await?, operator.keys()?);
    let directories = directories(planner)?;
    let survivors =
        Vec::from_iter(directories.iter().map(|(path, wal)| DataDir::new(path, wal.as_deref())));
    survivors.iter().try_for_each(|own| reject_inside(&planner.work_dir, own, Flag::WorkDir))?;
    let candidates = read_all(&directories).await?;
    let needs_backup = directories.is_empty() && options.file().is_none();
    let catalogue = match store.as_deref() {
        Some(store) if needs_backup => Some(Catalogue::read_expecting_backups(store).await?),
        Some(store) => Some(Catalogue::read(store).await.map_err(unusable_store)?),
        None if options.backup().is_some() => return Err(RecoveryError::no_store().into()),
        None => None,
    };
    let history = store.as_deref().zip(catalogue.as_ref());
    let history = history.map(|(store, catalogue)| History { store, catalogue, keys: &keys });
    // Asked before the survivors are exported, because the answer starts a new plan.
    if options.manual.data_dir.is_none() && operator.is_present() {
        new_data_dir(options, &directories)?;
    }
    let pick = options.manual.picked.unwrap_or(0);
    let choice =
        Box::pin(choose(options, candidates, (history, planner.scratch_dir()), pick)).await?;
    // A person may still pick another source.
    if options.dry_run || !operator.is_present() {
        check_key_of(&choice, history)?;
    }
    let members = members(options, &choice.inventory, None)?;
    let data_dir = new_data_dir(options, &directories)?;
    choice.reject_empty()?;
    let request = new_request(options, &choice, (members, data_dir), (catalogue.as_ref(), 0))?;
    let connections = (store, access(planner, &request)?, Hosts::default());
    let mut workspace = planner.workspace(request, choice.inventory.clone(), connections)?;
    Box::pin(settle_succession(planner, &mut workspace, catalogue.as_ref(), &[])).await?;
    Ok(Recovery::new(options, workspace, choice, earlier)?)
}

/// The flags override the earlier run's values. The journal rejects those that may not change.
async fn resume(planner: &Planner<'_>, earlier: &RecoverRequest) -> Result<Recovery> {
    let options = planner.options;
    let purpose = if options.is_undo() { "rolling it back" } else { "resuming it" };
    planner
        .operator
        .notify(&format!("Found a recovery in {}: {purpose}.", planner.work_dir.display()));
    let store = planner.store(Some(earlier), false).await?;
    let inventory = match earlier.source.clone() {
        SourceRequest::DataDir { path, wal_dir, joined: Some(planned), .. } => {
            let data_dir = DataDir::new(&path, wal_dir.as_deref());
            Inventory::Survivor(Box::new(reread_joined(&data_dir, *planned)?))
        }
        SourceRequest::DataDir { path, wal_dir, .. } => {
            let mut facts = read_stopped(DataDir::new(&path, wal_dir.as_deref())).await?;
            if facts.cluster_id.is_empty() {
                facts.cluster_id = IMPORTED.to_owned();
            }
            Inventory::Survivor(Box::new(facts))
        }
        SourceRequest::File { path, manifest } => {
            inventory_of(&Origin::File { path, manifest }, None)?
        }
        SourceRequest::Backup { id, until_revision, .. } => {
            let origin = match until_revision {
                Some(revision) => Origin::Recorded { id, revision },
                None => Origin::Backup { id },
            };
            let catalogue = OptionFuture::from(store.as_deref().map(Catalogue::read)).await;
            inventory_of(&origin, catalogue.transpose()?.as_ref())?
        }
    };
    let mut request = earlier.clone();
    if !options.is_undo() {
        request.members = members(options, &inventory, Some(earlier))?;
        let known = earlier.dropped.iter().chain(&earlier.members[1..]);
        let left_out =
            known.filter(|old| !request.members.iter().any(|new| new.is_same_member(old)));
        request.dropped = left_out.cloned().collect();
        if let Some(path) = options.manual.data_dir.as_deref().map(absolute).transpose()?
            && path != earlier.data_dir
        {
            let survivor = match &earlier.source {
                SourceRequest::DataDir { path, wal_dir, .. } => {
                    Some((path.clone(), wal_dir.clone()))
                }
                _ => None,
            };
            request.data_dir = check_data_dir(path, survivor.as_slice())?;
        }
        request.token = options.token.clone().unwrap_or(request.token);
        request.bump_revision =
            options.bump_revision.or(earlier.bump_revision).filter(|by| *by > 0);
        request.quota_bytes = options.quota_bytes.or(earlier.quota_bytes);
        request.server_binary =
            options.manual.server_binary.clone().unwrap_or(request.server_binary);
        request.start_hook.clone_from(&options.manual.start_hook);
        request.wait_seconds = options.wait_seconds;
        (request.is_fenced, request.is_later_lost) =
            (options.others_are_off, options.without_later_writes);
    }
    let connections = (store, access(planner, &request)?, Hosts::default());
    Ok(Recovery::resumed(planner.workspace(request, inventory, connections)?))
}

/// Uses the TLS files of this host's member, if it has the first member's address.
fn access(planner: &Planner<'_>, request: &RecoverRequest) -> Result<Access> {
    if planner.options.dry_run {
        return Ok(Access::default());
    }
    let urls = request.members.iter().filter_map(|member| member.client_url.clone());
    let given = planner.operator.access(urls.collect())?;
    let mut detected = detect_members().installations.into_iter();
    Ok(match detected.find(|found| request.first().shares_peer_url(&found.peer_urls)) {
        Some(found) => given.with_detected(&found),
        None => given,
    })
}

/// Queries the recovered cluster's first member. Assumes that it responds if its address is unknown.
async fn responds(planner: &Planner<'_>, request: &RecoverRequest) -> Result<bool> {
    let Some(url) = &request.first().client_url else { return Ok(true) };
    let status = access(planner, request)?.connect([url]).await?.maintenance().status().await;
    // A member that rejects the password is still running.
    Ok(status.map_or_else(|error| error.etcd().is_some(), |_| true))
}

/// Fails if the flags name the data directory that an earlier recovery used. That outdated
/// directory stays on disk and is easy to pick again.
fn reject_old_source(options: &Options, earlier: &RecoverRequest) -> Result<()> {
    let SourceRequest::DataDir { path, .. } = &earlier.source else { return Ok(()) };
    let is_source = |named: &PathBuf| absolute(named).is_ok_and(|named| named == *path);
    if !options.named_directories().any(is_source) {
        return Ok(());
    }
    let (old, name, new) = (path.display(), &earlier.first().name, earlier.data_dir.display());
    Err(RecoveryError::refused(
        format!("{old} was the source of an earlier recovery and lacks all writes since then"),
        format!(
            "Specify a member's most recent data directory: for {name} that is {new}. To return to \
             the old state anyway, use another --work-dir."
        ),
    ))
}

/// The survivors' directories: as they were named, or else from detection.
fn directories(planner: &Planner<'_>) -> Planning<Vec<Directory>> {
    let options = planner.options;
    if options.manual.survivors.is_some() || options.names_backup() {
        return Ok(options.manual.survivors.clone().unwrap_or_default());
    }
    let mut detected = detect_members().installations;
    detected.retain(|found| found.data_dir.join("member").exists());
    let own = <[Installation; 1]>::try_from(detected).ok().map(|[own]| (own.data_dir, own.wal_dir));
    match own {
        Some(own) if !planner.operator.is_present() => Ok(vec![own]),
        own => {
            let mut hint = "Pass --from-backup latest, --from-data-dir or --from-file.".to_owned();
            if options.manual.data_dir.is_none() {
                hint += " Name the new directory with --data-dir.";
            }
            let error = RecoveryError::configuration("no recovery source was specified", hint);
            Err(ask(Question::Survivors(own), error))
        }
    }
}

/// Accepts `…/member` in place of the data directory, which is its parent.
pub fn data_dir_of(mut path: PathBuf) -> PathBuf {
    let is_inner = path.ends_with("member") && path.join("snap").is_dir();
    if is_inner && path.pop() && path.as_os_str().is_empty() {
        path.push(".");
    }
    path
}

/// A directory that is damaged is skipped, and so is any unusable one among several.
async fn read_all(directories: &[Directory]) -> Result<Candidates> {
    let mut found = Candidates::default();
    for (path, wal_dir) in directories.iter().cloned() {
        match read_stopped(DataDir::new(&path, wal_dir.as_deref())).await {
            Ok(facts) => {
                let name = facts.own().map_or("this member", |own| &own.name).to_owned();
                found.survivors.push(Survivor::local(name, &path, wal_dir, facts));
            }
            Err(error @ RecoveryError::Backup(BackupError::Integrity { .. })) => {
                found.wals.push(Wal { name: None, path: path.clone(), wal_dir });
                found.unreadable.push(Unreadable { path, reason: error.to_string() });
            }
            Err(error) if directories.len() > 1 => {
                found.unreadable.push(Unreadable { path, reason: error.to_string() });
            }
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

fn new_data_dir(options: &Options, survivors: &[Directory]) -> Planning<PathBuf> {
    if let Some(path) = &options.manual.data_dir {
        return Ok(check_data_dir(absolute(path)?, survivors)?);
    }
    let error = RecoveryError::configuration(
        "no target data directory was specified",
        "Add --data-dir DIR. The directory must be empty or not exist.",
    );
    Err(ask(Question::NewDataDir(survivors.to_vec()), error))
}

pub fn check_data_dir(path: PathBuf, survivors: &[Directory]) -> Result<PathBuf> {
    let is_empty = match std::fs::read_dir(&path) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    };
    if !is_empty && !has_only_unfinished(&path) && !is_vacant_volume(&path) {
        return Err(RecoveryError::refused(
            format!("{} is not empty, or is not a directory", path.display()),
            "Use a new path for --data-dir, and keep the old data directories until the cluster is \
             healthy. To resume the recovery that created this directory, use its --work-dir.",
        ));
    }
    for (root, wal_dir) in survivors {
        let survivor = &DataDir::new(root, wal_dir.as_deref());
        reject_inside(&path, survivor, Flag::DataDir)?;
        if resolve(&path).starts_with(resolve(survivor.root())) {
            let (path, source) = (path.display(), survivor.root().display());
            return Err(RecoveryError::refused(
                format!("{path} is inside {source}, which must not be modified"),
                "Set --data-dir to a path outside the survivor's directory.",
            ));
        }
    }
    Ok(path)
}

//! Builds the request of a new recovery: the new cluster's token, revision and quota.

use std::path::{Path, PathBuf};

use quorate_advice::Flag;
use quorate_backup::catalogue::BackupSelector::{Id, Latest};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::timeline_name::is_of;
use quorate_backup::policy::quota::{QUOTA_DEFAULT, quota_for};
use quorate_backup::restore::data_dir::{default_bump, token_for};
use quorate_backup::restore::rehearsal;
use quorate_etcd_files::datadir::{DataDir, resolve};
use quorate_host::installation::Server;

use crate::error::{RecoveryError, Result};
use crate::inventory::{BaseOrigin, Inventory, ServerKind};
use crate::member::MemberTarget;
use crate::options::{Options, absolute};
use crate::request::{RecoverRequest, SourceRequest, Succession};
use crate::sources::{Choice, Origin};

/// `members` and `data_dir` describe the new cluster. `host_revision_max` is the highest revision in any old member's
/// data.
pub fn new_request(
    options: &Options,
    choice: &Choice,
    (members, data_dir): (Vec<MemberTarget>, PathBuf),
    (catalogue, host_revision_max): (Option<&Catalogue>, i64),
) -> Result<RecoverRequest> {
    let Choice { source, inventory, compared, .. } = choice;
    let exported = choice.examined.as_ref().map(|examined| examined.exported.clone());
    let is_whole = exported.iter().all(|exported| exported.missing.is_empty());
    let bump = match inventory {
        // The only member of a cluster has every acknowledged write. A learner may lack some.
        Inventory::Survivor(own) if own.members.len() == 1 && own.lost.is_none() && is_whole => 0,
        _ => default_bump(catalogue, host_revision_max, source.revision_max),
    };
    // Deltas can make the database much larger than its base backup, but not larger than the cluster's quota.
    let old_quota = match inventory {
        Inventory::Backup(backup) => backup.manifest.quota_bytes.filter(|old| *old > QUOTA_DEFAULT),
        Inventory::Survivor(_) => None,
    };
    let random_token = if options.is_rehearsal {
        rehearsal::random_token()
    } else {
        token_for(&format!("{:016x}", rand::random::<u64>()))
    };
    Ok(RecoverRequest {
        source: source_request(options, choice)?,
        members,
        dropped: Vec::new(),
        data_dir,
        token: options.token.clone().unwrap_or(random_token),
        bump_revision: Some(options.bump_revision.unwrap_or(bump)).filter(|bump| *bump > 0),
        quota_bytes: options.quota_bytes.or(quota_for(inventory.size_bytes()).max(old_quota)),
        known_revision: compared.as_ref().map_or(0, |compared| compared.revision_beyond(source)),
        server_binary: options
            .manual
            .server_binary
            .clone()
            .unwrap_or_else(|| default_binary(inventory).into()),
        start_hook: options.manual.start_hook.clone(),
        wait_seconds: options.wait_seconds,
        is_fenced: options.others_are_off,
        log_end: inventory.log_end(),
        is_later_lost: options.without_later_writes,
        exported,
        n_keys: source.n_keys,
        warnings: choice.warnings.clone(),
        has_store: catalogue.is_some(),
        succession: if options.is_rehearsal {
            Succession::Rehearsal
        } else {
            Succession::default()
        },
        typed_store: options.typed_store().map(str::to_owned),
        in_place: None,
        in_pods: None,
        rollback: None,
        undone_writes: None,
        time: options.time(),
    })
}

/// A snapshot file does not show its server. Most hosts have only etcd.
fn default_binary(inventory: &Inventory) -> &'static str {
    let is_quorate = match inventory {
        Inventory::Survivor(own) => own.server == ServerKind::Quorate,
        Inventory::Backup(backup) => backup.manifest.server() == Server::Quorate,
    };
    if is_quorate { "quorate-server" } else { "etcd" }
}

fn source_request(options: &Options, choice: &Choice) -> Result<SourceRequest> {
    let cluster_id = choice.inventory.cluster_id().to_owned();
    Ok(match choice.source.origin.clone() {
        Origin::DataDir { path, wal_dir } => SourceRequest::DataDir {
            path: absolute(&path)?,
            wal_dir: wal_dir.as_deref().map(absolute).transpose()?,
            server: match &choice.inventory {
                Inventory::Survivor(survivor) => survivor.server,
                Inventory::Backup(_) => ServerKind::Etcd,
            },
            tail: options.tail,
            joined: choice.inventory.joined().cloned().map(Box::new),
        },
        Origin::File { path, manifest } => SourceRequest::File { path, manifest },
        Origin::Backup { id } => SourceRequest::Backup { id, cluster_id, until_revision: None },
        Origin::Recorded { id, revision } => {
            SourceRequest::Backup { id, cluster_id, until_revision: Some(revision) }
        }
    })
}

/// Fails if `path`, the value of `flag`, is among a member's own files, however it is spelled.
pub fn reject_inside(path: &Path, member: &DataDir, flag: Flag) -> Result<()> {
    let is_parent = |directory: &PathBuf| resolve(path).starts_with(resolve(directory));
    let Some(parent) = [member.member(), member.wal()].into_iter().find(is_parent) else {
        return Ok(());
    };
    Err(RecoveryError::refused(
        format!("{} is inside {}, which must not be modified", path.display(), parent.display()),
        format!("Set {flag} to a path outside the survivor's directories."),
    ))
}

/// Whether the flags ask for nothing else than the earlier run did.
pub fn is_same_request(options: &Options, earlier: &RecoverRequest) -> Result<bool> {
    Ok((options.time().is_none() || options.time() == earlier.time)
        && (!options.is_rollback() || earlier.rollback.is_some())
        && is_same_source(options, &earlier.source)?)
}

/// Whether the flags name either no source or the one that an earlier run used.
pub fn is_same_source(options: &Options, earlier: &SourceRequest) -> Result<bool> {
    let paths = options.named_directories().chain(options.file());
    let paths = paths.map(|path| absolute(path)).collect::<Result<Vec<_>>>()?;
    if let (SourceRequest::Backup { id, until_revision, .. }, Some(wanted)) =
        (earlier, options.revision)
    {
        let revision = until_revision.or_else(|| Some(id.parse::<BackupId>().ok()?.revision()));
        if revision != Some(wanted) {
            return Ok(false);
        }
    }
    if options.without_wal() && earlier.base().is_some() {
        return Ok(false);
    }
    if options.with_wal() {
        let file = options.file().map(|path| absolute(path)).transpose()?;
        return Ok(earlier.base().is_some_and(|base| match (&base.origin, options.backup()) {
            (BaseOrigin::Backup(id), Some(Id(named))) => id == named,
            (BaseOrigin::Backup(_), _) => file.is_none(),
            (BaseOrigin::File(path), named) => named.is_none() && file.iter().all(|it| it == path),
            (BaseOrigin::Empty, _) => !options.names_backup(),
        }));
    }
    Ok(match (earlier, options.backup()) {
        (_, None) if paths.is_empty() => true,
        (SourceRequest::DataDir { path, tail, .. }, None) => {
            paths.contains(path) && *tail == options.tail
        }
        (SourceRequest::File { path, .. }, None) => paths.contains(path),
        (SourceRequest::Backup { id, .. }, Some(Id(named))) => id == named.as_str(),
        (SourceRequest::Backup { cluster_id, .. }, Some(Latest)) => {
            options.cluster_id.as_deref().is_none_or(|scope| is_of(cluster_id, scope))
        }
        // The earlier run chose a backup because it had more data than the directories that the flags name.
        (SourceRequest::Backup { .. }, None) => {
            options.file().is_none() && !options.ignores_store()
        }
        _ => false,
    })
}

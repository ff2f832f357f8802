//! Checks that the store's newest state is what an operator means by `latest`, and finds the state of
//! `--revision`, which overrules those checks.

use std::path::Path;

use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::timeline_name::selector;
use quorate_backup::resolve::{Request, Target, reject_key_loss, resolve};

use super::history::History;
use super::source::RecoverySource;
use crate::error::{RecoveryError, Result};

/// `timeline` is that of the `selected` backup.
pub(super) fn at_revision(
    catalogue: &Catalogue,
    timeline: &str,
    selected: &BackupSelector,
    revision: i64,
) -> Result<RecoverySource> {
    let target = match selected {
        BackupSelector::Latest => Target::Revision(revision),
        BackupSelector::Id(id) => Target::RevisionFrom(id.clone(), revision),
    };
    let base = resolve(catalogue, Some(&selector(timeline)), &target)?.base;
    Ok(RecoverySource::recorded(catalogue, &base, revision))
}

/// Fails if `newest` has lost most of the cluster's keys. Returns an objection if the store has had a
/// newer state, which it cannot restore.
pub(super) async fn check(
    newest: &RecoverySource,
    history: History<'_>,
    scratch: &Path,
) -> Result<Option<RecoveryError>> {
    let History { store, catalogue, keys } = history;
    if is_imported(&newest.cluster_id) {
        return Ok(None);
    }
    let scope = selector(&newest.cluster_id);
    let target = &Target::LatestRecorded;
    let request =
        Request { store, keys, scope: Some(&scope), target, directory: scratch, may_mark: false };
    reject_key_loss(&request, catalogue).await?;
    let known = catalogue.tip(&newest.cluster_id);
    let revision = newest.revision;
    if known <= revision {
        return Ok(None);
    }
    Ok(Some(RecoveryError::refused(
        format!(
            "cannot restore the newest revision, {known}: the store's data after revision \
             {revision} is damaged or missing"
        ),
        format!("To use the older state anyway, add --revision {revision}."),
    )))
}

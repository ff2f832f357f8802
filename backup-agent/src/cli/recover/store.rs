//! The wizard's questions about a bucket that it cannot read yet. The answers stay in memory, unless the plan
//! gives them to new agents.

use quorate_advice::Flag;
use quorate_backup::error::{BackupError, Result, StoreCause, StoreFault};
use quorate_backup::store::{RequiredSetting, S3Options, SnapshotStore};
use quorate_context::Ui;
use quorate_recovery::error::RecoveryError;

use super::borrowed_store::CHECK_TIMEOUT;
use super::screen::{say, typed_path};
use super::terminal::Terminal;
use crate::cli::flags::OptionalStoreFlags;
use crate::cli::saved_access::SavedAccess;
use crate::cli::setup::s3_access::{self, CA_FILE, ENDPOINT, KeyAnswer, REGION};

/// Whether another endpoint, region, CA or pair of keys may fix the error. False for an outage.
pub fn needs_store_access(error: &RecoveryError) -> bool {
    matches!(error, RecoveryError::Backup(error) if is_about_access(error))
}

fn is_about_access(error: &BackupError) -> bool {
    match error {
        BackupError::Hinted { error, .. } => is_about_access(error),
        BackupError::Store { cause: Some(StoreCause::NoBucket), .. } => true,
        BackupError::Store { store, .. } => {
            let is_elsewhere =
                matches!(error.store_fault(), Some(StoreFault::Outage | StoreFault::Bucket));
            store.contains("s3://") && !is_elsewhere
        }
        _ => false,
    }
}

/// The nearby stores with backups, if the error is that the store has none.
pub fn other_stores(error: &RecoveryError) -> Option<&[String]> {
    match error {
        RecoveryError::Backup(BackupError::EmptyStore { others }) if !others.is_empty() => {
            Some(others)
        }
        _ => None,
    }
}

/// Asks until the store can be listed, and keeps the answers in `terminal`. `url` replaces the configured store.
///
/// Returns `None` if the operator leaves, or if there is nothing to ask.
pub async fn ask_store_access(terminal: &Terminal, url: Option<&str>) -> Option<()> {
    let ui = &terminal.ui;
    let mut flags = terminal.store_flags(url).ok()??;
    let bucket = flags.buckets().next()?.location.to_string();
    let mut options = flags.effective_s3_options().await.unwrap_or_else(|_| flags.s3_options());
    say(ui, &format!("How is {bucket} reached? Type q to go back."));
    let mut failure = None;
    loop {
        let has_keys = options.access_keys().await.is_ok_and(|keys| keys.is_some());
        ask(&terminal.ui, &flags, &mut options, has_keys, failure.as_ref()).ok()?;
        let no_response = BackupError::store_outage(bucket.clone(), "no response");
        let checked =
            tokio::time::timeout(CHECK_TIMEOUT, Box::pin(check(ui, &mut flags, &mut options)));
        match checked.await.unwrap_or(Err(no_response)) {
            Ok(()) => {
                terminal.use_store_access(options);
                return Some(());
            }
            Err(error) => {
                say(ui, &format!("✗ {error}"));
                failure = Some(error);
            }
        }
    }
}

/// Typed keys are never saved, so a run that resumes or undoes a recovery asks for them again, unless it can read the store.
/// Returns whether it has got them.
pub async fn ask_store_access_again(terminal: &Terminal, store: &dyn SnapshotStore) -> bool {
    // The search for an instance role may be what takes so long.
    let lacks_access = match tokio::time::timeout(CHECK_TIMEOUT, store.list()).await {
        Ok(listed) => listed.is_err_and(|error| is_about_access(&error)),
        Err(_) => true,
    };
    let url = terminal.typed_store.borrow().clone();
    lacks_access && Box::pin(ask_store_access(terminal, url.as_deref())).await.is_some()
}

/// Asks one round of questions. `failure` is the outcome of the previous round.
fn ask(
    ui: &Ui,
    flags: &OptionalStoreFlags,
    options: &mut S3Options,
    mut has_keys: bool,
    failure: Option<&BackupError>,
) -> Result<()> {
    // An option in the URL would override the answer.
    let is_open = |option: &str| flags.buckets().any(|bucket| !bucket.has_option(option));
    if !["endpoint", "region", "access-key-id-file"].into_iter().any(is_open) {
        return Err(BackupError::Cancelled);
    }
    let has_endpoint = options.endpoint.is_some() || !is_open("endpoint");
    let lacks_only_keys = failure.is_none() && has_endpoint && !has_keys;
    if is_open("cacert")
        && failure.is_some_and(|error| s3_access::needs_ca(error) || options.ca_file.is_some())
    {
        let current = options.ca_file.as_ref().map(|file| file.to_string_lossy());
        options.ca_file = CA_FILE.ask(ui, current.as_deref())?.map(|file| typed_path(&file));
    }
    if is_open("endpoint") && !lacks_only_keys {
        options.endpoint = ENDPOINT.ask(ui, options.endpoint.as_deref())?;
        if SavedAccess::read().forbids(options) {
            (options.key_files, has_keys) = (None, false);
        }
    }
    if is_open("region") && !lacks_only_keys {
        options.region = REGION.ask(ui, options.region.as_deref())?;
    }
    if is_open("access-key-id-file") {
        options.typed_keys = match s3_access::ask_keys(ui, has_keys)? {
            KeyAnswer::Unchanged => return Ok(()),
            KeyAnswer::InstanceRole => None,
            KeyAnswer::Typed(keys) => Some(keys),
        };
        options.key_files = None;
    }
    Ok(())
}

/// Lists the store, and adopts the settings that its provider asks for. It writes nothing, because
/// read-only keys are enough to get the data back.
async fn check(ui: &Ui, flags: &mut OptionalStoreFlags, options: &mut S3Options) -> Result<()> {
    let mut adopted = Vec::<RequiredSetting>::new();
    loop {
        flags.set_access(options.clone());
        let Some(store) = flags.open().await? else { return Ok(()) };
        let Err(error) = store.list().await else { return Ok(()) };
        // The options apply to all buckets, so one provider's needs must not change them for another.
        if error.is_retryable() || flags.buckets().count() > 1 {
            return Err(error);
        }
        let required = s3_access::newly_required(&store, &adopted).await;
        if required.is_empty() {
            return Err(error);
        }
        for RequiredSetting { flag, value, reason } in &required {
            match flag {
                Flag::S3Region => options.region = Some(value.clone()),
                Flag::S3Endpoint => options.endpoint = Some(value.clone()),
                Flag::S3PathStyle => options.path_style = value.parse().ok(),
                _ => continue,
            }
            say(ui, &format!("Using {flag} {value}, because {reason}."));
        }
        adopted.extend(required);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bucket_that_rejects_its_settings_needs_questions() {
        let needs = |error: BackupError| needs_store_access(&error.into());
        let denied = |store: &str| BackupError::store_failure(store.into(), "access denied");
        assert!(needs(denied("s3://b/p")));
        assert!(needs(denied("s3://b/p").with_hint("Another hint.")));
        assert!(!needs(denied("file:///b")));
        assert!(!needs(BackupError::store_outage("s3://b/p".into(), "HTTP 503")));
        assert!(!needs(BackupError::EmptyStore { others: Vec::new() }));
    }
}

//! Asks where backups go, and checks that the service will be able to write there.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_advice::{Call, Flag, Hint};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::store::{KeyOrigin, RequiredSetting, SnapshotStore, StoreList};
use quorate_backup::system::space::existing_ancestor;

use super::dialogue::Dialogue;
use super::report::Report;
use super::s3_access::{self, CA_FILE, ENDPOINT, KeyAnswer, REGION};
use super::{aws, sandbox};
use crate::cli::flags::StoreFlags;
use crate::cli::saved_access::SavedAccess;

pub(super) const STORE_FLAGS: [Flag; 6] = [
    Flag::Store,
    CA_FILE.flag,
    ENDPOINT.flag,
    REGION.flag,
    Flag::S3AccessKeyIdFile,
    Flag::S3SecretAccessKeyFile,
];
/// The name of the object that is written to test write access to the store.
const PROBE: &str = "setup-check";

/// Asks for the stores and checks them. Returns the paths of those that are directories.
pub(super) async fn configure(dialogue: &mut Dialogue) -> Result<Vec<PathBuf>> {
    let mut has_read_aws = false;
    let directories = loop {
        match Box::pin(ask_and_check(dialogue, &mut has_read_aws)).await {
            Ok(directories) => break directories,
            Err(error) => {
                let needs_ca =
                    s3_access::needs_ca(&error) || dialogue.settings.get(CA_FILE.flag).is_some();
                dialogue.retry(error, &STORE_FLAGS)?;
                if needs_ca {
                    dialogue.ask_shared(&CA_FILE)?;
                }
            }
        }
    };
    Ok(directories)
}

async fn ask_and_check(dialogue: &mut Dialogue, has_read_aws: &mut bool) -> Result<Vec<PathBuf>> {
    let question = "Store for the backups (s3://BUCKET/PREFIX or /DIRECTORY)";
    let mut urls = ask_urls(dialogue, question)?;
    // Save a path as a URL, because earlier versions of the agent accept only URLs.
    if urls.starts_with('/') {
        urls = format!("file://{urls}");
    }
    let stores: StoreList = urls.parse()?;
    let directories: Vec<_> = stores.directories().cloned().collect();
    // Earlier warnings were about a store that has been rejected.
    dialogue.report.warnings.clear();
    directories
        .iter()
        .try_for_each(|directory| check_directory(directory, &mut dialogue.report))?;
    dialogue.settings.set(Flag::Store, &urls);
    if directories.len() == stores.0.len() {
        // Directory stores need no S3 keys, so do not save those of an earlier answer.
        dialogue.settings.unset(&Flag::S3_KEY_FILES);
    } else {
        if !std::mem::replace(has_read_aws, true) {
            aws::adopt(dialogue).await?;
        }
        ask_s3(dialogue)?;
        check_buckets(dialogue, stores.0.len() - directories.len(), directories.is_empty()).await?;
    }
    dialogue.report.store = dialogue.settings.parse::<StoreFlags>()?.describe();
    Ok(directories)
}

/// Leaves the setting empty until the caller has checked the answer, because an invalid one must not become the default.
pub(super) fn ask_urls(dialogue: &mut Dialogue, question: &str) -> Result<String> {
    dialogue.ask(Flag::Store, question, None)?;
    let urls = dialogue.settings.get(Flag::Store).map(str::to_owned);
    dialogue.settings.set(Flag::Store, "");
    urls.ok_or_else(|| BackupError::configuration("no store is set", "Pass --store URL."))
}

pub(super) fn ask_s3(dialogue: &mut Dialogue) -> Result<()> {
    dialogue.ask_shared(&ENDPOINT)?;
    dialogue.ask_shared(&REGION)?;
    if dialogue.given.get(Flag::S3AccessKeyIdFile).is_some() {
        return Ok(());
    }
    withhold_saved_keys(dialogue)?;
    if !dialogue.is_interactive {
        return Ok(());
    }
    if let Some(origin @ (KeyOrigin::Variables | KeyOrigin::Profile(_))) = &dialogue.s3.key_origin {
        dialogue.report.ui.note(format!("Found {origin}."));
    }
    let has_keys = dialogue.settings.get(Flag::S3AccessKeyIdFile).is_some();
    match s3_access::ask_keys(&dialogue.report.ui, has_keys)? {
        KeyAnswer::Unchanged => {}
        KeyAnswer::InstanceRole => {
            dialogue.settings.unset(&Flag::S3_KEY_FILES);
            dialogue.s3.key_origin = None;
        }
        KeyAnswer::Typed(keys) => dialogue.set_keys(&keys, KeyOrigin::Typed)?,
    }
    Ok(())
}

/// The saved keys are used only with the endpoint that they were saved for.
fn withhold_saved_keys(dialogue: &mut Dialogue) -> Result<()> {
    let Dialogue { settings, saved, s3, .. } = dialogue;
    if s3.key_origin.is_some() || saved.get(Flag::S3AccessKeyIdFile).is_none() {
        return Ok(());
    }
    // An earlier answer may have had another endpoint.
    for flag in Flag::S3_KEY_FILES {
        settings.set(flag, saved.get(flag).unwrap_or_default());
    }
    let access = SavedAccess::of(saved);
    let buckets = settings.parse::<StoreFlags>()?.buckets()?;
    s3.unused_keys = None;
    if buckets.iter().any(|(_, options)| access.forbids(options)) {
        settings.unset(&Flag::S3_KEY_FILES);
        s3.unused_keys = Some(access.describe_unused());
    }
    Ok(())
}

/// Checks access to the S3 stores, and adopts the settings that the provider turns out to need. `may_write` is false if one of the
/// stores is a directory, because a test write would create that directory before the operator has confirmed.
async fn check_buckets(dialogue: &mut Dialogue, n_buckets: usize, may_write: bool) -> Result<()> {
    let may_write = may_write && !dialogue.is_dry_run;
    let (mut settings, mut adopted) = (dialogue.settings.clone(), Vec::<RequiredSetting>::new());
    // Each round adopts more settings, until the provider requires nothing new.
    let store = loop {
        let store = dialogue.open_store(&settings).await?;
        let access = try_access(store.as_ref(), may_write).await;
        // The flags apply to all buckets, so one provider's needs must not change them for another.
        if n_buckets == 1 && !access.as_ref().is_err_and(BackupError::is_retryable) {
            let required = s3_access::newly_required(&store, &adopted).await;
            if !required.is_empty() {
                required.iter().for_each(|new| settings.set(new.flag, &new.value));
                adopted.extend(required);
                continue;
            }
        }
        break access.map(|()| store)?;
    };
    dialogue.settings = settings;
    for RequiredSetting { flag, value, reason } in adopted {
        dialogue.report.line(format!("Using {flag} {value}, because {reason}."));
    }
    if may_write && let Err(error) = store.delete(PROBE).await {
        let warning = format!("old backups cannot be pruned with these credentials: {error}");
        dialogue.report.warn(warning);
    }
    Ok(())
}

async fn try_access(store: &dyn SnapshotStore, may_write: bool) -> Result<()> {
    store.list().await?;
    if may_write {
        let content = Bytes::from_static(b"written by quorate backup setup\n");
        store.put_bytes(PROBE, content).await?;
    }
    Ok(())
}

fn check_directory(directory: &Path, report: &mut Report) -> Result<()> {
    require_usable_directory(directory)?;
    let device = |path: &Path| rustix::fs::stat(path).ok().map(|stat| stat.st_dev);
    if device(existing_ancestor(directory)) == device(Path::new("/")) {
        report.warn(format!(
            "{} is on this host's system disk: the backups will be lost with the host",
            directory.display()
        ));
    }
    Ok(())
}

/// Fails if `setup` cannot make this directory the service's store.
pub(super) fn require_usable_directory(directory: &Path) -> Result<()> {
    let path = directory.display();
    if let Some(hidden) = sandbox::hidden_parent(directory) {
        return Err(BackupError::configuration(
            format!("the service cannot use {path}, because its sandbox hides {hidden}"),
            "Choose a directory on another volume, such as /mnt/backups/etcd.",
        ));
    }
    let existing = existing_ancestor(directory);
    if !existing.is_dir() {
        let what = format!("{} is not a directory", existing.display());
        return Err(BackupError::configuration(what, "Choose another path."));
    }
    sandbox::require_dedicated(
        directory,
        Hint::from("Choose a new subdirectory. ")
            .code(Call::new(["backup", "copy"]))
            .then(" can move existing backups into it."),
    )
}

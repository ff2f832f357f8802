//! The wizard's offer to put back the certificates and keys that a backup includes.

use std::path::{Path, PathBuf};

use jiff::SignedDuration;
use quorate_advice::{Call, Flag};
use quorate_backup::backup::included::{IncludedFile, IncludedFiles};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::member_files::is_installable;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::resolve::select_timeline;
use quorate_context::{Menu, Ui};
use quorate_host::installation::{ClusterFile, FileRole, cluster_files, detect};
use quorate_recovery::error::Result;
use quorate_recovery::{Operator, Origin, Task, backups};

use super::dialogue::Dialogue;
use super::screen::say;
use crate::cli::print::{paths_by_directory, summarize_paths, time};

/// A backup from this member's own host is preferred if it is this close to the restored one.
const SAME_KEYS_WITHIN: SignedDuration = SignedDuration::from_hours(24);

impl Dialogue<'_> {
    /// For a host without a member. kubeadm and k3s need the files before they are installed, or they make new ones.
    pub async fn offer_files_to_blank_host(&mut self, backup: &Manifest) {
        let is_missing = |path: &String| !Path::new(path).exists();
        let lacks_files = |paths: &[String]| paths.is_empty() || paths.iter().any(is_missing);
        let Some((from, files)) = self.read_files(Some(&backup.id.to_string()), lacks_files).await
        else {
            return;
        };
        // Otherwise the offer comes once the member's account exists.
        if files.files().iter().all(|file| file.has_known_owner) {
            self.offer(&from, &files);
        }
    }

    /// For a plan that has failed. Returns whether files were put back.
    pub async fn offer_missing_files(&mut self) -> bool {
        if !self.may_offer_files() {
            return false;
        }
        let used = files_in_use();
        if used.iter().all(|file| file.path.exists()) {
            return false;
        }
        let files = self.read_files(None, |_| true).await;
        files.is_some_and(|(from, files)| {
            lacks_used_file(&files, &used) && self.offer(&from, &files)
        })
    }

    /// For a plan, if it restores a backup. Returns whether files were put back.
    pub async fn puts_files_back(&mut self, task: &Task) -> bool {
        let Task::Recovery(recovery) = task else { return false };
        let Some(source) = recovery.sources.as_ref().and_then(|all| all.sources.first()) else {
            return false;
        };
        let (Origin::Backup { id } | Origin::Recorded { id, .. }) = &source.origin else {
            return false;
        };
        let Some((from, files)) = self.read_files(Some(id), |_| true).await else {
            return false;
        };
        let used = files_in_use();
        let has_api_server = used.iter().any(|file| file.role == FileRole::ServiceAccountKey);
        let encryption = files.files().iter().find(|file| is_encryption_config(&file.content));
        let unused = encryption.filter(|_| {
            has_api_server && used.iter().all(|file| file.role != FileRole::Encryption)
        });
        let is_needed =
            lacks_used_file(&files, &used) || unused.is_some_and(IncludedFile::is_missing);
        let is_put_back = is_needed && self.offer(&from, &files);
        if let Some(file) = unused {
            self.terminal
                .notify(self.ui().wrap("warning: ", &encryption_advice(&file.path)).trim_end());
        }
        self.warn_of_other_keys(&files, &used);
        is_put_back
    }

    pub fn may_offer_files(&self) -> bool {
        let options = &self.options;
        let is_local = !options.place.is_exec() && !options.is_manual();
        let is_recovery = !options.is_rollback() && !options.is_undo();
        is_local
            && is_recovery
            && options.is_guided
            && !options.dry_run
            && !options.hosts.skips_included_files
    }

    /// The files for the backup with this ID, and the backup that has them. `is_worthwhile` gets their paths, if the
    /// manifest has them.
    async fn read_files(
        &mut self,
        backup_id: Option<&str>,
        is_worthwhile: impl Fn(&[String]) -> bool,
    ) -> Option<(Manifest, IncludedFiles)> {
        if !self.may_offer_files() {
            return None;
        }
        let catalogue = self.read_catalogue().await.ok()??;
        let restored = match backup_id {
            Some(id) => catalogue.backups.iter().find(|backup| backup.id.as_str() == id)?,
            // This fails if the store has several clusters, and none is selected.
            None => catalogue
                .newest_of(select_timeline(&catalogue, self.options.cluster_id.as_deref()).ok()?)?,
        };
        let backup = nearest_with_files(&catalogue, restored)?;
        backup.included.as_ref().filter(|included| is_worthwhile(&included.paths))?;
        if !self.terminal.keys().ok()?.decrypts() {
            say(self.ui(), "The backup includes certificates or keys, which are encrypted.");
            if self.ask_identity().is_none() {
                self.options.hosts.skips_included_files = true;
                return None;
            }
        }
        let files = self.fetch_files(backup).await.unwrap_or_else(|error| {
            say(self.ui(), &format!("Cannot read the files that the backup includes: {error}."));
            self.options.hosts.skips_included_files = true;
            None
        });
        Some((backup.clone(), files?))
    }

    async fn fetch_files(&self, backup: &Manifest) -> Result<Option<IncludedFiles>> {
        let store = self.terminal.open_store(self.options.typed_store(), true).await?;
        let Some(store) = store else { return Ok(None) };
        Ok(Some(IncludedFiles::read(store.as_ref(), backup, &self.terminal.keys()?).await?))
    }

    /// Names every file, because whoever can write to the store could have chosen them.
    fn offer(&mut self, from: &Manifest, files: &IncludedFiles) -> bool {
        let ui = self.ui();
        let missing = files.files().iter().filter(|file| file.is_missing());
        let missing = Vec::from_iter(missing.map(|file| file.path.clone()));
        if missing.is_empty() {
            return false;
        }
        let host =
            from.installation.as_ref().map(|it| format!(", from the host of {}", it.member_name));
        let backup =
            format!("cluster {} at {}", cluster_of(&from.cluster_id), time(from.started_at));
        let host = host.unwrap_or_default();
        say(ui, &format!("The backup of {backup} includes files that this host lacks{host}:"));
        paths_by_directory(&missing).iter().for_each(|line| ui.write_stderr(ui.wrap("  ", line)));
        if confirm_files(ui, &missing) {
            match files.put_back_missing() {
                Ok(()) => {
                    ui.note(format!("  ✓ put back {} files", missing.len()));
                    return true;
                }
                Err(error) => say(ui, &format!("Cannot put them back: {error}.")),
            }
        }
        self.options.hosts.skips_included_files = true;
        false
    }

    /// They are not replaced, because this host's other certificates depend on them.
    fn warn_of_other_keys(&self, files: &IncludedFiles, used: &[ClusterFile]) {
        let differs = |file: &&IncludedFile| {
            used.iter().any(|own| own.path == file.path && own.role != FileRole::Leaf)
                && std::fs::read(&file.path).is_ok_and(|content| content != file.content)
        };
        let paths =
            Vec::from_iter(files.files().iter().filter(differs).map(|file| file.path.clone()));
        if paths.is_empty() {
            return;
        }
        let fetch = Call::new(["backup", "fetch"]).with(Flag::Included).with("latest");
        let fetch = fetch.with("files.tar").as_root().with_store();
        let text = format!(
            "this host has other keys in {} than the backup. Unless you have rotated them, the cluster's clients, \
             tokens and encrypted Secrets need the old ones: `{}` saves those.",
            summarize_paths(&paths),
            fetch.line(&self.options.place)
        );
        self.terminal.notify(self.ui().wrap("warning: ", &text).trim_end());
    }
}

/// Enter is not enough for a file that a rebuild would reject, such as a cron job.
fn confirm_files(ui: &Ui, paths: &[PathBuf]) -> bool {
    let unusual = Vec::from_iter(paths.iter().filter(|path| !is_installable(path, "")).cloned());
    if !unusual.is_empty() {
        let question = format!(
            "Anybody who can write to the store could have added files, and these may take effect as root: {}.",
            paths_by_directory(&unusual).join("; ")
        );
        return ui.confirm(ui.wrap("", &question).trim_end(), "install");
    }
    let mut menu = Menu::new();
    menu.add("Put them back now (no file is replaced)", true);
    menu.add("Continue without them", false);
    menu.ask(ui, "Put these files back?") == Some(true)
}

/// Not every host's agent may include files. The nearest in time have the key that encrypts the restored Secrets, and
/// those from this member's host have its own certificates.
fn nearest_with_files<'a>(catalogue: &'a Catalogue, restored: &Manifest) -> Option<&'a Manifest> {
    let own = Vec::from_iter(detect().installations.into_iter().map(|member| member.name));
    let related = backups(catalogue, Some(&restored.cluster_id)).into_iter();
    related.filter(|backup| backup.included.is_some()).min_by_key(|backup| {
        let is_own = backup.installation.as_ref().is_some_and(|it| own.contains(&it.member_name));
        let distance = backup.started_at.duration_since(restored.started_at).abs();
        (distance > SAME_KEYS_WITHIN || !is_own, distance)
    })
}

/// What this host's member and Kubernetes are configured to use.
fn files_in_use() -> Vec<ClusterFile> {
    cluster_files(&detect().installations)
}

fn lacks_used_file(files: &IncludedFiles, used: &[ClusterFile]) -> bool {
    let is_used = |path: &PathBuf| used.iter().any(|file| file.path == *path);
    files.files().iter().any(|file| file.is_missing() && is_used(&file.path))
}

pub fn is_encryption_config(content: &[u8]) -> bool {
    String::from_utf8_lossy(content).contains("EncryptionConfiguration")
}

pub fn encryption_advice(file: &Path) -> String {
    format!(
        "Secrets are encrypted, so the API server needs --encryption-provider-config={}, and that file mounted in its pod.",
        file.display()
    )
}

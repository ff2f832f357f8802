//! The steps that use the backup store: they compare and upload the survivor's export, take a first
//! backup, and record which cluster is current.
//!
//! A survivor is a member whose data outlived the loss of quorum. Its export ("rescued snapshot" in messages) is
//! built from its data directory, and may include the tail: the WAL entries that are not known to be committed.
//!
//! A timeline is one history of a cluster in the backup store. A cluster that was restored or
//! recreated under the same ID has several, and their revisions cannot be compared.

use quorate_advice::Hint;
use quorate_advice::progress::report_step;
use quorate_backup::backup::{BackupOptions, Provenance, ReadBack, disputed, store_snapshot, take};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::takeover::{LogPosition, Takeover, TakeoverState};
use quorate_backup::cluster_policy::{Encryption, Policy};
use quorate_backup::error::BackupError;
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::manifest::Source;
use quorate_backup::format::packing::Packing;
use quorate_backup::store::SnapshotStore;

use super::Step;
use super::step::SKIPPED;
use crate::error::{RecoveryError, Result};
use crate::inventory::{Inventory, SurvivorFacts, id_text};
use crate::journal::StepId;
use crate::request::Succession;
use crate::sources::{History, stored_revision, use_the_store};
use crate::unprotected::keep_encrypting;
use crate::workspace::Workspace;

const RETAINED: &str = "the backup is kept until retention deletes it";

/// The context of the steps that compare and upload a survivor's export. They run only if there is
/// both a store and a survivor, and the survivor is not a copy.
#[derive(Clone, Copy)]
struct SurvivorExport<'a> {
    workspace: &'a Workspace,
    store: &'a dyn SnapshotStore,
    survivor: &'a SurvivorFacts,
}

pub fn compare_export(workspace: &Workspace) -> Option<Step<'_>> {
    let step = Step::new(
        StepId::Compare,
        "compare the rescued snapshot with the store",
        "it has the newest backup's HashKV, and every write that the deltas have",
        SurvivorExport::of(workspace)?.compare(),
    );
    Some(step.equivalent(["etcdutl hashkv --rev BACKUP-REVISION WORK/snapshot.db"]))
}

pub fn upload_export(workspace: &Workspace) -> Option<Step<'_>> {
    workspace.store_to_write()?;
    Some(upload_step("", SurvivorExport::of(workspace)?.upload()))
}

pub fn compare_and_upload_export(workspace: &Workspace) -> Option<Step<'_>> {
    if workspace.store_to_write().is_none() {
        return compare_export(workspace);
    }
    let export = SurvivorExport::of(workspace)?;
    Some(upload_step(", before anything is changed", async move {
        export.compare().await?;
        export.upload().await
    }))
}

fn upload_step<'a>(when: &str, run: impl Future<Output = Result<String>> + 'a) -> Step<'a> {
    let title = format!("store the rescued snapshot as a backup{when}");
    let run = async { run.await.map_err(suggest_no_store) };
    Step::new(StepId::Keep, title, "the upload is read back", run).leaves(RETAINED)
}

pub fn take_first_backup(workspace: &Workspace) -> Option<Step<'_>> {
    let store = workspace.store_to_write()?;
    let step = Step::new(
        StepId::Backup,
        "take a first backup of the recovered cluster",
        "it is in the store, and no member contradicts it",
        async move {
            record_succession(workspace, store).await?;
            let client = workspace.first_client().await?;
            let catalogue = Catalogue::read(store).await?;
            let Some(options) = options(workspace, store, &catalogue, ReadBack::Head).await? else {
                return Ok(no_key_for("the first backup"));
            };
            let manifest = take(&client, store, &options).await?;
            match manifest.is_valid_backup() {
                true => Ok(format!("backup {}", manifest.id)),
                false => Err(disputed(&manifest).into()),
            }
        },
    );
    let step = step.equivalent([workspace.place.in_shell().command(&["backup", "now"])]);
    Some(step.brief("took a new backup").leaves(RETAINED))
}

impl<'a> SurvivorExport<'a> {
    fn of(workspace: &'a Workspace) -> Option<Self> {
        let Inventory::Survivor(survivor) = &workspace.inventory else { return None };
        let store = workspace.store.as_deref().filter(|_| !workspace.request.is_copy())?;
        Some(Self { workspace, store, survivor })
    }

    /// Repeats the planner's comparison, unless the snapshot is the one that it has compared.
    async fn compare(self) -> Result<String> {
        let Self { workspace, store, survivor } = self;
        let (request, content) = (&workspace.request, workspace.content().await?);
        let planned = workspace.planned.as_ref().filter(|planned| planned.content == *content);
        if let Some(compared) = planned.and_then(|planned| planned.compared.clone()) {
            return Ok(compared);
        }
        let catalogue = Catalogue::read(store).await.map_err(suggest_no_store)?;
        let Some(timeline) = workspace.source_timeline(&catalogue).await? else {
            return Ok("not compared: it matches none of the cluster's timelines".into());
        };
        let stored = stored_revision(&catalogue, &timeline);
        if request.keeps_tail() && stored > content.revision.max(request.known_revision) {
            let (own, hint) =
                (content.revision, Hint::from("Roll back with --undo. ").then(use_the_store()));
            let what =
                format!("the survivor ends at revision {own}, but the store reaches {stored}");
            return Err(RecoveryError::refused(what, hint));
        }
        if !self.is_complete() {
            return Ok("not compared: the survivor's database is damaged".into());
        }
        let history = History { store, catalogue: &catalogue, keys: &workspace.keys };
        let has_tail = request.keeps_tail() && survivor.n_tail() > 0;
        history.compare(&timeline, &workspace.snapshot(), content, has_tail).await
    }

    /// False if the export lacks data because the database is damaged.
    fn is_complete(self) -> bool {
        self.workspace.request.exported.iter().all(|exported| exported.missing.is_empty())
    }

    async fn upload(self) -> Result<String> {
        let Self { workspace, store, survivor } = self;
        let catalogue = Catalogue::read(store).await?;
        // Deltas are applied on top of a timeline's backups, so store the export only if it is a
        // state that this timeline really had.
        let timeline = workspace.source_timeline(&catalogue).await?;
        let Some(cluster_id) = timeline.filter(|id| !is_imported(id) && self.is_complete()) else {
            let text =
                "the survivor's data is not stored: it belongs to none of the store's timelines";
            report_step(&format!("  {text}"));
            return Ok(text.into());
        };
        let content = &workspace.ensure_digest().await?;
        let source = Source {
            endpoint: "rescued from a data directory".into(),
            member_id: id_text(survivor.member_id),
            member_name: survivor.own().map(|own| own.name.clone()).unwrap_or_default(),
            is_leader: false,
            server: None,
            server_version: String::new(),
            cluster_version: content.cluster_version.clone(),
            storage_version: content.storage_version.clone(),
            applied_index: None,
        };
        let members = survivor.members.clone();
        let provenance = Provenance { cluster_id, source, members, alarms: Vec::new() };
        let Some(options) = options(workspace, store, &catalogue, ReadBack::Full).await? else {
            return Ok(no_key_for("storing the survivor's data"));
        };
        let file = workspace.snapshot();
        let stored =
            store_snapshot(store, &catalogue, (&file, content), provenance, &options).await?;
        Ok(format!("stored as backup {}", stored.id))
    }
}

/// An unreachable store must not block recovery from the survivor.
fn suggest_no_store(error: impl Into<RecoveryError>) -> RecoveryError {
    let mut error = error.into();
    if let RecoveryError::Backup(BackupError::Store { what, .. }) = &mut error {
        what.push_str(" (the store is optional: add --no-store to continue without it)");
    }
    error
}

fn no_key_for(what: &str) -> String {
    format!("{SKIPPED}{what}: the store is encrypted, and this host has no key")
}

/// A host without the service has no `--encrypt-to`, and must not store in the clear what the cluster's backups encrypt.
/// `None` if it has no private key either.
async fn options(
    workspace: &Workspace,
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    read_back: ReadBack,
) -> Result<Option<BackupOptions>> {
    let spool_dir = workspace.directory.clone();
    let mut keys = workspace.keys.clone();
    let mut policy = Policy::read(store, catalogue, workspace.old_cluster_id()).await?;
    keep_encrypting(&mut policy, catalogue, &keys)?;
    if let Encryption::Keys(known) = policy.encryption()
        && !keys.encrypts()
    {
        keys = keys.encrypting_to_own_among(&known)?;
        if !keys.encrypts() {
            return Ok(None);
        }
    }
    let packing = Packing { keys, ..Packing::default() };
    Ok(Some(BackupOptions {
        spool_dir,
        read_back,
        packing,
        include: Vec::new(),
        ignores_v2_keys: false,
        pins: false,
        expects_new_timeline: true,
    }))
}

/// A copy is recorded as such, and does not start otherwise: it could be taken for the successor. Any other cluster starts
/// although the store fails, and its first backup repeats the record.
pub async fn record_new_cluster(workspace: &Workspace, new_id: &str) -> Result<()> {
    let Some(store) = workspace.store_to_write() else { return Ok(()) };
    if workspace.request.is_copy() {
        return Ok(Catalogue::read(store).await?.record_copy(store, new_id).await?);
    }
    if let Err(error) = record_succession(workspace, store).await {
        tracing::debug!(%error, "cannot record the new cluster in the store yet");
    }
    Ok(())
}

/// Records the new cluster as the old one's successor. Its agent then also prunes the old backups, and the old cluster's
/// agents stop that cluster's writes if it returns.
async fn record_succession(workspace: &Workspace, store: &dyn SnapshotStore) -> Result<()> {
    let request = &workspace.request;
    let Succession::Replaces(replaced) = &request.succession else { return Ok(()) };
    let new_id = request.cluster_id()?.to_string();
    let endpoints = request.final_members().filter_map(|member| member.client_url.clone());
    let takeover = Takeover {
        successor_id: new_id.clone(),
        successor_endpoints: endpoints.collect(),
        taken_members: replaced.taken_members.clone(),
        at: replaced.at,
        last_position: None,
        state: TakeoverState::Confirmed,
    };
    let catalogue = Catalogue::read(store).await?;
    // A restore with the original's token has the original's ID.
    for old_id in replaced.clusters.iter().filter(|old_id| **old_id != new_id) {
        // A resumed run must not revive a cancelled record. And an earlier recovery's record leads here through its
        // successor, and has to outlast an undo of this one.
        let is_kept =
            Takeover::read(store, old_id).await?.is_some_and(|record| match record.state {
                TakeoverState::Confirmed => replaced.clusters.contains(&record.successor_id),
                TakeoverState::Disproved => record.at == takeover.at,
                TakeoverState::Undone => false,
            });
        if !is_kept {
            let last_position = LogPosition::of_last_backup(&catalogue, old_id);
            Takeover { last_position, ..takeover.clone() }.write(store, old_id).await?;
        }
    }
    // That ID may have been replaced before. Its record would now stop the new cluster.
    if let Some(record) = Takeover::read(store, &new_id).await? {
        Takeover { state: TakeoverState::Undone, ..record }.write(store, &new_id).await?;
    }

    let cluster_id = workspace.old_cluster_id();
    if is_imported(cluster_id) || request.is_copy() {
        return Ok(());
    }
    // A rollback replaces the running cluster, wherever its source is from.
    let matched = match request.rollback {
        Some(_) => None,
        None => workspace.source_timeline(&catalogue).await?,
    };
    let old = matched.as_deref().or(catalogue.current_timeline(cluster_id)).unwrap_or(cluster_id);
    let mut notes = catalogue.fresh_notes(store, old).await;
    notes.add_successor(new_id.clone());
    if !notes.replaced_by.contains(&new_id) {
        notes.replaced_by.push(new_id);
    }
    Ok(notes.write(store, old).await?)
}

/// Records an undo: the old cluster is current again, although the new one has newer backups.
pub async fn record_rollback(workspace: &Workspace, store: &dyn SnapshotStore) -> Result<()> {
    let Succession::Replaces(replaced) = &workspace.request.succession else { return Ok(()) };
    let new_id = workspace.request.cluster_id()?.to_string();
    for old_id in &replaced.clusters {
        let record = Takeover::read(store, old_id).await?;
        if let Some(record) = record.filter(|record| record.successor_id == new_id) {
            Takeover { state: TakeoverState::Undone, ..record }.write(store, old_id).await?;
        }
    }
    let catalogue = Catalogue::read(store).await?;
    for timeline in catalogue.timelines_of(workspace.old_cluster_id()) {
        let mut notes = catalogue.notes(timeline).clone();
        if notes.successors.extract_if(.., |successor| *successor == new_id).count() > 0 {
            notes.replaced_by.retain(|id| *id != new_id);
            notes.write(store, timeline).await?;
        }
    }
    let new_timeline = catalogue.current_timeline(&new_id).unwrap_or(&new_id);
    let mut notes = catalogue.fresh_notes(store, new_timeline).await;
    notes.undone = Some(jiff::Timestamp::now());
    Ok(notes.write(store, new_timeline).await?)
}

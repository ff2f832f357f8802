//! Which backups a store holds: every manifest that can be read, and what is damaged or unfinished beside them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use futures::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use crate::backup_id::{BackupId, ObjectKind, object_kind};
use crate::catalogue_index::{Index, LACKING_MAX, is_index};
use crate::delta::DeltaName;
use crate::error::{AgentError, Result};
use crate::history::{live_id, number};
use crate::manifest::{MANIFEST_SIZE_MAX, Manifest};
use crate::notes::{Notes, notes_object};
use crate::policy::KeptBackup;
use crate::standing::{is_from_future, last_success, living_clusters, newest, replaced_by};
use crate::store::{SnapshotStore, StoredObject};
use crate::suspects::{Suspects, read_suspects, suspects_object};

/// Manifests read at once.
const READS_AT_ONCE: usize = 8;
/// A snapshot without a manifest may still be uploading; after this long its run is surely over.
pub const UNFINISHED_AGE: SignedDuration = SignedDuration::from_hours(24);

/// What a store holds.
#[derive(Clone, Debug)]
pub struct Catalogue {
    /// Backups with a readable manifest and their whole snapshot in place, oldest first.
    pub backups: Vec<Manifest>,
    /// Backups that are not usable, with the reason: a manifest that cannot be read, a snapshot that is missing or cut.
    pub damaged: Vec<(String, String)>,
    /// Snapshots without a manifest: interrupted runs, or one that is running now.
    pub unfinished: Vec<StoredObject>,
    /// Backups that were found damaged when they were read whole.
    suspects: Suspects,
    /// Changes between backups.
    deltas: Vec<DeltaName>,
    /// Clusters whose agents have left notes.
    noted: Vec<String>,
    /// Clusters that `recover --undo` has given up.
    pub undone: BTreeSet<String>,
    /// Clusters of the manifests that no index had, one for each manifest.
    read_singly: Vec<String>,
    /// The manifests' objects, for the next index.
    objects: BTreeMap<BackupId, StoredObject>,
    /// When it was read: what backups are judged by.
    read_at: Timestamp,
}

/// Changes recorded without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Stretch {
    /// The cluster.
    pub cluster_id: String,
    /// The first revision that can be restored.
    pub from: i64,
    /// The last one.
    pub to: i64,
    /// Up to when changes are recorded.
    pub until: Timestamp,
}

impl Catalogue {
    /// True where the store holds nothing of ours, not even something broken.
    pub fn is_empty(&self) -> bool {
        self.backups.is_empty() && self.damaged.is_empty() && self.unfinished.is_empty()
    }

    /// Reads the whole store.
    pub async fn read(store: &dyn SnapshotStore) -> Result<Self> {
        let objects = store.list().await?;
        let sizes: BTreeMap<_, _> =
            objects.iter().map(|object| (object.name.as_str(), object.size)).collect();
        let mut index = Index::default();
        for object in objects.iter().filter(|object| is_index(&object.name)) {
            index.merge(Index::read(store, &object.name).await);
        }
        let manifests: Vec<_> = objects
            .iter()
            .filter(|object| matches!(object_kind(&object.name), ObjectKind::Manifest(_)))
            .map(|object| (object.clone(), index.find(object).cloned()))
            .collect();
        let mut catalogue = Self {
            backups: Vec::with_capacity(manifests.len()),
            damaged: Vec::new(),
            unfinished: Vec::new(),
            suspects: Suspects::new(),
            deltas: objects.iter().filter_map(|it| DeltaName::parse(&it.name, it.size)).collect(),
            noted: Vec::new(),
            undone: BTreeSet::new(),
            read_singly: Vec::new(),
            objects: BTreeMap::new(),
            read_at: Timestamp::now(),
        };
        let mut reads = stream::iter(manifests)
            .map(|(object, copy)| async move {
                match copy {
                    Some(copy) => (Ok(copy), object, true),
                    None => (read_manifest(store, &object.name).await, object, false),
                }
            })
            .buffered(READS_AT_ONCE);
        let mut finished = BTreeSet::new();
        while let Some((read, object, is_copy)) = reads.next().await {
            if let ObjectKind::Manifest(id) = object_kind(&object.name) {
                finished.insert(id);
            }
            catalogue.take_in(read, object, is_copy, &sizes)?;
        }
        drop(reads);
        catalogue.read_clusters(store, &sizes).await;
        catalogue.unfinished = objects
            .into_iter()
            .filter(|object| match object_kind(&object.name) {
                ObjectKind::Snapshot(id) => !finished.contains(&id),
                ObjectKind::Manifest(_) | ObjectKind::Foreign => false,
            })
            .collect();
        catalogue.backups.sort_by(|a, b| (a.started_at, &a.id).cmp(&(b.started_at, &b.id)));
        Ok(catalogue)
    }

    /// Reads what is kept beside the backups of each cluster: suspects, and whether a recovery was undone.
    async fn read_clusters(&mut self, store: &dyn SnapshotStore, sizes: &BTreeMap<&str, u64>) {
        let clusters: BTreeSet<_> =
            self.backups.iter().map(|backup| backup.cluster_id.clone()).collect();
        for cluster_id in &clusters {
            if sizes.contains_key(suspects_object(cluster_id).as_str()) {
                self.suspects.extend(read_suspects(store, cluster_id).await);
            }
        }
        let suspected = self.backups.iter().filter_map(|backup| {
            let what = self.suspects.get(&backup.id)?;
            Some((backup.id.manifest_object(&backup.cluster_id), what.clone()))
        });
        self.damaged.extend(suspected.collect::<Vec<_>>());
        let is_alone = clusters.len() == 1;
        self.noted = clusters
            .into_iter()
            .filter(|cluster_id| sizes.contains_key(notes_object(cluster_id).as_str()))
            .collect();
        // Whose place a cluster has taken matters only where there are several.
        for cluster_id in self.noted.iter().filter(|_| !is_alone) {
            if Notes::read(store, cluster_id).await.undone.is_some() {
                self.undone.insert(cluster_id.clone());
            }
        }
    }

    /// Puts a manifest where it belongs: among the backups, or the damaged ones.
    fn take_in(
        &mut self,
        read: Result<Manifest>,
        object: StoredObject,
        is_copy: bool,
        sizes: &BTreeMap<&str, u64>,
    ) -> Result<()> {
        let manifest = match read {
            Ok(manifest) => manifest,
            // Pruned by another agent since the list was made.
            Err(AgentError::NotFound { .. }) => return Ok(()),
            Err(error @ AgentError::Integrity { .. }) => {
                self.damaged.push((object.name, error.to_string()));
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if let Some(what) = damage(&manifest, sizes) {
            self.damaged.push((object.name, what));
            return Ok(());
        }
        if !is_copy {
            self.read_singly.push(manifest.cluster_id.clone());
        }
        self.objects.insert(manifest.id.clone(), object);
        self.backups.push(manifest);
        Ok(())
    }

    /// Finds one backup. `cluster_id` narrows `latest` down in a store that several clusters share; a cluster that was
    /// replaced by a recovery is passed over.
    pub fn find(&self, wanted: &Wanted, cluster_id: Option<&str>) -> Result<&Manifest> {
        if let Wanted::Id(id) = wanted {
            let is_wanted = |backup: &&Manifest| {
                cluster_id.is_none_or(|wanted| is_of(&backup.cluster_id, wanted))
            };
            let found = self.backups.iter().filter(is_wanted).find(|backup| backup.id == *id);
            return found
                .ok_or_else(|| AgentError::NotFound { what: format!("backup {id} is not there") });
        }
        let standing = self.backups.iter().filter(|it| !self.undone.contains(&it.cluster_id));
        let living = living_clusters(standing, self.read_at);
        let named = cluster_id.map(|cluster_id| self.present(cluster_id));
        let cluster_id = match (named.as_deref(), living.as_slice()) {
            (Some(cluster_id), _) => Some(cluster_id),
            (None, [only]) => Some(*only),
            (None, []) => None,
            (None, several) => {
                return Err(AgentError::refused(
                    format!("the store holds backups of {} clusters", several.len()),
                    format!(
                        "Give --cluster-id with one of {}; `list` shows which backup is whose.",
                        several.join(", ")
                    ),
                ));
            }
        };
        newest(self.counted(cluster_id), self.read_at)
            .ok_or_else(|| AgentError::NotFound { what: "no backup is there".into() })
    }

    /// The clusters whose place this one seems to have taken: their backups ended before its own began, at the same addresses.
    pub fn replaced_by(&self, cluster_id: &str) -> Vec<&str> {
        replaced_by(&self.backups, self.read_at, cluster_id)
    }

    /// Why a backup is not counted on although the store's list shows nothing wrong.
    pub fn suspicion(&self, id: &BackupId) -> Option<&str> {
        self.suspects.get(id).map(String::as_str)
    }

    /// Whether a backup counts: members agree on it, and nobody has found it damaged.
    fn counts(&self, backup: &Manifest) -> bool {
        backup.is_counted() && !self.suspects.contains_key(&backup.id)
    }

    /// The backups that count, of one cluster or of all.
    pub fn counted(&self, cluster_id: Option<&str>) -> impl Iterator<Item = &Manifest> {
        self.of_cluster(cluster_id).filter(|backup| self.counts(backup))
    }

    /// Where the newest history of a cluster is kept, if the cluster was ever taken back; an id with a number is that history's.
    pub fn present(&self, cluster_id: &str) -> String {
        if let Some(first) = cluster_id.strip_suffix(".1") {
            return first.to_owned();
        }
        let all = self.backups.iter().map(|backup| backup.cluster_id.as_str());
        let histories = all.filter(|id| !cluster_id.contains('.') && live_id(id) == cluster_id);
        histories.max_by_key(|id| number(id)).unwrap_or(cluster_id).to_owned()
    }

    /// Which history a cluster had at a time: the newest that had begun by then.
    pub fn history_at(&self, present: &str, time: Timestamp) -> String {
        let begun = self.backups.iter().filter(|backup| {
            live_id(&backup.cluster_id) == live_id(present) && backup.started_at <= time
        });
        let ids = begun.map(|backup| backup.cluster_id.as_str());
        ids.max_by_key(|id| number(id)).unwrap_or(present).to_owned()
    }

    /// The newest backup of a history that counts.
    pub fn newest_of(&self, cluster_id: &str) -> Option<&Manifest> {
        newest(self.counted(Some(cluster_id)), self.read_at)
    }

    /// The backups of one cluster, or of all where none is named.
    pub fn of_cluster(&self, cluster_id: Option<&str>) -> impl Iterator<Item = &Manifest> {
        self.backups
            .iter()
            .filter(move |backup| cluster_id.is_none_or(|cluster| cluster == backup.cluster_id))
    }

    /// Backups of a cluster that were dated by a clock that was ahead.
    pub fn from_future(&self, cluster_id: Option<&str>) -> impl Iterator<Item = &Manifest> {
        self.of_cluster(cluster_id).filter(|backup| is_from_future(backup, self.read_at))
    }

    /// Start of the newest counted backup of a cluster (of any, where none is named).
    pub fn last_success(&self, cluster_id: Option<&str>) -> Option<Timestamp> {
        last_success(self.counted(cluster_id), self.read_at)
    }

    /// All recorded changes.
    pub fn deltas(&self) -> impl Iterator<Item = &DeltaName> {
        self.deltas.iter()
    }

    /// The recorded changes of a cluster, in the order of their names.
    pub fn deltas_of(&self, cluster_id: &str) -> impl Iterator<Item = &DeltaName> {
        self.deltas.iter().filter(move |delta| delta.cluster_id() == cluster_id)
    }

    /// The last revision that can be restored without a gap behind the newest backup.
    pub fn recorded_until(&self, cluster_id: &str) -> Option<i64> {
        let newest = self.newest_of(cluster_id)?.snapshot.revision;
        let holds_newest = |stretch: &Stretch| {
            stretch.cluster_id == cluster_id && (stretch.from..=stretch.to).contains(&newest)
        };
        Some(self.stretches().into_iter().find(holds_newest).map_or(newest, |stretch| stretch.to))
    }

    /// The newest backup, and the last revision of the changes recorded behind it; `None` where there are none.
    pub fn recorded_behind(&self, cluster_id: &str) -> Option<(&Manifest, i64)> {
        let newest = self.newest_of(cluster_id)?;
        let last = self.recorded_until(cluster_id)?;
        (last > newest.snapshot.revision).then_some((newest, last))
    }

    /// Until when the recorded changes that end with this revision say that nothing newer was there.
    pub fn recorded_at(&self, cluster_id: &str, revision: i64) -> Option<Timestamp> {
        let ending = self.deltas_of(cluster_id).filter(|delta| delta.last == revision);
        ending.map(|delta| delta.until).max()
    }

    /// The revisions that can be restored singly, oldest first: stretches of recorded changes without a gap, from the first backup
    /// in each.
    pub fn stretches(&self) -> Vec<Stretch> {
        let mut deltas: Vec<_> = self.deltas.iter().collect();
        deltas.sort_by_key(|delta| (delta.cluster_id().to_owned(), delta.after, delta.last));
        let mut all: Vec<Stretch> = Vec::new();
        for delta in deltas {
            match all.last_mut() {
                Some(last) if last.cluster_id == delta.cluster_id() && delta.after <= last.to => {
                    last.to = last.to.max(delta.last);
                    last.until = last.until.max(delta.until);
                }
                _ => all.push(Stretch {
                    cluster_id: delta.cluster_id().to_owned(),
                    from: delta.after,
                    to: delta.last,
                    until: delta.until,
                }),
            }
        }
        all.retain_mut(|stretch| {
            let backups = self.counted(Some(&stretch.cluster_id));
            let revisions = backups.map(|backup| backup.snapshot.revision);
            let first = revisions.filter(|it| (stretch.from..=stretch.to).contains(it)).min();
            stretch.from = first.unwrap_or(stretch.from);
            first.is_some()
        });
        all
    }

    /// What agents have noted about a cluster.
    pub async fn notes(&self, store: &dyn SnapshotStore, cluster_id: &str) -> Notes {
        match self.noted.iter().any(|noted| noted == cluster_id) {
            true => Notes::read(store, cluster_id).await,
            false => Notes::default(),
        }
    }

    /// Writes the index of a cluster anew where it lacks many manifests. Without it everything works, only slower.
    pub async fn keep_index(&self, store: &dyn SnapshotStore, cluster_id: &str) {
        let n_lacking = self.read_singly.iter().filter(|cluster| *cluster == cluster_id).count();
        if n_lacking < LACKING_MAX {
            return;
        }
        let mut index = Index::default();
        for backup in self.of_cluster(Some(cluster_id)) {
            if let Some(object) = self.objects.get(&backup.id) {
                index.add(object, backup);
            }
        }
        if let Err(error) = index.write(store, cluster_id).await {
            tracing::warn!(%error, "the index is not written");
        }
    }

    /// The history, as retention wants it.
    pub fn history(&self) -> Vec<KeptBackup> {
        let clusters: BTreeSet<_> = self.backups.iter().map(|b| b.cluster_id.as_str()).collect();
        let newest: Vec<_> = clusters
            .into_iter()
            .filter_map(|cluster| self.newest_of(cluster))
            .map(|backup| &backup.id)
            .collect();
        let kept = |backup: &Manifest| KeptBackup {
            id: backup.id.to_string(),
            cluster_id: backup.cluster_id.clone(),
            taken_at: backup.started_at,
            is_counted: self.counts(backup),
            is_newest: newest.contains(&&backup.id),
        };
        self.backups.iter().map(kept).collect()
    }

    /// Unfinished snapshots whose run is surely over.
    pub fn abandoned(&self, now: Timestamp) -> impl Iterator<Item = &StoredObject> {
        let before = now - UNFINISHED_AGE;
        self.unfinished.iter().filter(move |object| object.modified < before)
    }
}

/// Whether what is kept under an id is of this cluster: of any of its histories, or of the one that has the number.
pub fn is_of(kept_as: &str, wanted: &str) -> bool {
    kept_as == wanted.strip_suffix(".1").unwrap_or(wanted) || live_id(kept_as) == wanted
}

/// What is wrong with a backup's snapshot, as far as the store's list tells.
fn damage(manifest: &Manifest, sizes: &BTreeMap<&str, u64>) -> Option<String> {
    let (object, stored) = (&manifest.snapshot.object, manifest.snapshot.object_bytes());
    match sizes.get(object.as_str()) {
        None => Some(format!("snapshot {object} is missing")),
        Some(size) if *size != stored => {
            Some(format!("snapshot {object} has {size} bytes, {stored} were stored"))
        }
        Some(_) => None,
    }
}

async fn read_manifest(store: &dyn SnapshotStore, name: &str) -> Result<Manifest> {
    let bytes = match store.get_bytes(name, MANIFEST_SIZE_MAX).await {
        Ok(bytes) => bytes,
        Err(error) => {
            return match store.stat(name).await {
                Ok(None) => Err(AgentError::NotFound { what: format!("{name} is gone") }),
                _ => Err(error),
            };
        }
    };
    let manifest = Manifest::decode(name, &bytes)?;
    // A manifest that was moved or copied would lead prune and restore to the wrong objects.
    let own = manifest.id.manifest_object(&manifest.cluster_id);
    if let Some(prefix) = name.strip_suffix(&own).and_then(|rest| rest.strip_suffix('/')) {
        let what =
            format!("{own} is a backup of another store: add /{prefix} to the name of this one");
        return Err(AgentError::damaged(what));
    }
    if own.ends_with(&format!("/{name}")) {
        let what = format!(
            "{name} is a backup of the store above: leave the last part of the name of this one out"
        );
        return Err(AgentError::damaged(what));
    }
    if own != name {
        return Err(AgentError::damaged(format!("manifest {name} belongs to {}", manifest.id)));
    }
    Ok(manifest)
}

/// A backup as the operator names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The newest counted one.
    Latest,
    /// This one.
    Id(BackupId),
}

impl FromStr for Wanted {
    type Err = AgentError;

    fn from_str(text: &str) -> Result<Self> {
        if text == "latest" { Ok(Self::Latest) } else { text.parse().map(Self::Id) }
    }
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Id(id) => write!(f, "{id}"),
        }
    }
}

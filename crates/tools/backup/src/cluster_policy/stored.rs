//! Reads and writes the policy. Each store has a copy, and the newest one counts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::Flag;
use serde::{Deserialize, Serialize};

use super::policy::{Evidence, Origin, Policy};
use super::settings::{PolicySettings, duration_text, key_list};
use crate::catalogue::Catalogue;
use crate::catalogue::succession::lineage;
use crate::error::{BackupError, Result};
use crate::format::lease::lease_object;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::{cluster_of, policy_object};
use crate::store::{Observed, SnapshotStore, healthy_first, while_responsive};

const FORMAT_VERSION: u32 = 1;
/// How often a change is repeated after another host has written first.
const ATTEMPTS_MAX: usize = 5;

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    format_version: u32,
    policy: T,
}

/// Until 0.4.0, the active agent published its schedule and retention in the lease.
#[derive(Deserialize)]
struct OldLease {
    policy: BTreeMap<String, String>,
}

/// One store's copy of an object.
struct StoreCopy<'a> {
    store: &'a dyn SnapshotStore,
    object: Option<Observed>,
}

impl Policy {
    /// The cluster's own policy, or else that of its latest ancestor, or else what the store shows.
    pub async fn read(
        store: &dyn SnapshotStore,
        catalogue: &Catalogue,
        cluster_id: &str,
    ) -> Result<Self> {
        let family = lineage(catalogue, cluster_id);
        let is_of_family = |backup: &&Manifest| family.contains(cluster_of(&backup.cluster_id));
        let backups = Vec::from_iter(catalogue.backups.iter().filter(is_of_family));
        let evidence = if backups.is_empty() {
            // It may have come back without its data, or from a snapshot that was restored by hand.
            Evidence { retired_keys: BTreeSet::new(), ..keys_of(catalogue.backups.iter()) }
        } else {
            keys_of(backups.iter().copied())
        };
        let foundings = [rand::random()].into();
        let blank =
            Self { cluster_id: cluster_id.to_owned(), evidence, foundings, ..Self::default() };
        if let Some(own) = newest(store, catalogue, cluster_id).await? {
            let is_unsaved = own.is_unsaved;
            return Ok(Self { origin: Origin::Stored, is_unsaved, ..own.inherited_by(&blank) });
        }
        let mut inherited = Vec::new();
        for ancestor in family.iter().filter(|id| *id != cluster_id) {
            inherited.extend(newest(store, catalogue, ancestor).await?);
        }
        match inherited.into_iter().max_by_key(|policy| policy.written_at) {
            Some(policy) => Ok(policy.inherited_by(&blank)),
            None => blank.derive(store, catalogue, &family, &backups).await,
        }
    }

    async fn derive(
        mut self,
        store: &dyn SnapshotStore,
        catalogue: &Catalogue,
        family: &BTreeSet<String>,
        backups: &[&Manifest],
    ) -> Result<Self> {
        let leased = family.iter().filter_map(|id| Some((catalogue.lease_written_at(id)?, id)));
        let last_leased = leased.max().map(|(_, id)| id);
        if let Some(id) = last_leased {
            self.settings = published_in_lease(store, id).await?.unwrap_or_default();
            let recorded = catalogue.last_recorded_timeline(id);
            if let Some(every) = recorded.and_then(|it| catalogue.checkpoint(it)?.interval) {
                self.settings.set(Flag::DeltaEvery, &duration_text(every)).ok();
            }
        }
        if last_leased.is_some() || !backups.is_empty() {
            self.origin = Origin::Derived;
            self.was_derived = true;
        }
        self.evidence.is_partial = catalogue.is_partial();
        if self.evidence.is_partial {
            self.keep_before = Some(Timestamp::MAX);
        } else if !self.settings.has_keep_rules() {
            let deltas = catalogue.deltas().filter(|it| family.contains(cluster_of(it.timeline())));
            let times = backups.iter().map(|backup| backup.started_at);
            self.keep_before = times.chain(deltas.map(|delta| delta.until)).max();
            let hosts = BTreeSet::from_iter(backups.iter().map(|backup| &backup.taken_on));
            if hosts.len() == 1 && last_leased.is_none() {
                self.evidence.only_host = hosts.into_iter().next().cloned().flatten();
            }
        }
        Ok(self)
    }

    /// Reads the policy, changes it, and stores the result.
    pub async fn update(
        store: &dyn SnapshotStore,
        cluster_id: &str,
        change: impl Fn(&mut Self),
    ) -> Result<Self> {
        for _ in 0..ATTEMPTS_MAX {
            let mut policy = Self::read(store, &Catalogue::read(store).await?, cluster_id).await?;
            change(&mut policy);
            if policy.save(store).await? {
                return Ok(policy);
            }
        }
        Err(BackupError::store_outage(store.describe(), "other hosts keep changing the policy"))
    }

    /// Writes it to each store whose copy is older, damaged or missing. Returns false, and must be read again, if another
    /// host has written a newer one, or a store has an unrelated one.
    ///
    /// # Errors
    /// No store has it afterwards.
    pub async fn save(&mut self, store: &dyn SnapshotStore) -> Result<bool> {
        if self.evidence.is_partial {
            let what = "one of the stores cannot be read, and it may have the cluster's policy";
            return Err(BackupError::store_outage(store.describe(), what));
        }
        let name = policy_object(&self.cluster_id);
        let mut copies = Vec::new();
        for copy in read_copies(store, &name).await? {
            let stored = decode(&copy)?;
            let written_at = stored.as_ref().map(|policy| policy.written_at);
            let is_unrelated = stored.is_some_and(|it| !it.foundings.is_subset(&self.foundings));
            if written_at > Some(self.written_at) || is_unrelated {
                return Ok(false);
            }
            copies.push((copy, written_at));
        }
        let mut written = self.clone();
        if self.is_unsaved {
            let later = self.written_at.checked_add(SignedDuration::from_millis(1));
            written.written_at = later.unwrap_or(self.written_at).max(Timestamp::now());
        }
        let mut is_stored = false;
        let mut failure = None;
        for (StoreCopy { store, object }, written_at) in copies {
            if written_at == Some(written.written_at) {
                is_stored = true;
                continue;
            }
            let write = store.replace(&name, written.encode(), object.as_ref());
            match while_responsive(store, write).await {
                Ok(true) => is_stored = true,
                Ok(false) if !is_stored => return Ok(false),
                Ok(false) => {}
                Err(error) => failure = Some(error),
            }
        }
        if let Some(error) = failure
            && !is_stored
        {
            return Err(error);
        }
        *self = Self { origin: Origin::Stored, is_unsaved: false, ..written };
        Ok(true)
    }

    fn encode(&self) -> Bytes {
        let envelope = Envelope { format_version: FORMAT_VERSION, policy: self };
        serde_json::to_vec_pretty(&envelope).expect("a policy is plain data").into()
    }
}

/// `backups` are sorted, oldest first.
fn keys_of<'a>(backups: impl Iterator<Item = &'a Manifest>) -> Evidence {
    let used = Vec::from_iter(backups.filter_map(|backup| backup.snapshot.recipients()));
    let mut retired_keys = BTreeSet::from_iter(used.iter().map(|keys| key_list(keys)));
    let newest_keys = used.last().map(|keys| keys.to_vec());
    if let Some(keys) = &newest_keys {
        retired_keys.remove(&key_list(keys));
    }
    Evidence { newest_keys, retired_keys, ..Evidence::default() }
}

/// The newest copy, with the protection that any store which was set up separately has had.
async fn newest(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    cluster_id: &str,
) -> Result<Option<Policy>> {
    if !catalogue.has_policy(cluster_id) {
        return Ok(None);
    }
    let copies = read_copies(store, &policy_object(cluster_id)).await?;
    let mut policies = Vec::new();
    for copy in &copies {
        policies.extend(decode(copy)?.map(|policy| Policy { origin: Origin::Stored, ..policy }));
    }
    policies.sort_by_key(|policy| policy.written_at);
    let Some(mut newest) = policies.pop() else { return Ok(None) };
    for other in &policies {
        if !other.foundings.is_subset(&newest.foundings) {
            newest.absorb(other);
        }
    }
    for StoreCopy { store, .. } in copies.iter().filter(|copy| copy.object.is_none()) {
        let catalogue = Catalogue::read(*store).await?;
        let own = Box::pin(Policy::read(*store, &catalogue, cluster_id)).await?;
        let is_related = own.is_founded() && own.foundings.is_subset(&newest.foundings);
        if own.origin != Origin::New && !is_related {
            newest.absorb(&own);
        }
    }
    Ok(Some(newest))
}

/// `None` unless the leases agree. With several stores, each may have had another holder.
async fn published_in_lease(
    store: &dyn SnapshotStore,
    cluster_id: &str,
) -> Result<Option<PolicySettings>> {
    let mut published = Vec::new();
    for copy in read_copies(store, &lease_object(cluster_id)).await? {
        let Some(object) = copy.object else { continue };
        let Ok(OldLease { policy }) = serde_json::from_slice(&object.bytes) else { continue };
        let pairs = policy.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let Ok(mut settings) = PolicySettings::of(pairs) else { continue };
        // An empty value said that there is no such rule.
        if settings.has_keep_rules() && settings.get(Flag::KeepWithin).is_none() {
            settings.set(Flag::KeepWithin, "off")?;
        }
        published.push(settings);
    }
    published.dedup();
    Ok(if published.len() == 1 { published.pop() } else { None })
}

/// The copies of the stores that respond, in the same order on every host.
///
/// # Errors
/// No store responds.
async fn read_copies<'a>(store: &'a dyn SnapshotStore, name: &str) -> Result<Vec<StoreCopy<'a>>> {
    if store.replicas().is_empty() {
        return Ok(vec![StoreCopy { store, object: store.observe(name).await? }]);
    }
    let mut replicas = healthy_first(store);
    if replicas.iter().any(|replica| !replica.is_unavailable()) {
        replicas.retain(|replica| !replica.is_unavailable());
    }
    // Buckets come first, because a directory may be local to each host.
    replicas.sort_by_key(|replica| std::cmp::Reverse(replica.store.describe()));
    let stores = Vec::from_iter(replicas.into_iter().map(|replica| replica.store.as_ref()));
    let reads = stores.iter().map(|store| while_responsive(*store, store.observe(name)));
    let results = join_all(Vec::from_iter(reads)).await;
    let mut copies = Vec::new();
    let mut failure = None;
    for (store, result) in stores.into_iter().zip(results) {
        match result {
            Ok(object) => copies.push(StoreCopy { store, object }),
            Err(error) => failure = Some(error),
        }
    }
    match failure {
        Some(error) if copies.is_empty() => Err(error),
        _ => Ok(copies),
    }
}

/// `None` if the copy is missing or damaged.
///
/// # Errors
/// A later release has written it in another format.
fn decode(copy: &StoreCopy<'_>) -> Result<Option<Policy>> {
    let Some(object) = &copy.object else { return Ok(None) };
    let envelope = serde_json::from_slice::<Envelope<serde_json::Value>>(&object.bytes);
    let Ok(Envelope { format_version, policy }) = envelope else { return Ok(None) };
    if format_version > FORMAT_VERSION {
        return Err(BackupError::refused(
            format!("the backup policy in {} is from a newer release", copy.store.describe()),
            "Upgrade quorate on this host.",
        ));
    }
    Ok(serde_json::from_value(policy).ok())
}

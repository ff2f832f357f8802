//! Keeps Kubernetes' garbage collector from deleting restored objects.
//!
//! The collector remembers the UIDs of deleted owners (`absentOwnerCache` in `pkg/controller/garbagecollector`), and
//! does not forget one when it reappears. Whenever it examines an object with such an owner, it deletes the object
//! without asking the API server. It examines an object if it sees one of that object's dependents before the object
//! itself. Each resource has a separate watch, so no order of writes prevents that.
//!
//! Only a new collector is safe. A controller manager starts its collector when it acquires the leader lease, and exits
//! when it loses it, so a new holder of the lease has an empty cache.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;

use super::registry::Owner;
use super::{Item, Registry, decode};
use crate::restore::review::{Finding, Review, name_keys};
use crate::{Error, Progress, Result, Selection, View};

/// The maximum length of an owner chain. A limit is needed because owner references can form a cycle.
const OWNER_DEPTH_MAX: usize = 8;
const LEADER_LEASE: &str = "leases/kube-system/kube-controller-manager";

/// Making this the lease's holder restarts the leader. It can no longer renew the lease, and exits at its renew deadline. That is
/// shorter than the lease's duration, for which every other candidate waits (`tools/leaderelection` in client-go).
pub const INTERIM_LEADER: &str = "quorate-restore-keys";

/// Pairs of step index and rank. If lower ranks are written first, controllers do not delete or
/// duplicate the restored objects.
pub fn ranks(registry: &Registry) -> Vec<(usize, usize)> {
    // By UID, the length of the longest chain of restored owners above an object. Each pass finds one more level.
    let mut depths: HashMap<&str, usize> = HashMap::new();
    for _ in 0..OWNER_DEPTH_MAX {
        let depth = |item: &Item| {
            item.owners.iter().filter_map(|owner| Some(depths.get(&*owner.uid)? + 1)).max()
        };
        depths = registry.items.iter().map(|item| (&*item.uid, depth(item).unwrap_or(0))).collect();
    }
    let owners = owner_uids(registry);
    let rank = |item: &Item| match depths[&*item.uid] {
        // The token controller deletes a token whose account is missing.
        0 if registry.is_in(item, "serviceaccounts/") => 0,
        // Controllers cannot create competing objects while the namespace is missing.
        _ if registry.is_in(item, "namespaces/") && !owners.contains(&*item.uid) => usize::MAX,
        // An object that cannot be decrypted may have any owner.
        _ if item.is_opaque() => 1 + OWNER_DEPTH_MAX,
        // The collector deletes an object whose owner is missing.
        depth => 1 + depth,
    };
    registry.items.iter().map(|item| (item.step, rank(item))).collect()
}

fn owner_uids(registry: &Registry) -> HashSet<&str> {
    registry.items.iter().flat_map(|item| &item.owners).map(|owner| &*owner.uid).collect()
}

/// Warns about objects whose owners are all gone. Requires a restart of the controller manager if
/// its collector may remember a restored owner as deleted.
pub async fn check(registry: &Registry, is_restarted: bool, review: &mut Review) -> Result<()> {
    let written: HashMap<&str, &Item> =
        registry.items.iter().map(|item| (&*item.uid, item)).collect();
    let (owners, mut live_owners) = (owner_uids(registry), LiveOwners::default());
    // A key is at risk if the running collector may have seen its deletion.
    let (mut at_risk, mut orphans) = (undecryptable_risks(registry), Vec::new());
    for item in &registry.items {
        let mut states = Vec::new();
        for owner in &item.owners {
            states.push(live_owners.state(registry, &written, item, owner).await?);
        }
        if !states.is_empty() && states.iter().all(|state| matches!(state, OwnerState::Missing)) {
            orphans.push(item.key.clone());
        }
        for (owner, state) in item.owners.iter().zip(states) {
            // The collector also examines an object when one of several owners goes, and when a reference names another
            // API version than the one that it watches.
            let may_be_examined =
                owners.contains(&*item.uid) || item.owners.len() > 1 || !has_one_api_version(owner);
            if may_be_examined && let OwnerState::Recreated(key) = state {
                at_risk.extend([key, item.key.clone()]);
            }
        }
    }
    if !orphans.is_empty() {
        review.warnings.push(Finding::new(
            format!("Kubernetes deletes objects whose owner is gone: {}", name_keys(&orphans)),
            "Restore the owner with them, or use `export --namespace`, which removes owner references.",
        ));
    }
    if !at_risk.is_empty() && !is_restarted {
        let leader = leader_at(registry, registry.live.revision).await?;
        if let Some(blocker) = restart_blocker(registry, leader.as_deref(), at_risk).await? {
            review.blockers.push(blocker);
            review.leader_to_restart = leader;
        }
    }
    Ok(())
}

fn has_one_api_version(owner: &Owner) -> bool {
    matches!(&*owner.api_version, "v1" | "apps/v1" | "batch/v1")
}

/// The created keys that are at risk because some object cannot be decrypted. Such an object may be
/// owned by any other, so only the kinds that rarely own anything are exempt.
fn undecryptable_risks(registry: &Registry) -> BTreeSet<Bytes> {
    let rarely_owners = ["secrets/", "configmaps/", "serviceaccounts/", "namespaces/"];
    let is_at_risk = registry.items.len() > 1 && registry.items.iter().any(Item::is_opaque);
    let created = registry.items.iter().filter(|item| is_at_risk && item.is_created);
    created
        .filter(|item| !rarely_owners.iter().any(|directory| registry.is_in(item, directory)))
        .map(|item| item.key.clone())
        .collect()
}

/// Whether an owner exists in the target cluster.
#[derive(Clone)]
enum Presence {
    /// The key, and the revision that created it.
    Created(Bytes, i64),
    Missing,
    Unknown,
}

/// What the garbage collector finds for an owner reference after the restore.
enum OwnerState {
    /// This restore or an earlier one brings the owner back at this key, so the collector may remember it as deleted.
    Recreated(Bytes),
    Missing,
    IntactOrUnknown,
}

/// Looks up owners in the target cluster, and reads each directory once.
#[derive(Default)]
struct LiveOwners {
    /// For each directory, whether all its objects could be decoded.
    is_readable: HashMap<String, bool>,
    by_uid: HashMap<String, Presence>,
    /// The cached results of `is_recreated`, by the owner's step index.
    recreated: HashMap<usize, bool>,
}

impl LiveOwners {
    /// Classifies one owner of `item`. `written` holds the restored objects by UID.
    async fn state(
        &mut self,
        registry: &Registry,
        written: &HashMap<&str, &Item>,
        item: &Item,
        owner: &Owner,
    ) -> Result<OwnerState> {
        if let Some(restored) = written.get(&*owner.uid) {
            return Ok(match self.is_recreated(registry, restored).await? {
                true => OwnerState::Recreated(restored.key.clone()),
                false => OwnerState::IntactOrUnknown,
            });
        }
        Ok(match self.find(registry, item, owner).await? {
            // An owner that is newer than the reference to it comes from an earlier restore.
            Presence::Created(key, at)
                if item.source_revision.is_some_and(|source| at > source) =>
            {
                OwnerState::Recreated(key)
            }
            Presence::Created(..) | Presence::Unknown => OwnerState::IntactOrUnknown,
            Presence::Missing => OwnerState::Missing,
        })
    }

    /// Whether writing `owner` brings back a UID that the cluster does not have now.
    async fn is_recreated(&mut self, registry: &Registry, owner: &Item) -> Result<bool> {
        if let Some(known) = self.recreated.get(&owner.step) {
            return Ok(*known);
        }
        let is_recreated = owner.is_created
            || registry.object(&owner.key).await?.is_none_or(|object| object.uid() != owner.uid);
        self.recreated.insert(owner.step, is_recreated);
        Ok(is_recreated)
    }

    async fn find(&mut self, registry: &Registry, item: &Item, owner: &Owner) -> Result<Presence> {
        let namespace = registry.namespace_of(item).unwrap_or_default();
        let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
        let directory = match (group, &*owner.kind) {
            ("", "Node") => format!("minions/{}", owner.name),
            ("", "Service") => format!("services/specs/{namespace}/"),
            ("apps" | "batch", kind) | ("", kind @ ("Pod" | "ConfigMap" | "Secret")) => {
                format!("{}s/{namespace}/", kind.to_lowercase())
            }
            _ if group.contains('.') && !group.ends_with(".k8s.io") => format!("{group}/"),
            _ => return Ok(Presence::Unknown),
        };
        if !self.is_readable.contains_key(&directory) {
            let is_opaque = |item: &Item| item.is_opaque() && registry.is_in(item, &directory);
            let mut is_readable = !registry.items.iter().any(is_opaque);
            let (selection, progress) =
                (Selection::Prefix(registry.key(&directory)), Progress::default());
            let scan = registry.live.scan(&selection, &progress, |kv| {
                match decode(&kv.key, &kv.value, &registry.encryption) {
                    Some(object) => {
                        let presence =
                            Presence::Created(kv.key.to_vec().into(), kv.create_revision);
                        self.by_uid.insert(object.uid().to_owned(), presence);
                    }
                    None => is_readable = false,
                }
            });
            scan.await?;
            self.is_readable.insert(directory.clone(), is_readable);
        }
        let otherwise =
            if self.is_readable[&directory] { Presence::Missing } else { Presence::Unknown };
        Ok(self.by_uid.get(&owner.uid).cloned().unwrap_or(otherwise))
    }
}

/// The finding that demands a restart of the controller manager. `None` if its current leader took
/// over after the last deletion of `keys`.
async fn restart_blocker(
    registry: &Registry,
    leader: Option<&str>,
    keys: BTreeSet<Bytes>,
) -> Result<Option<Finding>> {
    let (place, next_step) = match leader {
        Some(INTERIM_LEADER) => {
            return Ok(Some(Finding::new(
                "kube-controller-manager has been restarted, but has no new leader yet",
                "Try again once it runs. If you have stopped it on every host, add --controllers-restarted.",
            )));
        }
        None => (
            "every control plane host".to_owned(),
            "Then add --controllers-restarted, because there is no readable leader lease that would show the restart.",
        ),
        Some(leader) => {
            let (before, live) = (
                revision_before_leader(registry, leader).await?,
                View::Live(registry.live.clone()),
            );
            let next_step = match before {
                Some(before) => match live
                    .deleted_after(&Selection::Keys(keys), before, &Progress::default())
                    .await?
                {
                    Selection::Keys(deleted) if deleted.is_empty() => return Ok(None),
                    _ => "Wait 20 seconds for a new leader, then try again.",
                },
                None => {
                    "Wait 20 seconds for a new leader, then try again. A restart is visible for about 5 minutes. If it was earlier, but after the deletion had finished, add --controllers-restarted."
                }
            };
            // The identity is `HOSTNAME_UUID`.
            let host = leader.rsplit_once('_').map_or("its leader's host", |(host, _)| host);
            (host.escape_debug().to_string(), next_step)
        }
    };
    Ok(Some(Finding::new(
        "kube-controller-manager must be restarted first: its garbage collector remembers deleted owners, and can delete the restored objects again",
        format!(
            "Restart it on {place}. Workloads keep running.\n  kubeadm: sudo crictl stop $(sudo crictl ps -q --name kube-controller-manager)\n  k3s: sudo systemctl restart k3s\n{next_step}"
        ),
    )))
}

/// The holder of the controller managers' leader lease at `revision`.
async fn leader_at(registry: &Registry, revision: i64) -> Result<Option<String>> {
    let mut earlier = registry.live.clone();
    earlier.revision = revision;
    let stored = earlier.get(&registry.key(LEADER_LEASE)).await?;
    let lease = stored.and_then(|kv| decode(&kv.key, &kv.value, &registry.encryption));
    Ok(lease.map(|lease| {
        lease.json()["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned()
    }))
}

/// Bisects for the last revision before `leader` acquired the Kubernetes lease. `None` if that
/// revision has been compacted or has no readable lease. Revisions are compared instead of the
/// lease's times, because the clocks of the hosts may differ.
async fn revision_before_leader(registry: &Registry, leader: &str) -> Result<Option<i64>> {
    let (mut before, mut during, mut is_readable) = (0, registry.live.revision, false);
    while before + 1 < during {
        let middle = before + (during - before) / 2;
        match leader_at(registry, middle).await {
            Ok(found) if found.as_deref() == Some(leader) => during = middle,
            // A deleted lease proves nothing, because the same process can create it again.
            Ok(found) => (before, is_readable) = (middle, found.is_some()),
            Err(Error::Compacted(_)) => (before, is_readable) = (middle, false),
            Err(error) => return Err(error),
        }
    }
    Ok(is_readable.then_some(before))
}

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

use super::leader::demand_restart;
use super::owners::{LiveOwners, OwnerState};
use super::registry::Owner;
use super::{Item, Registry};
use crate::Result;
use crate::restore::review::{Finding, Review, name_keys};

/// The maximum length of an owner chain. A limit is needed because owner references can form a cycle.
const OWNER_DEPTH_MAX: usize = 8;

/// A controller cannot regenerate these from their owner, because they hold data.
const KINDS_WITH_DATA: [&str; 2] = ["Secret", "PersistentVolumeClaim"];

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
        // A volume whose claim is missing is released, which can delete its data.
        _ if registry.is_in(item, "persistentvolumes/") => 2 + OWNER_DEPTH_MAX,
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

/// The steps that would create generated objects for an owner that has been recreated, for example by a GitOps tool.
pub async fn obsolete_steps(registry: &Registry) -> Result<HashSet<usize>> {
    let written = registry.items.iter().map(|item| (&*item.uid, item)).collect();
    let mut live_owners = LiveOwners::default();
    // Each owned object, with the UIDs of its owners, except for a controller that has been replaced.
    let mut generated = Vec::new();
    for item in &registry.items {
        if !item.is_created || item.owners.is_empty() || KINDS_WITH_DATA.contains(&&*item.kind) {
            continue;
        }
        let mut other_owners = Vec::new();
        for owner in &item.owners {
            let state = live_owners.state(registry, &written, item, owner).await?;
            if !(owner.is_controller && matches!(state, OwnerState::Replaced)) {
                other_owners.push(&*owner.uid);
            }
        }
        generated.push((item, other_owners));
    }
    // By UID. Each pass finds one more level, such as the Pods of an obsolete ReplicaSet.
    let mut obsolete: HashMap<&str, usize> = HashMap::new();
    for _ in 0..OWNER_DEPTH_MAX {
        for (item, owners) in &generated {
            if owners.iter().all(|uid| obsolete.contains_key(uid)) {
                obsolete.insert(&item.uid, item.step);
            }
        }
    }
    Ok(obsolete.into_values().collect())
}

/// Reports objects whose owners are all gone. Requires a restart of the controller manager if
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
        if !states.is_empty() && states.iter().all(OwnerState::is_gone) {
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
        let finding = Finding::new(
            format!("Kubernetes deletes objects whose owner is gone: {}", name_keys(&orphans)),
            "Restore the owner with them, or use `export --namespace`, which removes owner references.",
        );
        let is_root =
            |item: &&Item| !item.owners.iter().any(|owner| written.contains_key(&*owner.uid));
        // A whole cluster's state can include a few objects that were about to be collected.
        if registry.items.iter().filter(is_root).count() > orphans.len() {
            review.warnings.push(finding);
        } else {
            review.blockers.push(finding);
        }
    }
    if !at_risk.is_empty() && !is_restarted {
        demand_restart(registry, at_risk, review).await?;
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

//! Finds out what has become of the owners of restored objects in the target cluster.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;

use super::registry::Owner;
use super::{Item, Registry};
use crate::{Progress, Result, Selection};

/// What the garbage collector finds for an owner reference after the restore.
pub enum OwnerState {
    /// This restore or an earlier one brings the owner back at this key, so the collector may remember it as deleted.
    Recreated(Bytes),
    /// Another object has the owner's kind and name.
    Replaced,
    Missing,
    IntactOrUnknown,
}

impl OwnerState {
    pub fn is_gone(&self) -> bool {
        matches!(self, Self::Replaced | Self::Missing)
    }
}

/// Looks up owners in the target cluster, and reads each directory once.
#[derive(Default)]
pub struct LiveOwners {
    /// For each directory, whether all its objects could be decoded.
    is_readable: HashMap<String, bool>,
    /// The key of each object, and the revision that created it.
    by_uid: HashMap<String, (Bytes, i64)>,
    /// The kind, namespace and name of each object.
    names: HashSet<[String; 3]>,
    /// The cached results of `is_recreated`, by the owner's step index.
    recreated: HashMap<usize, bool>,
}

impl LiveOwners {
    /// Classifies one owner of `item`. `written` holds the restored objects by UID.
    pub async fn state(
        &mut self,
        registry: &Registry,
        written: &HashMap<&str, &Item>,
        item: &Item,
        owner: &Owner,
    ) -> Result<OwnerState> {
        if let Some(restored) = written.get(&*owner.uid) {
            if self.is_recreated(registry, restored).await? {
                return Ok(OwnerState::Recreated(restored.key.clone()));
            }
            return Ok(OwnerState::IntactOrUnknown);
        }
        self.find(registry, item, owner).await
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

    /// Classifies an owner that the restore does not write.
    async fn find(
        &mut self,
        registry: &Registry,
        item: &Item,
        owner: &Owner,
    ) -> Result<OwnerState> {
        let namespace = registry.namespace_of(item).unwrap_or_default();
        let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
        let directory = match (group, &*owner.kind) {
            ("", "Node") => format!("minions/{}", owner.name),
            ("", "Service") => format!("services/specs/{namespace}/"),
            ("apps" | "batch", kind) | ("", kind @ ("Pod" | "ConfigMap" | "Secret")) => {
                format!("{}s/{namespace}/", kind.to_lowercase())
            }
            _ if group.contains('.') && !group.ends_with(".k8s.io") => format!("{group}/"),
            _ => return Ok(OwnerState::IntactOrUnknown),
        };
        if !self.is_readable.contains_key(&directory) {
            let is_opaque = |item: &Item| item.is_opaque() && registry.is_in(item, &directory);
            let mut is_readable = !registry.items.iter().any(is_opaque);
            let selection = Selection::Prefix(registry.key(&directory));
            let progress = Progress::default();
            let scan = registry.live.scan(&selection, &progress, |kv| {
                match registry.encryption.decode(&kv.key, &kv.value) {
                    Some(object) => {
                        let created = (kv.key.to_vec().into(), kv.create_revision);
                        self.by_uid.insert(object.uid().to_owned(), created);
                        let namespace = object.json()["metadata"]["namespace"].as_str();
                        let name = [object.kind(), namespace.unwrap_or_default(), object.name()];
                        self.names.insert(name.map(str::to_owned));
                    }
                    None => is_readable = false,
                }
            });
            scan.await?;
            self.is_readable.insert(directory.clone(), is_readable);
        }
        // The owner is in the object's namespace, or in none.
        let is_replaced = [namespace, ""].into_iter().any(|namespace| {
            self.names.contains(&[&*owner.kind, namespace, &*owner.name].map(str::to_owned))
        });
        Ok(match self.by_uid.get(&owner.uid) {
            // An owner that is newer than the reference to it comes from an earlier restore.
            Some((key, at)) if item.source_revision.is_some_and(|source| *at > source) => {
                OwnerState::Recreated(key.clone())
            }
            None if is_replaced => OwnerState::Replaced,
            None if self.is_readable[&directory] => OwnerState::Missing,
            _ => OwnerState::IntactOrUnknown,
        })
    }
}

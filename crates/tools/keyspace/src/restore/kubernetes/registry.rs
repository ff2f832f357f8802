//! Finds the Kubernetes objects among the writes of a restore, and keeps what the checks need of each.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use quorate_client::EtcdError;
use quorate_kubernetes::{Encrypted, EncryptionConfig, Object, Resource};

use super::addresses::Address;
use super::volumes::Binding;
use crate::restore::{Journal, Plan};
use crate::{Error, LiveView, Namespace, Result};

/// The steps of a restore, before or after they were saved.
#[derive(Clone, Copy)]
pub enum Writes<'a> {
    Planned(&'a Plan),
    Saved(&'a Journal),
}

impl Writes<'_> {
    fn keys(self) -> Vec<Bytes> {
        match self {
            Self::Planned(plan) => plan.steps.iter().map(|step| step.key.clone()).collect(),
            Self::Saved(journal) => {
                (0..journal.len()).map(|step| journal.key(step).clone()).collect()
            }
        }
    }

    /// `None` unless the step writes a Kubernetes object.
    async fn item(
        self,
        step: usize,
        key: &Bytes,
        layout: &Namespace,
        encryption: &EncryptionConfig,
    ) -> Result<Option<Item>> {
        let (value, is_created, source_revision) = match self {
            Self::Planned(plan) => {
                let Some(wanted) = &plan.steps[step].wanted else { return Ok(None) };
                let value = plan.new_value(step).await?;
                (value, plan.steps[step].current.is_none(), Some(wanted.mod_revision))
            }
            Self::Saved(journal) => {
                let record = journal.record(step)?;
                let revision = record.after.as_ref().map(|kv| kv.mod_revision).filter(|at| *at > 0);
                (record.after.map(|kv| kv.value), record.before.is_none(), revision)
            }
        };
        let Some(value) = value else { return Ok(None) };
        let encrypted = Encrypted::of(&value);
        let item = Item {
            step,
            key: key.clone(),
            is_created,
            source_revision,
            encrypted,
            fits_config: encryption.can_read(
                Resource::stored_in(directory(layout, key)),
                key,
                &value,
            ),
            ..Item::default()
        };
        Ok(match encryption.decode(key, &value) {
            Some(object) => Some(item.with_object(&object)),
            None => item.encrypted.is_some().then_some(item),
        })
    }
}

/// An object to write. The fields from `kind` on are empty if it cannot be decrypted.
#[derive(Default)]
pub struct Item {
    /// The index of the object's write in the plan or journal.
    pub step: usize,
    pub key: Bytes,
    /// The key is absent in the target cluster, so the restore creates it.
    pub is_created: bool,
    /// When it was last changed in the source. Older undo files do not record that.
    pub source_revision: Option<i64>,
    pub encrypted: Option<Encrypted>,
    /// Whether an API server with the operator's encryption configuration can read it. `None` without that file.
    pub fits_config: Option<bool>,
    pub kind: String,
    pub uid: String,
    pub owners: Vec<Owner>,
    pub addresses: Vec<Address>,
    pub binding: Option<Binding>,
    pub is_terminating: bool,
    pub has_ttl: bool,
}

pub struct Owner {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    pub is_controller: bool,
}

impl Item {
    fn with_object(self, object: &Object) -> Self {
        let references = object.json()["metadata"]["ownerReferences"].as_array();
        let owners = references.into_iter().flatten().map(|owner| {
            let [api_version, kind, name, uid] = ["apiVersion", "kind", "name", "uid"]
                .map(|field| owner[field].as_str().unwrap_or_default().to_owned());
            Owner { api_version, kind, name, uid, is_controller: owner["controller"] == true }
        });
        Self {
            kind: object.kind().to_owned(),
            uid: object.uid().to_owned(),
            owners: owners.collect(),
            addresses: Address::all_of(object),
            binding: Binding::of(object),
            is_terminating: object.deletion_time().is_some(),
            has_ttl: object.json()["spec"]["ttlSecondsAfterFinished"].is_number(),
            ..self
        }
    }

    /// Whether the object is encrypted, and could not be decrypted and decoded.
    pub fn is_opaque(&self) -> bool {
        self.kind.is_empty()
    }
}

/// The directory of the key's resource, without the prefix. Empty if the key has none.
fn directory<'a>(layout: &Namespace, key: &'a [u8]) -> &'a str {
    let relative = layout.directory(key).map(|directory| &directory[layout.root().len()..]);
    relative.and_then(|directory| std::str::from_utf8(directory).ok()).unwrap_or_default()
}

/// The part of a restore that is under one API server's `--etcd-prefix`.
pub struct Registry {
    /// Used only for its prefix and for splitting keys. Its namespace name is empty.
    layout: Namespace,
    /// Whether an API server has used this prefix in the target cluster.
    pub has_control_plane: bool,
    pub items: Vec<Item>,
    /// All keys that the restore writes or deletes.
    pub keys: HashSet<Bytes>,
    pub live: LiveView,
    pub encryption: EncryptionConfig,
}

impl Registry {
    pub async fn find(
        writes: Writes<'_>,
        live: &LiveView,
        encryption: &EncryptionConfig,
    ) -> Result<Vec<Self>> {
        let keys = writes.keys();
        let mut found = Vec::new();
        for (root, has_control_plane) in roots(writes, &keys, live, encryption).await? {
            let layout = Namespace::new(&root, "");
            let mut items = Vec::new();
            let mut inside = HashSet::new();
            for (step, key) in keys.iter().enumerate() {
                if key.starts_with(root.as_bytes()) {
                    inside.insert(key.clone());
                    items.extend(writes.item(step, key, &layout, encryption).await?);
                }
            }
            let live = live.urgent();
            let encryption = encryption.clone();
            found.push(Self { layout, has_control_plane, items, keys: inside, live, encryption });
        }
        Ok(found)
    }

    pub fn key(&self, path: &str) -> Bytes {
        [&self.layout.root()[..], path.as_bytes()].concat().into()
    }

    /// The directory of the item's resource, such as `secrets/`.
    pub fn directory_of<'a>(&self, item: &'a Item) -> &'a str {
        directory(&self.layout, &item.key)
    }

    pub fn is_in(&self, item: &Item, directory: &str) -> bool {
        item.key[self.layout.root().len()..].starts_with(directory.as_bytes())
    }

    pub fn namespace_of<'a>(&self, item: &'a Item) -> Option<&'a str> {
        let rest = &item.key[self.layout.directory(&item.key)?.len()..];
        Some(std::str::from_utf8(rest).ok()?.split_once('/')?.0)
    }

    /// The object in the target cluster, if it exists and can be decoded.
    pub async fn object(&self, key: &Bytes) -> Result<Option<Object>> {
        Ok(self.live.get(key).await?.and_then(|kv| self.encryption.decode(key, &kv.value)))
    }
}

/// The roots (`--etcd-prefix` values) among `keys`, and whether each is in use. Only three values of each top-level directory
/// are sampled, so that a restore of other data does not read every value twice.
async fn roots(
    writes: Writes<'_>,
    keys: &[Bytes],
    live: &LiveView,
    encryption: &EncryptionConfig,
) -> Result<BTreeMap<String, bool>> {
    let mut directories: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (step, key) in keys.iter().enumerate() {
        let path = std::str::from_utf8(key).ok().and_then(|key| key.strip_prefix('/'));
        if let Some((directory, _)) = path.and_then(|path| path.split_once('/')) {
            directories.entry(directory).or_default().push(step);
        }
    }
    let mut roots = BTreeMap::new();
    for (directory, steps) in directories {
        let is_default = directory == &Namespace::DEFAULT_PREFIX[1..];
        let layout = Namespace::new(directory, "");
        for step in [steps[0], steps[steps.len() / 2], steps[steps.len() - 1]] {
            if !is_default && writes.item(step, &keys[step], &layout, encryption).await?.is_none() {
                continue;
            }
            match root_in_use(&String::from_utf8_lossy(&keys[step]), live).await? {
                Some(root) => roots.insert(root, true),
                None => roots.insert(format!("/{directory}/"), false),
            };
        }
    }
    Ok(roots)
}

/// The prefix of `key` under which an API server stores its objects. It is recognised by the
/// namespace `kube-system`, which every API server creates.
pub async fn root_in_use(key: &str, live: &LiveView) -> Result<Option<String>> {
    for (end, _) in key.match_indices('/') {
        let root = &key[..=end];
        match live.get(&format!("{root}namespaces/kube-system").into()).await {
            Ok(Some(_)) => return Ok(Some(root.to_owned())),
            Ok(None) => {}
            Err(Error::Cluster(error)) if error.etcd() == Some(EtcdError::PermissionDenied) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

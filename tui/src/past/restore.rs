//! What the operator asks to restore, and what doing so would write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use quorate_cluster::plan::REGISTRY;
use quorate_keyspace::Selection;
use quorate_keyspace::restore::{Action, LeasePolicy, Options, Review, SkipReason};
use quorate_observe::ClusterId;

use super::{KeyTransfer, PastState};
use crate::style::{count, printable, several};

/// Starts the result of a restore that has left the cluster as it was, so that there is nothing to undo.
pub const NOTHING_WRITTEN: &str = "nothing was written";

/// How many keys of one kind a plan or a result names.
const SAMPLE_MAX: usize = 20;

#[derive(Debug, Clone, PartialEq)]
pub enum Restore {
    Keys(Box<KeyRestore>),
    Transfer(Box<KeyTransfer>),
    /// Reverts the restore that saved this undo file.
    Undo(PathBuf),
    /// Finishes the restore that saved this undo file.
    Resume(PathBuf),
}

/// The options are those of the agent's `restore-keys`.
#[derive(Debug, Clone, PartialEq)]
pub struct KeyRestore {
    pub from: PastState,
    /// The state's own revision, or an earlier one from its history.
    pub revision: i64,
    pub selection: KeySelection,
    pub overwrite: bool,
    pub delete_extra: bool,
    pub leases: LeasePolicy,
    pub allow_other_cluster: bool,
}

impl KeyRestore {
    pub fn options(&self) -> Options {
        let Self { overwrite, delete_extra, leases, .. } = *self;
        let source_cluster = self.from.cluster().map(|id| id.0);
        Options { overwrite, delete_extra, leases, source_cluster }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySelection {
    pub prefixes: BTreeSet<Vec<u8>>,
    pub keys: BTreeSet<Vec<u8>>,
}

impl KeySelection {
    pub fn prefix(prefix: Vec<u8>) -> Self {
        Self { prefixes: [prefix].into(), ..Self::default() }
    }

    pub fn key(key: Vec<u8>) -> Self {
        Self { keys: [key].into(), ..Self::default() }
    }

    /// The prefix or key, if there is exactly one.
    pub fn only(&self) -> Option<&[u8]> {
        let mut all = self.prefixes.iter().chain(&self.keys);
        all.next().filter(|_| all.next().is_none()).map(Vec::as_slice)
    }

    /// Whether it can include Kubernetes objects.
    pub fn reaches_kubernetes(&self) -> bool {
        self.prefixes.iter().any(|prefix| REGISTRY.starts_with(prefix))
            || self.prefixes.iter().chain(&self.keys).any(|key| key.starts_with(REGISTRY))
    }

    /// For example `/app/*` or `2 prefixes and 1 key`.
    pub fn describe(&self) -> String {
        let keys = several(self.keys.len() as u64, "key");
        let prefixes = match self.prefixes.len() {
            1 => "1 prefix".to_owned(),
            number => format!("{} prefixes", count(number as u64)),
        };
        match (self.only(), self.prefixes.is_empty(), self.keys.is_empty()) {
            (Some(b""), ..) => "all keys".to_owned(),
            (Some(key), true, _) => printable(key),
            (Some(prefix), false, _) => printable(prefix) + "*",
            (None, true, _) => keys,
            (None, _, true) => prefixes,
            (None, ..) => format!("{prefixes} and {keys}"),
        }
    }

    /// Each prefix and key, with the number of `sorted` keys that it selects.
    pub fn count_parts(&self, sorted: &[&[u8]]) -> Vec<(Self, u64)> {
        let prefixes = self.prefixes.iter().map(|prefix| {
            let rest = &sorted[sorted.partition_point(|key| *key < &prefix[..])..];
            let n_keys = rest.partition_point(|key| key.starts_with(prefix));
            (Self::prefix(prefix.clone()), n_keys as u64)
        });
        let exists = |key: &[u8]| u64::from(sorted.binary_search(&key).is_ok());
        prefixes.chain(self.keys.iter().map(|key| (Self::key(key.clone()), exists(key)))).collect()
    }

    pub fn to_selection(&self) -> Selection {
        let keys = Selection::Keys(self.keys.iter().cloned().map(Into::into).collect());
        let prefixes = self.prefixes.iter().map(|prefix| Selection::Prefix(prefix.clone().into()));
        Selection::Union(prefixes.chain([keys]).collect())
    }
}

impl FromIterator<KeySelection> for KeySelection {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        parts.into_iter().fold(Self::default(), |mut all, part| {
            all.prefixes.extend(part.prefixes);
            all.keys.extend(part.keys);
            all
        })
    }
}

/// A summary of a planned restore.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Impact {
    /// The live cluster that the plan was made for. A resumed restore checks the cluster ID when it starts.
    pub cluster: Option<ClusterId>,
    pub n_writes: u64,
    /// Empty for a resumed restore.
    pub writes: BTreeMap<Action, KeySample>,
    pub skipped: BTreeMap<SkipReason, KeySample>,
    /// The size of the keys and values to write.
    pub n_bytes: u64,
    pub n_unchanged: u64,
    /// For a deletion, how many keys each selected prefix and key stands for.
    pub parts: Vec<(KeySelection, u64)>,
    /// Whether it deletes a key under Kubernetes' prefix.
    pub deletes_kubernetes: bool,
    /// Whether a key to write has a lease.
    pub has_leases: bool,
    /// Whether the only selected key does not exist, but is the start of other keys.
    pub is_key_a_prefix: bool,
    /// The results of the safety checks: blockers, warnings, and keys whose history cannot be verified.
    pub review: Review,
    /// An absolute path.
    pub undo_file: PathBuf,
}

/// A number of keys, and the first few of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySample {
    pub count: u64,
    first: Vec<Vec<u8>>,
}

impl KeySample {
    /// `None` if there are no keys.
    pub fn of(keys: &[impl AsRef<[u8]>]) -> Option<Self> {
        Self::by_kind(keys.iter().map(|key| ((), key.as_ref()))).remove(&())
    }

    pub fn by_kind<'a, K: Ord>(keys: impl Iterator<Item = (K, &'a [u8])>) -> BTreeMap<K, Self> {
        let mut samples: BTreeMap<K, Self> = BTreeMap::new();
        for (kind, key) in keys {
            let sample = samples.entry(kind).or_default();
            sample.count += 1;
            if sample.first.len() < SAMPLE_MAX {
                sample.first.push(key.to_vec());
            }
        }
        samples
    }

    /// The same sample, with each key under another name.
    pub fn renamed(&self, rename: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Self {
        Self { count: self.count, first: self.first.iter().filter_map(|key| rename(key)).collect() }
    }

    /// A sentence such as `Skips 5 keys that had a lease: /a, /b and 3 more`. It names at most `limit` keys.
    pub fn describe(&self, verb: &str, detail: &str, limit: usize) -> String {
        let names: Vec<String> = self.first.iter().take(limit).map(|key| printable(key)).collect();
        let more = match self.count - names.len() as u64 {
            0 => String::new(),
            rest => format!(" and {} more", count(rest)),
        };
        let heading = format!("{verb} {} {detail}", several(self.count, "key"));
        format!("{}: {}{more}", heading.trim_end(), names.join(", "))
    }
}

//! A deletion, copy or rename of live keys. It is planned, executed and undone like a restore.

use quorate_keyspace::restore::{Action, SkipReason, Transfer};

use super::{Impact, KeySelection};
use crate::style::{count, printable, several};

/// How many of the keys that a plan creates or renames are named.
const FEW_KEYS: usize = 3;
/// How many marked rows a plan lists. It wraps its text for every frame.
const PARTS_MAX: usize = 200;

#[derive(Debug, Clone, PartialEq)]
pub struct KeyTransfer {
    pub selection: KeySelection,
    pub transfer: Transfer,
}

impl KeyTransfer {
    pub fn verb(&self) -> &'static str {
        match self.transfer {
            Transfer::Delete => "delete",
            Transfer::Copy(_) => "copy",
            Transfer::Rename(_) => "rename",
        }
    }

    pub fn past_tense(&self) -> &'static str {
        match self.transfer {
            Transfer::Delete => "deleted",
            Transfer::Copy(_) => "copied",
            Transfer::Rename(_) => "renamed",
        }
    }

    pub fn title(&self) -> String {
        let title = format!("{} {}", self.verb(), self.selection.describe());
        match &self.transfer {
            Transfer::Delete => title,
            Transfer::Copy(names) | Transfer::Rename(names) => {
                format!("{title} to {}", printable(&names.to))
            }
        }
    }

    /// Such as `rename 3 keys`. Each of those is two writes.
    pub fn step(&self, impact: &Impact) -> String {
        let n_keys = impact.writes.values().next().map_or(0, |keys| keys.count);
        format!("{} {}", self.verb(), several(n_keys, "key"))
    }

    /// Whether `y` confirms it, instead of the cluster's name.
    pub fn is_simple(&self) -> bool {
        matches!(self.transfer, Transfer::Copy(_))
            || self.selection.prefixes.is_empty() && self.selection.keys.len() == 1
    }

    /// The cause of a plan without writes.
    pub fn why_empty(&self, impact: &Impact) -> String {
        let selected = self.selection.describe();
        if let Transfer::Copy(names) | Transfer::Rename(names) = &self.transfer
            && let Some(keys) = impact.skipped.get(&SkipReason::NameTaken)
        {
            let taken = keys.renamed(|key| names.apply(key).map(|key| key.to_vec()));
            taken.describe("the new name is taken by", "", FEW_KEYS)
        } else if impact.n_unchanged > 0 {
            "the copies exist already, with the same values".into()
        } else if impact.is_key_a_prefix {
            format!("{selected} is a prefix, not a key: add --prefix")
        } else if self.selection.prefixes.is_empty() {
            format!("no such key: {selected}")
        } else {
            format!("no key matches {selected}")
        }
    }

    pub fn effects(&self, impact: &Impact) -> Vec<String> {
        let describe = |action, verb, limit| {
            impact.writes.get(&action).map(|keys| keys.describe(verb, "", limit))
        };
        let created = describe(Action::Create, "Creates", FEW_KEYS);
        let lines = match self.transfer {
            Transfer::Delete if impact.parts.len() > 1 => vec![Some(deleted_parts(impact))],
            Transfer::Delete => vec![describe(Action::Delete, "DELETES", usize::MAX)],
            Transfer::Copy(_) => {
                let lease = "A copy of a key with a lease expires with that lease.";
                vec![created, impact.has_leases.then(|| lease.into())]
            }
            Transfer::Rename(_) => vec![
                describe(Action::Delete, "Removes", FEW_KEYS),
                created,
                Some(
                    "Each key moves in one transaction, and keeps its lease. Watchers see a delete and a put."
                        .into(),
                ),
            ],
        };
        lines.into_iter().flatten().collect()
    }
}

/// Names the marked rows instead of the first keys, which may all belong to one row.
fn deleted_parts(impact: &Impact) -> String {
    let describe = |(part, n_keys): &(KeySelection, u64)| {
        format!("{} ({})", part.describe(), several(*n_keys, "key"))
    };
    let parts = Vec::from_iter(impact.parts.iter().take(PARTS_MAX).map(describe));
    let more = match impact.parts.len() - parts.len() {
        0 => String::new(),
        rest => format!(" and {} more marked rows", count(rest as u64)),
    };
    format!("DELETES {}: {}{more}", several(impact.n_writes, "key"), parts.join(", "))
}

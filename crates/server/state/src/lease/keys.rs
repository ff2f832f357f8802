//! The set of keys attached to one lease. Most leases have a single key, for which a tree would need ten times the
//! memory.

use bytes::Bytes;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) enum Keys {
    #[default]
    None,
    One(Bytes),
    /// Used once there are two keys. It stays a tree when keys are removed.
    Many(BTreeSet<Bytes>),
}

impl Keys {
    pub(super) fn insert(&mut self, key: Bytes) {
        *self = match std::mem::take(self) {
            Keys::None => Keys::One(key),
            Keys::One(first) if first == key => Keys::One(first),
            Keys::One(first) => Keys::Many([first, key].into()),
            Keys::Many(mut keys) => {
                keys.insert(key);
                Keys::Many(keys)
            }
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        match self {
            Keys::One(only) if *only == key => *self = Keys::None,
            Keys::Many(keys) => {
                keys.remove(key);
            }
            Keys::None | Keys::One(_) => {}
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Keys::None => 0,
            Keys::One(_) => 1,
            Keys::Many(keys) => keys.len(),
        }
    }

    /// The keys in ascending order.
    pub(super) fn to_vec(&self) -> Vec<Bytes> {
        match self {
            Keys::None => Vec::new(),
            Keys::One(key) => vec![key.clone()],
            Keys::Many(keys) => keys.iter().cloned().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Behaves like a `BTreeSet` under any sequence of insertions and removals.
        #[test]
        fn behaves_like_a_set(steps in prop::collection::vec((any::<bool>(), 0_u8..4), 0..60)) {
            let (mut keys, mut set) = (Keys::default(), BTreeSet::new());
            for (is_added, key) in steps {
                let key = Bytes::from(vec![key]);
                if is_added {
                    keys.insert(key.clone());
                    set.insert(key);
                } else {
                    keys.remove(&key);
                    set.remove(&key);
                }
                prop_assert_eq!(keys.to_vec(), set.iter().cloned().collect::<Vec<_>>());
            }
        }
    }
}

//! The way back from a put or a deletion of one key: what it replaced is kept in memory for as long as the session lasts.

use quorate_cluster::plan::{Act, Reach};

use crate::query::KeyValue;

/// What was there before a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replaced {
    /// The key.
    pub key: Vec<u8>,
    /// What it held; `None` if there was no such key.
    pub was: Option<KeyValue>,
}

/// A change that can be taken back.
#[derive(Debug, Clone)]
pub struct WayBack {
    replaced: Replaced,
    /// What was written; `None` if the key was deleted.
    written: Option<Vec<u8>>,
    /// The revision that the change has made; not known before it is done.
    pub revision: Option<i64>,
}

impl WayBack {
    /// The way back from an act, if it changes the one key that was read before.
    pub fn of(act: &Act, replaced: Option<Replaced>) -> Option<Self> {
        let (changed, written) = match act {
            Act::Put { key, value, .. } => (key, Some(value.clone())),
            Act::Delete { key, reach: Reach::One, .. } => (key, None),
            _ => return None,
        };
        let replaced = replaced.filter(|replaced| replaced.key == *changed)?;
        Some(Self { replaced, written, revision: None })
    }

    /// The act that puts the old state back, only if the key still is as we have left it.
    pub fn act(&self) -> Option<Act> {
        let (revision, key) = (self.revision?, self.replaced.key.clone());
        match (&self.replaced.was, &self.written) {
            (Some(was), written) => Some(Act::Put {
                key,
                value: was.value.clone(),
                read_at: if written.is_some() { revision } else { 0 },
                lease: was.lease,
            }),
            (None, Some(_)) => {
                Some(Act::Delete { key, reach: Reach::One, read_at: revision, n_keys: 1 })
            }
            (None, None) => None,
        }
    }

    /// The revision of what was there before; not known of what was put back itself.
    pub fn replaced_revision(&self) -> Option<i64> {
        let revision = self.replaced.was.as_ref()?.mod_revision;
        (revision > 0).then_some(revision)
    }

    /// What that act would replace in its turn.
    pub fn now(&self) -> Replaced {
        let lease = self.replaced.was.as_ref().map_or(0, |was| was.lease);
        let key = self.replaced.key.clone();
        let now = |value: &Vec<u8>| KeyValue {
            key: key.clone(),
            value: value.clone(),
            size: value.len() as u64,
            lease,
            ..KeyValue::default()
        };
        Replaced { was: self.written.as_ref().map(now), key }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replaced(was: Option<&str>) -> Option<Replaced> {
        let value = |text: &str| KeyValue { value: text.into(), lease: 7, ..KeyValue::default() };
        Some(Replaced { key: b"k".to_vec(), was: was.map(value) })
    }

    /// Each way back compares with what we have left: our revision, or no key.
    #[test]
    fn ways_back() {
        let put = |value: &str, read_at| Act::Put {
            key: b"k".to_vec(),
            value: value.into(),
            read_at,
            lease: 0,
        };
        let back = |act: &Act, was| {
            let mut way = WayBack::of(act, replaced(was)).unwrap();
            assert_eq!(way.act(), None, "it is not done yet");
            way.revision = Some(12);
            way.act().unwrap()
        };
        let written = |value: &str, read_at| Act::Put {
            key: b"k".to_vec(),
            value: value.into(),
            read_at,
            lease: 7,
        };
        let delete =
            |read_at| Act::Delete { key: b"k".to_vec(), reach: Reach::One, read_at, n_keys: 1 };
        assert_eq!(back(&put("new", 5), Some("old")), written("old", 12));
        assert_eq!(back(&put("new", 0), None), delete(12));
        assert_eq!(back(&delete(5), Some("old")), written("old", 0));
        assert!(WayBack::of(&put("new", 5), None).is_none());
        let prefix =
            Act::Delete { key: b"k".to_vec(), reach: Reach::Prefix, read_at: 5, n_keys: 2 };
        assert!(WayBack::of(&prefix, replaced(Some("old"))).is_none(), "they are in a file");
    }
}

//! Paths of keys: `/a/b`, and nothing at all for the root.

use bytes::Bytes;
use std::cmp::Ordering;

/// Below this, etcd's entries have the keys of users.
const USERS_KEYS: &[u8] = b"/1";

/// Any bytes between slashes. What is below a directory follows it at once, before its siblings, so that it is one
/// stretch of an ordered map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Path(Bytes);

impl Path {
    /// The path without doubled slashes, `.` and `..`, as etcd reads it.
    pub fn new(text: &[u8]) -> Path {
        let mut parts: Vec<&[u8]> = Vec::new();
        for part in text.split(|byte| *byte == b'/') {
            match part {
                b"" | b"." => {}
                b".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        Path(parts.iter().flat_map(|part| [b"/", *part]).flatten().copied().collect())
    }

    /// A path as an event or a row has it.
    pub(crate) fn of_row(path: &[u8]) -> Path {
        // A copy, lest a key hold on to all that came with it.
        Path(Bytes::copy_from_slice(path))
    }

    /// The key that an entry is about; `None` where it is about what etcd keeps for itself.
    pub fn of_entry(path: &[u8]) -> Option<Path> {
        let inside = path.strip_prefix(USERS_KEYS)?;
        (inside.is_empty() || inside[0] == b'/').then(|| Path::new(inside))
    }

    /// The path as entries have it.
    pub fn to_entry(&self) -> Bytes {
        [USERS_KEYS, &self.0].concat().into()
    }

    /// Its bytes.
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// True for the directory of all keys.
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Number of names in it.
    pub fn depth(&self) -> usize {
        self.0.iter().filter(|byte| **byte == b'/').count()
    }

    /// The directories that it is in, from the root on, and itself at the end.
    pub fn lineage(&self) -> impl Iterator<Item = Path> + '_ {
        let slashes = self.0.iter().enumerate().filter(|(_, byte)| **byte == b'/');
        let above = slashes.map(|(at, _)| Path(self.0.slice(..at)));
        above.chain(std::iter::once(self.clone()))
    }

    /// The directory that it is in; none for the root.
    pub fn parent(&self) -> Option<Path> {
        let slash = self.0.iter().rposition(|byte| *byte == b'/')?;
        Some(Path(self.0.slice(..slash)))
    }

    /// A name in this directory.
    pub fn child(&self, name: &[u8]) -> Path {
        Path([&self.0, &b"/"[..], name].concat().into())
    }

    /// Whether it is somewhere in `directory`.
    pub fn is_below(&self, directory: &Path) -> bool {
        self.0.strip_prefix(&directory.0[..]).is_some_and(|rest| rest.first() == Some(&b'/'))
    }

    /// Whether a name behind `directory`, which it is in, begins with an underscore: lists leave it out.
    pub fn is_hidden_in(&self, directory: &Path) -> bool {
        self.0[directory.0.len()..].windows(2).any(|pair| pair == b"/_")
    }

    /// Where an ordered map begins with what is in this directory.
    pub(crate) fn first_below(&self) -> Path {
        self.child(b"")
    }

    /// Where an ordered map goes on after what is in this directory.
    pub(crate) fn after_below(&self) -> Path {
        Path([&self.0, &b"\0"[..]].concat().into())
    }
}

impl Ord for Path {
    fn cmp(&self, other: &Path) -> Ordering {
        let rank = |byte: u8| if byte == b'/' { 0 } else { u16::from(byte) + 1 };
        let mut pairs = self.0.iter().zip(other.0.iter());
        match pairs.find(|(a, b)| a != b) {
            Some((a, b)) => rank(*a).cmp(&rank(*b)),
            None => self.0.len().cmp(&other.0.len()),
        }
    }
}

impl PartialOrd for Path {
    fn partial_cmp(&self, other: &Path) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Untidy paths become tidy ones; entries about etcd's own keys are not ours.
    #[test]
    fn paths_are_cleaned() {
        let clean = |text: &str| String::from_utf8(Path::new(text.as_bytes()).0.to_vec()).unwrap();
        for (text, path) in
            [("", ""), ("/", ""), ("a", "/a"), ("//a/./b/../c/", "/a/c"), ("../..", "")]
        {
            assert_eq!(clean(text), path, "{text}");
        }
        assert_eq!(Path::of_entry(b"/1/a"), Some(Path::new(b"a")));
        assert_eq!(Path::of_entry(b"/1"), Some(Path::default()));
        assert!(Path::of_entry(b"/0/members").is_none() && Path::of_entry(b"/12").is_none());
        assert_eq!(Path::new(b"a/b").to_entry(), "/1/a/b");
    }

    /// What is in a directory lies between it and its next sibling, whatever that is called.
    #[test]
    fn a_directory_is_one_stretch() {
        let paths = ["/a", "/a/b", "/a/b/c", "/a/\0", "/a\0", "/a!", "/a0", "/b"];
        let paths = paths.map(|path| Path::new(path.as_bytes()));
        assert!(paths[..3].is_sorted() && paths[4..].is_sorted());
        let a = &paths[0];
        for path in &paths {
            let is_inside = *path >= a.first_below() && *path < a.after_below();
            assert_eq!(path.is_below(a), is_inside, "{path:?}");
        }
    }

    /// Above a key are the root and its directories; what begins with an underscore behind one of them is hidden there.
    #[test]
    fn lineage_and_hidden_names() {
        let path = Path::new(b"/a/_b/c");
        let lineage: Vec<Path> = path.lineage().collect();
        assert_eq!(lineage, ["", "a", "a/_b", "a/_b/c"].map(|path| Path::new(path.as_bytes())));
        assert_eq!(path.parent().as_ref(), Some(&lineage[2]));
        let hidden: Vec<bool> = lineage.iter().map(|above| path.is_hidden_in(above)).collect();
        assert_eq!(hidden, [true, true, false, false]);
        assert_eq!(Path::default().lineage().count(), 1);
        assert_eq!(Path::default().parent(), None);
    }
}

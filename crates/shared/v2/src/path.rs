//! Key paths, such as `/a/b`. The root is the empty path.

use bytes::Bytes;
use std::cmp::Ordering;

/// The prefix of user keys in etcd's log entries.
const USER_KEY_PREFIX: &[u8] = b"/1";

/// A path of arbitrary bytes separated by slashes. A directory's descendants sort directly after it and before its
/// siblings, so they form one range of an ordered map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Path(Bytes);

impl Path {
    /// Normalizes repeated slashes, `.` and `..`, as etcd does.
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

    /// A path from an event or a row, which is already normalized.
    pub(crate) fn of_row(path: &[u8]) -> Path {
        // Copy, so that the key does not retain the source buffer.
        Path(Bytes::copy_from_slice(path))
    }

    /// The key that a log entry refers to; `None` for etcd's internal keys.
    pub fn of_entry(path: &[u8]) -> Option<Path> {
        let inside = path.strip_prefix(USER_KEY_PREFIX)?;
        (inside.is_empty() || inside[0] == b'/').then(|| Path::new(inside))
    }

    /// The path in the form that log entries use.
    pub fn to_entry(&self) -> Bytes {
        [USER_KEY_PREFIX, &self.0].concat().into()
    }

    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Number of components.
    pub fn depth(&self) -> usize {
        self.0.iter().filter(|byte| **byte == b'/').count()
    }

    /// All ancestors, starting at the root, followed by the path itself.
    pub fn lineage(&self) -> impl Iterator<Item = Path> + '_ {
        let slashes = self.0.iter().enumerate().filter(|(_, byte)| **byte == b'/');
        let above = slashes.map(|(at, _)| Path(self.0.slice(..at)));
        above.chain(std::iter::once(self.clone()))
    }

    /// The parent directory; `None` for the root.
    pub fn parent(&self) -> Option<Path> {
        let slash = self.0.iter().rposition(|byte| *byte == b'/')?;
        Some(Path(self.0.slice(..slash)))
    }

    /// The path of `name` inside this directory.
    pub fn child(&self, name: &[u8]) -> Path {
        Path([&self.0, &b"/"[..], name].concat().into())
    }

    /// Whether this is a descendant of `directory`.
    pub fn is_below(&self, directory: &Path) -> bool {
        self.0.strip_prefix(&directory.0[..]).is_some_and(|rest| rest.first() == Some(&b'/'))
    }

    /// Whether any component below the ancestor `directory` starts with an underscore. Listings omit such keys.
    pub fn is_hidden_in(&self, directory: &Path) -> bool {
        self.0[directory.0.len()..].windows(2).any(|pair| pair == b"/_")
    }

    /// The inclusive lower bound of this directory's descendants.
    pub(crate) fn first_below(&self) -> Path {
        self.child(b"")
    }

    /// The exclusive upper bound of this directory's descendants.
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

    /// Paths are normalized, and entries for etcd's internal keys are ignored.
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

    /// A directory's descendants sort between it and its next sibling, whatever that sibling's name.
    #[test]
    fn directory_is_one_contiguous_range() {
        let paths = ["/a", "/a/b", "/a/b/c", "/a/\0", "/a\0", "/a!", "/a0", "/b"];
        let paths = paths.map(|path| Path::new(path.as_bytes()));
        assert!(paths[..3].is_sorted() && paths[4..].is_sorted());
        let a = &paths[0];
        for path in &paths {
            let is_inside = *path >= a.first_below() && *path < a.after_below();
            assert_eq!(path.is_below(a), is_inside, "{path:?}");
        }
    }

    /// A key's lineage is the root and its directories. The key is hidden in each ancestor above a component that
    /// starts with an underscore.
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

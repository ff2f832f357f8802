//! Where a Kubernetes API server stores the objects of a namespace.
//!
//! Below the API server's prefix, each resource has a directory. The directory holds
//! `NAMESPACE/NAME` for a namespaced resource, and `NAME` for any other.

use bytes::Bytes;

/// The directory of the Namespace objects.
const NAMESPACES: &[u8] = b"namespaces/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namespace {
    /// Ends with a slash.
    root: Bytes,
    name: String,
}

impl Namespace {
    /// The default of kube-apiserver's `--etcd-prefix`.
    pub const DEFAULT_PREFIX: &str = "/registry";

    /// Slashes around `etcd_prefix` are optional, as they are for kube-apiserver.
    pub fn new(etcd_prefix: &str, name: &str) -> Self {
        let segments = etcd_prefix.split('/').filter(|segment| !segment.is_empty());
        let root = segments.fold("/".to_owned(), |root, segment| root + segment + "/");
        Self { root: root.into(), name: name.to_owned() }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The prefix of all keys of the API server.
    pub fn root(&self) -> &Bytes {
        &self.root
    }

    /// The key of the Namespace object itself.
    pub fn key(&self) -> Bytes {
        [&self.root, NAMESPACES, self.name.as_bytes()].concat().into()
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.split(key).is_some()
    }

    /// For a key of this namespace, the resource's directory without the prefix, and the object's name.
    pub fn split<'a>(&self, key: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let (directory, rest) = key.split_at(self.directory(key)?.len());
        let directory = &directory[self.root.len()..];
        let name = match directory {
            NAMESPACES => Some(rest).filter(|name| *name == self.name.as_bytes()),
            _ => rest.strip_prefix(self.name.as_bytes())?.strip_prefix(b"/"),
        };
        Some((directory, name?))
    }

    /// The start of `key` that names its resource, with the prefix and the final slash.
    pub(crate) fn directory<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        let mut segments = key.strip_prefix(&self.root[..])?.split_inclusive(|byte| *byte == b'/');
        let first = segments.next()?;
        // A custom resource is under its API group, which always has a dot. Services and Endpoints share `services`.
        let has_two = first.contains(&b'.') || first == b"services/";
        let length = first.len() + if has_two { segments.next()?.len() } else { 0 };
        Some(&key[..self.root.len() + length]).filter(|directory| directory.ends_with(b"/"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_namespace_segment_counts() {
        let contains =
            |name: &str, key: &str| Namespace::new("registry/", name).contains(key.as_bytes());
        for key in ["namespaces/a", "pods/a/x", "services/specs/a/x", "example.com/widgets/a/x"] {
            assert!(contains("a", &format!("/registry/{key}")), "{key}");
            assert!(!contains("a", &format!("/registry2/{key}")), "{key}");
        }
        for key in
            ["namespaces/ab", "pods/ab/x", "pods/b/a", "minions/a", "example.com/gadgets/a", "a/x"]
        {
            assert!(!contains("a", &format!("/registry/{key}")), "{key}");
        }
        assert!(!contains("specs", "/registry/services/specs/a/x"));
        assert!(!contains("gadgets", "/registry/example.com/gadgets/x"));
    }
}

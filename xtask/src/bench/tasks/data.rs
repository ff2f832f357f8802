//! Seeded keys and values. Each pair is a function of its number, so a check can compute it again.

use xtask_support::random::{Random, scattered};

const TEXT_BYTES: usize = 64 << 20;
const SMALL_VALUE_BYTES: usize = 100;
/// The mean size of an object's `spec`.
const SPEC_BYTES: u64 = 3_200;

pub type Pair = (String, String);

pub struct Data {
    seed: u64,
    /// Resembles Kubernetes objects: repeated fields with varying names and hashes. Each value is a slice of it. It is larger
    /// than a compressor's window, so that overlapping slices do not inflate the compression ratio.
    pub text: String,
}

/// A kind of keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// Values of 100 bytes, in 100 folders.
    Small,
    /// The same under another prefix, for a small deletion.
    Users,
    /// Custom resources of 2 to 5 kB, in 200 namespaces.
    Objects,
}

impl Keys {
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Small => "/app/",
            Self::Users => "/users/",
            Self::Objects => "/registry/example.com/widgets/",
        }
    }
}

impl Data {
    pub fn new(seed: u64) -> Self {
        let mut random = Random(scattered(seed));
        let mut text = String::with_capacity(TEXT_BYTES + 100);
        while text.len() < TEXT_BYTES {
            let name = random.below(1000);
            let port = 1024 + random.below(64_512);
            let hash = random.below(u64::MAX);
            text += &format!(
                r#"{{"name":"service-{name}","protocol":"TCP","containerPort":{port},"imageID":"sha256:{hash:016x}"}},"#
            );
        }
        Self { seed, text }
    }

    pub fn pairs(&self, keys: Keys, count: u64) -> impl Iterator<Item = Pair> {
        (0..count).map(move |n| self.pair(keys, n))
    }

    pub fn pair(&self, keys: Keys, n: u64) -> Pair {
        let prefix = keys.prefix();
        let hash = self.hash(n);
        if keys != Keys::Objects {
            let key = format!("{prefix}tenant-{:02}/item-{hash:016x}", n % 100);
            return (key, self.slice(n, SMALL_VALUE_BYTES).to_owned());
        }
        let namespace = format!("ns-{:03}", n % 200);
        let slice = self.slice(n, (SPEC_BYTES / 2 + hash % SPEC_BYTES) as usize);
        let ports = &slice[slice.find('{').unwrap_or(0)..=slice.rfind('}').unwrap_or(0)];
        let value = format!(
            r#"{{"apiVersion":"example.com/v1","kind":"Widget","metadata":{{"name":"web-{hash:016x}","namespace":"{namespace}","uid":"{hash:032x}"}},"spec":{{"ports":[{ports}]}}}}"#
        );
        (format!("{prefix}{namespace}/web-{hash:016x}"), value)
    }

    pub fn slice(&self, n: u64, length: usize) -> &str {
        &self.text[self.hash(n) as usize % (TEXT_BYTES - length)..][..length]
    }

    /// Differs for every `n`.
    fn hash(&self, n: u64) -> u64 {
        scattered(scattered(self.seed).wrapping_add(n))
    }
}

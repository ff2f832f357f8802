//! etcd minor releases, and how to adapt a database so that each one can start on it.

use std::fmt;
use std::str::FromStr;

use crate::bbolt::{Database, RewritePlan};
use crate::error::{Error, Result};
use crate::rows::{bucket, meta};

/// An etcd minor release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    /// 3.4: no term and no configuration state in the database.
    V3_4,
    /// 3.5: no storage version.
    V3_5,
    /// 3.6.
    V3_6,
    /// 3.7, which Quorate is compatible with.
    V3_7,
}

impl Release {
    const ALL: [Release; 4] = [Release::V3_4, Release::V3_5, Release::V3_6, Release::V3_7];

    /// This release's cluster version, `X.Y.0`.
    pub fn cluster_version(self) -> String {
        format!("{self}.0")
    }

    /// The newest release at or below a version such as `3.6.0`, or `None` if it is older than 3.4.
    fn of(version: &str) -> Option<Release> {
        let mut parts = version.split('.').map(|part| part.parse::<u32>().ok());
        let version = (parts.next()??, parts.next()??);
        Release::ALL.into_iter().rev().find(|release| release.major_minor() <= version)
    }

    fn major_minor(self) -> (u32, u32) {
        match self {
            Release::V3_4 => (3, 4),
            Release::V3_5 => (3, 5),
            Release::V3_6 => (3, 6),
            Release::V3_7 => (3, 7),
        }
    }

    /// Adds the changes to `plan` that this release needs to start on the result.
    pub(super) fn adapt_plan(self, plan: &mut RewritePlan, source: &Database) -> Result<()> {
        let mut change = |name: &str, key: &[u8], value: Option<Vec<u8>>| {
            plan.entry(name.to_owned()).or_default().changes.insert(key.to_vec(), value);
        };
        let version = match source.bucket(bucket::CLUSTER)? {
            Some(rows) => rows.get(meta::CLUSTER_VERSION)?,
            None => None,
        };
        let version = version.map(|text| String::from_utf8_lossy(&text).into_owned());
        if version.is_some_and(|version| Release::of(&version).is_none_or(|old| old > self)) {
            let lowered = self.cluster_version().into_bytes();
            change(bucket::CLUSTER, meta::CLUSTER_VERSION, Some(lowered));
        }
        let schema = (self >= Release::V3_6).then(|| self.cluster_version().into_bytes());
        change(bucket::META, meta::STORAGE_VERSION, schema);
        if self < Release::V3_5 {
            change(bucket::META, meta::TERM, None);
            change(bucket::META, meta::CONF_STATE, None);
        }
        Ok(())
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (major, minor) = self.major_minor();
        write!(formatter, "{major}.{minor}")
    }
}

impl FromStr for Release {
    type Err = Error;

    fn from_str(text: &str) -> Result<Release> {
        let found = Release::ALL.into_iter().find(|release| release.to_string() == text);
        found.ok_or_else(|| {
            Error::Refused(format!("unknown etcd release {text:?}: expected 3.4, 3.5, 3.6 or 3.7"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Releases round-trip as text, and a version maps to the newest release at or below it.
    #[test]
    fn releases_and_versions() {
        for release in Release::ALL {
            assert_eq!(release.to_string().parse::<Release>().unwrap(), release);
            assert_eq!(Release::of(&release.cluster_version()), Some(release));
        }
        assert_eq!(Release::of("3.8.0"), Some(Release::V3_7));
        assert_eq!(Release::of("3.0.0"), None);
        assert!("3.3".parse::<Release>().is_err());
    }
}

//! Where the store is: `file:///path` or `s3://bucket/prefix`.

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use super::directory::DirectoryStore;
use super::generations::GenerationalStore;
use super::options::S3Options;
use super::s3::S3Store;
use super::snapshot_store::SnapshotStore;
use crate::error::{BackupError, Result};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// `/path` or `file:///path`: a directory.
    Directory(PathBuf),
    /// `s3://bucket/prefix`: a bucket and the prefix of all names in it (without slashes at its ends, may be empty).
    S3 { bucket: String, prefix: String },
}

impl FromStr for StoreLocation {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self> {
        let hint = "Use --store /absolute/path or --store s3://bucket/prefix.";
        let wrong =
            |problem| Err(BackupError::configuration(format!("store \"{text}\" {problem}"), hint));
        if let Some(path) = text.strip_prefix("file://").or(text.starts_with('/').then_some(text)) {
            let path = PathBuf::from(path);
            if !path.is_absolute() {
                return wrong("is not an absolute path: write file:///path, with three slashes");
            }
            return Ok(Self::Directory(path));
        }
        if let Some(rest) = text.strip_prefix("s3://") {
            let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            if bucket.is_empty() {
                return wrong("has no bucket name");
            }
            let prefix = prefix.trim_matches('/').to_owned();
            return Ok(Self::S3 { bucket: bucket.to_owned(), prefix });
        }
        wrong("is neither an absolute path nor a file:// or s3:// URL")
    }
}

impl std::fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "file://{}", path.display()),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

/// Opens the store, even if it is down.
pub async fn open_store(
    location: &StoreLocation,
    options: &S3Options,
) -> Result<Arc<dyn SnapshotStore>> {
    Ok(match location {
        StoreLocation::Directory(path) => {
            let directory = DirectoryStore::new(path).with_timeout(options.timeout);
            // A directory keeps no versions, but may be the copy of a bucket that does.
            Arc::new(GenerationalStore::new(directory))
        }
        StoreLocation::S3 { bucket, prefix } => {
            Arc::new(GenerationalStore::new(S3Store::open(bucket, prefix, options).await?))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_store_urls() {
        let parse = |text: &str| text.parse::<StoreLocation>();
        let s3 =
            |prefix: &str| StoreLocation::S3 { bucket: "backups".into(), prefix: prefix.into() };
        assert_eq!(parse("file:///a/b").expect("a path"), StoreLocation::Directory("/a/b".into()));
        assert_eq!(parse("s3://backups").expect("a bucket"), s3(""));
        assert_eq!(parse("s3://backups/etcd/prod/").expect("a prefix"), s3("etcd/prod"));
        for wrong in ["", "backups", "file://relative", "s3://", "s3:///x", "http://host/b"] {
            assert_eq!(parse(wrong).expect_err(wrong).exit_code(), 2, "{wrong}");
        }
    }
}

//! Where the store is: `file:///path` or `s3://bucket/prefix`, and the options only S3 has.

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use super::directory::DirectoryStore;
use super::s3::S3Store;
use super::s3_lock::ObjectLock;
use super::snapshot_store::SnapshotStore;
use crate::error::{AgentError, Result};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// `/path` or `file:///path`: a directory.
    Directory(PathBuf),
    /// `s3://bucket/prefix`: a bucket and the prefix of all names in it (without slashes at its ends, may be empty).
    S3 { bucket: String, prefix: String },
}

impl FromStr for StoreLocation {
    type Err = AgentError;

    fn from_str(text: &str) -> Result<Self> {
        let wrong = |what: String| {
            AgentError::configuration(
                what,
                "Use --store /absolute/path or --store s3://bucket/prefix.",
            )
        };
        if let Some(path) = text.strip_prefix("file://").or(text.starts_with('/').then_some(text)) {
            let path = PathBuf::from(path);
            if !path.is_absolute() {
                return Err(wrong(format!(
                    "store \"{text}\" is not an absolute path: write file:///path, with three slashes"
                )));
            }
            return Ok(Self::Directory(path));
        }
        if let Some(rest) = text.strip_prefix("s3://") {
            let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            if bucket.is_empty() {
                return Err(wrong(format!("store \"{text}\" has no bucket name")));
            }
            let prefix = prefix.trim_matches('/').to_owned();
            return Ok(Self::S3 { bucket: bucket.to_owned(), prefix });
        }
        Err(wrong(format!(
            "store \"{text}\" is neither an absolute path nor a file:// or s3:// URL"
        )))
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

/// Default timeout for a store that does not respond.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(60);

/// Options of an S3 store. Unset options come from the AWS environment, profile files and instance roles.
#[derive(Clone, Debug)]
pub struct S3Options {
    /// Endpoint URL of an S3-compatible store. Defaults to AWS.
    pub endpoint: Option<String>,
    /// Falls back to the environment, then to `us-east-1`.
    pub region: Option<String>,
    /// Put the bucket in the path instead of the host name. This is the default with a custom endpoint.
    pub path_style: Option<bool>,
    /// Server-side encryption: `AES256`, `aws:kms`.
    pub sse: Option<String>,
    /// KMS key, with `aws:kms`.
    pub sse_kms_key_id: Option<String>,
    /// Checksum the store verifies on upload.
    pub checksum: S3Checksum,
    /// PEM file of CAs to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// Files that hold the access key id and the secret access key, each alone on its first line.
    pub key_files: Option<(PathBuf, PathBuf)>,
    /// The Object Lock to set on every backup.
    pub lock: Option<ObjectLock>,
    /// Timeout for a store that does not respond. Uploads get extra time for their body.
    pub timeout: Duration,
}

impl Default for S3Options {
    fn default() -> Self {
        Self {
            endpoint: None,
            region: None,
            path_style: None,
            sse: None,
            sse_kms_key_id: None,
            checksum: S3Checksum::default(),
            ca_file: None,
            key_files: None,
            lock: None,
            timeout: STORE_TIMEOUT,
        }
    }
}

/// Checksum sent with uploads, for the store to verify.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum S3Checksum {
    /// CRC-32C, falling back to none if the store rejects the header
    #[default]
    Auto,
    /// CRC-32C, which nearly every store supports
    Crc32c,
    /// SHA-256
    Sha256,
    /// No checksum header. Reading the object back still verifies it
    None,
}

/// Opens the store. No request is sent yet.
pub async fn open_store(
    location: &StoreLocation,
    options: &S3Options,
) -> Result<Arc<dyn SnapshotStore>> {
    Ok(match location {
        StoreLocation::Directory(path) => {
            Arc::new(DirectoryStore::new(path).with_timeout(options.timeout))
        }
        StoreLocation::S3 { bucket, prefix } => {
            Arc::new(S3Store::open(bucket, prefix, options).await?)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_store_urls() {
        let parse = |text: &str| text.parse::<StoreLocation>();
        let s3 = |bucket: &str, prefix: &str| StoreLocation::S3 {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
        };
        assert_eq!(parse("file:///a/b").expect("a path"), StoreLocation::Directory("/a/b".into()));
        assert_eq!(parse("s3://backups").expect("a bucket"), s3("backups", ""));
        assert_eq!(parse("s3://backups/etcd/prod/").expect("a prefix"), s3("backups", "etcd/prod"));
        for wrong in ["", "backups", "file://relative", "s3://", "s3:///x", "http://host/b"] {
            assert_eq!(parse(wrong).expect_err(wrong).exit_code(), 2, "{wrong}");
        }
    }
}

//! Defines `S3Store`: a client for one bucket and prefix. It remembers which S3 features the provider rejects, and
//! which locked objects are hidden by delete markers.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use bytes::Bytes;
use jiff::{SignedDuration, Timestamp};
use tokio::sync::watch;

use super::client::{Connection, Names, connect};
use crate::error::{BackupError, Result};
use crate::store::options::{ObjectLock, S3Options};
use crate::store::snapshot_store::{RequiredSetting, StoredObject, check_name};

#[derive(Clone, Debug)]
pub struct S3Store {
    pub(super) client: Client,
    pub(super) bucket: String,
    pub(super) prefix: String,
    pub(super) options: S3Options,
    pub(super) names: Names,
    pub(super) corrections: Vec<RequiredSetting>,
    /// Set once the store has rejected the automatic checksum header.
    pub(super) rejects_checksums: Arc<AtomicBool>,
    pub(super) rejects_preconditions: Arc<AtomicBool>,
    /// That of the cluster's policy.
    pub(super) required_lock: watch::Sender<Option<ObjectLock>>,
    pub(super) hidden: Arc<HiddenVersions>,
}

/// What the last listing found under delete markers.
#[derive(Debug, Default)]
pub(super) struct HiddenVersions(Mutex<VersionCache>);

#[derive(Debug, Default)]
pub(super) struct VersionCache {
    /// Whether the bucket may have Object Lock. `None` until the first listing.
    pub(super) may_have_locks: Option<bool>,
    /// The version to read, by key.
    pub(super) versions: BTreeMap<String, String>,
    /// When each lock expires, by key and version. This cache saves one request per deleted object in later listings.
    pub(super) lock_ends: BTreeMap<(String, String), Option<Timestamp>>,
}

impl HiddenVersions {
    pub(super) fn cache(&self) -> MutexGuard<'_, VersionCache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn version_of(&self, key: &str) -> Option<String> {
        self.cache().versions.get(key).cloned()
    }

    /// `None` unless the object is hidden.
    pub(super) fn lock_end_of(&self, key: &str) -> Option<Timestamp> {
        let version = self.version_of(key)?;
        *self.cache().lock_ends.get(&(key.to_owned(), version))?
    }
}

impl S3Store {
    /// Opens the store, even if it is down.
    pub async fn open(bucket: &str, prefix: &str, options: &S3Options) -> Result<Self> {
        let Connection { client, options, names, corrections } =
            Box::pin(connect(bucket, options)).await?;
        Ok(Self {
            client,
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            options,
            names,
            corrections,
            rejects_checksums: Arc::default(),
            rejects_preconditions: Arc::default(),
            required_lock: watch::Sender::default(),
            hidden: Arc::default(),
        })
    }

    pub(super) fn url(&self) -> String {
        format!("s3://{}/{}", self.bucket, self.prefix)
    }

    /// The next chunk of a response. Fails after half of the store's timeout.
    pub(super) async fn next_chunk(
        &self,
        name: &str,
        body: &mut ByteStream,
    ) -> Result<Option<Bytes>> {
        let silence_max = self.options.timeout / 2;
        let what = match tokio::time::timeout(silence_max, body.try_next()).await {
            Ok(Ok(chunk)) => return Ok(chunk),
            Ok(Err(error)) => format!("read {name}: {error}"),
            Err(_) => format!("read {name}: the response stalled for {silence_max:?}"),
        };
        Err(BackupError::store_outage(self.url(), what))
    }

    pub(super) fn key(&self, name: &str) -> Result<String> {
        check_name(name)?;
        Ok(format!("{}{name}", self.key_prefix()))
    }

    pub(super) fn key_prefix(&self) -> String {
        if self.prefix.is_empty() { String::new() } else { format!("{}/", self.prefix) }
    }

    pub(super) async fn read_body(
        &self,
        name: &str,
        body: &mut ByteStream,
        size_max: u64,
    ) -> Result<Bytes> {
        let mut bytes = Vec::new();
        while let Some(chunk) = self.next_chunk(name, body).await? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() as u64 > size_max {
                return Err(BackupError::damaged(format!(
                    "{name} has more than the {size_max} bytes allowed"
                )));
            }
        }
        Ok(bytes.into())
    }
}

pub(super) fn stored_object(
    name: &str,
    size: Option<i64>,
    modified: Option<&DateTime>,
) -> StoredObject {
    let size = size.and_then(|size| size.try_into().ok()).unwrap_or(0);
    StoredObject {
        name: name.to_owned(),
        size,
        modified: timestamp(modified),
        sha256: None,
        archive_class: None,
    }
}

/// Defaults to now, so that cleanup never deletes an object of unknown age.
pub(super) fn timestamp(time: Option<&DateTime>) -> Timestamp {
    let parsed = time.and_then(|time| Timestamp::from_second(time.secs()).ok());
    parsed.unwrap_or_else(|| Timestamp::now() + SignedDuration::from_secs(1))
}

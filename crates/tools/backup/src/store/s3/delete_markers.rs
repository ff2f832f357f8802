//! Finds locked backups that delete markers hide. Object Lock protects an object version, but any credentials with the
//! `DeleteObject` permission can still hide that version behind a delete marker.
//!
//! `prune` never deletes a locked object. A delete marker on such an object therefore came from someone else, and is
//! ignored until the lock expires.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::operation::list_object_versions::ListObjectVersionsOutput;
use jiff::Timestamp;

use super::bucket::{S3Store, VersionCache, stored_object, timestamp};
use super::errors::{Action, is_declined};
use crate::error::Result;
use crate::format::backup_id::BackupId;
use crate::format::pin::Pin;
use crate::store::snapshot_store::StoredObject;
use crate::store::{ReadAhead, generations};

/// Where a page of a version listing starts: the key marker and the version ID marker.
type Position = (Option<String>, Option<String>);

/// The newest version of an object whose current version is a delete marker.
struct Deleted {
    key: String,
    version: String,
    object: StoredObject,
}

impl S3Store {
    /// Lists the hidden objects, and makes later reads use their versions.
    pub(super) async fn list_hidden(&self, may_have_locks: bool) -> Result<Vec<StoredObject>> {
        // Only a listing that has succeeded shows that the answer was not due to the credentials or the clock.
        self.hidden.cache().may_have_locks = Some(may_have_locks);
        if !may_have_locks {
            return Ok(Vec::new());
        }
        let Some(deleted) = self.list_deleted().await? else {
            self.hidden.cache().may_have_locks = Some(false);
            return Ok(Vec::new());
        };
        let lookups = ReadAhead::new(&deleted, |_| 0, |deleted| self.lock_end(deleted));
        let lock_ends = lookups.finish().await?;
        let (mut found, mut objects) = (VersionCache::default(), Vec::new());
        for (Deleted { key, version, object }, end) in deleted.into_iter().zip(lock_ends) {
            if end.is_some_and(|end| end > Timestamp::now()) {
                found.versions.insert(key.clone(), version.clone());
                objects.push(object);
            }
            found.lock_ends.insert((key, version), end);
        }
        let mut known = self.hidden.cache();
        if found.versions.len() > known.versions.len() {
            tracing::warn!(
                store = %self.url(),
                objects = objects.len(),
                "locked backups were deleted by someone else; they can be read until their locks end, so remove the delete markers"
            );
        }
        *known = VersionCache { may_have_locks: Some(true), ..found };
        Ok(objects)
    }

    /// Whether the bucket may have Object Lock. Without the lock flags this queries the bucket, because the operator
    /// who restores may not know that the backups were locked.
    pub(super) async fn may_have_locks(&self) -> Result<bool> {
        let known = self.hidden.cache().may_have_locks;
        if let Some(known) = known.or(self.lock().map(|_| true)) {
            return Ok(known);
        }
        let request = self.client.get_object_lock_configuration().bucket(&self.bucket);
        match request.send().await {
            Ok(answer) => Ok(answer
                .object_lock_configuration
                .is_some_and(|lock| lock.object_lock_enabled.is_some())),
            Err(error) if error.code() == Some("AccessDenied") => Ok(true),
            // A busy store may still have Object Lock, so its versions must be listed.
            Err(error) if error.as_service_error().is_some() => Ok(!is_declined(&error)),
            Err(error) => Err(self.error(Action::List, &error)),
        }
    }

    /// `None` if the store or the credentials cannot list versions at all.
    async fn list_deleted(&self) -> Result<Option<Vec<Deleted>>> {
        let prefix = self.key_prefix();
        let (mut deleted_keys, mut newest) = (BTreeSet::new(), BTreeMap::new());
        let (mut position, mut seen) = (Position::default(), BTreeSet::new());
        loop {
            let request = self.client.list_object_versions().bucket(&self.bucket).prefix(&prefix);
            let request = request.set_key_marker(position.0.clone());
            let request = request.set_version_id_marker(position.1.clone());
            let page = self
                .unless_stalled(|config| request.clone().customize().config_override(config).send())
                .await;
            let is_unavailable = seen.is_empty() && page.as_ref().is_err_and(is_declined);
            let page = page.map_err(|error| self.error(Action::ListVersions, &error));
            let page = match page {
                Err(error) if is_unavailable => {
                    if self.lock().is_some() {
                        tracing::warn!(%error, "cannot look for locked backups under delete markers; that needs s3:ListBucketVersions");
                    }
                    return Ok(None);
                }
                page => page?,
            };
            for marker in page.delete_markers() {
                if let (Some(key), Some(true)) = (marker.key(), marker.is_latest()) {
                    deleted_keys.insert(key.to_owned());
                }
            }
            // The versions of a key are listed newest first.
            for version in page.versions() {
                let (Some(key), Some(id)) = (version.key(), version.version_id()) else { continue };
                let Some(name) = key.strip_prefix(&prefix) else { continue };
                if is_part_of_backup(name) && deleted_keys.contains(key) {
                    let object = stored_object(name, version.size, version.last_modified());
                    newest.entry(key.to_owned()).or_insert((id.to_owned(), object));
                }
            }
            let next = next_positions(&page, &prefix);
            if !page.is_truncated.unwrap_or(!next.is_empty()) {
                break;
            }
            position = self.next_marker(Action::ListVersions, &mut seen, next)?;
        }
        let deleted =
            newest.into_iter().map(|(key, (version, object))| Deleted { key, version, object });
        Ok(Some(deleted.collect()))
    }

    async fn lock_end(&self, Deleted { key, version, .. }: &Deleted) -> Result<Option<Timestamp>> {
        let known = self.hidden.cache().lock_ends.get(&(key.clone(), version.clone())).copied();
        if let Some(end) = known {
            return Ok(end);
        }
        // Not HeadObject: some stores leave the lock out of its response for an old version.
        let request = self.client.get_object_retention().bucket(&self.bucket).key(key);
        match request.version_id(version).send().await {
            Ok(answer) => {
                let end = answer.retention.and_then(|retention| retention.retain_until_date);
                Ok(end.map(|end| timestamp(Some(&end))))
            }
            // versitygw gives the XML root element another name, which the SDK rejects.
            Err(error) if error.raw_response().is_some_and(|raw| raw.status().is_success()) => {
                Ok(error.raw_response().and_then(|raw| retain_until_date(raw.body().bytes()?)))
            }
            Err(error) if error.code() == Some("NoSuchObjectLockConfiguration") => Ok(None),
            Err(error) if is_declined(&error) => {
                let error = self.error(Action::ReadLock, &error);
                tracing::warn!(key, %error, "cannot tell whether a deleted object is locked; that needs s3:GetObjectRetention");
                Ok(None)
            }
            Err(error) => Err(self.error(Action::ReadLock, &error)),
        }
    }
}

fn retain_until_date(xml: &[u8]) -> Option<Timestamp> {
    let (_, rest) = std::str::from_utf8(xml).ok()?.split_once("<RetainUntilDate>")?;
    rest.split_once('<')?.0.parse().ok()
}

/// Pins are left out, because deleting one is how an operator unpins.
fn is_part_of_backup(name: &str) -> bool {
    let file = name.rsplit('/').next().unwrap_or(name);
    let id = file.split('.').next().unwrap_or(file);
    id.parse::<BackupId>().is_ok() && Pin::parse(name).is_none()
}

/// Where the next page can start, best first. The best skips deltas, leases and checkpoints, which have thousands of versions.
/// The store's own markers follow, in case skipping makes no progress.
fn next_positions(page: &ListObjectVersionsOutput, prefix: &str) -> Vec<Position> {
    let Some(key) = page.next_key_marker().filter(|key| !key.is_empty()) else { return Vec::new() };
    let name = key.strip_prefix(prefix).unwrap_or(key);
    let exact = (Some(key.to_owned()), page.next_version_id_marker.clone());
    match name.split('/').collect::<Vec<_>>()[..] {
        // `0` is the character after `/`.
        [.., "deltas" | generations::DIRECTORY, file] => {
            let directory = &key[..key.len() - file.len() - 1];
            vec![(Some(format!("{directory}0")), None), exact]
        }
        _ if is_part_of_backup(name) => vec![exact],
        _ => vec![(Some(key.to_owned()), None), exact],
    }
}

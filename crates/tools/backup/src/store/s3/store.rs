//! Implements the store interface for S3, with downloads that resume.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use aws_sdk_s3::error::ProvideErrorMetadata;
use bytes::Bytes;
use futures::FutureExt;
use jiff::Timestamp;
use quorate_advice::Flag;
use quorate_advice::progress::Progress;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::bucket::{S3Store, stored_object, timestamp};
use super::errors::{Action, bucket_in_host_name, required_setting};
use super::listing::archive_class;
use super::upload::{Precondition, Upload};
use crate::error::Result;
use crate::format::backup_id::{ObjectKind, object_kind};
use crate::store::generations::{Bucket, Detail};
use crate::store::search::find_stores;
use crate::store::snapshot_store::{
    ObjectFacts, Observed, RequiredSetting, SnapshotStore, StoredObject,
};
use crate::store::{Cache, ObjectLock};

/// Delay before resuming a broken download. It grows while no data arrives.
const RESUME_PAUSE: Duration = Duration::from_millis(500);
const RESUME_PAUSE_MAX: Duration = Duration::from_secs(5);

impl S3Store {
    /// Reads a whole object, and resumes where a connection broke.
    async fn download(&self, name: &str, output: &mpsc::Sender<Bytes>) -> Result<()> {
        let key = self.key(name)?;
        let (mut offset, mut etag, mut pause) = (0, None, RESUME_PAUSE);
        let mut last_byte_at = Instant::now();
        let progress = Progress::bytes("downloading", 0);
        loop {
            let start = offset;
            let result = self.download_from(&key, &mut offset, &mut etag, output, &progress).await;
            if offset > start {
                (last_byte_at, pause) = (Instant::now(), RESUME_PAUSE);
            }
            match result {
                Ok(()) => return Ok(()),
                Err(error)
                    if error.is_retryable()
                        && !error.is_bad_certificate()
                        && last_byte_at.elapsed() < self.options.timeout =>
                {
                    tracing::warn!(%key, offset, %error, "download interrupted, resuming");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(RESUME_PAUSE_MAX);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Appends the object's bytes from `offset` to `output`. Advances `offset`, even if the connection breaks.
    async fn download_from(
        &self,
        key: &str,
        offset: &mut u64,
        etag: &mut Option<String>,
        output: &mpsc::Sender<Bytes>,
        progress: &Progress,
    ) -> Result<()> {
        let mut request = self.client.get_object().bucket(&self.bucket).key(key);
        request = request.set_version_id(self.hidden.version_of(key));
        if *offset > 0 {
            request = request.range(format!("bytes={offset}-")).set_if_match(etag.clone());
        }
        let mut answer = request.send().await.map_err(|error| self.error(Action::Read, &error))?;
        *etag = answer.e_tag.take();
        let left = answer.content_length.and_then(|length| u64::try_from(length).ok());
        progress.set_total(*offset + left.unwrap_or_default());
        while let Some(chunk) = self.next_chunk(key, &mut answer.body).await? {
            *offset += chunk.len() as u64;
            progress.add(chunk.len() as u64);
            if output.send(chunk).await.is_err() {
                break;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl SnapshotStore for S3Store {
    fn describe(&self) -> String {
        self.url()
    }

    async fn put_file(&self, name: &str, source: &Path, facts: &ObjectFacts) -> Result<()> {
        let key = self.key(name)?;
        let upload = Upload { store: self, key: &key, facts };
        self.with_accepted_checksum(|| upload.send(source)).await?;
        self.check_lock(&key).await;
        Ok(())
    }

    async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<()> {
        let key = self.key(name)?;
        // Only manifests are locked: notes, the index and deltas are overwritten regularly.
        let should_lock = matches!(object_kind(name), ObjectKind::Manifest(_));
        let put = || self.put_object(&key, bytes.clone(), None, should_lock, Precondition::None);
        Ok(self.with_accepted_checksum(put).await?)
    }

    async fn get_bytes(&self, name: &str, size_max: u64) -> Result<Bytes> {
        let key = self.key(name)?;
        let request = self.client.get_object().bucket(&self.bucket).key(&key);
        let request = request.set_version_id(self.hidden.version_of(&key));
        let mut answer = request.send().await.map_err(|error| self.error(Action::Read, &error))?;
        self.read_body(name, &mut answer.body, size_max).await
    }

    async fn read(&self, name: &str, _: Cache, chunks: mpsc::Sender<Bytes>) -> Result<()> {
        self.download(name, &chunks).await
    }

    async fn observe(&self, name: &str) -> Result<Option<Observed>> {
        Ok(self.read_version(name, Detail::Content).await?.and_then(|version| version.content))
    }

    async fn replace(&self, name: &str, bytes: Bytes, previous: Option<&Observed>) -> Result<bool> {
        self.replace_object(name, bytes, None, previous).await
    }

    async fn stat(&self, name: &str) -> Result<Option<StoredObject>> {
        Ok(self.read_version(name, Detail::Metadata).await?.map(|version| version.object))
    }

    async fn list(&self) -> Result<Vec<StoredObject>> {
        let prefix = self.key_prefix();
        let locks = Box::pin(self.may_have_locks()).map(Ok);
        let (listed, may_have_locks) =
            tokio::try_join!(Box::pin(self.list_prefix(&prefix)), locks)?;
        let mut objects = Vec::new();
        for object in listed {
            if let Some(name) = object.key().and_then(|key| key.strip_prefix(&prefix)) {
                objects.push(StoredObject {
                    archive_class: archive_class(&object),
                    ..stored_object(name, object.size, object.last_modified())
                });
            }
        }
        objects.extend(self.list_hidden(may_have_locks?).await?);
        objects.sort_by(|a, b| a.name.cmp(&b.name));
        objects.dedup_by(|a, b| a.name == b.name);
        Ok(objects)
    }

    async fn delete(&self, name: &str) -> Result<()> {
        let key = self.key(name)?;
        // One by one: DeleteObjects needs a checksum that older stores do not accept.
        let request = self.client.delete_object().bucket(&self.bucket).key(&key);
        request.send().await.map_err(|error| self.error(Action::Delete, &error))?;
        Ok(())
    }

    fn require_lock(&self, lock: Option<ObjectLock>) {
        self.required_lock.send_replace(lock);
    }

    async fn locked_until(&self, name: &str) -> Result<Option<Timestamp>> {
        self.lock_of(&self.key(name)?).await
    }

    async fn required_settings(&self) -> Vec<RequiredSetting> {
        if !self.corrections.is_empty() {
            return self.corrections.clone();
        }
        if self.rejects_checksums.load(Ordering::Relaxed) {
            let reason = "the store rejects checksum headers";
            return vec![RequiredSetting { flag: Flag::S3Checksum, value: "none".into(), reason }];
        }
        let request = self.client.list_objects_v2().bucket(&self.bucket).prefix(self.key_prefix());
        let Err(error) = request.max_keys(1).send().await else { return Vec::new() };
        let Some(value) = self.endpoint_without_bucket(error.code()) else {
            return required_setting(&error).into_iter().collect();
        };
        // Together, they keep requests going to the host that was given.
        let reason = "the endpoint must not include the bucket";
        vec![RequiredSetting { flag: Flag::S3Endpoint, value, reason }, bucket_in_host_name()]
    }

    async fn nearby_stores(&self) -> Vec<String> {
        // A policy may allow listing only a part of the bucket, so each level is a separate start.
        let above = self.prefix.rmatch_indices('/').map(|(at, _)| &self.prefix[..at]);
        let mut starts = Vec::from_iter([&*self.prefix].into_iter().chain(above).chain([""]));
        starts.dedup();
        let starts = starts.into_iter().map(str::to_owned).collect();
        let found = find_stores(starts, |path| Box::pin(self.list_directory(path))).await;
        let url = |prefix| {
            format!("s3://{}/{prefix}", self.bucket).trim_end_matches('/').to_owned()
                + &self.options.query
        };
        found.into_iter().filter(|prefix| *prefix != self.prefix).map(url).collect()
    }

    async fn sweep_unfinished(&self, before: Timestamp) -> Result<usize> {
        let prefix = self.key_prefix();
        let action = Action::ListUploads;
        let (mut key_marker, mut seen, mut n_swept) = (None, BTreeSet::new(), 0);
        loop {
            let request = self.client.list_multipart_uploads().bucket(&self.bucket).prefix(&prefix);
            let page = request.set_key_marker(key_marker.take()).send().await;
            let page = page.map_err(|error| self.error(action, &error))?;
            for upload in page.uploads() {
                let (Some(key), Some(id)) = (upload.key(), upload.upload_id()) else { continue };
                // Other applications may upload to this bucket, even below our prefix.
                let is_ours = key
                    .strip_prefix(&prefix)
                    .is_some_and(|name| object_kind(name) != ObjectKind::Foreign);
                if !is_ours || timestamp(upload.initiated()) >= before {
                    continue;
                }
                let abort = self.client.abort_multipart_upload().bucket(&self.bucket);
                match abort.key(key).upload_id(id).send().await {
                    Ok(_) => n_swept += 1,
                    // Another agent has already aborted this upload.
                    Err(error) if error.code() == Some("NoSuchUpload") => {}
                    Err(error) => return Err(self.error(Action::AbortUpload, &error)),
                }
            }
            if page.is_truncated != Some(true) {
                return Ok(n_swept);
            }
            // Do not send an upload ID marker, because stores disagree on its meaning. The next page then starts at the
            // next key. That skips none of our uploads, because each of our keys has only one.
            key_marker = Some(self.next_marker(action, &mut seen, page.next_key_marker)?);
        }
    }
}

//! Uploading to S3: one request for a small file, parts for a large one. Every body is sent from memory, because a
//! streamed body makes the SDK use `aws-chunked`, which many compatible stores reject.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use aws_sdk_s3::config::{Builder, RequestChecksumCalculation};
use aws_sdk_s3::operation::upload_part::UploadPartOutput;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use aws_sdk_s3::types::{
    ChecksumAlgorithm, CompletedMultipartUpload, CompletedPart, ObjectLockMode,
    ServerSideEncryption,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};
use quorate_advice::progress::Progress;

use super::bucket::S3Store;
use super::errors::{Action, WriteError};
use crate::error::{BackupError, Result, StoreCause};
use crate::store::options::{ObjectLock, S3Checksum};
use crate::store::snapshot_store::ObjectFacts;

/// The user metadata key for the object's SHA-256.
pub const SHA256_METADATA: &str = "quorate-sha256";

/// Size of a part. With [`PARTS_AT_ONCE`] it bounds the memory of an upload (48 MiB).
pub const PART_SIZE: u64 = 16 << 20;
const PARTS_AT_ONCE: usize = 3;
/// S3 allows 10,000 parts; some room is left.
const PARTS_MAX: u64 = 9_500;

/// What must be true of an object for a write to replace it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Precondition<'a> {
    None,
    Absent,
    HasEtag(&'a str),
}

pub(super) struct Upload<'a> {
    pub store: &'a S3Store,
    pub key: &'a str,
    pub facts: &'a ObjectFacts,
}

impl S3Store {
    /// Stores a small object in a single request.
    pub(super) async fn put_object(
        &self,
        key: &str,
        bytes: Bytes,
        metadata: Option<(&str, &str)>,
        should_lock: bool,
        precondition: Precondition<'_>,
    ) -> Result<(), WriteError> {
        let (lock_mode, lock_until) = self.lock_headers(should_lock);
        let send = |config| {
            let mut request = self.client.put_object().bucket(&self.bucket).key(key);
            if let Some((name, value)) = metadata {
                request = request.metadata(name, value);
            }
            request = match precondition {
                Precondition::None => request,
                Precondition::Absent => request.if_none_match("*"),
                Precondition::HasEtag(etag) => request.if_match(etag),
            };
            request
                .set_checksum_algorithm(self.checksum())
                .set_content_md5(self.md5(&bytes))
                .set_server_side_encryption(self.encryption())
                .set_ssekms_key_id(self.options.sse_kms_key_id.clone())
                .set_object_lock_mode(lock_mode.clone())
                .set_object_lock_retain_until_date(lock_until)
                .body(ByteStream::from(bytes.clone()))
                .customize()
                .config_override(self.with_checksum(config))
                .send()
        };
        let sent = self.unless_stalled(send).await;
        sent.map_err(|error| self.write_error(Action::Write, &error))?;
        Ok(())
    }

    /// Sends the request. If the store rejects the automatic checksum header, retries without it and omits it from then on.
    pub(super) async fn with_accepted_checksum<F>(
        &self,
        send: impl Fn() -> F,
    ) -> Result<(), WriteError>
    where
        F: Future<Output = Result<(), WriteError>>,
    {
        let has_checksum = self.checksum().is_some();
        let mut failed = match send().await {
            Err(failed) if has_checksum => failed,
            sent => return sent,
        };
        // Some stores reject the header with the S3 error code for a wrong secret key.
        if failed.has_code("SignatureDoesNotMatch")
            && let BackupError::Store { what, cause, .. } = &mut failed.error
            && Box::pin(self.accepts_credentials()).await
        {
            let advice = "the credentials are valid, so try --s3-checksum none";
            *what = format!("write: SignatureDoesNotMatch; {advice}");
            *cause = Some(StoreCause::NoChecksums);
        }
        let is_checksum_rejected =
            matches!(failed.error, BackupError::Store { cause: Some(StoreCause::NoChecksums), .. });
        if !is_checksum_rejected || self.options.checksum != S3Checksum::Auto {
            return Err(failed);
        }
        tracing::info!(error = %failed.error, "the store rejects checksums; set --s3-checksum none to skip this attempt");
        self.rejects_checksums.store(true, Ordering::Relaxed);
        send().await
    }

    async fn accepts_credentials(&self) -> bool {
        let request = self.client.list_objects_v2().bucket(&self.bucket).prefix(self.key_prefix());
        request.max_keys(1).send().await.is_ok()
    }

    /// The checksum algorithm that the store verifies uploads with.
    fn checksum(&self) -> Option<ChecksumAlgorithm> {
        match self.options.checksum {
            S3Checksum::Auto if self.rejects_checksums.load(Ordering::Relaxed) => None,
            S3Checksum::Auto | S3Checksum::Crc32c => Some(ChecksumAlgorithm::Crc32C),
            S3Checksum::Sha256 => Some(ChecksumAlgorithm::Sha256),
            S3Checksum::None => None,
        }
    }

    fn lock_headers(&self, should_lock: bool) -> (Option<ObjectLockMode>, Option<DateTime>) {
        self.lock().filter(|_| should_lock).map(ObjectLock::header).unzip()
    }

    /// Object Lock requires a checksum, even if only the bucket's default retention asks for a lock.
    fn md5(&self, bytes: &[u8]) -> Option<String> {
        self.checksum().is_none().then(|| BASE64.encode(Md5::digest(bytes)))
    }

    fn encryption(&self) -> Option<ServerSideEncryption> {
        self.options.sse.as_deref().map(ServerSideEncryption::from)
    }

    /// Sets the checksum for a request with a body. Without `WhenSupported`, the SDK names the algorithm but sends no value,
    /// which AWS rejects.
    fn with_checksum(&self, config: Builder) -> Builder {
        let calculation = match self.checksum() {
            Some(_) => RequestChecksumCalculation::WhenSupported,
            None => RequestChecksumCalculation::WhenRequired,
        };
        config.request_checksum_calculation(calculation)
    }
}

impl Upload<'_> {
    /// Uploads `source`. A failed upload leaves no visible object.
    pub(super) async fn send(&self, source: &Path) -> Result<(), WriteError> {
        let file = File::open(source).map_err(BackupError::io("open", source))?;
        let size = file.metadata().map_err(BackupError::io("stat", source))?.len();
        if size != self.facts.size {
            let (path, verified) = (source.display(), self.facts.size);
            let what = format!("{path} has {size} bytes, but {verified} were verified");
            return Err(BackupError::damaged(what).into());
        }
        let (file, progress) = (Arc::new(file), Progress::bytes("uploading", size));
        if size <= PART_SIZE {
            let body = read_part(&file, source, 0, size).await?;
            let sha256 = Some((SHA256_METADATA, self.facts.sha256.as_str()));
            return self.store.put_object(self.key, body, sha256, true, Precondition::None).await;
        }
        let upload_id = self.begin().await?;
        let result = match self.send_parts(&upload_id, &file, source, &progress).await {
            Ok(parts) => self.complete(&upload_id, parts).await,
            Err(error) => Err(error),
        };
        if result.is_err() {
            self.abort(&upload_id).await;
        }
        result
    }

    /// Starts a multipart upload, and returns its ID.
    async fn begin(&self) -> Result<String, WriteError> {
        let store = self.store;
        let (lock_mode, lock_until) = store.lock_headers(true);
        let answer = store
            .client
            .create_multipart_upload()
            .bucket(&store.bucket)
            .key(self.key)
            .metadata(SHA256_METADATA, &self.facts.sha256)
            .set_checksum_algorithm(store.checksum())
            .set_server_side_encryption(store.encryption())
            .set_ssekms_key_id(store.options.sse_kms_key_id.clone())
            .set_object_lock_mode(lock_mode)
            .set_object_lock_retain_until_date(lock_until)
            .send()
            .await
            .map_err(|error| store.write_error(Action::BeginUpload, &error))?;
        let no_id = "begin upload: the store returned no upload ID";
        Ok(answer.upload_id.ok_or_else(|| BackupError::store_failure(store.url(), no_id))?)
    }

    async fn send_parts(
        &self,
        upload_id: &str,
        file: &Arc<File>,
        source: &Path,
        progress: &Progress,
    ) -> Result<Vec<CompletedPart>, WriteError> {
        let size = self.facts.size;
        let part_size = PART_SIZE.max(size.div_ceil(PARTS_MAX));
        let sends = stream::iter(0..size.div_ceil(part_size)).map(|index| async move {
            let offset = index * part_size;
            let length = part_size.min(size - offset);
            let body = read_part(file, source, offset, length).await?;
            let sent = self.send_part(upload_id, index, body).await;
            progress.add(length);
            sent
        });
        sends.buffered(PARTS_AT_ONCE).try_collect().await
    }

    async fn send_part(
        &self,
        upload_id: &str,
        index: u64,
        body: Bytes,
    ) -> Result<CompletedPart, WriteError> {
        let number = i32::try_from(index + 1).expect("PARTS_MAX fits");
        let (store, length) = (self.store, body.len() as u64);
        let send = |config| {
            store
                .client
                .upload_part()
                .bucket(&store.bucket)
                .key(self.key)
                .upload_id(upload_id)
                .part_number(number)
                .set_checksum_algorithm(store.checksum())
                .set_content_md5(store.md5(&body))
                .body(ByteStream::from(body.clone()))
                .customize()
                .config_override(store.with_checksum(config))
                .send()
        };
        let answer = store
            .unless_stalled(send)
            .await
            .map_err(|error| store.write_error(Action::UploadPart(number), &error))?;
        tracing::debug!(key = %self.key, part = number, bytes = length, "part uploaded");
        Ok(completed_part(number, answer))
    }

    async fn complete(&self, upload_id: &str, parts: Vec<CompletedPart>) -> Result<(), WriteError> {
        let (store, parts) =
            (self.store, CompletedMultipartUpload::builder().set_parts(Some(parts)));
        let request = store.client.complete_multipart_upload().bucket(&store.bucket).key(self.key);
        let request = request.upload_id(upload_id).multipart_upload(parts.build());
        let sent = store
            .unless_stalled(|config| request.clone().customize().config_override(config).send())
            .await;
        let Err(cause) = sent else { return Ok(()) };
        let failed = store.write_error(Action::CompleteUpload, &cause);
        // If only the response was lost, the SDK's retry no longer finds the upload.
        let may_be_complete = failed.error.is_retryable() || failed.has_code("NoSuchUpload");
        if may_be_complete && Box::pin(self.is_stored()).await { Ok(()) } else { Err(failed) }
    }

    /// Whether the object exists with this upload's size and hash.
    async fn is_stored(&self) -> bool {
        let request = self.store.client.head_object().bucket(&self.store.bucket).key(self.key);
        request.send().await.is_ok_and(|head| {
            head.content_length.and_then(|size| u64::try_from(size).ok()) == Some(self.facts.size)
                && head.metadata().and_then(|metadata| metadata.get(SHA256_METADATA))
                    == Some(&self.facts.sha256)
        })
    }

    /// Aborts the failed upload. If that fails too, the next prune removes it.
    async fn abort(&self, upload_id: &str) {
        let store = self.store;
        let request = store.client.abort_multipart_upload().bucket(&store.bucket).key(self.key);
        if let Err(error) = request.upload_id(upload_id).send().await {
            let error = store.error(Action::AbortUpload, &error);
            tracing::warn!(key = %self.key, %error, "unfinished upload left for the next prune");
        }
    }
}

/// Reads one part on a blocking thread.
async fn read_part(file: &Arc<File>, source: &Path, offset: u64, length: u64) -> Result<Bytes> {
    let file = Arc::clone(file);
    let length = usize::try_from(length).expect("a part fits in memory");
    let read = tokio::task::spawn_blocking(move || {
        let mut buffer = vec![0; length];
        file.read_exact_at(&mut buffer, offset).map(|()| Bytes::from(buffer))
    });
    let result = read.await.map_err(|_| BackupError::Cancelled)?;
    result.map_err(BackupError::io("read", source))
}

fn completed_part(number: i32, answer: UploadPartOutput) -> CompletedPart {
    CompletedPart::builder()
        .part_number(number)
        .set_e_tag(answer.e_tag)
        .set_checksum_crc32_c(answer.checksum_crc32_c)
        .set_checksum_sha256(answer.checksum_sha256)
        .build()
}

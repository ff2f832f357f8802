//! Paged S3 listings. A listing is either complete or an error, because a partial one would make an old backup the latest.

use std::collections::BTreeSet;

use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::operation::list_objects_v2::ListObjectsV2Error;
use aws_sdk_s3::types::{Object, ObjectStorageClass, OptionalObjectAttributes};
use quorate_advice::shell;
use quorate_net::MemberUrl;

use super::bucket::S3Store;
use super::errors::{Action, FORBIDDEN};
use crate::error::{BackupError, Result, StoreCause};
use crate::store::search::Entries;

/// The object's storage class, if it cannot be read before it is retrieved from an archive.
pub(super) fn archive_class(object: &Object) -> Option<String> {
    let is_retrieved =
        object.restore_status().is_some_and(|status| status.restore_expiry_date().is_some());
    let class = object.storage_class().filter(|_| !is_retrieved)?;
    let is_archive = matches!(class, ObjectStorageClass::Glacier | ObjectStorageClass::DeepArchive);
    is_archive.then(|| class.as_str().to_owned())
}

impl S3Store {
    /// Lists every object whose key starts with `prefix`.
    pub(super) async fn list_prefix(&self, prefix: &str) -> Result<Vec<Object>> {
        let objects = self.list_prefix_v2(prefix, None, None).await?;
        if objects.iter().all(|object| archive_class(object).is_none()) {
            return Ok(objects);
        }
        // A retrieved object keeps its class. Its status is requested only now, because a provider may reject the header.
        let attributes = Some(vec![OptionalObjectAttributes::RestoreStatus]);
        Ok(self.list_prefix_v2(prefix, None, attributes).await.unwrap_or(objects))
    }

    pub(super) async fn list_prefix_v2(
        &self,
        prefix: &str,
        after: Option<String>,
        attributes: Option<Vec<OptionalObjectAttributes>>,
    ) -> Result<Vec<Object>> {
        let (mut objects, mut token, mut seen) = (Vec::new(), None, BTreeSet::new());
        loop {
            let request = self.client.list_objects_v2().bucket(&self.bucket).prefix(prefix);
            let request = request.set_optional_object_attributes(attributes.clone());
            let request = request.set_start_after(after.clone().filter(|_| token.is_none()));
            let request = request.set_continuation_token(token);
            let page = self
                .unless_stalled(|config| request.clone().customize().config_override(config).send())
                .await;
            let page = page.map_err(|error| self.listing_error(&error))?;
            objects.extend(page.contents.unwrap_or_default());
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if !page.is_truncated.unwrap_or(token.is_some()) {
                return Ok(objects);
            }
            if token.is_none() || !seen.insert(token.clone()) {
                return Box::pin(self.list_prefix_v1(prefix, after)).await;
            }
        }
    }

    /// The first page of what is directly below `path`, which starts at the bucket's root.
    pub(super) async fn list_directory(&self, path: String) -> Entries {
        let prefix = if path.is_empty() { path } else { path + "/" };
        let request = self.client.list_objects_v2().bucket(&self.bucket).prefix(&prefix);
        let Ok(page) = request.delimiter("/").send().await else { return Entries::default() };
        let name = |key: &str| Some(key.strip_prefix(&prefix)?.trim_end_matches('/').to_owned());
        let directories = page.common_prefixes().iter().filter_map(|below| name(below.prefix()?));
        Entries {
            directories: directories.collect(),
            files: page.contents().iter().filter_map(|object| name(object.key()?)).collect(),
        }
    }

    /// `NoSuchKey` means that the store has taken the bucket's name for an object, because the endpoint names a bucket.
    fn listing_error(&self, error: &SdkError<ListObjectsV2Error>) -> BackupError {
        if error.code() != Some("NoSuchKey") {
            let mut failure = self.error(Action::List, error);
            // Some stores answer so instead. But a path can also be right, as behind a gateway.
            if let BackupError::Store { what, cause: Some(StoreCause::NoBucket), .. } = &mut failure
                && self.endpoint_has_path()
                && let Some(flags) = self.flags_for_bucket_in_endpoint()
            {
                *what = format!("{what}; if the endpoint includes the bucket, pass {flags}");
            }
            return failure;
        }
        let flags = match self.endpoint_without_bucket(error.code()) {
            Some(endpoint) => Some(format!("--s3-endpoint {endpoint} --s3-path-style false")),
            None => self.flags_for_bucket_in_endpoint(),
        };
        let advice = flags.map(|flags| format!(", so pass {flags}")).unwrap_or_default();
        BackupError::Store {
            store: self.url(),
            what: format!("list: the endpoint includes the bucket{advice}"),
            retryable: false,
            cause: Some(StoreCause::Addressing),
        }
    }

    fn endpoint_has_path(&self) -> bool {
        let endpoint = self.options.endpoint.as_deref();
        endpoint.is_some_and(|url| !MemberUrl::new(url).path.trim_matches('/').is_empty())
    }

    /// Moves the bucket from the endpoint's path or host name into the store's URL.
    fn flags_for_bucket_in_endpoint(&self) -> Option<String> {
        let url = MemberUrl::new(self.options.endpoint.as_ref()?);
        let (bucket, address) = match url.path.trim_matches('/') {
            "" if url.ip().is_none() => url.address.split_once('.')?,
            "" => return None,
            path => (path, url.address),
        };
        let own = format!("{}/{}", self.bucket, self.prefix);
        let store = if bucket == self.bucket { own } else { format!("{bucket}/{own}") };
        let store = shell::quote(format!("s3://{}", store.trim_end_matches('/')));
        Some(format!("--s3-endpoint {}://{address} --store {store}", url.scheme?))
    }

    /// The right endpoint, if a listing's error code shows that `BUCKET.HOST` took the bucket in the path for a key.
    /// The name alone proves nothing: `backups.example.com` may well serve a bucket `backups`.
    pub(super) fn endpoint_without_bucket(&self, code: Option<&str>) -> Option<String> {
        let endpoint = self.options.endpoint.as_ref().filter(|_| code == Some("NoSuchKey"))?;
        let (scheme, host) = endpoint.split_once("://")?;
        Some(format!("{scheme}://{}", host.strip_prefix(&self.bucket)?.strip_prefix('.')?))
    }

    /// A store without ListObjectsV2 answers it with the first page of a V1 listing, which has no continuation token.
    async fn list_prefix_v1(&self, prefix: &str, after: Option<String>) -> Result<Vec<Object>> {
        let (mut objects, mut marker, mut seen) = (Vec::<Object>::new(), after, BTreeSet::new());
        loop {
            let request = self.client.list_objects().bucket(&self.bucket).prefix(prefix);
            let request = request.set_marker(marker);
            let page = self
                .unless_stalled(|config| request.clone().customize().config_override(config).send())
                .await;
            let page = page.map_err(|error| self.error(Action::List, &error))?;
            objects.extend(page.contents.unwrap_or_default());
            let next = page.next_marker.filter(|marker| !marker.is_empty());
            if !page.is_truncated.unwrap_or(next.is_some()) {
                return Ok(objects);
            }
            let next = next.or_else(|| objects.last()?.key.clone());
            marker = Some(self.next_marker(Action::List, &mut seen, next)?);
        }
    }

    /// Returns the error of a failed read, unless the object does not exist. Under a policy that is limited to a prefix, some
    /// stores answer 403 for a missing key. Only a listing distinguishes that from an object that may not be read.
    pub(super) async fn confirm_missing<E>(
        &self,
        action: Action,
        key: &str,
        error: SdkError<E>,
    ) -> Result<()>
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        let status = error.raw_response().map(|raw| raw.status().as_u16());
        let may_be_missing = match error.code() {
            Some("NoSuchKey" | "NotFound") => return Ok(()),
            // An object under a delete marker is not listed.
            Some("AccessDenied") | None => {
                status == Some(FORBIDDEN) && self.hidden.version_of(key).is_none()
            }
            Some(_) => false,
        };
        if may_be_missing {
            let listed = Box::pin(self.list_prefix(key)).await?;
            if listed.iter().all(|object| object.key() != Some(key)) {
                return Ok(());
            }
        }
        Err(self.error(action, &error))
    }

    /// Where a truncated listing continues: at the first candidate that it has not used yet.
    pub(super) fn next_marker<T: Clone + Ord>(
        &self,
        action: Action,
        seen: &mut BTreeSet<T>,
        candidates: impl IntoIterator<Item = T>,
    ) -> Result<T> {
        let next = candidates.into_iter().find(|marker| seen.insert(marker.clone()));
        let what =
            "the listing is truncated, and the marker of its next page is missing or repeats";
        // Callers skip what is permanently unreadable, and must not skip this.
        next.ok_or_else(|| BackupError::store_outage(self.url(), format!("{action}: {what}")))
    }
}

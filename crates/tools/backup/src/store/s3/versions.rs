//! Numbers an object's versions in its user metadata, because listing them needs another permission.

use std::collections::HashMap;

use async_trait::async_trait;
use bytes::Bytes;

use super::bucket::{S3Store, stored_object};
use super::errors::Action;
use super::upload::{Precondition, SHA256_METADATA};
use crate::error::Result;
use crate::store::generations::{Bucket, Detail, Overwrite, Version};
use crate::store::snapshot_store::{Observed, SMALL_OBJECT_MAX, StoredObject};

const NUMBER_METADATA: &str = "quorate-version";

/// A bucket without versioning returns no version ID, or `null`.
fn version_number(version_id: Option<&str>, metadata: Option<&HashMap<String, String>>) -> u32 {
    match version_id {
        None | Some("" | "null") => 0,
        Some(_) => metadata.and_then(|all| all.get(NUMBER_METADATA)?.parse().ok()).unwrap_or(1),
    }
}

impl S3Store {
    async fn head_version(&self, name: &str) -> Result<Option<Version>> {
        let key = self.key(name)?;
        let request = self.client.head_object().bucket(&self.bucket).key(&key);
        let head = match request.set_version_id(self.hidden.version_of(&key)).send().await {
            Ok(head) => head,
            Err(error) => {
                return self.confirm_missing(Action::Stat, &key, error).await.map(|()| None);
            }
        };
        let object = StoredObject {
            sha256: head.metadata().and_then(|metadata| metadata.get(SHA256_METADATA)).cloned(),
            ..stored_object(name, head.content_length, head.last_modified())
        };
        let number = version_number(head.version_id(), head.metadata());
        Ok(Some(Version { object, number, content: None }))
    }

    async fn get_version(&self, name: &str) -> Result<Option<Version>> {
        let key = self.key(name)?;
        let request = self.client.get_object().bucket(&self.bucket).key(&key);
        let mut response = match request.send().await {
            Ok(response) => response,
            Err(error) => {
                return self.confirm_missing(Action::Read, &key, error).await.map(|()| None);
            }
        };
        let bytes = self.read_body(name, &mut response.body, SMALL_OBJECT_MAX).await?;
        Ok(Some(Version {
            object: stored_object(name, response.content_length, response.last_modified()),
            number: version_number(response.version_id(), response.metadata()),
            content: Some(Observed { bytes, etag: response.e_tag }),
        }))
    }
}

#[async_trait]
impl Bucket for S3Store {
    async fn read_version(&self, name: &str, detail: Detail) -> Result<Option<Version>> {
        match detail {
            Detail::Metadata => self.head_version(name).await,
            Detail::Content => self.get_version(name).await,
        }
    }

    async fn write_version(
        &self,
        name: &str,
        bytes: Bytes,
        number: u32,
        overwrite: Overwrite<'_>,
    ) -> Result<bool> {
        let (key, number) = (self.key(name)?, number.to_string());
        let metadata = Some((NUMBER_METADATA, number.as_str()));
        if let Overwrite::IfUnchanged(previous) = overwrite {
            return self.replace_object(name, bytes, metadata, previous).await;
        }
        let put = || self.put_object(&key, bytes.clone(), metadata, false, Precondition::None);
        self.with_accepted_checksum(put).await?;
        Ok(true)
    }

    async fn names_after(&self, prefix: &str, after: &str) -> Result<Vec<String>> {
        let (root, prefix, after) = (self.key_prefix(), self.key(prefix)?, self.key(after)?);
        let objects = self.list_prefix_v2(&prefix, Some(after), None).await?;
        let names = objects.iter().filter_map(|object| object.key()?.strip_prefix(&root));
        Ok(names.map(str::to_owned).collect())
    }
}

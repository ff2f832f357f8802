//! Conditional writes to S3 (`If-Match`, `If-None-Match`), with a fallback for stores that reject them.

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::bucket::S3Store;
use super::upload::Precondition;
use crate::error::Result;
use crate::store::snapshot_store::{Observed, SnapshotStore};

impl S3Store {
    pub(super) async fn replace_object(
        &self,
        name: &str,
        bytes: Bytes,
        metadata: Option<(&str, &str)>,
        previous: Option<&Observed>,
    ) -> Result<bool> {
        let key = self.key(name)?;
        let precondition = match previous {
            None => Some(Precondition::Absent),
            Some(previous) => previous.etag.as_deref().map(Precondition::HasEtag),
        };
        let mut rejection = None;
        if let Some(precondition) = precondition
            && !self.rejects_preconditions.load(Ordering::Relaxed)
        {
            let put = || self.put_object(&key, bytes.clone(), metadata, false, precondition);
            match self.with_accepted_checksum(put).await {
                Ok(()) => return Ok(true),
                Err(failed) if !failed.is_declined => return Err(failed.error),
                Err(failed) => rejection = Some(failed),
            }
        }
        // Stores return different status codes for a failed precondition, so read the object to find out
        // whether another writer has changed it.
        let current = self.observe(name).await?.map(|current| current.bytes);
        if current.as_ref() != previous.map(|previous| &previous.bytes) {
            // The SDK may have retried a write that had already succeeded.
            return Ok(current == Some(bytes));
        }
        if rejection.as_ref().is_some_and(|failed| failed.has_code("ConditionalRequestConflict")) {
            return Ok(false);
        }
        let put = || self.put_object(&key, bytes.clone(), metadata, false, Precondition::None);
        self.with_accepted_checksum(put).await?;
        // Any other rejection may not recur. In particular, a 412 shows that the store does evaluate conditions.
        if let Some(failed) = rejection.filter(|failed| failed.has_code("NotImplemented")) {
            tracing::info!(error = %failed.error, "the store rejects conditional writes; using plain writes");
            self.rejects_preconditions.store(true, Ordering::Relaxed);
        }
        Ok(true)
    }
}

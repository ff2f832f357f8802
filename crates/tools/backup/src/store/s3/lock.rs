//! S3 Object Lock protects a backup from deletion for a number of days. The lock is set at upload, and the bucket must have Object
//! Lock enabled.

use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::ObjectLockMode;
use jiff::{SignedDuration, Timestamp};

use super::bucket::S3Store;
use super::errors::Action;
use crate::error::Result;
use crate::store::options::{LockMode, ObjectLock};

impl ObjectLock {
    /// The header values for an object that is uploaded now.
    pub fn header(self) -> (ObjectLockMode, DateTime) {
        let until = Timestamp::now() + SignedDuration::from_hours(i64::from(self.days) * 24);
        let mode = match self.mode {
            LockMode::Governance => ObjectLockMode::Governance,
            LockMode::Compliance => ObjectLockMode::Compliance,
        };
        (mode, DateTime::from_secs(until.as_second()))
    }
}

impl S3Store {
    /// The lock for a backup that is uploaded now.
    pub(super) fn lock(&self) -> Option<ObjectLock> {
        let asked = [self.options.lock, *self.required_lock.borrow()].into_iter().flatten();
        let days = self.options.own_lock_days.or(asked.clone().map(|lock| lock.days).max())?;
        let mode = self.options.own_lock_mode.or(asked.map(|lock| lock.mode).max())?;
        (days > 0).then_some(ObjectLock { days, mode })
    }

    /// When the object's lock expires, if these credentials may read it.
    pub(super) async fn lock_of(&self, key: &str) -> Result<Option<Timestamp>> {
        if let Some(end) = self.hidden.lock_end_of(key) {
            return Ok((end > Timestamp::now()).then_some(end));
        }
        let head = match self.client.head_object().bucket(&self.bucket).key(key).send().await {
            Ok(head) => head,
            Err(error) => {
                return self.confirm_missing(Action::Stat, key, error).await.map(|()| None);
            }
        };
        let until = head.object_lock_retain_until_date.map(|until| until.secs());
        let until = until.and_then(|seconds| Timestamp::from_second(seconds).ok());
        Ok(until.filter(|until| *until > Timestamp::now()))
    }

    /// Warns if an object that should be locked is not.
    pub(super) async fn check_lock(&self, key: &str) {
        if self.lock().is_some() && matches!(self.lock_of(key).await, Ok(None)) {
            tracing::warn!(
                %key,
                "the store shows no lock for this object: either it ignored --object-lock-days, or this key lacks \
                 the permission s3:GetObjectRetention"
            );
        }
    }
}

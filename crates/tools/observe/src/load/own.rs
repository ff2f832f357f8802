//! Counts this process's requests, so that they can be taken out of a member's counters.
//!
//! The counts are global, because a member sees the requests of every connection, audit and collector of this process.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_client::ClientError;
use serde::{Deserialize, Serialize};

use crate::MemberId;

/// The methods that only inspect a cluster. They never count as load, because other instances of the tools call them too.
pub(super) const INSPECTION_METHODS: [&str; 5] =
    ["Status", "Alarm", "MemberList", "HashKV", "LeaseLeases"];

/// The member that a request goes to, if that is known, and its gRPC method.
type Destination = (Option<MemberId>, &'static str);

static COUNTS: Mutex<BTreeMap<Destination, Count>> = Mutex::new(BTreeMap::new());

#[derive(Debug, Clone, Copy, Default)]
struct Count {
    begun: u64,
    succeeded: u64,
    failed: u64,
}

fn counts() -> MutexGuard<'static, BTreeMap<Destination, Count>> {
    COUNTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs and counts a request. Without a `member`, it counts for every member.
pub async fn own_request<T>(
    member: Option<MemberId>,
    method: &'static str,
    request: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let mut pending = Pending { destination: (member, method), has_succeeded: false };
    counts().entry(pending.destination).or_default().begun += 1;
    let result = request.await;
    pending.has_succeeded = result.is_ok();
    result
}

/// Records the outcome on drop, because a member counts a cancelled request as failed.
struct Pending {
    destination: Destination,
    has_succeeded: bool,
}

impl Drop for Pending {
    fn drop(&mut self) {
        let mut counts = counts();
        let count = counts.entry(self.destination).or_default();
        count.succeeded += u64::from(self.has_succeeded);
        count.failed += u64::from(!self.has_succeeded);
    }
}

/// Bounds on how many of this process's requests to one method a metrics scrape includes. A request that overlaps the
/// scrape may or may not be included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnRequests {
    pub min: u64,
    pub max: u64,
    pub failed_min: u64,
    pub failed_max: u64,
}

/// The counts from before a scrape.
pub(crate) struct CountsBefore(BTreeMap<Destination, Count>);

impl CountsBefore {
    pub(crate) fn now() -> Self {
        Self(counts().clone())
    }

    /// The bounds by method, for a scrape of `member` that has just ended.
    pub(crate) fn bounds(&self, member: Option<MemberId>) -> BTreeMap<String, OwnRequests> {
        let mut bounds = BTreeMap::<String, OwnRequests>::new();
        for (&(to, method), after) in counts().iter() {
            if to.zip(member).is_none_or(|(to, member)| to == member) {
                let before = self.0.get(&(to, method)).copied().unwrap_or_default();
                let own = bounds.entry(method.to_owned()).or_default();
                own.min += before.succeeded + before.failed;
                own.max += after.begun;
                own.failed_min += before.failed;
                own.failed_max += after.begun - after.succeeded;
            }
        }
        bounds
    }
}

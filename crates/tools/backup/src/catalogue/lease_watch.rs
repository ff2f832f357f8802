//! Finds out from a cluster's lease whether the cluster serves, where the network cannot show that.
//!
//! A host that has lost power leaves a lease that says it has a quorum, and its agent may renew that once more before it
//! notices an outage. One reading therefore proves nothing. Only renewals do, and their absence for as long as another
//! agent would need to take the lease over.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use jiff::Timestamp;
use tokio::time::Instant;

use super::Catalogue;
use super::read::{LEASE_AGE_MAX, read_copies};
use crate::error::Result;
use crate::format::lease::{Holder, lease_object};
use crate::store::SnapshotStore;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first renewal may report a read from before the watch began. The second cannot.
const RENEWALS_NEEDED: u32 = 2;
/// A renewal that is found after a longer pause may be old.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Covers a request to the store and an agent's polling.
const SLACK: Duration = Duration::from_secs(1);

/// What a lease shows of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Life {
    /// This agent has just reached a quorum.
    Serving { agent: String },
    /// Its agents reach no quorum, or do not reach the store.
    Silent,
    /// It has no agent.
    Unknown,
}

/// Its clones share what they have seen, so that the time between two looks counts towards a wait.
#[derive(Clone, Default)]
pub struct LeaseWatch(Arc<Mutex<BTreeMap<String, Seen>>>);

struct Seen {
    bytes: Bytes,
    holder: Holder,
    /// When these bytes were first seen.
    since: Instant,
    /// Their age at that time. It compares two clocks, so it only shortens a wait.
    age: Duration,
    looked_at: Instant,
    without_quorum_since: Option<Instant>,
    n_renewals: u32,
}

impl LeaseWatch {
    /// Starts the wait for every lease that may be in use. A later look reports any error.
    pub async fn begin(&self, store: &dyn SnapshotStore, catalogue: &Catalogue) {
        let is_recent = |at: Timestamp| catalogue.read_at.duration_since(at) <= LEASE_AGE_MAX;
        let recent = catalogue.leases_written_at.iter().filter(|(_, at)| is_recent(**at));
        join_all(recent.map(|(cluster, _)| self.look(store, cluster))).await;
    }

    /// Reads the lease once. `None` if it has to be watched for longer.
    pub async fn look(&self, store: &dyn SnapshotStore, cluster: &str) -> Result<Option<Life>> {
        // A slow response shows the lease as it was at some time after this.
        let asked_at = Instant::now();
        let copies = read_copies(store, &lease_object(cluster)).await?;
        let newest = copies.into_iter().max_by_key(|(modified, _)| *modified);
        let Some((modified, bytes)) = newest else { return Ok(Some(Life::Unknown)) };
        let Some(holder) = Holder::decode(&bytes) else { return Ok(Some(Life::Unknown)) };

        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (seen, is_renewal) = match all.remove(cluster) {
            Some(last) if last.bytes == bytes => (Seen { looked_at: asked_at, ..last }, false),
            last => Seen::after(last, bytes, holder, modified),
        };
        let life = if is_renewal && seen.n_renewals >= RENEWALS_NEEDED {
            Some(Life::Serving { agent: seen.holder.name.clone() })
        } else {
            seen.absence(asked_at)
        };
        all.insert(cluster.to_owned(), seen);
        Ok(life)
    }

    /// Takes at most a little more than the lease's duration, counted from its last renewal.
    pub async fn wait(&self, store: &dyn SnapshotStore, cluster: &str) -> Result<Life> {
        loop {
            if let Some(life) = self.look(store, cluster).await? {
                return Ok(life);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl Seen {
    /// Also returns whether the lease reports a newer read with a quorum than `last` did.
    fn after(last: Option<Self>, bytes: Bytes, holder: Holder, at: Timestamp) -> (Self, bool) {
        let now = Instant::now();
        let last = last.filter(|last| now - last.looked_at <= PAUSE_MAX);
        let is_renewal = holder.has_quorum()
            && last.as_ref().is_some_and(|last| {
                holder.position.is_none() || holder.position != last.holder.position
            });
        let n_earlier = last.as_ref().map_or(0, |last| last.n_renewals);
        let without_quorum_since = if holder.has_quorum() {
            None
        } else {
            last.and_then(|last| last.without_quorum_since).or(Some(now))
        };
        let seen = Self {
            bytes,
            holder,
            since: now,
            age: Timestamp::now().duration_since(at).try_into().unwrap_or_default(),
            looked_at: now,
            without_quorum_since,
            n_renewals: n_earlier + u32::from(is_renewal),
        };
        (seen, is_renewal)
    }

    /// `Some` once an agent with a quorum would have written the lease. The fractions of its duration follow from
    /// `daemon::election`: an agent renews after a third, preempts a holder without a quorum after a third, and looks
    /// every fifteenth.
    fn absence(&self, now: Instant) -> Option<Life> {
        let duration = self.holder.duration();
        let unchanged_for = now.saturating_duration_since(self.since);
        let has_waited = if self.age > LEASE_AGE_MAX.unsigned_abs() + duration {
            true
        } else if self.holder.is_released {
            unchanged_for >= duration / 6 + SLACK
        } else if let Some(since) = self.without_quorum_since {
            let reported = Duration::from_secs(self.holder.seconds_without_quorum);
            reported.max(now.saturating_duration_since(since)) >= duration / 2 + SLACK
        } else {
            unchanged_for >= duration / 2 + SLACK
                && self.age + unchanged_for >= duration * 7 / 6 + SLACK
        };
        if !has_waited {
            return None;
        }
        Some(if self.holder.is_released { Life::Unknown } else { Life::Silent })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tokio::time::advance;

    use super::*;
    use crate::store::DirectoryStore;

    struct Watched {
        directory: tempfile::TempDir,
        store: DirectoryStore,
        watch: LeaseWatch,
        n_writes: u64,
    }

    impl Watched {
        fn new() -> Self {
            let directory = tempfile::tempdir().unwrap();
            std::fs::create_dir(directory.path().join("c1")).unwrap();
            let store = DirectoryStore::new(directory.path());
            Self { directory, store, watch: LeaseWatch::default(), n_writes: 0 }
        }

        fn write(&mut self, mut lease: Value) {
            self.n_writes += 1;
            lease["holder"] = "m2".into();
            lease["duration_seconds"] = 30.into();
            lease["sequence"] = self.n_writes.into();
            std::fs::write(self.directory.path().join("c1/lease.json"), lease.to_string()).unwrap();
        }

        fn renew(&mut self, read: u64) {
            self.write(json!({"reach": "quorum", "position": {"revision": 7, "sequence": read}}));
        }

        async fn look_after(&self, seconds: u64) -> Option<Life> {
            advance(Duration::from_secs(seconds)).await;
            self.watch.look(&self.store, "c1").await.unwrap()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn two_renewals_with_new_reads_show_life() {
        let mut lease = Watched::new();
        assert_eq!(lease.look_after(0).await, Some(Life::Unknown));
        for read in [1, 2, 2, 2] {
            lease.renew(read);
            assert_eq!(lease.look_after(10).await, None);
        }
        lease.renew(3);
        assert_eq!(lease.look_after(10).await, Some(Life::Serving { agent: "m2".into() }));
        // The cluster may have been stopped while nobody looked.
        lease.renew(4);
        assert_eq!(lease.look_after(600).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_once_a_standby_would_have_taken_over() {
        let mut lease = Watched::new();
        lease.renew(1);
        assert_eq!(lease.look_after(0).await, None);
        assert_eq!(lease.look_after(33).await, None);
        assert_eq!(lease.look_after(3).await, Some(Life::Silent));

        lease.write(json!({"reach": "member_without_quorum"}));
        assert_eq!(lease.look_after(0).await, None);
        lease.write(json!({"reach": "nothing", "seconds_without_quorum": 10}));
        assert_eq!(lease.look_after(10).await, None);
        assert_eq!(lease.look_after(6).await, Some(Life::Silent));

        lease.write(json!({"reach": "quorum", "is_released": true}));
        assert_eq!(lease.look_after(0).await, None);
        assert_eq!(lease.look_after(6).await, Some(Life::Unknown));
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_that_has_lasted_needs_no_wait() {
        let mut lease = Watched::new();
        lease.write(json!({"reach": "member_without_quorum", "seconds_without_quorum": 20}));
        assert_eq!(lease.look_after(0).await, Some(Life::Silent));

        lease.renew(1);
        let file = std::fs::File::open(lease.directory.path().join("c1/lease.json")).unwrap();
        file.set_modified(std::time::SystemTime::now() - Duration::from_secs(400)).unwrap();
        assert_eq!(lease.look_after(0).await, Some(Life::Silent));
    }
}

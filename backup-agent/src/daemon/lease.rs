//! The lease: one object per cluster that names the active agent. This file holds the rules for one store.
//!
//! The holder rewrites the object regularly. The lease has expired once a standby has seen the same bytes for the whole
//! lease duration. The standby measures this with its monotonic clock, so the hosts' clocks need not agree. The holder
//! releases the lease by writing to it, so no delete permission is needed.
//!
//! The lease only avoids duplicate work. Two agents can briefly both be active, after a holder was paused or after a
//! race in a store without conditional writes. That does no harm, because backups, deltas and pruning stay correct with
//! two writers. The overlap ends at the next renewal, because an agent reads the lease before renewing it.

use std::time::Duration;

use bytes::Bytes;
use quorate_backup::error::Result;
use quorate_backup::format::lease::{DURATION_MAX, Position, lease_object};
use quorate_backup::store::{Observed, SnapshotStore};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::probe::Reachability;
use super::status_file::Report;

/// A new holder reads the lease back after this long, because a store may ignore the condition of a write.
pub(super) const SETTLE_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Lease {
    /// The host and the process ID, for display.
    pub(super) holder: String,
    /// Identifies the agent across restarts, so that a restarted agent can take its old lease at once.
    pub(super) agent: String,
    /// Random for each process.
    pub(super) process: String,
    /// Makes every write differ from the last.
    pub(super) sequence: u64,
    pub(super) duration_seconds: u64,
    pub(super) is_released: bool,
    pub(super) reach: Reachability,
    /// How long this holder has been writing that it reaches no quorum. Any standby that reaches one takes over soon.
    pub(super) seconds_without_quorum: u64,
    /// Lets a standby confirm that it reaches the same cluster.
    pub(super) position: Option<Position>,
    pub(super) report: Report,
}

impl Lease {
    fn encode(&self) -> Bytes {
        serde_json::to_vec_pretty(self).expect("a lease is plain data").into()
    }

    /// `None` if it is damaged. Such a lease expires like any other.
    pub(super) fn decode(object: &Observed) -> Option<Self> {
        serde_json::from_slice(&object.bytes).ok()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Claim {
    Won,
    Lost {
        /// `None` if the lease is damaged, or has just been taken by an unknown agent.
        holder: Option<Box<Lease>>,
        /// This agent has seen the holder renew it, and the last renewal is recent.
        is_renewed: bool,
    },
}

/// One agent's view of the lease in one store.
pub(super) struct Candidate {
    object: String,
    observation: Option<LeaseObservation>,
    /// Since when this agent has had better connectivity to the cluster than the lease holder has.
    better_since: Option<Instant>,
    /// Hosts cloned from one image can share an identity. An agent inherits a lease by identity only once, so that such
    /// hosts do not keep taking it from each other.
    has_held: bool,
}

struct LeaseObservation {
    bytes: Bytes,
    since: Instant,
    /// These bytes replaced others that this agent had seen, so the holder was alive at `since`.
    was_rewritten: bool,
}

impl Candidate {
    pub(super) fn new(cluster_id: u64) -> Self {
        let object = lease_object(&format!("{cluster_id:x}"));
        Self { object, observation: None, better_since: None, has_held: false }
    }

    /// Renews the lease, takes it if that is allowed, or reports who has it.
    pub(super) async fn claim(&mut self, store: &dyn SnapshotStore, own: &Lease) -> Result<Claim> {
        let current = store.observe(&self.object).await?;
        let holder = current.as_ref().and_then(Lease::decode);
        let is_own = holder.as_ref().is_some_and(|holder| holder.process == own.process);
        if let Some(current) = current.as_ref().filter(|_| !is_own) {
            let &LeaseObservation { since, was_rewritten, .. } = self.track(current);
            if !self.may_take(holder.as_ref(), own, since.elapsed()) {
                let is_renewed = was_rewritten && holder.is_some();
                return Ok(Claim::Lost { holder: holder.map(Box::new), is_renewed });
            }
        }
        let bytes = own.encode();
        let mut has_won = store.replace(&self.object, bytes.clone(), current.as_ref()).await?;
        if has_won && !is_own {
            tokio::time::sleep(SETTLE_TIME).await;
            has_won =
                store.observe(&self.object).await?.is_some_and(|observed| observed.bytes == bytes);
        }
        (self.observation, self.better_since) = (None, None);
        self.has_held |= has_won;
        Ok(if has_won { Claim::Won } else { Claim::Lost { holder: None, is_renewed: false } })
    }

    /// Records when this agent first saw the lease's current bytes.
    fn track(&mut self, current: &Observed) -> &LeaseObservation {
        let observation = match self.observation.take() {
            Some(last) if last.bytes == current.bytes => last,
            last => LeaseObservation {
                bytes: current.bytes.clone(),
                since: Instant::now(),
                was_rewritten: last.is_some(),
            },
        };
        self.observation.insert(observation)
    }

    /// Whether this agent may replace a lease that has been unchanged for `age`. `holder` is `None` if it is damaged.
    fn may_take(&mut self, holder: Option<&Lease>, own: &Lease, age: Duration) -> bool {
        let Some(holder) = holder else { return age >= Duration::from_secs(own.duration_seconds) };
        let duration = Duration::from_secs(holder.duration_seconds).min(DURATION_MAX);
        // Preempt a live holder only if this agent's connectivity stays better for a while. When the whole cluster restarts,
        // agents reconnect at slightly different times, and that is no reason for a takeover.
        let reaches_more = own.reach > holder.reach && !holder.report.is_defragmenting();
        self.better_since = reaches_more.then(|| self.better_since.unwrap_or_else(Instant::now));
        let may_preempt = self.better_since.is_some_and(|since| since.elapsed() >= duration / 3);
        let is_inherited = holder.agent == own.agent && !self.has_held;
        holder.is_released || age >= duration || may_preempt || is_inherited
    }

    /// Does nothing unless this process holds the lease.
    pub(super) async fn release(&self, store: &dyn SnapshotStore, own: &Lease) -> Result<()> {
        if !self.has_held {
            return Ok(());
        }
        let current = store.observe(&self.object).await?;
        let holder = current.as_ref().and_then(Lease::decode);
        if holder.is_some_and(|holder| holder.process == own.process) {
            let released = Lease { is_released: true, ..own.clone() };
            store.replace(&self.object, released.encode(), current.as_ref()).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "lease_tests.rs"]
mod tests;

//! Callers that wait for the outcome of their proposal, by request id; and the ids themselves.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::batching::Caller;
use crate::state_machine::interface::Applied;
use crate::type_config::{Setback, SetbackSink};
use quorate_state::types::MemberId;

/// Locks, so that callers on many threads rarely meet.
const SHARDS: usize = 16;

/// What a waiting caller hears.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Notice<O> {
    /// Applied, with this outcome.
    Outcome(O),
    /// Not applied so far, and why.
    Setback(Setback),
    /// A configuration change was refused; it is not in the log.
    Refused(String),
}

/// All callers of this member that wait.
pub(crate) struct Waiters<O> {
    shards: [Mutex<HashMap<u64, Caller<Notice<O>>>>; SHARDS],
    count: AtomicUsize,
}

impl<O> Waiters<O> {
    pub(crate) fn new() -> Waiters<O> {
        Waiters { shards: std::array::from_fn(|_| Mutex::default()), count: AtomicUsize::new(0) }
    }

    /// Nobody waits for this any more.
    pub(crate) fn forget(&self, request_id: u64) {
        self.take(request_id);
    }

    /// Does a caller wait for this id?
    pub(crate) fn is_awaited(&self, request_id: u64) -> bool {
        self.shard(request_id).lock().contains_key(&request_id)
    }

    /// How many wait.
    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    fn take(&self, request_id: u64) -> Option<Caller<Notice<O>>> {
        let sender = self.shard(request_id).lock().remove(&request_id)?;
        self.count.fetch_sub(1, Ordering::Relaxed);
        Some(sender)
    }

    fn shard(&self, request_id: u64) -> &Mutex<HashMap<u64, Caller<Notice<O>>>> {
        &self.shards[request_id as usize % SHARDS]
    }
}

impl<O: Send + 'static> Waiters<O> {
    /// Registers a caller; it hears exactly one notice, or none if it is forgotten first.
    pub(crate) fn register(&self, request_id: u64) -> oneshot::Receiver<Notice<O>> {
        let (caller, notice) = Caller::new();
        if self.shard(request_id).lock().insert(request_id, caller).is_none() {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        notice
    }

    /// Tells the caller, if there is one.
    pub(crate) fn tell(&self, request_id: u64, notice: Notice<O>) {
        if let Some(caller) = self.take(request_id) {
            caller.answer(notice);
        }
    }

    /// Tells those that wait for one of these outcomes.
    pub(crate) fn tell_all(&self, outcomes: Vec<Applied<O>>) {
        let mut answers = Vec::with_capacity(outcomes.len());
        for Applied { request_id, outcome } in outcomes {
            answers.extend(self.take(request_id).map(|caller| (caller, Notice::Outcome(outcome))));
        }
        Caller::answer_all(answers);
    }
}

impl<O: Send + 'static> SetbackSink for Waiters<O> {
    fn setback(&self, request_id: u64, setback: Setback) {
        self.tell(request_id, Notice::Setback(setback));
    }
}

/// Request ids as etcd makes them (`etcd:pkg/idutil/id.go`): two bytes of the member id, five bytes of start time in
/// milliseconds, then a counter that may overflow into the time.
pub(crate) struct RequestIds(AtomicU64);

impl RequestIds {
    pub(crate) fn new(member: MemberId, unix_time: Duration) -> RequestIds {
        let time = (unix_time.as_millis() as u64) & 0x00ff_ffff_ffff;
        RequestIds(AtomicU64::new((member & 0xffff) << 48 | time << 8))
    }

    pub(crate) fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A caller hears its own notice and nobody else's.
    #[tokio::test]
    async fn notices_find_their_caller() {
        let waiters = Waiters::<u32>::new();
        let mut one = waiters.register(1);
        let mut two = waiters.register(2);
        assert!(waiters.is_awaited(1) && waiters.count() == 2);
        waiters.tell(1, Notice::Outcome(10));
        waiters.setback(2, Setback::Rejected);
        assert_eq!(one.try_recv(), Ok(Notice::Outcome(10)));
        assert_eq!(two.try_recv(), Ok(Notice::Setback(Setback::Rejected)));
        assert_eq!(waiters.count(), 0);
    }

    /// Ids of different members differ, and one member never makes the same twice.
    #[test]
    fn ids_are_unique() {
        let (a, b) = (RequestIds::new(1, Duration::ZERO), RequestIds::new(2, Duration::ZERO));
        let mut ids: Vec<u64> = (0..1000).flat_map(|_| [a.next(), b.next()]).collect();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), 2000);
    }
}

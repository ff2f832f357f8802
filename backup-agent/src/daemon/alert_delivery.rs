//! Gets each message to a webhook once, whichever agent has raised it and whichever has a webhook.
//!
//! Every agent adds its notices to the ledger. One that has a webhook claims the first message there, posts it and removes
//! it. While the store is unusable, an agent posts its own notices without a claim, because a duplicate is better than
//! silence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_backup::notify::{Event, Notifier};
use quorate_backup::store::SnapshotStore;
use tokio::time::{Instant, sleep, timeout};

use super::alert_ledger::{Claim, Effect, Ledger, Notice, PENDING_MAX, Problem};
use super::cluster_alerts::doctor_line;
use super::election::stores_in_order;
use super::lease::SETTLE_TIME;
use super::reload::Connections;

/// How long one store may take before the next one is tried.
const STORE_TIMEOUT: Duration = Duration::from_secs(8);
/// Longer than the slowest attempt to post.
const CLAIM_DURATION: Duration = Duration::from_secs(60);
/// After a failed attempt, the other agents have this long to try their webhooks.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// How long an event waits for the ledger. The agent with the webhook may be starting, as after a recovery.
const LISTENER_WAIT: SignedDuration = SignedDuration::from_mins(3);

pub(super) struct Delivery {
    /// The ledger as it was last read. It replaces one that is missing, as after a recovery or in an emptied store.
    known: Option<Ledger>,
    /// The notices that the ledger is not known to have.
    pending: Vec<Notice>,
    /// The full text of this process's notices that are pending or queued, by ID.
    events: BTreeMap<u64, Event>,
    own_claim: Claim,
    /// Another agent's claim, and when this agent first saw it.
    other_claim: Option<(Claim, Instant)>,
    failed_at: Option<Instant>,
    /// Why the last attempt to post failed.
    pub(super) error: Option<String>,
}

impl Delivery {
    pub(super) fn new() -> Self {
        Self {
            known: None,
            pending: Vec::new(),
            events: BTreeMap::new(),
            own_claim: Claim { process: rand::random(), n_attempts: 0 },
            other_claim: None,
            failed_at: None,
            error: None,
        }
    }

    /// Whether some agent of the cluster has, or has had, a webhook.
    pub(super) fn has_listener(&self, notifier: &Notifier) -> bool {
        notifier.webhook.is_some() || self.known.is_some()
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn open_problems(&self) -> BTreeSet<Problem> {
        self.own_view().open
    }

    pub(super) fn add(&mut self, event: Event, effect: Effect, notifier: &Notifier) {
        if !matches!(effect, Effect::Closes(_)) {
            self.failed_at = None;
        }
        let last = self.pending.iter().rfind(|notice| notice.effect.overlaps(&effect));
        if last.is_some_and(|last| last.effect == effect) {
            return;
        }
        let queued = self.known.iter().flat_map(|ledger| &ledger.outbox);
        let waiting = BTreeSet::from_iter(queued.chain(&self.pending).map(|notice| notice.id));
        self.events.retain(|id, _| waiting.contains(id));
        let notice = Notice::of(&event, &notifier.host, effect);
        self.events.insert(notice.id, event);
        self.push(notice);
    }

    fn push(&mut self, notice: Notice) {
        if self.pending.len() >= PENDING_MAX {
            self.pending.remove(0);
        }
        self.pending.push(notice);
    }

    /// Brings the ledger up to date, and posts what falls to this agent. There is no ledger without a `cluster_id`.
    pub(super) async fn sync(&mut self, connections: &Connections, cluster_id: Option<u64>) {
        let notifier = &connections.notifier;
        loop {
            if let Some(cluster_id) = cluster_id {
                self.update_any_store(connections, &Ledger::object(cluster_id)).await;
            }
            let first = self.own_view().outbox.into_iter().next();
            let Some(notice) = first.filter(|_| self.may_post(notifier)) else { return };
            self.error = self.post(&notice, connections).await.err();
            self.own_claim.n_attempts += 1;
            if self.error.is_some() {
                self.failed_at = Some(Instant::now());
            } else if let Some(own) = self.pending.iter_mut().find(|own| own.id == notice.id) {
                own.is_posted = true;
            } else {
                self.push(Notice { effect: Effect::None, is_posted: true, ..notice });
            }
        }
    }

    async fn post(&self, notice: &Notice, connections: &Connections) -> Result<(), String> {
        let notifier = &connections.notifier;
        if let Some(event) = self.events.get(&notice.id) {
            return notifier.post(event).await;
        }
        let event = notice.summary(&doctor_line(connections));
        let origin = Notifier { host: notice.checked_host().to_owned(), ..notifier.clone() };
        origin.post(&event).await
    }

    fn may_post(&self, notifier: &Notifier) -> bool {
        notifier.webhook.is_some() && self.failed_at.is_none_or(|at| at.elapsed() >= RETRY_PAUSE)
    }

    /// The ledger with this agent's notices, and with only the messages that it may post.
    fn own_view(&self) -> Ledger {
        let mut ledger = self.known.clone().unwrap_or_default();
        if ledger.claim.is_none_or(|claim| claim.process != self.own_claim.process) {
            ledger.outbox.clear();
        }
        ledger.add(&self.pending);
        ledger
    }

    async fn update_any_store(&mut self, connections: &Connections, object: &str) {
        for replica in stores_in_order(&connections.store) {
            let update = self.update(replica.store.as_ref(), object, &connections.notifier);
            // The health verdict reports a store that fails.
            match timeout(STORE_TIMEOUT, update).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => tracing::debug!(%error, object, "cannot update the alerts"),
                Err(_) => tracing::debug!(object, "cannot update the alerts: timed out"),
            }
        }
    }

    /// Writes until a read shows the wanted ledger, because a store may ignore the condition of a write.
    async fn update(
        &mut self,
        store: &dyn SnapshotStore,
        object: &str,
        notifier: &Notifier,
    ) -> quorate_backup::error::Result<()> {
        loop {
            let observed = store.observe(object).await?;
            let stored = observed.as_ref().and_then(|observed| Ledger::decode(&observed.bytes));
            if stored.is_some() {
                self.known.clone_from(&stored);
            }
            let mut ledger = self.known.clone().unwrap_or_default();
            ledger.add(&self.pending);
            ledger.expire(Timestamp::now());
            ledger.claim = self.next_claim(&ledger, notifier);
            let is_unwanted = observed.is_none() && !self.has_listener(notifier);
            if is_unwanted {
                // Unlike a problem that lasts, a single event is not raised again.
                self.pending.retain(|notice| {
                    notice.effect == Effect::None
                        && Timestamp::now().duration_since(notice.time) < LISTENER_WAIT
                });
                return Ok(());
            }
            if stored.as_ref() == Some(&ledger) {
                self.pending.clear();
                return Ok(());
            }
            store.replace(object, ledger.encode(), observed.as_ref()).await?;
            sleep(SETTLE_TIME).await;
        }
    }

    fn next_claim(&mut self, ledger: &Ledger, notifier: &Notifier) -> Option<Claim> {
        if ledger.outbox.is_empty() {
            return None;
        }
        let own = self.may_post(notifier).then_some(self.own_claim);
        let Some(other) = ledger.claim.filter(|it| it.process != self.own_claim.process) else {
            return own;
        };
        let seen = self.other_claim.filter(|(seen, _)| *seen == other);
        let since = seen.map_or_else(Instant::now, |(_, since)| since);
        self.other_claim = Some((other, since));
        own.filter(|_| since.elapsed() >= CLAIM_DURATION).or(Some(other))
    }
}

//! Queues notifications, so that a slow webhook or command never delays a backup. Runs this agent's commands, and passes
//! the messages for the webhook to `alert_delivery`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_backup::notify::{Event, Kind, Notifier};
use quorate_cluster::findings::Alert;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use super::alert_delivery::Delivery;
use super::alert_ledger::{Effect, Problem};
use super::election::Decision;
use super::probe::Reachability;
use super::reload::Connections;
use super::state::DaemonOptions;
use super::status_file::{Role, StatusFile};

const QUEUE_MAX: usize = 64;
const TICK: Duration = Duration::from_secs(1);

enum Queued {
    /// An event of this agent's own work.
    Own(Event),
    /// The same, for a failure that an outage of the cluster would explain.
    Symptom(Event),
    /// It runs no command.
    Cluster(Event, Effect),
}

/// Clones share the queue. Delivery ends when the last one is dropped.
#[derive(Clone)]
pub(super) struct Notifications {
    queue: mpsc::Sender<Queued>,
    is_failing: Arc<AtomicBool>,
    open: watch::Receiver<Option<BTreeSet<Problem>>>,
}

impl Notifications {
    pub(super) fn start(
        connections: watch::Receiver<Arc<Connections>>,
        decisions: watch::Receiver<Decision>,
        status: StatusFile,
        options: &DaemonOptions,
    ) -> (Self, tokio::task::JoinHandle<()>) {
        let (queue, events) = mpsc::channel(QUEUE_MAX);
        // With `--runs`, nobody examines the cluster, and the agent may exit at any time.
        let hold_for = if options.runs_max.is_some() {
            Duration::ZERO
        } else {
            2 * options.cluster_outage_min()
        };
        let dispatcher = Dispatcher {
            connections,
            decisions,
            status,
            delivery: Delivery::new(),
            open: watch::Sender::new(None),
            held: Vec::new(),
            hold_for,
            poll_every: options.lease_duration / 3,
            synced_at: None,
        };
        let open = dispatcher.open.subscribe();
        (Self { queue, is_failing: Arc::default(), open }, tokio::spawn(dispatcher.run(events)))
    }

    pub(super) fn send(&self, mut event: Event) {
        match event.kind {
            Kind::BackupFailed => self.is_failing.store(true, Ordering::Relaxed),
            Kind::BackupSucceeded if self.is_failing.swap(false, Ordering::Relaxed) => {
                event.kind = Kind::BackupRecovered;
            }
            _ => {}
        }
        let is_routine = event.kind == Kind::BackupSucceeded;
        self.enqueue(Queued::Own(event), is_routine);
    }

    /// Sends the failure of a backup that the cluster has caused.
    pub(super) fn send_symptom(&self, event: Event) {
        self.is_failing.store(true, Ordering::Relaxed);
        self.enqueue(Queued::Symptom(event), false);
    }

    /// The caller repeats this until [`Self::open_problems`] shows the effect.
    pub(super) fn send_cluster_alert(&self, event: Event, effect: Effect) {
        self.enqueue(Queued::Cluster(event, effect), true);
    }

    /// Events that recur may fill only half of the queue, so that they cannot crowd out failures behind a slow command.
    fn enqueue(&self, queued: Queued, recurs: bool) {
        let is_crowded = recurs && self.queue.capacity() < QUEUE_MAX / 2;
        if is_crowded || self.queue.try_send(queued).is_err() {
            tracing::error!("dropped a notification: earlier ones are still being delivered");
        }
    }

    /// Sends a recovery notification for a failure that this agent reported, because another agent has taken over.
    pub(super) fn taken_over_by(&self, holder: &str) {
        if self.is_failing.swap(false, Ordering::Relaxed) {
            self.send(Event::new(Kind::BackupRecovered, format!("{holder} has taken over")));
        }
    }

    /// `None` if no agent is known to have a webhook.
    pub(super) fn open_problems(&self) -> Option<BTreeSet<Problem>> {
        self.open.borrow().clone()
    }
}

/// A failure that waits for an outage of the cluster to explain it, so that one fault sends one message.
struct Held {
    event: Event,
    effect: Effect,
    since: Instant,
}

struct Dispatcher {
    connections: watch::Receiver<Arc<Connections>>,
    decisions: watch::Receiver<Decision>,
    status: StatusFile,
    delivery: Delivery,
    open: watch::Sender<Option<BTreeSet<Problem>>>,
    /// At most one for each problem.
    held: Vec<Held>,
    hold_for: Duration,
    poll_every: Duration,
    /// `None` if there is news for the ledger.
    synced_at: Option<Instant>,
}

impl Dispatcher {
    async fn run(mut self, mut events: mpsc::Receiver<Queued>) {
        let mut hook_error = None;
        loop {
            let received = timeout(TICK, events.recv()).await;
            let connections = Arc::clone(&self.connections.borrow());
            let notifier = &connections.notifier;
            let for_hook = match received {
                Ok(Some(Queued::Own(event))) => Some(self.accept(event, false, notifier)),
                Ok(Some(Queued::Symptom(event))) => Some(self.accept(event, true, notifier)),
                Ok(Some(Queued::Cluster(event, effect))) => {
                    self.add(event, effect, notifier);
                    None
                }
                Ok(None) => return,
                Err(_) => None,
            };
            self.release_held(notifier);
            self.end_recording_failure(notifier);
            let hook = async {
                if let Some(event) = &for_hook {
                    hook_error = notifier.run_hook(event).await.err();
                }
            };
            tokio::join!(Box::pin(self.sync_if_due(&connections)), hook);
            let error = hook_error.clone().or_else(|| self.delivery.error.clone());
            self.status.update_if_changed(|status| status.last_notification_error = error);
        }
    }

    /// Returns the event for this agent's commands.
    fn accept(&mut self, event: Event, is_symptom: bool, notifier: &Notifier) -> Event {
        let event = notifier.track_failure(event);
        let decision = self.decisions.borrow().clone();
        let standby = Problem::Standby(notifier.host.clone());
        let effect = match event.kind {
            Kind::BackupFailed if decision.mismatch.is_some() => Effect::Opens(vec![standby]),
            Kind::BackupFailed => Effect::Opens(vec![Problem::Backups]),
            // Without a ledger, only the notifier knows of an earlier process's failure.
            Kind::BackupRecovered
                if decision.cluster_id.is_none()
                    && self.held.is_empty()
                    && !self.delivery.open_problems().contains(&Problem::Backups) =>
            {
                Effect::None
            }
            Kind::BackupSucceeded if !self.delivery.has_listener(notifier) => return event,
            Kind::BackupSucceeded | Kind::BackupRecovered => {
                Effect::Closes(vec![Problem::Backups, standby])
            }
            Kind::RecordingFailed => Effect::Opens(vec![Problem::Recording]),
            Kind::RecordingRecovered => Effect::Closes(vec![Problem::Recording]),
            _ => Effect::None,
        };
        let mut message = event.clone();
        if message.kind == Kind::BackupSucceeded {
            // It is posted only if it ends a failure, which may be another agent's.
            message.kind = Kind::BackupRecovered;
        }
        let is_symptom = is_symptom
            || (event.kind == Kind::RecordingFailed && decision.reach != Reachability::Quorum);
        if !is_symptom {
            self.held.retain(|held| !held.effect.overlaps(&effect));
            self.add(message, effect, notifier);
        } else if self.held.iter().all(|held| held.effect != effect) {
            self.held.push(Held { event: message, effect, since: Instant::now() });
        }
        event
    }

    fn add(&mut self, event: Event, effect: Effect, notifier: &Notifier) {
        self.delivery.add(event, effect, notifier);
        self.synced_at = None;
    }

    /// Passes on the failures that no outage explains, or that have outlasted it.
    fn release_held(&mut self, notifier: &Notifier) {
        let is_outage = self.delivery.open_problems().contains(&Problem::Cluster(Alert::NoQuorum));
        for held in std::mem::take(&mut self.held) {
            if is_outage {
                self.held.push(Held { since: Instant::now(), ..held });
            } else if held.since.elapsed() < self.hold_for {
                self.held.push(held);
            } else {
                self.add(held.event, held.effect, notifier);
            }
        }
    }

    /// The agent that has reported the failure may be gone.
    fn end_recording_failure(&mut self, notifier: &Notifier) {
        let status = self.status.status();
        if status.role == Role::Active
            && status.recording_error.is_none()
            && let Some(at) = status.recorded_at
            && self.delivery.open_problems().contains(&Problem::Recording)
        {
            let event = Event { timeline: status.timeline, ..Event::recording_recovered(at) };
            self.add(event, Effect::Closes(vec![Problem::Recording]), notifier);
        }
    }

    async fn sync_if_due(&mut self, connections: &Connections) {
        let notifier = &connections.notifier;
        let decision = self.decisions.borrow().clone();
        let pause = if notifier.webhook.is_some() || !self.held.is_empty() {
            self.poll_every
        } else if decision.role.is_working() || self.delivery.has_pending() {
            // It only has to learn whether another agent has a webhook, and what is open.
            6 * self.poll_every
        } else {
            Duration::MAX
        };
        if decision.role != Role::Starting && self.synced_at.is_none_or(|at| at.elapsed() >= pause)
        {
            self.delivery.sync(connections, decision.cluster_id).await;
            self.synced_at = Some(Instant::now());
        }
        let has_listener = self.delivery.has_listener(notifier);
        self.open.send_replace(has_listener.then(|| self.delivery.open_problems()));
    }
}

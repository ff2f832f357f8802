//! One connection of the recorder to one member.
//!
//! A timeline is one unbroken history of the cluster; a restore or a wipe starts the next. A checkpoint is a small object
//! in the store with the recorder's position, and hashes (fingerprints) of the last revisions. Changes are *proved* once
//! the watch is known to continue the timeline. Only proved changes are stored.
//!
//! A revision is *confirmed* once a linearizable read has returned it and the store holds every change up to it. Only
//! then does the status field `recorded_at` advance. The watch and the reads go to the same member, so a partitioned
//! member cannot make a stalled recording look current.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use quorate_backup::backup::linearizable_read;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::cluster_policy::admit;
use quorate_backup::error::BackupError;
use quorate_backup::format::checkpoint::{Confirmed, checkpoint_object};
use quorate_backup::format::delta::{Delta, LeaseFacts, UNKNOWN_LEASE_TTL};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::resolve::restorable_revision;
use quorate_backup::timeline::{Evidence, NeedsBackup, Recording, Watched, is_superseded};
use quorate_client::Client;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::delta_writer::put_to_each;
use super::interim_reads::InterimReads;
use super::interruption::{Interruption, REQUEST_TIMEOUT, WATCH_TIMEOUT, broken};
use super::proxied_watch::ProxiedWatch;
use super::read_ahead::{ReadAhead, ReceivedMessage};
use super::recorder::Recorder;
use super::watch_start::{member_at, open_watch};

/// A delta is written early when it reaches this size.
const DELTA_MAX_BYTES: usize = 16 << 20;
/// The longest time between two linearizable reads, and between two checks of users and roles.
const CONFIRM_EVERY: Duration = Duration::from_secs(10);
/// The longest time between two checkpoints, which `check` reads.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(30);
/// How often the recorder checks that the store can still restore what it has written.
const RESTORE_CHECK_EVERY: Duration = Duration::from_secs(60);
/// How long a recorder that is stopping waits for the last changes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const STORE_RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How often a failure that lasts is logged again.
const LOG_EVERY: Duration = Duration::from_secs(300);
const CONCURRENT_LEASE_LOOKUPS: usize = 16;

/// State that is kept across sessions.
pub struct SessionState {
    /// The last full backup that the scheduler stored.
    pub backups: watch::Receiver<Option<Arc<Manifest>>>,
    /// Set when `recorded_at` advances. The recorder then resets its failure counts.
    pub has_confirmed: bool,
    auth_revision: Option<u64>,
    /// When the current failure was last logged.
    logged_at: Option<Instant>,
}

impl SessionState {
    pub fn new(backups: watch::Receiver<Option<Arc<Manifest>>>) -> Self {
        Self { backups, has_confirmed: false, auth_revision: None, logged_at: None }
    }

    /// Whether a failure is new, or has not been logged for a while.
    pub fn should_log(&mut self) -> bool {
        let is_due = self.logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY);
        if is_due {
            self.logged_at = Some(Instant::now());
        }
        is_due
    }
}

pub struct Session<'a> {
    recorder: &'a mut Recorder,
    state: &'a mut SessionState,
    stop: &'a CancellationToken,
    member: Client,
    recording: Recording,
    watch: ReadAhead,
    interim_reads: InterimReads,
    /// Set if the endpoint is a gRPC proxy, whose watch needs extra checks.
    proxied: Option<ProxiedWatch>,
    opened_at: Instant,
    checkpointed_at: Option<Instant>,
}

impl<'a> Session<'a> {
    pub async fn run(
        recorder: &'a mut Recorder,
        state: &'a mut SessionState,
        endpoint: &str,
        stop: &'a CancellationToken,
    ) -> Interruption {
        let connected =
            stop.run_until_cancelled(Box::pin(connect(recorder, state, endpoint))).await;
        let (member, recording, watch, proxied) = match connected {
            Some(Ok(connected)) => connected,
            Some(Err(interruption)) => return interruption,
            None => return Interruption::Stopped,
        };
        let mut session = Self {
            recorder,
            state,
            stop,
            interim_reads: InterimReads::start(member.clone()),
            member,
            recording,
            watch,
            proxied,
            opened_at: Instant::now(),
            checkpointed_at: None,
        };
        session.report_progress(false);
        let Err(interruption) = session.follow().await;
        session.recorder.requests.watch_link.report(None); // Tells a running backup that the watch has ended.
        // Store the changes proved so far. They belong to this timeline, whatever happens to the cluster next.
        if matches!(session.flush().await, Err(Interruption::Stopped)) {
            tracing::error!("stopping although the last changes are not stored");
        }
        interruption
    }

    /// The session's main loop: catches up with the cluster, stores a delta when one is due, and receives watch events
    /// until the next pass. Returns only when the session is interrupted, such as by a failed request ([`broken`]).
    async fn follow(&mut self) -> Result<std::convert::Infallible, Interruption> {
        let every = self.recorder.every;
        let (mut flush_at, mut auth_check_at) = (Instant::now(), Instant::now());
        let mut restore_check_at = Instant::now() + RESTORE_CHECK_EVERY;
        loop {
            if Instant::now() >= restore_check_at {
                self.check_restorable().await?;
                restore_check_at = Instant::now() + RESTORE_CHECK_EVERY;
            }
            if Instant::now() >= auth_check_at {
                auth_check_at = Instant::now() + CONFIRM_EVERY;
                self.check_auth_revision().await;
            }
            let stop = self.stop;
            self.catch_up().await?;
            if Instant::now() >= flush_at {
                flush_at = Instant::now() + every;
                self.flush().await?;
            }
            self.publish().await;
            let next_round = flush_at.min(Instant::now() + CONFIRM_EVERY);
            loop {
                let received = tokio::select! {
                    () = stop.cancelled() => break,
                    () = tokio::time::sleep_until(next_round) => break,
                    // A backup is asking whether the watch stayed open during its snapshot. `catch_up` replies.
                    () = self.recorder.requests.watch_link.asked() => break,
                    received = self.watch.next() => received,
                };
                self.receive(received).await?;
                if Instant::now() >= next_round {
                    break;
                }
            }
            if stop.is_cancelled() {
                let _ = tokio::time::timeout(DRAIN_TIMEOUT, self.drain()).await;
                return Err(Interruption::Stopped);
            }
            self.handle_new_backup()?;
        }
    }

    /// Receives the last changes. If there are none, the checkpoint may be 30 s old, and the next recorder would take all
    /// that time for a gap.
    async fn drain(&mut self) {
        if self.catch_up().await.is_ok() && self.recording.pending().is_none() {
            _ = self.write_checkpoint().await;
        }
    }

    /// Checks that the store can still restore what was recorded, because objects can disappear or turn out to be
    /// damaged after they were written. If the check fails, the next session records the missing changes again, or
    /// requests a full backup.
    async fn check_restorable(&self) -> Result<(), Interruption> {
        // The next session could not start without the store, and would date its changes late. A failed write reports the outage.
        let Ok(catalogue) = Catalogue::read(self.recorder.store().as_ref()).await else {
            return Ok(());
        };
        let restorable = restorable_revision(&catalogue, self.recording.timeline());
        let stored = self.recording.stored_revision();
        if restorable >= stored {
            return Ok(());
        }
        let error = format!(
            "changes were stored up to revision {stored}, but the store can restore only revision {restorable}"
        );
        tracing::error!("{error}");
        self.recorder.status.update(|status| status.recording_error = Some(error));
        Err(Interruption::Outdated)
    }

    /// Reads the cluster's current revision, and then reads the watch until it has delivered that revision.
    async fn catch_up(&mut self) -> Result<(), Interruption> {
        let (at, read_start) = (Timestamp::now(), Instant::now());
        let header = linearizable_read(&self.member).await.map_err(broken)?;
        if !self.recording.is_plausible(&format!("{:x}", header.cluster_id), header.revision) {
            return Err(broken("another cluster answers at this endpoint"));
        }
        while !self.recording.has_reached(header.revision) {
            let received = tokio::time::timeout(WATCH_TIMEOUT, self.watch.next()).await;
            let stalled =
                |_| broken(format!("the watch has not delivered revision {}", header.revision));
            self.receive(received.map_err(stalled)?).await?;
        }
        // On an idle cluster the loop above reads nothing, and would miss that the watch has ended.
        if let Some(received) = self.watch.next().now_or_never() {
            self.receive(received).await?;
        }
        self.check_proxy_history().await?;
        self.recording.confirm(Confirmed { revision: header.revision, at });
        self.interim_reads.postpone();
        let (timeline, tail) =
            (self.recording.timeline().to_owned(), self.recording.tail().clone());
        let watched = Watched { timeline, since: self.opened_at, until: read_start, tail };
        // A proxy hides interruptions, so its watch proves nothing to a running backup.
        self.recorder.requests.watch_link.report(self.proxied.is_none().then_some(watched));
        Ok(())
    }

    /// Detects a restore that a proxy hid. Must precede every delta and checkpoint: the next session trusts their hashes.
    async fn check_proxy_history(&mut self) -> Result<(), Interruption> {
        let Some(proxied) = &mut self.proxied else { return Ok(()) };
        Box::pin(proxied.verify(&self.member, &mut self.recording)).await
    }

    async fn receive(&mut self, received: Option<ReceivedMessage>) -> Result<(), Interruption> {
        let Some(ReceivedMessage { at, message }) = received else {
            return Err(broken("the watch ended"));
        };
        let message = message.map_err(broken)?;
        // The client reconnected automatically, so continuity is no longer proved.
        if message.created {
            return Err(broken("the watch was interrupted"));
        }
        while let Some((cluster_id, read)) = self.interim_reads.next() {
            if self.recording.is_plausible(&format!("{cluster_id:x}"), read.revision) {
                self.recording.note_interim_read(read);
            }
        }
        self.recording.receive(message.events, at)?;
        let has_just_lost_most_keys = self.recording.take_key_loss();
        if has_just_lost_most_keys {
            tracing::info!("many keys have been deleted: requesting a full backup");
            self.recorder.requests.request_fresh();
        }
        if self.recording.pending_bytes() >= DELTA_MAX_BYTES {
            let stored = self.recording.stored_revision();
            // Changes that are not proved to continue the timeline cannot be stored, and must not pile up.
            self.recording.pending().ok_or(NeedsBackup::Unproved(stored))?;
            self.flush().await?;
        }
        Ok(())
    }

    /// Handles a full backup that the scheduler has just stored. Ends the session if that backup is in another
    /// timeline.
    fn handle_new_backup(&mut self) -> Result<(), Interruption> {
        if !self.state.backups.has_changed().unwrap_or_default() {
            return Ok(());
        }
        let Some(backup) = self.state.backups.borrow().clone() else { return Ok(()) };
        if backup.cluster_id != self.recording.timeline() {
            return Err(Interruption::Outdated);
        }
        // The open watch covers the same changes as the early one.
        drop(self.recorder.requests.take_early_watch());
        self.state.backups.mark_unchanged();
        self.recording.count_keys_from(&backup);
        Ok(())
    }

    /// Stores the pending changes. Retries until a store accepts them or the agent shuts down.
    async fn flush(&mut self) -> Result<(), Interruption> {
        self.check_proxy_history().await?;
        let Some(delta) = self.recording.pending() else { return Ok(()) };
        // Look up the leases through any member, because this session's member may just have failed.
        let cluster = self.recorder.client.with_timeout(Some(REQUEST_TIMEOUT));
        delta.leases = lease_ttls(&cluster, delta).await;
        // A stop gets one more attempt. It may come from a reload that ends the outage, and the buffered changes can then follow.
        let mut is_last_attempt = self.stop.is_cancelled();
        while let Err(error) = self.write_delta().await {
            self.report_failure("cannot store changes", &error);
            if is_last_attempt {
                return Err(Interruption::Stopped);
            }
            let pause = tokio::time::sleep(STORE_RETRY_PAUSE);
            is_last_attempt = self.stop.run_until_cancelled(pause).await.is_none();
        }
        let (store, timeline) = (self.recorder.store(), self.recording.timeline());
        if is_superseded(store.as_ref(), timeline).await.map_err(broken)? {
            return Err(Interruption::Outdated);
        }
        self.publish().await;
        Ok(())
    }

    async fn write_delta(&mut self) -> Result<(), BackupError> {
        // The checkpoint comes first, so that after a crash it covers every stored revision.
        self.write_checkpoint().await?;
        let timeline = self.recording.timeline().to_owned();
        let Some(delta) = self.recording.pending() else { return Ok(()) };
        let (name, bytes) = delta.encode(&timeline, Timestamp::now(), &self.recorder.keys)?;
        let trouble = put_to_each(&self.recorder.store(), &name.object, &bytes.into()).await?;
        if let Some(trouble) = &trouble {
            tracing::warn!(%trouble, "changes are stored, but not in every store");
        }
        tracing::debug!(after = name.after, last = name.last, "changes stored");
        self.recording.stored();
        self.report_progress(trouble.is_some());
        self.recorder.status.update(|status| status.recorded_revision = Some(name.last));
        Ok(())
    }

    fn report_failure(&mut self, message: &str, error: &BackupError) {
        if self.state.should_log() {
            let hint = error.hint().map(|hint| hint.render(&self.recorder.place));
            tracing::error!(%error, hint, "{message}");
        }
        self.recorder.status.update(|status| status.recording_error = Some(error.to_string()));
    }

    fn report_progress(&self, has_missed_a_store: bool) {
        self.recorder.progress.send_modify(|progress| {
            self.recording.timeline().clone_into(&mut progress.timeline);
            progress.revision = self.recording.stored_revision();
            progress.n_missed += u64::from(has_missed_a_store);
        });
    }

    async fn write_checkpoint(&mut self) -> Result<(), BackupError> {
        let checkpoint =
            self.recording.checkpoint(SignedDuration::try_from(self.recorder.every).ok());
        let name = checkpoint_object(self.recording.timeline());
        put_to_each(&self.recorder.store(), &name, &checkpoint.encode()).await?;
        // Stays `None` until a revision is confirmed, so that `publish` then writes a checkpoint at once.
        self.checkpointed_at = self.recording.confirmed().map(|_| Instant::now());
        Ok(())
    }

    /// Reports the revision and time up to which the deltas are complete: in the status, and periodically in the store.
    async fn publish(&mut self) {
        let Some(Confirmed { at, .. }) = self.recording.confirmed() else { return };
        // An idle cluster produces no deltas, so a failed checkpoint write is then the only sign that the store rejects
        // writes.
        if self.checkpointed_at.is_none_or(|last| last.elapsed() >= CHECKPOINT_EVERY)
            && let Err(error) = self.write_checkpoint().await
        {
            return self.report_failure("cannot write the checkpoint", &error);
        }
        if self.recorder.status.status().recorded_at == Some(at) {
            return;
        }
        (self.state.has_confirmed, self.state.logged_at) = (true, None);
        let revision = self.recording.stored_revision();
        self.recorder.status.update(|status| {
            (status.recorded_revision, status.recorded_at) = (Some(revision), Some(at));
            status.recording_error = None;
        });
    }

    /// Requests a full backup if users or roles have changed, because a watch does not report such changes. etcd 3.4
    /// does not report its auth revision, so they go undetected there.
    async fn check_auth_revision(&mut self) {
        let Ok(status) = self.member.auth().status().await else { return };
        let seen = self.state.auth_revision.replace(status.auth_revision);
        let known = seen.or(self.recording.auth_revision_at_backup());
        if known.is_some_and(|known| known != status.auth_revision) {
            tracing::info!("users or roles have changed: requesting a full backup");
            self.recorder.requests.request_fresh();
        }
    }
}

/// Opens a watch that starts early enough to prove that the member continues the timeline.
async fn connect(
    recorder: &Recorder,
    state: &mut SessionState,
    endpoint: &str,
) -> Result<(Client, Recording, ReadAhead, Option<ProxiedWatch>), Interruption> {
    let member = member_at(&recorder.client, endpoint)?;
    let status = member.maintenance().status().await.map_err(broken)?;
    let cluster_id = format!("{:x}", status.header.unwrap_or_default().cluster_id);
    state.backups.mark_unchanged();
    // Always resume from the state in the store. While this agent was disconnected, another process may have extended
    // or ended the timeline.
    let mut recording = resume(recorder, &cluster_id).await?;
    if let Some((backup, early)) = recorder.requests.take_early_watch()
        && let Some((member, watch)) = early.hand_over(&backup, &mut recording).await
    {
        return Ok((member, recording, watch, None));
    }
    let watch = open_watch(&member, &mut recording, &recorder.spool_dir).await?;
    let proxied = ProxiedWatch::detect(&member).await?;
    Ok((member, recording, watch, proxied))
}

async fn resume(recorder: &Recorder, cluster_id: &str) -> Result<Recording, Interruption> {
    let store = &*recorder.store();
    let catalogue = Catalogue::read(store).await.map_err(broken)?;
    admit(store, &catalogue, cluster_id, &recorder.keys).await.map_err(broken)?;
    let timeline = catalogue.current_timeline(cluster_id).ok_or(NeedsBackup::NoBase)?;
    let evidence = Evidence::read(store, &catalogue, timeline, &recorder.keys).await;
    Ok(Recording::resume(&catalogue, timeline, evidence)?)
}

/// The TTLs of the leases that a delta's keys are attached to. A lease that has already expired or been revoked is
/// omitted: a later event deletes its keys.
async fn lease_ttls(cluster: &Client, delta: &Delta) -> Vec<LeaseFacts> {
    let events = delta.batches.iter().flat_map(|batch| &batch.events);
    let ids = events.filter_map(|event| event.kv.as_ref()).map(|kv| kv.lease);
    let ids: BTreeSet<_> = ids.filter(|id| *id != 0).collect();
    let n_leases = ids.len();
    let lookups = ids
        .into_iter()
        .map(|id| async move { (id, cluster.lease().time_to_live(id, false).await) });
    let mut responses = stream::iter(lookups).buffer_unordered(CONCURRENT_LEASE_LOOKUPS);
    let (mut leases, mut n_answered, mut n_failed_in_a_row) = (Vec::new(), 0, 0);
    // If a whole batch of concurrent lookups fails, the cluster is most likely down. Stop then, so that storing the
    // changes does not wait for thousands of timeouts.
    while n_failed_in_a_row < CONCURRENT_LEASE_LOOKUPS
        && let Some((id, response)) = responses.next().await
    {
        let Ok(response) = response else {
            n_failed_in_a_row += 1;
            continue;
        };
        (n_answered, n_failed_in_a_row) = (n_answered + 1, 0);
        if response.granted_ttl > 0 {
            leases.push(LeaseFacts { id, ttl: response.granted_ttl });
        }
    }
    if n_answered < n_leases {
        tracing::warn!(
            leases = n_leases - n_answered,
            "cannot read the TTL of some leases: until the next full backup, a restore gives them a TTL of {UNKNOWN_LEASE_TTL} s"
        );
    }
    leases
}

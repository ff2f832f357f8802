//! One connection of the recorder to one member.
//!
//! The watch and the linearizable reads go to the same member. `recorded_at` advances only when a read has returned the
//! cluster's revision and the store holds every change up to that revision. A partitioned member therefore cannot make
//! a stalled recording look current.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use quorate_client::{Client, ClientError, EtcdError, WatchOptions};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::delta_writer::put_to_each;
use super::read_ahead::{ReadAhead, ReceivedMessage};
use super::recorder::Recorder;
use crate::backup::linearizable_read;
use crate::catalogue::Catalogue;
use crate::error::AgentError;
use crate::format::checkpoint::{Confirmed, checkpoint_object};
use crate::format::delta::{Delta, LeaseFacts, UNKNOWN_LEASE_TTL};
use crate::format::manifest::Manifest;
use crate::resolve::restorable_revision;
use crate::timeline::{ClusterPosition, Evidence, KvHash, NeedsBackup, Recording, is_superseded};

/// A delta is written early when it reaches this size.
const DELTA_MAX_BYTES: usize = 16 << 20;
/// The longest time between two linearizable reads, and between two checks of users and roles.
const CONFIRM_EVERY: Duration = Duration::from_secs(10);
/// The longest time between two checkpoints, which `check` reads.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(30);
/// How often the recorder checks that the store can still restore what it has written.
const AUDIT_EVERY: Duration = Duration::from_secs(60);
/// How long a watch may deliver nothing while events are known to be outstanding.
const WATCH_TIMEOUT: Duration = Duration::from_secs(15);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// HashKV reads the member's whole database.
const HASH_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a recorder that is stopping waits for the last changes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const STORE_RETRY_PAUSE: Duration = Duration::from_secs(2);
const CONCURRENT_LEASE_LOOKUPS: usize = 16;

/// Why a session ended.
pub enum Interruption {
    Stopped,
    /// The store has changed, for example because a new timeline has started, and has to be read again.
    Outdated,
    /// The next connection can resume.
    Broken(String),
    NeedsBackup(NeedsBackup),
}

impl From<NeedsBackup> for Interruption {
    fn from(reason: NeedsBackup) -> Self {
        Self::NeedsBackup(reason)
    }
}

fn broken(error: impl Display) -> Interruption {
    Interruption::Broken(error.to_string())
}

/// State that is kept across sessions.
pub struct SessionState {
    pub backups: watch::Receiver<Option<Arc<Manifest>>>,
    pub has_confirmed: bool,
    auth_revision: Option<u64>,
}

impl SessionState {
    pub fn new(backups: watch::Receiver<Option<Arc<Manifest>>>) -> Self {
        Self { backups, has_confirmed: false, auth_revision: None }
    }
}

pub struct Session<'a> {
    recorder: &'a mut Recorder,
    state: &'a mut SessionState,
    stop: &'a CancellationToken,
    member: Client,
    recording: Recording,
    watch: ReadAhead,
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
        let (member, recording, watch) = match connected {
            Some(Ok(connected)) => connected,
            Some(Err(interruption)) => return interruption,
            None => return Interruption::Stopped,
        };
        let mut session =
            Self { recorder, state, stop, member, recording, watch, checkpointed_at: None };
        session.report_progress(false);
        let Err(interruption) = session.follow().await;
        // Store the changes verified so far. They belong to this timeline, whatever happens to the cluster next.
        if matches!(session.flush().await, Err(Interruption::Stopped)) {
            tracing::error!("stopping although the last changes are not stored");
        }
        interruption
    }

    async fn follow(&mut self) -> Result<std::convert::Infallible, Interruption> {
        let every = self.recorder.every;
        let (mut flush_at, mut auth_check_at) = (Instant::now(), Instant::now());
        let mut audit_at = Instant::now() + AUDIT_EVERY;
        loop {
            if Instant::now() >= audit_at {
                self.audit().await?;
                audit_at = Instant::now() + AUDIT_EVERY;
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
            while let Some(Ok(received)) = stop
                .run_until_cancelled(tokio::time::timeout_at(next_round, self.watch.next()))
                .await
            {
                self.receive(received).await?;
                if Instant::now() >= next_round {
                    break;
                }
            }
            if stop.is_cancelled() {
                let _ = tokio::time::timeout(DRAIN_TIMEOUT, self.catch_up()).await;
                return Err(Interruption::Stopped);
            }
            self.follow_backups()?;
        }
    }

    /// Checks that the store can still restore what was recorded, because objects can disappear or turn out to be
    /// damaged after they were written. If the check fails, the next session records the missing changes again, or
    /// requests a full backup.
    async fn audit(&self) -> Result<(), Interruption> {
        let catalogue = Catalogue::read(self.recorder.store.as_ref()).await.map_err(broken)?;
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
        let at = Timestamp::now();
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
        self.recording.confirm(Confirmed { revision: header.revision, at });
        Ok(())
    }

    async fn receive(&mut self, received: Option<ReceivedMessage>) -> Result<(), Interruption> {
        let Some(ReceivedMessage { at, message, .. }) = received else {
            return Err(broken("the watch ended"));
        };
        let message = message.map_err(broken)?;
        // The client reconnected automatically, so continuity has not been verified.
        if message.created {
            return Err(broken("the watch was interrupted"));
        }
        self.recording.receive(message.events, at)?;
        if self.recording.take_key_loss() {
            tracing::warn!("most keys have been deleted: requesting a full backup");
            self.recorder.requests.request_fresh();
        }
        if self.recording.pending_bytes() >= DELTA_MAX_BYTES {
            let stored = self.recording.stored_revision();
            self.recording.pending().ok_or(NeedsBackup::Unproved(stored))?;
            self.flush().await?;
        }
        Ok(())
    }

    fn follow_backups(&mut self) -> Result<(), Interruption> {
        if !self.state.backups.has_changed().unwrap_or_default() {
            return Ok(());
        }
        let Some(backup) = self.state.backups.borrow().clone() else { return Ok(()) };
        if backup.cluster_id != self.recording.timeline() {
            return Err(Interruption::Outdated);
        }
        self.state.backups.mark_unchanged();
        self.recording.count_keys_from(backup.snapshot.total_keys);
        Ok(())
    }

    /// Stores the pending changes. Retries until a store accepts them or the agent shuts down.
    async fn flush(&mut self) -> Result<(), Interruption> {
        let Some(delta) = self.recording.pending() else { return Ok(()) };
        // Look up the leases through any member, because this session's member may just have failed.
        let cluster = self.recorder.client.with_timeout(Some(REQUEST_TIMEOUT));
        delta.leases = leases(&cluster, delta).await;
        while let Err(error) = self.write().await {
            tracing::error!(%error, "cannot store changes");
            self.recorder.status.update(|status| status.recording_error = Some(error.to_string()));
            let pause = tokio::time::sleep(STORE_RETRY_PAUSE);
            self.stop.run_until_cancelled(pause).await.ok_or(Interruption::Stopped)?;
        }
        let (store, timeline) = (self.recorder.store.as_ref(), self.recording.timeline());
        if is_superseded(store, timeline).await.map_err(broken)? {
            return Err(Interruption::Outdated);
        }
        self.publish().await;
        Ok(())
    }

    async fn write(&mut self) -> Result<(), AgentError> {
        // The checkpoint comes first, so that after a crash it covers every stored revision.
        self.write_checkpoint().await?;
        let timeline = self.recording.timeline().to_owned();
        let Some(delta) = self.recording.pending() else { return Ok(()) };
        let (name, bytes) = delta.encode(&timeline, Timestamp::now(), &self.recorder.keys)?;
        let trouble = put_to_each(&self.recorder.store, &name.object, &bytes.into()).await?;
        if let Some(trouble) = &trouble {
            tracing::warn!(%trouble, "changes are stored, but not in every store");
        }
        tracing::debug!(after = name.after, last = name.last, "changes stored");
        self.recording.stored();
        self.report_progress(trouble.is_some());
        self.recorder.status.update(|status| status.recorded_revision = Some(name.last));
        Ok(())
    }

    fn report_progress(&self, has_missed_a_store: bool) {
        self.recorder.progress.send_modify(|progress| {
            self.recording.timeline().clone_into(&mut progress.timeline);
            progress.revision = self.recording.stored_revision();
            progress.n_missed += u64::from(has_missed_a_store);
        });
    }

    async fn write_checkpoint(&mut self) -> Result<(), AgentError> {
        let checkpoint =
            self.recording.checkpoint(SignedDuration::try_from(self.recorder.every).ok());
        let name = checkpoint_object(self.recording.timeline());
        put_to_each(&self.recorder.store, &name, &checkpoint.encode()).await?;
        // Write a checkpoint the first time `recorded_at` advances, without waiting for the periodic one.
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
            tracing::error!(%error, "cannot write the checkpoint");
            self.recorder.status.update(|status| status.recording_error = Some(error.to_string()));
            return;
        }
        if self.recorder.status.status().recorded_at == Some(at) {
            return;
        }
        self.state.has_confirmed = true;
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
) -> Result<(Client, Recording, ReadAhead), Interruption> {
    let member = recorder.client.at(endpoint).map_err(broken)?.with_require_leader();
    let member = member.with_timeout(Some(REQUEST_TIMEOUT));
    let status = member.maintenance().status().await.map_err(broken)?;
    let cluster_id = format!("{:x}", status.header.unwrap_or_default().cluster_id);
    state.backups.mark_unchanged();
    // Always resume from the state in the store. While this agent was disconnected, another process may have extended
    // or ended the timeline.
    let mut recording = resume(recorder, &cluster_id).await?;
    let watch = open_watch(&member, &mut recording).await?;
    Ok((member, recording, watch))
}

async fn resume(recorder: &Recorder, cluster_id: &str) -> Result<Recording, Interruption> {
    let store = recorder.store.as_ref();
    let catalogue = Catalogue::read(store).await.map_err(broken)?;
    let timeline = catalogue.current_timeline(cluster_id).ok_or(NeedsBackup::NoBase)?;
    let evidence = Evidence::read(store, &catalogue, timeline, &recorder.keys).await;
    Ok(Recording::resume(&catalogue, timeline, evidence)?)
}

async fn open_watch(member: &Client, recording: &mut Recording) -> Result<ReadAhead, Interruption> {
    // Read the cluster's revision after the catalogue. In that order, a store that is ahead of the cluster means that
    // the cluster has been rolled back.
    let revision = linearizable_read(member).await.map_err(broken)?.revision;
    let raft_index = member.maintenance().status().await.map_err(broken)?.raft_index;
    let mut position =
        ClusterPosition { revision, raft_index: Some(raft_index), compact_revision: 0 };
    let mut start = recording.connect(position)?;
    if let Some(compact_revision) = compacted_at(member, start.revision).await? {
        position.compact_revision = compact_revision;
        start = recording.connect(position)?;
    }
    // No fragments: etcd takes quadratic time to split a large response.
    let options = WatchOptions {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision: start.revision,
        ..WatchOptions::default()
    };
    let mut watch = ReadAhead::of(member.watch().start(options));
    let created = tokio::time::timeout(REQUEST_TIMEOUT, watch.next()).await.ok().flatten();
    created.ok_or_else(|| broken("the watch was not created"))?.message.map_err(broken)?;
    if let Some(expected) = start.hash {
        recording.verify_by_hash(hash_kv(member, expected.revision).await?)?;
    }
    Ok(watch)
}

/// The member's compact revision, if it is above `revision`. The only cheap way to get it is from the error of a watch
/// that starts at a compacted revision.
async fn compacted_at(member: &Client, revision: i64) -> Result<Option<i64>, Interruption> {
    let key = bytes::Bytes::from_static(&[0]);
    // The read is linearizable, because a gRPC proxy answers serializable reads from its cache.
    let request = quorate_client::proto::etcdserverpb::RangeRequest {
        key: key.clone(),
        revision,
        ..Default::default()
    };
    match member.kv().range(request).await {
        Ok(_) => return Ok(None),
        Err(error) if error.etcd() == Some(EtcdError::Compacted) => {}
        Err(error) => return Err(broken(error)),
    }
    let mut watch =
        member.watch().start(WatchOptions { key, start_revision: revision, ..Default::default() });
    let rejected = async {
        loop {
            match watch.next().await {
                Some(Ok(_)) => {}
                Some(Err(ClientError::Compacted { compact_revision })) => {
                    return Ok(Some(compact_revision));
                }
                Some(Err(error)) => return Err(broken(error)),
                None => return Err(broken("the watch ended")),
            }
        }
    };
    tokio::time::timeout(WATCH_TIMEOUT, rejected).await.map_err(broken)?
}

/// `None` if the member cannot hash that revision.
async fn hash_kv(member: &Client, revision: i64) -> Result<Option<KvHash>, Interruption> {
    let maintenance = member.with_timeout(Some(HASH_TIMEOUT)).maintenance();
    // At the compact revision, etcd either rejects the request or answers with the hash from before the compaction. The current revision
    // is always hashed afresh.
    let current = maintenance.hash_kv(0).await.map_err(broken)?;
    let answer = match current.header.is_some_and(|header| header.revision == revision) {
        true => Some(current),
        false => match maintenance.hash_kv(revision).await {
            Err(error) if error.etcd() == Some(EtcdError::Compacted) => None,
            answer => Some(answer.map_err(broken)?),
        },
    };
    Ok(answer.map(|it| KvHash { revision, compact_revision: it.compact_revision, hash: it.hash }))
}

/// The TTLs of the leases that a delta's keys are attached to. A lease that has already expired or been revoked is
/// omitted: a later event deletes its keys.
async fn leases(cluster: &Client, delta: &Delta) -> Vec<LeaseFacts> {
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

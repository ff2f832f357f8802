//! Applies a journal to the cluster in guarded batches. The journal is the undo file: it has one
//! step per key to write, with the step's status.
//!
//! A guard is a transaction condition on the key's modification revision. Guards also make a retry safe: if a
//! transaction was applied but its response was lost, its guards fail on the retry. Reading the keys then shows whether
//! this restore or another client wrote them.
//!
//! Several batches are sent at once, unless Kubernetes needs their objects in order.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use quorate_client::{Client, ClientError, Code, Config, EtcdError};
use quorate_proto::etcdserverpb::TxnResponse;

use super::deletions::Deletions;
use super::frame::{Record, Status};
use super::quota::check_room;
use super::transaction::{failed_guards, guarded};
use super::{Journal, LostClaim, SkipReason};
use crate::{Entry, Error, LiveView, Progress, Result, Selection, Unit};

/// The first batch fits etcd's default limits. A server with lower limits rejects it, and the next one is smaller.
const BATCH_STEPS: usize = 128;
const BATCH_BYTES: usize = 1 << 20;

/// The most that is sent at once, after one sync of the journal.
const WAVE_BATCHES: usize = 8;
const WAVE_BYTES: usize = 2 << 20;

/// The quota is checked again after this many bytes, because other clients write too.
const QUOTA_CHECK_BYTES: usize = 16 << 20;

/// How often in a row an unavailable cluster is tried again, and the pause between the attempts.
const RETRIES_MAX: u32 = 15;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The result of all runs of a journal so far.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub written: u64,
    /// The planned keys that were not written.
    pub skipped: Vec<(Bytes, SkipReason)>,
    /// Keys that another client created and deleted just before this run created them.
    pub recreated: Vec<Bytes>,
    /// Set if the check for `recreated` keys was incomplete, with the reason.
    pub unchecked: Option<&'static str>,
    /// How long the restore waited after its last write before it looked for `vanished` keys. Zero
    /// if it did not look.
    pub watched: Duration,
    /// Written keys that another client has deleted again.
    pub vanished: Vec<Bytes>,
    /// Describes an address that a restored Service shares with another.
    pub address_conflict: Option<String>,
    /// Restored claims that Kubernetes marks as Lost.
    pub lost_claims: Vec<LostClaim>,
}

/// Writes the steps that are not done yet. `ranks` are by step. Only steps of one rank may overtake each other.
pub(super) async fn write(
    journal: &mut Journal,
    client: &Client,
    ranks: HashMap<usize, usize>,
    progress: &Progress,
) -> Result<Outcome> {
    // Only the server knows how large a request may be.
    let config = Config { send_limit_bytes: usize::MAX, ..client.config().clone() };
    let mut executor = Executor::new(journal, Client::connect(config).await?, ranks)?;
    let mut failures = 0;
    loop {
        match executor.send_wave(progress).await {
            Ok(true) => failures = 0,
            Ok(false) => return executor.finish(),
            Err(Error::Cluster(error)) if is_transient(&error) && failures < RETRIES_MAX => {
                failures += 1;
                executor.needs_history_check = true;
                executor.deletions.disconnect();
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            // A second attempt could append the same bytes to a mirror again.
            Err(error @ Error::Journal { .. }) => return Err(error),
            Err(error) => {
                // This saves which batch was rejected. If it fails, that batch stays in doubt.
                _ = executor.journal.sync();
                return Err(error);
            }
        }
    }
}

impl Journal {
    /// Pins the cluster's current revision, and fails if the plan was made for another cluster.
    /// Retries during an election.
    pub(super) async fn pin(&self, client: &Client) -> Result<LiveView> {
        for _ in 0..RETRIES_MAX {
            match self.pin_once(client).await {
                Err(Error::Cluster(error)) if is_transient(&error) => {
                    tokio::time::sleep(RETRY_PAUSE).await
                }
                result => return result,
            }
        }
        self.pin_once(client).await
    }

    pub(super) async fn pin_once(&self, client: &Client) -> Result<LiveView> {
        let first = (self.len() > 0).then(|| self.key(0).clone());
        let readable = Selection::Keys(first.into_iter().collect());
        let cluster = LiveView::pin(client, &readable).await?;
        self.check_cluster(&cluster)?;
        Ok(cluster.urgent())
    }
}

/// The steps of one transaction.
#[derive(Default)]
struct Batch {
    steps: Vec<usize>,
    records: Vec<Record>,
    bytes: usize,
}

struct Executor<'a> {
    journal: &'a mut Journal,
    client: Client,
    /// All steps before this one have a final status.
    first_unsettled: usize,
    /// The steps that an earlier transaction may have applied.
    maybe_applied: HashSet<usize>,
    ranks: HashMap<usize, usize>,
    deletions: Deletions,
    needs_history_check: bool,
    batch_steps: usize,
    /// The server's limit, as far as it is known.
    batch_steps_max: usize,
    batch_bytes: usize,
    /// Grows while the batches succeed.
    wave_batches: usize,
    /// The number of bytes that may still be sent before the quota is checked again.
    quota_credit: usize,
    outcome: Outcome,
}

impl<'a> Executor<'a> {
    fn new(journal: &'a mut Journal, client: Client, ranks: HashMap<usize, usize>) -> Result<Self> {
        let with_status = |journal: &Journal, status| {
            Vec::from_iter((0..journal.len()).filter(|index| journal.status(*index) == status))
        };
        // The operator may have raised the server's limit.
        journal.mark(&with_status(journal, Status::TooLarge), Status::Pending, 0)?;
        Ok(Self {
            maybe_applied: with_status(journal, Status::InDoubt).into_iter().collect(),
            deletions: Deletions::new(journal),
            journal,
            client,
            first_unsettled: 0,
            ranks,
            needs_history_check: true,
            batch_steps: BATCH_STEPS,
            batch_steps_max: BATCH_STEPS,
            batch_bytes: BATCH_BYTES,
            wave_batches: 1,
            quota_credit: 0,
            outcome: Outcome::default(),
        })
    }

    /// Sends the next batches. Returns false when there is none left.
    async fn send_wave(&mut self, progress: &Progress) -> Result<bool> {
        if self.needs_history_check {
            self.check_history().await?;
        }
        self.deletions.poll()?;
        self.mark_deleted()?;
        let wave = self.next_wave()?;
        progress.report(Unit::Keys, self.first_unsettled as u64, self.journal.len() as u64);
        if wave.is_empty() {
            return self.check_history().await.map(|()| false);
        }
        self.check_quota(&wave).await?;
        for batch in &wave {
            self.journal.mark(&batch.steps, Status::InDoubt, 0)?;
        }
        self.journal.sync()?;
        let kv = self.client.kv();
        let responses = join_all(wave.iter().map(|batch| kv.txn(guarded(&batch.records)))).await;
        let has_succeeded = responses.iter().all(|it| it.as_ref().is_ok_and(|it| it.succeeded));
        if has_succeeded {
            self.wave_batches = WAVE_BATCHES.min(self.wave_batches * 2);
            self.batch_steps = self.batch_steps_max.min(self.batch_steps * 2);
        } else {
            self.wave_batches = 1;
        }
        // Every response is recorded, also after an error.
        let mut outcome = Ok(());
        for (batch, response) in wave.iter().zip(responses) {
            outcome = outcome.and(self.record(batch, response).await);
        }
        outcome.map(|()| true)
    }

    async fn record(
        &mut self,
        Batch { steps, records, .. }: &Batch,
        response: Result<TxnResponse, ClientError>,
    ) -> Result<()> {
        let response = match response {
            Ok(response) => response,
            Err(error) => return self.on_error(error, steps, records),
        };
        let header = response.header.unwrap_or_default();
        if header.cluster_id != self.journal.cluster_id() {
            return Err(Error::OtherCluster {
                expected: self.journal.cluster_id(),
                found: header.cluster_id,
            });
        }
        if response.succeeded {
            return self.journal.mark(steps, Status::Written, header.revision);
        }
        self.mark_not_applied(steps)?;
        let failed = failed_guards(records, &response);
        if failed.is_empty() {
            return Err(Error::Inconsistent(
                "a transaction failed although all its keys are unchanged",
            ));
        }
        for position in failed {
            self.resolve_failed_guard(steps[position]).await?;
        }
        Ok(())
    }

    async fn check_quota(&mut self, wave: &[Batch]) -> Result<()> {
        let added = |record: &Record| Some(record.key.len() + record.after.as_ref()?.value.len());
        let bytes: usize = wave.iter().flat_map(|batch| &batch.records).filter_map(added).sum();
        if bytes > self.quota_credit {
            check_room(&self.client, bytes as u64).await?;
            self.quota_credit = QUOTA_CHECK_BYTES;
        }
        self.quota_credit = self.quota_credit.saturating_sub(bytes);
        Ok(())
    }

    /// Records that the server rejected a batch, so that an undo does not take another client's write for ours.
    fn mark_not_applied(&mut self, steps: &[usize]) -> Result<()> {
        let not_applied = steps.iter().copied().filter(|step| !self.maybe_applied.contains(step));
        self.journal.mark(&Vec::from_iter(not_applied), Status::Pending, 0)
    }

    fn unsettled(&self, from: usize) -> impl Iterator<Item = usize> {
        (from..self.journal.len()).filter(|step| self.journal.status(*step).is_unsettled())
    }

    fn next_wave(&mut self) -> Result<Vec<Batch>> {
        let first = self.unsettled(self.first_unsettled).next();
        self.first_unsettled = first.unwrap_or(self.journal.len());
        let rank = self.ranks.get(&self.first_unsettled);
        let mut wave: Vec<Batch> = Vec::new();
        let mut from = self.first_unsettled;
        let mut bytes = 0;
        while wave.len() < self.wave_batches && bytes < WAVE_BYTES {
            let batch = self.batch_from(from)?;
            let Some(last) = batch.steps.last() else { break };
            if batch.steps.iter().any(|step| self.ranks.get(step) != rank) {
                // A batch with a later rank is sent alone.
                if wave.is_empty() {
                    wave.push(batch);
                }
                break;
            }
            from = last + 1;
            bytes += batch.bytes;
            wave.push(batch);
        }
        Ok(wave)
    }

    fn batch_from(&self, from: usize) -> Result<Batch> {
        let mut batch = Batch::default();
        for step in self.unsettled(from).take(self.batch_steps) {
            let record = self.journal.record(step)?;
            let bytes = batch.bytes + weight(&record);
            let starts_group = self.journal.group_of(step).start == step;
            if bytes > self.batch_bytes && !batch.steps.is_empty() && starts_group {
                break;
            }
            batch.steps.push(step);
            batch.records.push(record);
            batch.bytes = bytes;
        }
        Ok(batch)
    }

    /// Shrinks the batch or gives up on its only group of steps, if that is what the error calls for. Returns any other error.
    fn on_error(&mut self, error: ClientError, steps: &[usize], records: &[Record]) -> Result<()> {
        let is_too_large = error.etcd() == Some(EtcdError::RequestTooLarge)
            || error.code() == Code::ResourceExhausted
                && error.message().contains("larger than max");
        let is_rejected = is_too_large
            || matches!(
                error.etcd(),
                Some(
                    EtcdError::TooManyOps | EtcdError::LeaseNotFound | EtcdError::PermissionDenied
                )
            );
        if is_rejected {
            self.mark_not_applied(steps)?;
        }
        let group_size = self.journal.group_size();
        match (error.etcd(), steps.len() / group_size) {
            (_, 1) if is_too_large => self.journal.mark(steps, Status::TooLarge, 0)?,
            _ if is_too_large => self.batch_bytes = records.iter().map(weight).sum::<usize>() / 2,
            (Some(EtcdError::LeaseNotFound), 1) => {
                self.journal.mark(steps, Status::LeaseExpired, 0)?
            }
            (Some(EtcdError::LeaseNotFound), count @ 2..) => {
                self.batch_steps = self.batch_steps_max.min(count / 2 * group_size);
            }
            (Some(EtcdError::TooManyOps), count @ 2..) => {
                self.batch_steps = count / 2 * group_size;
                self.batch_steps_max = self.batch_steps;
            }
            _ if is_rejected => return Err(error.into()),
            _ => {
                // etcd may have applied the transaction even if it returns NOSPACE.
                self.maybe_applied.extend(steps);
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Marks the step's group as written if our own earlier transaction changed its keys, and otherwise as a conflict.
    async fn resolve_failed_guard(&mut self, step: usize) -> Result<()> {
        if !self.journal.status(step).is_unsettled() {
            return Ok(());
        }
        let revision =
            if self.maybe_applied.contains(&step) { self.applied_at(step).await? } else { None };
        match revision {
            Some(revision) => self.journal.mark(&[step], Status::Written, revision),
            None => self.journal.mark(&[step], Status::Conflict, 0),
        }
    }

    /// The revision of the write, if all keys of the step's group are as it would have left them.
    async fn applied_at(&self, step: usize) -> Result<Option<i64>> {
        let mut revision = i64::MAX;
        for step in self.journal.group_of(step) {
            let record = self.journal.record(step)?;
            let mut response = self.client.kv().get(record.key.clone()).await?;
            let current = response.kvs.pop().map(|kv| Entry::of(&kv));
            if !record.is_result(current.as_ref()) {
                return Ok(None);
            }
            let now = response.header.unwrap_or_default().revision;
            revision = revision.min(current.map_or(now, |entry| entry.mod_revision));
        }
        Ok(Some(revision))
    }

    /// Confirms that this is the plan's cluster, and looks for deletions of the keys to create.
    async fn check_history(&mut self) -> Result<()> {
        let cluster = self.journal.pin_once(&self.client).await?;
        Box::pin(self.deletions.catch_up(&cluster)).await?;
        self.needs_history_check = false;
        self.mark_deleted()
    }

    fn mark_deleted(&mut self) -> Result<()> {
        for (step, revision) in self.deletions.take_found() {
            if self.journal.status(step).is_unsettled() {
                self.journal.mark(&[step], Status::Conflict, 0)?;
            } else if self.journal.written_at(step).is_some_and(|written| revision < written) {
                self.outcome.recreated.push(self.journal.key(step).clone());
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Outcome> {
        self.journal.sync()?;
        self.outcome.unchecked = self.deletions.unchecked;
        // A renamed key counts once.
        for index in (0..self.journal.len()).step_by(self.journal.group_size()) {
            let reason = match self.journal.status(index) {
                Status::Written => {
                    self.outcome.written += 1;
                    continue;
                }
                Status::LeaseExpired => SkipReason::LeaseExpired,
                Status::TooLarge => SkipReason::TooLarge,
                Status::Conflict | Status::Pending | Status::InDoubt => SkipReason::Conflict,
            };
            self.outcome.skipped.push((self.journal.key(index).clone(), reason));
        }
        Ok(self.outcome)
    }
}

/// The size of a step for batching. The request contains the key three times. The old value counts too, because the
/// server reads it to evaluate the guard.
fn weight(record: &Record) -> usize {
    record.encoded_len() + 2 * record.key.len()
}

fn is_transient(error: &ClientError) -> bool {
    error.is_outcome_unknown()
        || error.is_retryable()
        || error.etcd() == Some(EtcdError::TooManyRequests)
}

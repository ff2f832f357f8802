//! Applies a journal to the cluster in guarded batches. The journal is the undo file: it has one
//! step per key to write, with the step's status.
//!
//! A guard is a transaction condition on the key's modification revision. Guards also make a retry safe: if a
//! transaction was applied but its response was lost, its guards fail on the retry. Reading the keys then shows whether
//! this restore or another client wrote them.
//!
//! A guard cannot distinguish a key that stayed absent from one that was created and deleted again. To detect that
//! case, the executor reads the cluster's history before the first write, after every lost response, and at the end.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_client::{Client, ClientError, Code, Config, EtcdError};

use super::frame::{Record, Status};
use super::quota::check_room;
use super::transaction::{failed_guards, guarded};
use super::{Journal, LostClaim, SkipReason};
use crate::{Change, ChangeKind, Entry, Error, LiveView, Progress, Result, Selection, Unit};

/// The first batch fits etcd's default limits. A server with lower limits rejects it, and the next one is smaller.
const BATCH_STEPS: usize = 128;
const BATCH_BYTES: usize = 1 << 20;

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

/// Writes the steps that are not done yet.
pub(super) async fn write(
    journal: &mut Journal,
    client: &Client,
    progress: &Progress,
) -> Result<Outcome> {
    // Only the server knows how large a request may be.
    let config = Config { send_limit_bytes: usize::MAX, ..client.config().clone() };
    let mut executor = Executor::new(journal, Client::connect(config).await?)?;
    let mut failures = 0;
    loop {
        match executor.send_batch(progress).await {
            Ok(true) => failures = 0,
            Ok(false) => return executor.finish(),
            Err(Error::Cluster(error)) if is_transient(&error) && failures < RETRIES_MAX => {
                failures += 1;
                executor.needs_history_check = true;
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
        let first = (self.len() > 0).then(|| self.record(0)).transpose()?;
        let readable = Selection::Keys(first.map(|record| record.key).into_iter().collect());
        let cluster = LiveView::pin(client, &readable).await?;
        self.check_cluster(&cluster)?;
        Ok(cluster)
    }
}

struct Executor<'a> {
    journal: &'a mut Journal,
    client: Client,
    /// All steps before this one have a final status.
    first_unsettled: usize,
    /// The steps that an earlier transaction may have applied.
    maybe_applied: HashSet<usize>,
    /// For each key to create, its step and a revision at which the key was absent.
    absent: HashMap<Bytes, (usize, i64)>,
    /// The history has been searched for deletions up to this revision.
    checked_up_to: i64,
    needs_history_check: bool,
    batch_steps: usize,
    batch_bytes: usize,
    /// The number of bytes that may still be sent before the quota is checked again.
    quota_credit: usize,
    outcome: Outcome,
}

impl<'a> Executor<'a> {
    fn new(journal: &'a mut Journal, client: Client) -> Result<Self> {
        let with_status = |journal: &Journal, status| {
            Vec::from_iter((0..journal.len()).filter(|index| journal.status(*index) == status))
        };
        // The operator may have raised the server's limit.
        journal.mark(&with_status(journal, Status::TooLarge), Status::Pending, 0)?;
        let mut absent = HashMap::new();
        for index in (0..journal.len()).filter(|index| is_unsettled(journal.status(*index))) {
            if let Record { key, before: None, seen_at, .. } = journal.record(index)? {
                absent.insert(Bytes::copy_from_slice(&key), (index, seen_at));
            }
        }
        Ok(Self {
            maybe_applied: with_status(journal, Status::InDoubt).into_iter().collect(),
            checked_up_to: absent.values().map(|(_, seen_at)| *seen_at).min().unwrap_or(i64::MAX),
            journal,
            client,
            first_unsettled: 0,
            absent,
            needs_history_check: true,
            batch_steps: BATCH_STEPS,
            batch_bytes: BATCH_BYTES,
            quota_credit: 0,
            outcome: Outcome::default(),
        })
    }

    /// Sends one batch. Returns false when there is none left.
    async fn send_batch(&mut self, progress: &Progress) -> Result<bool> {
        if self.needs_history_check {
            self.check_history().await?;
        }
        let (steps, records) = self.next_batch()?;
        progress.report(Unit::Keys, self.first_unsettled as u64, self.journal.len() as u64);
        if steps.is_empty() {
            return self.check_history().await.map(|()| false);
        }
        self.check_quota(&records).await?;
        self.journal.mark(&steps, Status::InDoubt, 0)?;
        self.journal.sync()?;
        let response = match self.client.kv().txn(guarded(&records)).await {
            Ok(response) => response,
            Err(error) => return self.on_error(error, &steps, &records).map(|()| true),
        };
        let header = response.header.unwrap_or_default();
        if header.cluster_id != self.journal.cluster_id() {
            return Err(Error::OtherCluster {
                expected: self.journal.cluster_id(),
                found: header.cluster_id,
            });
        }
        if response.succeeded {
            return self.journal.mark(&steps, Status::Written, header.revision).map(|()| true);
        }
        self.mark_not_applied(&steps)?;
        let failed = failed_guards(&records, &response);
        if failed.is_empty() {
            return Err(Error::Inconsistent(
                "a transaction failed although all its keys are unchanged",
            ));
        }
        for position in failed {
            self.resolve_failed_guard(steps[position]).await?;
        }
        Ok(true)
    }

    async fn check_quota(&mut self, batch: &[Record]) -> Result<()> {
        let added = |record: &Record| Some(record.key.len() + record.after.as_ref()?.value.len());
        let bytes: usize = batch.iter().filter_map(added).sum();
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

    fn next_batch(&mut self) -> Result<(Vec<usize>, Vec<Record>)> {
        let journal = &*self.journal;
        let unsettled = |from: usize| {
            (from..journal.len()).filter(|index| is_unsettled(journal.status(*index)))
        };
        self.first_unsettled = unsettled(self.first_unsettled).next().unwrap_or(journal.len());
        let (mut steps, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
        for index in unsettled(self.first_unsettled).take(self.batch_steps) {
            let record = journal.record(index)?;
            bytes += weight(&record);
            if bytes > self.batch_bytes
                && !steps.is_empty()
                && journal.group_of(index).start == index
            {
                break;
            }
            steps.push(index);
            records.push(record);
        }
        Ok((steps, records))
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
            (Some(EtcdError::TooManyOps | EtcdError::LeaseNotFound), count @ 2..) => {
                self.batch_steps = count / 2 * group_size;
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
        if !is_unsettled(self.journal.status(step)) {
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
        let (absent, mut deletions) = (&self.absent, Vec::new());
        let visit = |change: Change<'_>| {
            if let Some((key, (step, seen_at))) = absent.get_key_value(change.key)
                && change.kind == ChangeKind::Deleted
                && change.revision > *seen_at
            {
                deletions.push((key.clone(), *step, change.revision));
            }
        };
        let all = Selection::Prefix(Bytes::new());
        let unchecked =
            match cluster.changes(&all, self.checked_up_to, &Progress::default(), visit).await {
                Ok(complete_after) if complete_after == self.checked_up_to => None,
                Ok(_) | Err(Error::Compacted(_)) => {
                    Some("the history since the plan has been compacted")
                }
                Err(Error::Cluster(error)) if error.etcd() == Some(EtcdError::PermissionDenied) => {
                    Some("this user may not watch all keys")
                }
                Err(error) => return Err(error),
            };
        self.outcome.unchecked = self.outcome.unchecked.or(unchecked);
        for (key, step, revision) in deletions {
            if is_unsettled(self.journal.status(step)) {
                self.journal.mark(&[step], Status::Conflict, 0)?;
            } else if self.journal.written_at(step).is_some_and(|written| revision < written) {
                self.outcome.recreated.push(key);
            }
        }
        (self.checked_up_to, self.needs_history_check) =
            (self.checked_up_to.max(cluster.revision()), false);
        Ok(())
    }

    fn finish(mut self) -> Result<Outcome> {
        self.journal.sync()?;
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
            self.outcome.skipped.push((self.journal.record(index)?.key.to_vec().into(), reason));
        }
        Ok(self.outcome)
    }
}

/// Whether the step has no final status yet.
fn is_unsettled(status: Status) -> bool {
    matches!(status, Status::Pending | Status::InDoubt)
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

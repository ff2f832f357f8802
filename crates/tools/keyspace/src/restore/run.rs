//! Runs a saved restore: reserves the IPs and node ports of Kubernetes Services, writes the keys,
//! waits, and checks that no other client has deleted the keys again.
//!
//! The journal is the undo file, with one step per key. A `Registry` holds the restored objects
//! under one API server's key prefix.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use quorate_client::Client;

use super::executor::write;
use super::kubernetes::{Item, Registry, Writes, addresses, collector, volumes};
use super::{Finding, Journal, LostClaim, Outcome, Review, Safeguards};
use crate::{Error, Progress, Result};

/// How long to wait before checking restored Kubernetes objects. The garbage collector reacts
/// within a second or two, and the namespace controller after five.
const KUBERNETES_WAIT: Duration = Duration::from_secs(15);

/// How many restored keys are checked at a time.
const CONCURRENT_READS: usize = 16;

/// Executes the steps that are not done yet. After an error, calling this again resumes.
///
/// `on_wait` is called when the keys are written and the wait begins.
pub async fn execute(
    journal: &mut Journal,
    client: &Client,
    safeguards: &Safeguards,
    progress: Progress,
    on_wait: impl FnOnce(Duration) + Send,
) -> Result<Outcome> {
    journal.check_not_undone()?;
    let live = journal.pin(client).await?;
    let mut registries =
        Registry::find(Writes::Saved(journal), &live, &safeguards.encryption).await?;
    if journal.remaining() > 0 {
        for registry in &registries {
            addresses::reserve(registry).await?;
        }
        // A Service may have been created while the operator was reading the plan.
        if let Some(finding) = taken_address(&mut registries, journal, client).await? {
            return Err(Error::Unsafe(finding));
        }
    }
    let ranks = registries.iter().flat_map(collector::ranks).collect();
    let mut outcome = Box::pin(write(journal, client, ranks, &progress)).await?;
    drop(progress);
    for registry in &mut registries {
        registry.items.retain(|item| journal.written_at(item.step).is_some());
    }
    // By default, only Kubernetes objects are checked: other applications delete keys in normal
    // operation, for example from a queue.
    let has_controllers =
        registries.iter().any(|registry| registry.has_control_plane && !registry.items.is_empty());
    outcome.watched =
        safeguards.watch.or(has_controllers.then_some(KUBERNETES_WAIT)).unwrap_or_default();
    if !outcome.watched.is_zero() {
        on_wait(outcome.watched);
        tokio::time::sleep(outcome.watched).await;
        outcome.vanished = vanished(journal, &registries, client, safeguards).await?;
        outcome.address_conflict =
            taken_address(&mut registries, journal, client).await?.map(|conflict| conflict.what);
    }
    for registry in registries.iter_mut().filter(|registry| registry.has_control_plane) {
        registry.live = journal.pin(client).await?;
        outcome.lost_claims.extend(volumes::lost_claims(registry).await?);
    }
    Ok(outcome)
}

impl Outcome {
    /// What went wrong after the keys were written: some were deleted again, two Services share
    /// an address, or claims lack their volumes.
    pub fn setback(&self) -> Option<Finding> {
        if self.vanished.is_empty() {
            let hint =
                "Both Services have that address now. Delete one of them, and create it again.";
            let conflict = self.address_conflict.as_ref().map(|what| Finding::new(what, hint));
            let heading = "these claims are Lost, so their Pods cannot start";
            return conflict.or_else(|| LostClaim::finding(heading, &self.lost_claims));
        }
        Some(Finding::new(
            format!(
                "the restore did not hold: another client has deleted {} of its keys again",
                self.vanished.len()
            ),
            "Stop that client, then restore again. In Kubernetes, restore any missing owners too, and restart kube-controller-manager first.",
        ))
    }
}

/// Reports a cluster IP or node port of a restored Service that another Service has now.
async fn taken_address(
    registries: &mut [Registry],
    journal: &Journal,
    client: &Client,
) -> Result<Option<Finding>> {
    let mut review = Review::default();
    for registry in registries {
        registry.live = journal.pin(client).await?;
        addresses::check(registry, &mut review).await?;
    }
    Ok(review.blockers.pop())
}

/// The written keys that were deleted since, or that only a finalizer still holds.
async fn vanished(
    journal: &Journal,
    registries: &[Registry],
    client: &Client,
    safeguards: &Safeguards,
) -> Result<Vec<Bytes>> {
    let items = registries.iter().flat_map(|registry| &registry.items);
    let items: HashMap<usize, &Item> = items.map(|item| (item.step, item)).collect();
    let mut steps = Vec::from_iter(0..journal.len());
    steps.retain(|step| {
        items.get(step).map_or(safeguards.watch.is_some(), |item| !is_short_lived(item))
    });
    let checks = stream::iter(steps).map(|step| if_vanished(journal, step, client, safeguards));
    let (mut checks, mut keys) = (checks.buffered(CONCURRENT_READS), Vec::new());
    while let Some(key) = checks.next().await {
        keys.extend(key?);
    }
    keys.sort();
    Ok(keys)
}

/// Whether Kubernetes removes or replaces this object in normal operation. Its owner decides how many it needs.
fn is_short_lived(item: &Item) -> bool {
    let is_replaceable =
        matches!(&*item.kind, "Pod" | "Job" | "EndpointSlice") && !item.owners.is_empty();
    is_replaceable || item.has_ttl || item.is_terminating && item.kind != "Namespace"
}

/// Returns the step's key if it has been deleted since the restore wrote it. The creation revision
/// reveals a key that was deleted and created again, even after a compaction.
async fn if_vanished(
    journal: &Journal,
    step: usize,
    client: &Client,
    safeguards: &Safeguards,
) -> Result<Option<Bytes>> {
    let record = journal.record(step)?;
    let is_permanent = record.after.is_some_and(|after| after.lease == 0);
    let Some(written) = journal.written_at(step).filter(|_| is_permanent) else { return Ok(None) };
    let is_gone = client.kv().get(record.key.clone()).await?.kvs.pop().is_none_or(|kv| {
        kv.create_revision > written
            || safeguards
                .encryption
                .decode(&kv.key, &kv.value)
                .is_some_and(|object| object.deletion_time().is_some())
    });
    Ok(is_gone.then(|| record.key.to_vec().into()))
}

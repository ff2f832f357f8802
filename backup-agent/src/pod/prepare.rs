//! The init container. It acts on the start decision, and exits once the server may start.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_advice::Place;
use quorate_cluster::membership::{Attempt, MembershipError};
use quorate_files::durable::write_atomic;
use quorate_observe::MemberId;
use quorate_recovery::chart::{Foreign, Kubernetes, Pod, Record, VOLUME, Volume};
use quorate_recovery::error::Result;

use super::decision::{Decision, decide};
use super::events::{Delay, Events};
use super::founding::{InitialData, found};
use super::permissions::check_writable;
use super::situation::{Observer, Quorum, Situation};

/// A marker file that tells the sidecar that this container has finished. The file lasts as long as
/// the pod.
pub const PREPARED: &str = "/tmp/prepared";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(4);
/// Each attempt may download a backup.
const FOUNDING_RETRY_DELAY: Duration = Duration::from_secs(15);

struct Preparation<'a> {
    pod: &'a Pod,
    api: &'a Kubernetes,
    place: &'a Place,
    observer: Observer<'a>,
    events: Events<'a>,
    /// The last data that was inspected, and the result.
    inspected: Option<(Volume, Option<Foreign>)>,
}

/// `initial_data` is called only to found (bootstrap) the cluster, so no later start depends on a store.
pub async fn prepare(
    pod: &Pod,
    place: &Place,
    initial_data: impl AsyncFn() -> Result<InitialData>,
) -> Result<()> {
    let api = &Kubernetes::in_cluster(&pod.release)?;
    let (observer, events) = (Observer::new(pod, api), Events::new(pod, api, place));
    let mut preparation = Preparation { pod, api, place, observer, events, inspected: None };
    while let Err(delay) = Box::pin(preparation.attempt(&initial_data)).await {
        // This comes before any other cause, so that all volumes can be fixed at once, and so that
        // another user's data is not reported as damaged.
        let writable =
            [Path::new(VOLUME), pod.data_dir().root()].into_iter().try_for_each(check_writable);
        preparation.events.set_delay(Some(writable.err().map_or(delay, Delay::from))).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(write_atomic(Path::new(PREPARED), b"")?)
}

impl Preparation<'_> {
    async fn attempt(
        &mut self,
        initial_data: impl AsyncFn() -> Result<InitialData>,
    ) -> Result<(), Delay> {
        let mut situation = self.observer.observe().await?;
        if situation.record.pending_bootstrap().is_some() {
            situation.record = self.record_volume().await?;
        }
        self.inspect(&mut situation);
        match (decide(&situation), &situation.quorum) {
            (Decision::Start, quorum) => {
                tracing::info!("starting on the member's own data");
                Ok(write_server_config(self.pod, quorum.as_ref().ok())?)
            }
            (Decision::Join, Ok(quorum)) => Box::pin(self.join(quorum)).await,
            (Decision::Join, Err(_)) => unreachable!("only a quorum can accept a member"),
            (Decision::Found, _) => {
                let founded =
                    Box::pin(async { found(self.pod, initial_data().await?, self.place).await })
                        .await;
                if founded.is_err() {
                    tokio::time::sleep(FOUNDING_RETRY_DELAY).await;
                }
                self.events.report("Founded", &founded?).await;
                self.record_volume().await?;
                Ok(self.pod.allow_start()?)
            }
            (Decision::Wait(reason), _) => Err(Delay::explain(&reason, &situation, self.pod)),
        }
    }

    /// Finds out whose data the volume holds. That reads its whole log, so it is done once, and
    /// only if no quorum can tell. The files are left alone while a recovery may be moving them.
    fn inspect(&mut self, situation: &mut Situation) {
        let Situation { volume, record, quorum, foreign, .. } = situation;
        if volume.cluster_id().is_none() || quorum.is_ok() || record.recovering.is_some() {
            return;
        }
        let known = self.inspected.take().filter(|(inspected, _)| inspected == volume);
        match known.map_or_else(|| Foreign::of(self.pod), |(_, found)| Ok(found)) {
            Ok(found) => {
                (*foreign, self.inspected) = (found.clone(), Some((volume.clone(), found)))
            }
            Err(error) => *volume = Volume::Unreadable(error.to_string()),
        }
    }

    async fn record_volume(&self) -> Result<Record> {
        let volume = self.pod.volume();
        let report = |record: &mut Record| match volume {
            Volume::Empty => _ = record.empty_volumes.insert(self.pod.ordinal),
            Volume::Unreadable(_) => _ = record.empty_volumes.remove(&self.pod.ordinal),
            Volume::Remains | Volume::Data { .. } => record.has_had_data = true,
        };
        self.api.update_record(report).await
    }

    async fn join(&mut self, quorum: &Quorum) -> Result<(), Delay> {
        let (pod, events) = (self.pod, &self.events);
        let membership = quorum.membership(&pod.release).await?;
        // Raft is not safe if a member forgets its log or its vote, so an identity is never reused.
        if let Some(old) = quorum.member_at(pod).map(|old| MemberId(old.id)) {
            try_change("remove the old member", membership.remove_failed(old)).await?;
            events.report("Removed", &format!("removed member {old}, whose data is gone")).await;
        }
        if !pod.data_dir().is_empty() {
            let message = format!("moved the old data to {}", pod.set_data_aside()?.display());
            events.report("DataMovedAside", &message).await;
        }
        // Proves that the volume is writable. A learner that cannot start would block other joins.
        pod.allow_start()?;
        let learners = quorum.members.iter().filter(|member| member.is_learner);
        let mut joining =
            learners.filter_map(|learner| pod.release.ordinal_of(&learner.peer_ur_ls));
        if let Some(other) = joining.find(|ordinal| *ordinal != pod.ordinal) {
            let other = pod.release.pod_name(other);
            return Err(Delay::routine(format!("waiting for {other} to finish joining")));
        }
        let id = try_change("join", membership.ensure_learner(&[pod.peer_url()])).await?;
        events.report("Joining", &format!("joining as learner {id}")).await;
        // Other members may have come or gone meanwhile, and the server insists on the exact list.
        let current = self.observer.observe().await.ok().and_then(|now| now.quorum.ok());
        Ok(pod.allow_join(&current.as_ref().unwrap_or(quorum).members)?)
    }
}

/// Writes the server's config file, which lists the other members only until the server has joined.
/// If the list stayed, a server that later lost its data could resume its old identity.
pub fn write_server_config(pod: &Pod, quorum: Option<&Quorum>) -> Result<()> {
    match quorum.filter(|quorum| quorum.awaits(pod)) {
        Some(quorum) => pod.allow_join(&quorum.members),
        None => pod.allow_start(),
    }
}

/// Tries a membership change once. `goal` completes "waiting to ..." and "cannot ...".
pub async fn try_change<T>(
    goal: &str,
    attempt: impl Future<Output = Result<Attempt<T>, MembershipError>>,
) -> Result<T, Delay> {
    let began = Instant::now();
    let delay = match attempt.await {
        Ok(Attempt::Done(value)) => return Ok(value),
        Ok(Attempt::NotYet(reason)) => Delay::routine(format!("waiting to {goal}: {reason}")),
        Err(error) => Delay::problem(format!("cannot {goal}: {error}")),
    };
    // Back off, because each attempt authenticates again. Otherwise, waiting pods keep a slow
    // server busy hashing passwords.
    tokio::time::sleep(began.elapsed().min(BACKOFF_MAX).mul_f64(rand::random_range(0.5..2.0)))
        .await;
    Err(delay)
}

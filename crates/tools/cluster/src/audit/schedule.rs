//! Decides when each of the audit's checks runs: at the start, periodically, after a change of members, and on request.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_client::Client;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::method::{can_choose, is_small};
use super::{
    Audit, BackupSource, Comparison, Dated, Gap, HostScope, Method, anonymous, backup,
    certificates, former_cluster, hashes, host, key_usage, leases, ports, revisions,
};
use crate::findings::Thresholds;
use quorate_observe::{
    ClusterSnapshot, Collector, CollectorOptions, MemberId, MemberSnapshot, MemberState, Scope,
};

/// The interval between runs. It is long because each run makes the members log rejected connections or scan their database.
const PAUSE: Duration = Duration::from_hours(1);

/// The shorter interval while a certificate needs attention or the hashes differ, so that a fix is noticed soon.
const PAUSE_WHILE_URGENT: Duration = Duration::from_secs(30);

/// Backups are typically hourly, and each request to an object store costs money.
const STORE_PAUSE: Duration = Duration::from_secs(60);
/// An agent updates its status this often.
const AGENT_STATUS_PAUSE: Duration = Duration::from_secs(10);

/// The interval between the checks that only send a few cheap requests.
const QUERY_PAUSE: Duration = Duration::from_secs(60);

/// How often a waiting check looks for membership changes.
const MEMBERSHIP_POLL: Duration = Duration::from_secs(5);

/// When hashes are compared without a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Hashing {
    /// Whenever [`Method::choose`] finds a safe way.
    #[default]
    IfSafe,
    Never,
}

/// When the keys are read, to find what uses the space.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum KeyReads {
    #[default]
    IfNearlyFull,
    Never,
}

#[derive(Debug, Clone, Default)]
pub struct AuditOptions {
    pub hashing: Hashing,
    pub key_reads: KeyReads,
    /// `None` looks for an agent on this host.
    pub backup: Option<BackupSource>,
    /// Where the peer certificates are kept for the next run.
    pub state_dir: Option<PathBuf>,
    pub host: HostScope,
}

/// A collector, and the checks that run beside it. Dropping it stops them.
pub struct Auditor {
    collector: Collector,
    wakers: Vec<(Check, Arc<Notify>)>,
    wake_host: Arc<Notify>,
    _tasks: JoinSet<()>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Check {
    Data,
    Revisions,
    Leases,
    Certificates,
    AnonymousAccess,
    Backup,
}

impl Auditor {
    /// Starts polling and checking. Requires a tokio runtime.
    pub fn start(polling: CollectorOptions, options: &AuditOptions) -> Self {
        let collector = Collector::start_with(polling, Scope::Diagnosis);
        let timeout = collector.options().timeout;
        let (mut wakers, mut tasks) = (Vec::new(), JoinSet::new());
        let (snapshots, results) = (collector.snapshots(), collector.audit.clone());
        tasks.spawn(ports::follow(collector.options().clone(), snapshots.clone(), results.clone()));
        let (config, wake_host) = (collector.options().config.clone(), Arc::<Notify>::default());
        tasks.spawn(host::follow(
            config,
            options.host,
            snapshots.clone(),
            results.clone(),
            Arc::clone(&wake_host),
        ));
        if options.key_reads == KeyReads::IfNearlyFull {
            let client = Arc::clone(&collector.client);
            let mut snapshots = snapshots.clone();
            let results = results.clone();
            tasks.spawn(async move {
                let is_found = snapshots.wait_for(|found| !found.members.is_empty()).await.is_ok();
                if let Some(client) = client.get().filter(|_| is_found).cloned() {
                    key_usage::follow(client, snapshots, results).await;
                }
            });
        }
        for check in [
            Check::Data,
            Check::Revisions,
            Check::Leases,
            Check::Certificates,
            Check::AnonymousAccess,
            Check::Backup,
        ] {
            let wake = Arc::<Notify>::default();
            wakers.push((check, Arc::clone(&wake)));
            let (options, client) = (options.clone(), Arc::clone(&collector.client));
            let (mut snapshots, results) = (snapshots.clone(), results.clone());
            tasks.spawn(async move {
                let is_found = snapshots.wait_for(|found| !found.members.is_empty()).await.is_ok();
                if let Some(client) = client.get().filter(|_| is_found).cloned() {
                    Task { check, options, client, timeout, snapshots, results, wake }
                        .repeat()
                        .await;
                }
            });
        }
        Self { collector, wakers, wake_host, _tasks: tasks }
    }

    pub fn collector(&self) -> &Collector {
        &self.collector
    }

    /// Starts a round now, and repeats every check except the comparison of hashes. Does not block.
    pub fn refresh(&self) {
        self.collector.refresh();
        self.wake_host.notify_one();
        self.wake(|check| check != Check::Data);
    }

    /// Compares the hashes, whatever the size of the database. The result appears in a later snapshot.
    pub fn compare_data(&self) {
        self.wake(|check| check == Check::Data);
    }

    fn wake(&self, is_wanted: impl Fn(Check) -> bool) {
        for (_, wake) in self.wakers.iter().filter(|(check, _)| is_wanted(*check)) {
            wake.notify_one();
        }
    }
}

struct Task {
    check: Check,
    options: AuditOptions,
    client: Client,
    timeout: Duration,
    snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    results: watch::Sender<Audit>,
    wake: Arc<Notify>,
}

impl Task {
    async fn repeat(mut self) {
        let is_polled = |cluster: &Arc<ClusterSnapshot>| {
            cluster.members.iter().all(|member| member.state != MemberState::NotPolled)
        };
        // After the timeout, the check starts with the members that are known by then.
        drop(timeout(self.timeout * 2, self.snapshots.wait_for(is_polled)).await);
        let mut is_requested = false;
        loop {
            let cluster = self.snapshots.borrow().clone();
            let pause = Box::pin(self.run(&cluster, is_requested)).await;
            is_requested = self.wait(&presence(&cluster), Instant::now() + pause).await;
        }
    }

    /// Waits until the next run is due. Returns whether it was requested.
    async fn wait(&self, members: &[Presence], until: Instant) -> bool {
        // A flapping member must not cause constant hashing.
        let interval = if self.check == Check::Data { PAUSE_WHILE_URGENT } else { MEMBERSHIP_POLL };
        while Instant::now() < until {
            if timeout(interval, self.wake.notified()).await.is_ok() {
                return true;
            }
            if presence(&self.snapshots.borrow()) != members {
                break;
            }
        }
        false
    }

    /// Runs the check once, and returns the pause before the next run.
    async fn run(&self, cluster: &ClusterSnapshot, is_requested: bool) -> Duration {
        let config = self.client.config();
        match self.check {
            Check::Data => self.compare_data(is_requested).await,
            Check::Revisions => {
                let ((found, gaps), former_members) = tokio::join!(
                    revisions::compare(&self.client, cluster, self.timeout),
                    former_cluster::serving_members(config, cluster)
                );
                let successor_id = former_cluster::successor_id(cluster);
                self.results.send_modify(|audit| {
                    (audit.former_members, audit.successor_id) = (former_members, successor_id);
                    (audit.revisions, audit.revision_gaps) = (dated(found), gaps)
                });
                QUERY_PAUSE
            }
            Check::Leases => {
                let found = leases::count(&self.client, cluster, self.timeout).await;
                self.results.send_modify(|audit| audit.leases = dated(found));
                QUERY_PAUSE
            }
            Check::Certificates => {
                let state_dir = self.options.state_dir.as_deref();
                let found = certificates::inspect(config, cluster, self.timeout, state_dir).await;
                let is_urgent = certificates::is_urgent(&found, cluster.at);
                self.results.send_modify(|audit| audit.certificates = dated(found));
                if is_urgent { PAUSE_WHILE_URGENT } else { PAUSE }
            }
            Check::AnonymousAccess => {
                let found = anonymous::probe(config, cluster, self.timeout).await;
                self.results.send_modify(|audit| audit.anonymous_access = dated(found));
                PAUSE
            }
            Check::Backup => {
                let cluster_id = cluster.cluster_id.last().copied();
                let place = self.snapshots.borrow().place().clone();
                let found = backup::look_up(self.options.backup.as_ref(), cluster_id, &place).await;
                self.results.send_modify(|audit| audit.backup = dated(found));
                match self.options.backup {
                    Some(BackupSource::Store(_)) => STORE_PAUSE,
                    _ => AGENT_STATUS_PAUSE,
                }
            }
        }
    }

    /// Returns the pause before the next run.
    async fn compare_data(&self, is_requested: bool) -> Duration {
        let method = if is_requested { Ok(Method::Scan) } else { self.choose_method().await };
        let (found, pause) = match method {
            Ok(method) => {
                let earlier = self
                    .results
                    .borrow()
                    .data
                    .clone()
                    .filter(|_| !is_requested)
                    .map(|data| data.result);
                let found =
                    method.compare_again(&self.client, &self.snapshots, earlier.as_ref()).await;
                let is_partial = method.awaits_stored_hashes(&found);
                (found, if is_partial { PAUSE_WHILE_URGENT } else { PAUSE })
            }
            // Choosing again sends no requests.
            Err(gap) => (gap.into(), PAUSE_WHILE_URGENT),
        };
        let cluster = self.snapshots.borrow().clone();
        self.results.send_modify(|audit| {
            if audit.data.as_ref().is_none_or(|old| supersedes(&found, &old.result, &cluster)) {
                audit.data = dated(found);
            }
        });
        let differs =
            self.results.borrow().data.as_ref().is_some_and(|data| hashes::differs(&data.result));
        if differs && is_small(&cluster) { PAUSE_WHILE_URGENT } else { pause }
    }

    async fn choose_method(&self) -> Result<Method, Gap> {
        let mut snapshots = self.snapshots.clone();
        if self.options.hashing == Hashing::Never {
            let doctor = snapshots.borrow().place().doctor();
            return Err(Gap::new("hashes were not compared", format!("Run `{doctor}`.")));
        }
        drop(timeout(self.timeout * 2, snapshots.wait_for(|cluster| can_choose(cluster))).await);
        let cluster = snapshots.borrow().clone();
        Method::choose(&cluster, &Thresholds::default())
    }
}

/// Whether the result `new` replaces `old`. A mismatch between current members is kept until a new mismatch is found,
/// or until the current data of all those members has been hashed again.
pub(super) fn supersedes(new: &Comparison, old: &Comparison, cluster: &ClusterSnapshot) -> bool {
    let mut old = old.clone();
    old.hashes.retain(|hash| cluster.member(hash.member).is_some());
    let is_rehashed = |member| new.hashes.iter().any(|hash| hash.member == member);
    let is_complete =
        new.stored_at.is_none() && old.hashes.iter().all(|hash| is_rehashed(hash.member));
    is_complete || hashes::differs(new) || !hashes::differs(&old)
}

pub(super) fn dated<T>(result: T) -> Option<Dated<T>> {
    Some(Dated { at: Timestamp::now(), result })
}

/// A member's ID, whether it is a learner, and its state if it is not responding.
type Presence = (MemberId, bool, Option<String>);

fn presence(cluster: &ClusterSnapshot) -> Vec<Presence> {
    let silence = |m: &MemberSnapshot| m.term.known().is_none().then(|| m.state.label().to_owned());
    cluster.members.iter().map(|member| (member.id, member.is_learner, silence(member))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::samples;

    #[test]
    fn only_a_mismatch_outlives_a_weaker_result() {
        let mut cluster = samples::healthy();
        let equal = cluster.audit.data.take().unwrap().result;
        let mut mismatch = equal.clone();
        mismatch.hashes[2].hash += 1;
        let stored = Comparison { stored_at: Some(cluster.at), ..equal.clone() };
        let gap = Comparison::from(Gap::new("too large", ""));
        assert!(supersedes(&gap, &equal, &cluster) && supersedes(&equal, &mismatch, &cluster));
        assert!(
            !supersedes(&gap, &mismatch, &cluster) && !supersedes(&stored, &mismatch, &cluster)
        );
        cluster.members.pop();
        assert!(supersedes(&gap, &mismatch, &cluster));
    }
}

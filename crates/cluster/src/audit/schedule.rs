//! Decides when each of the audit's checks runs: at the start, periodically, after a change of members, and on request.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_client::Client;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::{
    Audit, BackupSource, Dated, HASH_TIMEOUT, anonymous, backup, certificates, compare_hashes,
    hashes, leases, revisions,
};
use crate::model::{ClusterSnapshot, MemberId, MemberSnapshot, MemberState};

/// The interval between runs. It is long because each run makes the members log rejected connections or scan their database.
const PAUSE: Duration = Duration::from_hours(1);

/// The shorter interval while a certificate needs attention or the hashes differ, so that a fix is noticed soon.
const PAUSE_WHILE_URGENT: Duration = Duration::from_secs(30);

/// Backups are typically hourly, and each request to an object store costs money.
const BACKUP_PAUSE: Duration = Duration::from_secs(60);

/// The interval between the checks that only send a few cheap requests.
const QUERY_PAUSE: Duration = Duration::from_secs(60);

/// How often a waiting check looks for membership changes.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(5);

/// A database of this size is hashed within a fraction of a second if it is in the page cache.
pub const QUICK_HASH_BYTES: u64 = 64 << 20;

#[derive(Debug, Clone, Default)]
pub struct AuditOptions {
    /// Whether hashes are compared only on request, even if the database is small.
    pub hashes_only_on_request: bool,
    /// `None` looks for an agent on this host.
    pub backup: Option<BackupSource>,
}

/// The running checks. Dropping it stops them.
#[derive(Debug)]
pub(crate) struct Auditor {
    wakers: Vec<(Check, Arc<Notify>)>,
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
    /// `timeout` limits each connection and each cheap request.
    pub(crate) fn start(
        options: &AuditOptions,
        client: &Client,
        timeout: Duration,
        snapshots: &watch::Receiver<Arc<ClusterSnapshot>>,
        results: &watch::Sender<Audit>,
    ) -> Self {
        let (mut wakers, mut tasks) = (Vec::new(), JoinSet::new());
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
            let task = Task {
                check,
                options: options.clone(),
                client: client.clone(),
                timeout,
                snapshots: snapshots.clone(),
                results: results.clone(),
                wake,
            };
            tasks.spawn(task.repeat());
        }
        Self { wakers, _tasks: tasks }
    }

    /// Repeats every check except the comparison of hashes.
    pub(crate) fn refresh(&self) {
        self.wake(|check| check != Check::Data);
    }

    /// Compares the hashes, whatever the size of the database.
    pub(crate) fn compare_data(&self) {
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
        if self.snapshots.wait_for(|cluster| !cluster.members.is_empty()).await.is_err() {
            return;
        }
        let is_polled = |cluster: &Arc<ClusterSnapshot>| {
            cluster.members.iter().all(|member| member.state != MemberState::NotPolled)
        };
        // After the timeout, the check starts with the members that are known by then.
        drop(timeout(self.timeout * 2, self.snapshots.wait_for(is_polled)).await);
        let mut is_requested = false;
        loop {
            let cluster = self.snapshots.borrow().clone();
            let pause = Box::pin(self.run(&cluster, is_requested)).await;
            is_requested = self.wait(&attendance(&cluster), Instant::now() + pause).await;
        }
    }

    /// Waits until the next run is due. Returns whether it was requested.
    async fn wait(&self, members: &[Attendance], until: Instant) -> bool {
        // A flapping member must not cause constant hashing.
        let interval =
            if self.check == Check::Data { PAUSE_WHILE_URGENT } else { MEMBERS_INTERVAL };
        while Instant::now() < until {
            if timeout(interval, self.wake.notified()).await.is_ok() {
                return true;
            }
            if attendance(&self.snapshots.borrow()) != members {
                break;
            }
        }
        false
    }

    /// Runs the check once, and returns the pause before the next run.
    async fn run(&self, cluster: &ClusterSnapshot, is_requested: bool) -> Duration {
        let config = self.client.config();
        match self.check {
            Check::Data => {
                self.compare_data(cluster, is_requested).await;
                let audit = self.results.borrow();
                let differs = audit.data.as_ref().is_some_and(|it| hashes::differs(&it.result));
                if differs { PAUSE_WHILE_URGENT } else { PAUSE }
            }
            Check::Revisions => {
                let (found, gaps) = revisions::compare(&self.client, cluster, self.timeout).await;
                self.results.send_modify(|audit| {
                    (audit.revisions, audit.revision_gaps) = (dated(found), gaps)
                });
                QUERY_PAUSE
            }
            Check::Leases => {
                let found = leases::count(&self.client, self.timeout).await;
                self.results.send_modify(|audit| audit.leases = dated(found));
                QUERY_PAUSE
            }
            Check::Certificates => {
                let found = certificates::inspect(config, cluster, self.timeout).await;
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
                let found = backup::look_up(self.options.backup.as_ref(), cluster_id).await;
                self.results.send_modify(|audit| audit.backup = dated(found));
                BACKUP_PAUSE
            }
        }
    }

    async fn compare_data(&self, cluster: &ClusterSnapshot, is_requested: bool) {
        let sizes = cluster.members.iter().filter_map(|member| member.db_in_use.last());
        let is_quick = sizes.max().is_none_or(|size| *size <= QUICK_HASH_BYTES);
        if is_requested || (is_quick && !self.options.hashes_only_on_request) {
            let found = compare_hashes(&self.client, &self.snapshots, HASH_TIMEOUT).await;
            self.results.send_modify(|audit| audit.data = dated(found));
        } else if self.results.borrow().data.is_none() {
            self.results.send_modify(|audit| audit.data = dated(hashes::only_on_request()));
        }
    }
}

fn dated<T>(result: T) -> Option<Dated<T>> {
    Some(Dated { at: Timestamp::now(), result })
}

/// A member's ID, whether it is a learner, and its state if it is not responding.
type Attendance = (MemberId, bool, Option<String>);

fn attendance(cluster: &ClusterSnapshot) -> Vec<Attendance> {
    let silence = |m: &MemberSnapshot| m.term.known().is_none().then(|| m.state.word().to_owned());
    cluster.members.iter().map(|member| (member.id, member.is_learner, silence(member))).collect()
}

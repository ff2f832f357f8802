//! Stops the writes of a cluster that returns after a recovery has replaced it, and lets them resume after an undo.
//!
//! A mistake here takes production down, so the store's record is not enough. The successor must be alive, and the cluster
//! must itself show that it has lost a member to the recovery, or was down at the time. Every agent does this, because a
//! standby may be the only one that returns.
//!
//! The alarm is raised only if all of these hold:
//!
//! - `recover` has recorded that it replaces this cluster, and has not been undone.
//! - The successor, or a cluster recovered from it, has a quorum now: it responds, or its agent renews its lease.
//! - This cluster has lost a member to the recovery, or its majority has restarted since.
//! - It has reached the revision and the Raft index of its last backup before the recovery.
//!
//! The last condition spares a cluster that was created with the old flags, and so has the old ID but a new log. That cluster
//! is mistaken for the old one if the old one had no backup, or if it passes that position before any agent sees it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use jiff::Timestamp;
use quorate_advice::{Call, Hint, Place};
use quorate_backup::backup::linearizable_read;
use quorate_backup::catalogue::lease_watch::{LeaseWatch, Life};
use quorate_backup::catalogue::replaced::identifies_host;
use quorate_backup::catalogue::takeover::{LogPosition, Takeover, TakeoverState};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::notify::{Event, Kind};
use quorate_backup::store::SnapshotStore;
use quorate_client::{Client, ClientError, Config};
use quorate_cluster::membership::is_majority;
use quorate_observe::{
    Alarm, ClusterSnapshot, Collector, MemberSnapshot, MemberState, UnmatchedState,
};
use tokio::sync::watch;
use tokio::time::timeout;

use super::notifications::Notifications;
use super::reload::Connections;
use super::two_clusters::serves;

const PAUSE_MAX: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Bounds a chain of recoveries, which a restore with an old token can close into a cycle.
const SUCCESSORS_MAX: usize = 16;
/// If the successor shows no life for so long, the operator has returned to the old cluster.
const ALONE_MAX: Duration = Duration::from_secs(26 * 3600);
/// In a longer pause between two checks, the cluster may have been down.
const CHECK_GAP_MAX: Duration = Duration::from_secs(60);

pub(super) struct Fence {
    pub(super) connections: watch::Receiver<Arc<Connections>>,
    pub(super) notifications: Notifications,
    pub(super) place: Place,
    pub(super) leases: LeaseWatch,
}

/// A member that has a leader. An agent's endpoints can lead to both clusters, so every request goes to one member.
struct Member {
    client: Client,
    endpoint: String,
    cluster_id: u64,
    is_fenced: bool,
}

/// What a cluster shows of the recovery that claims to have replaced it.
#[derive(Debug, PartialEq, Eq)]
enum Evidence {
    Replaced,
    /// It has been whole throughout, or still has the address that the successor claims.
    Untouched,
    Unclear,
}

/// How long clusters have served while their successors showed no life. The key is a cluster's ID and its record's time.
#[derive(Default)]
struct TimeAlone(BTreeMap<(u64, Timestamp), (Instant, Duration)>);

impl TimeAlone {
    /// Notes one check, and returns the time since the successor last showed life.
    fn note(&mut self, key: (u64, Timestamp), is_alone: bool, now: Instant) -> Duration {
        let (checked_at, total) = self.0.entry(key).or_insert((now, Duration::ZERO));
        let gap = now.duration_since(*checked_at).min(CHECK_GAP_MAX);
        *total = if is_alone { *total + gap } else { Duration::ZERO };
        *checked_at = now;
        *total
    }
}

impl Fence {
    pub(super) async fn run(self, every: Duration) {
        let mut time_alone = TimeAlone::default();
        loop {
            let connections = Arc::clone(&self.connections.borrow());
            for member in one_member_per_cluster(&connections.client).await {
                let check = self.check(&*connections.store, &member, &mut time_alone);
                // The health verdict reports a store or a cluster that fails.
                if let Err(error) = Box::pin(check).await {
                    tracing::debug!(%error, "cannot check whether the cluster has been replaced");
                }
            }
            tokio::time::sleep(every.min(PAUSE_MAX)).await;
        }
    }

    async fn check(
        &self,
        store: &dyn SnapshotStore,
        member: &Member,
        time_alone: &mut TimeAlone,
    ) -> Result<()> {
        let id = format!("{:x}", member.cluster_id);
        let Some(record) = Takeover::read(store, &id).await? else { return Ok(()) };
        match (record.state, member.is_fenced) {
            (TakeoverState::Confirmed, false) => {}
            (TakeoverState::Undone, true) => return lift(member).await,
            _ => return Ok(()),
        }
        let successor = self.live_successor(store, member, &record).await?;
        let config =
            Config { endpoints: vec![member.endpoint.clone()], ..member.client.config().clone() };
        let cluster = Collector::poll_once(config, REQUEST_TIMEOUT).await;
        if cluster.cluster_id.known().map(|own| own.0) != Some(member.cluster_id) {
            return Ok(());
        }
        let has_reused_id = match record.last_position {
            Some(position) => is_behind(member, position).await.map_err(|error| {
                BackupError::request(format!("cannot read the cluster's revision: {error}"), &error)
            })?,
            None => false,
        };
        // The recovery may have been undone or repeated meanwhile.
        if Takeover::read(store, &id).await?.as_ref() != Some(&record) {
            return Ok(());
        }
        let key = (member.cluster_id, record.at);
        let alone_for = time_alone.note(key, successor.is_none(), Instant::now());
        let reason = match (evidence(&cluster, &record), successor) {
            // The record is cancelled at once, because the new cluster will pass the old one's position.
            _ if has_reused_id => "it has only the ID of the replaced one, and not its log",
            (Evidence::Replaced, Some(successor)) => {
                return self.stop_writes(member, &successor).await;
            }
            // Otherwise a later failure or restart of its members would look like evidence.
            (Evidence::Untouched, _) => "it has stayed whole",
            // Otherwise a forgotten host would stop production when it boots.
            _ if alone_for >= ALONE_MAX => "it has outlasted its successor",
            _ => return Ok(()),
        };
        let successor = record.successor_id.as_str();
        tracing::info!(successor, "a recovery has not replaced this cluster, because {reason}");
        Takeover { state: TakeoverState::Disproved, ..record }.write(store, &id).await
    }

    /// The ID of a cluster that descends from the record's recovery, and has a quorum now.
    async fn live_successor(
        &self,
        store: &dyn SnapshotStore,
        member: &Member,
        record: &Takeover,
    ) -> Result<Option<String>> {
        let own_id = format!("{:x}", member.cluster_id);
        let mut record = record.clone();
        for _ in 0..SUCCESSORS_MAX {
            let id = &record.successor_id;
            if *id == own_id || record.state != TakeoverState::Confirmed {
                break;
            }
            let config = member.client.config();
            let probes = record.successor_endpoints.iter().map(|url| serves(config, url, id));
            if join_all(probes).await.contains(&true)
                || matches!(self.leases.look(store, id).await?, Some(Life::Serving { .. }))
            {
                return Ok(Some(record.successor_id));
            }
            let Some(next) = Takeover::read(store, id).await? else { break };
            record = next;
        }
        Ok(None)
    }

    async fn stop_writes(&self, member: &Member, successor: &str) -> Result<()> {
        let maintenance = member.client.maintenance();
        // Another agent may have been faster, and has notified.
        if maintenance.alarm_list().await.map_err(failed)?.alarms.contains(&Alarm::REPLACED) {
            return Ok(());
        }
        // While the store was read, the member may have joined the successor, whose writes must never stop.
        let status = maintenance.status().await.map_err(failed)?;
        if status.header.is_none_or(|header| header.cluster_id != member.cluster_id) {
            return Ok(());
        }
        let response = maintenance.alarm_raise(Alarm::REPLACED).await.map_err(failed)?;
        // A load balancer may send two requests to different clusters.
        if response.header.is_some_and(|header| header.cluster_id != member.cluster_id) {
            return lift(member).await;
        }
        let what = format!(
            "stopped the writes of cluster {:x} with an alarm, because a recovery has replaced it with {successor}",
            member.cluster_id
        );
        let doctor = Call::new(["doctor"]).as_root().elsewhere();
        let hint = Hint::from("For the next step, run ").code(doctor).then(" on its hosts.");
        tracing::error!(hint = hint.render(&self.place), "{what}");
        let error = BackupError::refused(what, hint);
        self.notifications.send(Event::of_error(Kind::TwoClusters, &error));
        Ok(())
    }
}

/// Whether the cluster has not reached `position`. Every majority of a cluster has all its committed entries, so this
/// proves that `position` belongs to another cluster.
async fn is_behind(member: &Member, position: LogPosition) -> Result<bool, ClientError> {
    // After this read, the member has caught up with its cluster.
    let read = linearizable_read(&member.client).await?;
    let status = member.client.with_timeout(Some(REQUEST_TIMEOUT)).maintenance().status().await?;
    // A load balancer may send two requests to different members, or to different clusters.
    let is_same_member = status.header.is_some_and(|header| header.member_id == read.member_id);
    let has_shorter_log = is_same_member && status.raft_index < position.raft_index;
    let has_lower_revision = read.revision < position.revision;
    Ok(read.cluster_id == member.cluster_id && (has_lower_revision || has_shorter_log))
}

async fn lift(member: &Member) -> Result<()> {
    let response =
        member.client.maintenance().alarm_disarm(Alarm::REPLACED).await.map_err(failed)?;
    if !response.alarms.is_empty() {
        tracing::info!("disarmed the alarm, because no recovery replaces this cluster any more");
    }
    Ok(())
}

fn failed(error: ClientError) -> BackupError {
    BackupError::request(format!("cannot change the cluster's alarms: {error}"), &error)
}

async fn one_member_per_cluster(client: &Client) -> Vec<Member> {
    let ask = async |endpoint: String| {
        let client = client.at(&endpoint).ok()?;
        let status = timeout(REQUEST_TIMEOUT, client.maintenance().status()).await.ok()?.ok()?;
        if status.leader == 0 {
            return None;
        }
        let cluster_id = status.header?.cluster_id;
        let is_fenced = Alarm::is_replaced_in(&status.errors);
        Some(Member { client, endpoint, cluster_id, is_fenced })
    };
    let members = join_all(client.endpoints().into_iter().map(ask)).await.into_iter().flatten();
    let by_cluster = BTreeMap::from_iter(members.map(|member| (member.cluster_id, member)));
    by_cluster.into_values().collect()
}

fn evidence(cluster: &ClusterSnapshot, record: &Takeover) -> Evidence {
    let is_taken = |member: &&MemberSnapshot| record.taken_members.contains(&member.id.to_string());
    let taken = Vec::from_iter(cluster.members.iter().filter(is_taken));
    let is_succeeded = |member: &MemberSnapshot| {
        cluster.unmatched_endpoints.iter().any(|other| {
            let UnmatchedState::OtherCluster { cluster_id } = other.state else { return false };
            cluster_id.to_string() == record.successor_id
                && member.client_urls.contains(&other.endpoint)
        })
    };
    let is_gone = |member: &MemberSnapshot| member.state.is_removable() || is_succeeded(member);
    let is_present = |member: &MemberSnapshot| {
        matches!(
            member.state,
            MemberState::Healthy
                | MemberState::Impaired { .. }
                | MemberState::Unreachable { has_peer_contact: true, .. }
        )
    };
    // Two members cannot serve at one address, so the successor is a clone in another network.
    let claimed = record.successor_endpoints.first().filter(|url| identifies_host(url, None));
    let keeps_address = |member: &MemberSnapshot| {
        matches!(member.state, MemberState::Healthy)
            && claimed.is_some_and(|url| member.client_urls.contains(url))
            && !is_succeeded(member)
    };
    let ran_then = |voter: &MemberSnapshot| voter.started.known().map(|at| *at < record.at);

    let n_voters = cluster.voters().count();
    let n_ran = cluster.voters().filter(|voter| ran_then(voter) == Some(true)).count();
    let n_restarted = cluster.voters().filter(|voter| ran_then(voter) == Some(false)).count();
    if taken.iter().any(|member| keeps_address(member)) {
        Evidence::Untouched
    } else if taken.iter().any(|member| is_gone(member)) {
        Evidence::Replaced
    } else if is_majority(n_ran, n_voters) && taken.iter().all(|member| is_present(member)) {
        Evidence::Untouched
    } else if n_voters > 0 && !is_majority(n_voters - n_restarted, n_voters) {
        Evidence::Replaced
    } else {
        Evidence::Unclear
    }
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;
    use quorate_observe::{Value, samples};

    use super::*;

    #[derive(Clone, Copy)]
    enum Since {
        Ran,
        Restarted,
        Lost,
        Unreachable,
    }

    const FIRST_URL: &str = "http://10.0.0.1:2379";

    fn judge(members: [Since; 3], taken: &[usize]) -> Evidence {
        judge_with_successor(members, taken, "http://10.0.0.9:2379")
    }

    fn judge_with_successor(members: [Since; 3], taken: &[usize], url: &str) -> Evidence {
        let at = Timestamp::now();
        let mut cluster = samples::healthy();
        cluster.members[0].client_urls = vec![FIRST_URL.to_owned()];
        for (member, since) in cluster.members.iter_mut().zip(members) {
            member.started = match since {
                Since::Ran => Value::Known(at - SignedDuration::from_hours(1)),
                Since::Restarted => Value::Known(at + SignedDuration::from_hours(1)),
                Since::Lost | Since::Unreachable => Value::unknown("no response"),
            };
            member.state = match since {
                Since::Ran | Since::Restarted => MemberState::Healthy,
                Since::Lost => MemberState::Lost { since: Duration::ZERO },
                Since::Unreachable => {
                    MemberState::Unreachable { since: Duration::ZERO, has_peer_contact: false }
                }
            };
        }
        let record = Takeover {
            successor_id: "7".into(),
            successor_endpoints: vec![url.to_owned()],
            taken_members: taken.iter().map(|at| cluster.members[*at].id.to_string()).collect(),
            at,
            last_position: None,
            state: TakeoverState::Confirmed,
        };
        evidence(&cluster, &record)
    }

    #[test]
    fn only_a_lost_member_or_an_outage_shows_a_replacement() {
        use Since::{Lost, Ran, Restarted, Unreachable};
        assert_eq!(judge([Lost, Ran, Ran], &[0]), Evidence::Replaced);
        assert_eq!(judge([Restarted, Restarted, Unreachable], &[]), Evidence::Replaced);
        assert_eq!(judge([Restarted, Restarted, Restarted], &[0]), Evidence::Replaced);
        // A clone of the first host, and a spare host.
        assert_eq!(judge([Ran, Ran, Ran], &[0]), Evidence::Untouched);
        assert_eq!(judge([Lost, Ran, Ran], &[]), Evidence::Untouched);
        assert_eq!(judge([Restarted, Ran, Ran], &[0]), Evidence::Untouched);

        assert_eq!(judge([Unreachable, Ran, Ran], &[0]), Evidence::Unclear);
        assert_eq!(judge([Unreachable, Unreachable, Restarted], &[]), Evidence::Unclear);
    }

    #[test]
    fn a_member_that_serves_at_the_successors_address_shows_a_clone() {
        use Since::{Lost, Restarted};
        assert_eq!(judge_with_successor([Restarted; 3], &[0], FIRST_URL), Evidence::Untouched);
        let returned = [Lost, Restarted, Restarted];
        assert_eq!(judge_with_successor(returned, &[0], FIRST_URL), Evidence::Replaced);
    }

    #[test]
    fn only_checks_without_a_live_successor_count_as_time_alone() {
        let start = Instant::now();
        let key = (7, Timestamp::now());
        let mut time_alone = TimeAlone::default();
        let mut note = |is_alone, seconds| {
            time_alone.note(key, is_alone, start + Duration::from_secs(seconds)).as_secs()
        };
        assert_eq!([note(true, 0), note(true, 5), note(true, 10)], [0, 5, 10]);
        // The cluster was down for a week.
        assert_eq!(note(true, 604_800), 70);
        assert_eq!([note(false, 604_805), note(true, 604_810)], [0, 5]);
    }
}

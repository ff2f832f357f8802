//! Tracks the current leader as this member sees it, and drives the leader's heartbeat timer.
//!
//! openraft reports a leader until it sees a new vote. Here a leader counts only while there is recent contact: appends
//! on a follower, responses from a quorum on the leader. Clients therefore get `no leader` after one election timeout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, Interval};

use crate::peer::outbound::LinkControl;
use crate::type_config::{Core, LeaderId};
use quorate_state::types::MemberId;

/// This member's raft role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Also the role while no leader is known.
    #[default]
    Follower,
    Candidate,
    Leader,
    Learner,
}

/// This member's view of the current leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderInfo {
    /// The leader, if there has been recent contact with it.
    pub leader: Option<MemberId>,
    pub term: u64,
    pub role: Role,
    /// When the current leader was first seen.
    pub elected_at: Option<Instant>,
}

/// Logs a change of role or leader with the messages of etcd's raft library, which operators alert on.
fn log_change(own: MemberId, old: &LeaderInfo, new: &LeaderInfo) {
    let term = new.term;
    if (old.role, old.term) != (new.role, term) {
        let role = match new.role {
            Role::Leader => "leader",
            Role::Candidate => "candidate",
            Role::Follower | Role::Learner => "follower",
        };
        tracing::info!(logger = "raft", "{own:x} became {role} at term {term}");
    }
    let change = match (old.leader, new.leader) {
        (None, Some(new)) => format!("elected leader {new:x}"),
        (Some(old), None) => format!("lost leader {old:x}"),
        (Some(old), Some(new)) if old != new => format!("changed leader from {old:x} to {new:x}"),
        _ => return,
    };
    tracing::info!(logger = "raft", "raft.node: {own:x} {change} at term {term}");
}

/// The sender and time of the last message from a leader.
#[derive(Debug, Default)]
pub(crate) struct LastContact(Mutex<Option<(MemberId, Instant)>>);

impl LastContact {
    pub(crate) fn note(&self, from: MemberId) {
        *self.0.lock() = Some((from, Instant::now()));
    }

    fn is_recent(&self, leader: MemberId, limit: Duration) -> bool {
        self.0.lock().is_some_and(|(from, at)| from == leader && at.elapsed() <= limit)
    }
}

/// Watches openraft and publishes [`LeaderInfo`].
pub(crate) struct LeaderWatch {
    pub(crate) core: Core,
    pub(crate) member_id: MemberId,
    pub(crate) contact: Arc<LastContact>,
    pub(crate) election: Duration,
    pub(crate) info: watch::Sender<LeaderInfo>,
    pub(crate) links: Arc<LinkControl>,
}

impl LeaderWatch {
    /// Runs until openraft stops. A leader sends a heartbeat at each of `ticks`.
    pub(crate) async fn run(self, mut ticks: Interval) {
        let mut metrics = self.core.server_metrics();
        let (mut first_seen, mut unresponsive) = (None, BTreeSet::new());
        loop {
            let is_tick = tokio::select! {
                _ = ticks.tick() => true,
                changed = metrics.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    false
                }
            };
            let info = self.current_info(&mut first_seen);
            self.links.is_quiet.store(self.should_be_quiet(&info), Ordering::Relaxed);
            let old = *self.info.borrow();
            log_change(self.member_id, &old, &info);
            self.info.send_if_modified(|old| {
                let is_new = *old != info;
                *old = info;
                is_new
            });
            // Trigger heartbeats here instead of relying on openraft's timer. openraft uses its heartbeat interval as
            // the response timeout too, so that interval is set longer than `--heartbeat-interval` to allow for slow
            // networks.
            if is_tick && info.role == Role::Leader {
                self.resume_replication(&mut unresponsive).await;
                if self.core.trigger().heartbeat().await.is_err() {
                    return;
                }
            }
        }
    }

    /// A leader without a quorum alternates between silence and heartbeats, two election timeouts each. The silence lets
    /// the members that still hear it elect a new leader, which takes up to 1.4 timeouts. openraft's own silence starts
    /// after 0.7 timeouts, and would turn a pause that etcd survives into an election.
    fn should_be_quiet(&self, info: &LeaderInfo) -> bool {
        if info.role != Role::Leader || info.leader.is_some() {
            return false;
        }
        let age = self.since_quorum_responded().or(info.elected_at.map(|at| at.elapsed()));
        let without_quorum = age.unwrap_or_default().saturating_sub(self.election);
        let phase = without_quorum.div_duration_f64(2 * self.election) as u64;
        phase.is_multiple_of(2)
    }

    /// Ends the replication backoff towards `unresponsive` members that answer heartbeats again, as etcd does.
    async fn resume_replication(&self, unresponsive: &mut BTreeSet<MemberId>) {
        let were_unresponsive = std::mem::take(unresponsive);
        for (id, at) in self.core.data_metrics().borrow_watched().heartbeat.iter().flatten() {
            if at.as_ref().is_none_or(|at| at.elapsed() > self.election / 4) {
                unresponsive.insert(*id);
            }
        }
        let returned: Vec<_> = were_unresponsive.difference(unresponsive).copied().collect();
        // An empty list would mean all members.
        if !returned.is_empty() {
            // The caller notices if openraft has stopped.
            let _ = self.core.trigger().reset_backoff(returned).await;
        }
    }

    /// `first_seen` holds the leader that openraft last reported, and when it was first reported. The term alone does
    /// not identify a leader, because openraft allows several leaders in one term.
    fn current_info(&self, first_seen: &mut Option<(LeaderId, Instant)>) -> LeaderInfo {
        let metrics = self.core.server_metrics();
        let (term, state, reported) = {
            let metrics = metrics.borrow_watched();
            (metrics.vote.leader_id.term, metrics.state, metrics.current_leader)
        };
        let reported_id = reported.map(|node_id| LeaderId { term, node_id });
        if first_seen.map(|(leader_id, _)| leader_id) != reported_id {
            *first_seen = reported_id.map(|leader_id| (leader_id, Instant::now()));
        }
        let elected_at = first_seen.map(|(_, at)| at);
        let leader = reported.filter(|leader| {
            // A new leader gets one election timeout to make contact.
            elected_at.is_some_and(|at| at.elapsed() <= self.election) || self.is_alive(*leader)
        });
        let role = match state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        };
        LeaderInfo { leader, term, role, elected_at }
    }

    fn is_alive(&self, leader: MemberId) -> bool {
        if leader != self.member_id {
            return self.contact.is_recent(leader, self.election);
        }
        // A single voter gets no responses, so openraft never updates its last quorum acknowledgement.
        let server = self.core.server_metrics();
        if server.borrow_watched().membership_config.voter_ids().eq([leader]) {
            return true;
        }
        self.since_quorum_responded().is_some_and(|age| age <= self.election)
    }

    fn since_quorum_responded(&self) -> Option<Duration> {
        self.core.data_metrics().borrow_watched().last_quorum_acked.as_ref().map(|at| at.elapsed())
    }
}

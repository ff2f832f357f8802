//! Asks one member whether it is part of a quorum. Only its own ports are used, so the answer does
//! not depend on which other members this host can reach or resolve.
//!
//! It is a snapshot of that one endpoint, with its [other ports](super::ports) probed, and is judged by the same model.

use std::time::{Duration, Instant};

use quorate_client::{Config, Obstacle, knock};

use super::{
    ClusterId, ClusterSnapshot, Collector, CollectorOptions, Contact, Failure, ONCE_INTERVAL,
    Reach, Role, STALL_AFTER, Scope, UnmatchedState,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// A member that denies us reads has a quorum if it keeps its leader for this long. That exceeds
/// two default election timeouts, and the time in which a read would have timed out.
const LEADER_KEPT_AFTER: Duration = Duration::from_secs(5);
/// How long a member may take to open its port after it has opened its data.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may take to notice that its leader is gone: two long election timeouts.
const LAPSE_TIMEOUT: Duration = Duration::from_secs(25);

/// The URLs at which this host reaches one member.
#[derive(Clone, Debug, Default)]
pub struct MemberPorts {
    pub endpoint: String,
    /// Needed if `endpoint` does not serve the metrics.
    pub metrics_urls: Vec<String>,
    pub peer_urls: Vec<String>,
}

impl MemberPorts {
    pub fn of(endpoint: &str) -> Self {
        Self { endpoint: endpoint.to_owned(), ..Self::default() }
    }

    /// Probes the other ports, as far as the endpoint leaves the question open.
    async fn complete(&self, config: &Config, cluster: &mut ClusterSnapshot) {
        if cluster.reachability().quorum != Reach::Working {
            let urls = self.metrics_urls.iter().chain([&self.endpoint]).cloned().collect();
            cluster.audit.ports.read_metrics(config, urls).await;
        }
        if cluster.has_leader().is_none() && is_silent(cluster) {
            cluster.audit.ports.read_identities(config, &self.peer_urls).await;
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    InQuorum,
    Leaderless {
        /// It has had no leader since it started.
        is_restarted: bool,
    },
    /// It holds no elections, so it names its last leader for ever.
    Learner,
    /// With a lower-case description of the problem.
    Unknown(String),
}

/// What one member shows about its cluster.
#[derive(Clone, Debug)]
pub struct MemberView {
    pub standing: Standing,
    /// `None` if it returns no status. `revision` and `n_members` are then 0.
    pub cluster_id: Option<ClusterId>,
    pub revision: i64,
    pub n_members: usize,
    /// The member's own, if it is the only one.
    pub sole_peer_urls: Vec<String>,
}

/// The result of one round of probes.
enum Sign {
    Clear(Standing),
    /// It names a leader, and no read has succeeded or failed.
    HasLeader,
    /// A request has failed in a way that may pass within the given time.
    Failed(String, Duration),
    Pending,
}

impl MemberView {
    pub fn has_quorum(&self) -> bool {
        self.standing == Standing::InQuorum
    }

    /// Returns the first answer, or the first failure.
    pub async fn glance(config: &Config, ports: &MemberPorts) -> Self {
        let reason = match knock(config, &ports.endpoint, CONNECT_TIMEOUT).await {
            Err(Obstacle::ConnectionRefused) => "connection refused",
            Err(Obstacle::NoConnection) => "no connection",
            _ => return Box::pin(Self::ask(config, ports, false)).await,
        };
        Self::of(Standing::Unknown(reason.into()), &ClusterSnapshot::empty())
    }

    /// For a decision: outlasts an election before it reports no leader, and retries failures.
    pub async fn confirm(config: &Config, ports: &MemberPorts) -> Self {
        Box::pin(Self::ask(config, ports, true)).await
    }

    async fn ask(config: &Config, ports: &MemberPorts, is_patient: bool) -> Self {
        let config = Config { endpoints: vec![ports.endpoint.clone()], ..config.clone() };
        let options = CollectorOptions::new(config.clone(), ONCE_INTERVAL, REQUEST_TIMEOUT);
        let collector = Collector::start_with(options, Scope::Endpoints);
        let began = Instant::now();
        let mut last_led = began;
        loop {
            let is_serving = |cluster: &ClusterSnapshot| {
                cluster.reachability().quorum == Reach::Working && !cluster.members.is_empty()
            };
            let mut cluster =
                ClusterSnapshot::clone(&*collector.wait_until(ONCE_INTERVAL, is_serving).await);
            ports.complete(&config, &mut cluster).await;
            let sign = Sign::of(&cluster);
            if matches!(sign, Sign::HasLeader | Sign::Failed(_, LAPSE_TIMEOUT)) {
                last_led = Instant::now();
            }
            let waited = began.elapsed();
            let standing = match sign {
                Sign::Clear(Standing::Leaderless { .. })
                    if is_patient && last_led.elapsed() < STALL_AFTER =>
                {
                    continue;
                }
                Sign::Clear(standing) => standing,
                Sign::HasLeader if waited >= LEADER_KEPT_AFTER => Standing::InQuorum,
                Sign::Failed(reason, limit) if !is_patient || waited >= limit => {
                    Standing::Unknown(reason)
                }
                Sign::Pending if waited >= LAPSE_TIMEOUT => Standing::Unknown("no response".into()),
                _ => continue,
            };
            return Self::of(standing, &cluster);
        }
    }

    fn of(standing: Standing, cluster: &ClusterSnapshot) -> Self {
        Self {
            standing,
            cluster_id: cluster.cluster_id.last().copied(),
            revision: cluster.revision.last().copied().unwrap_or_default(),
            n_members: cluster.members.len(),
            sole_peer_urls: match &cluster.members[..] {
                [only] => only.peer_urls.clone(),
                _ => Vec::new(),
            },
        }
    }
}

impl Sign {
    /// `cluster` was polled through the member's endpoint alone.
    fn of(cluster: &ClusterSnapshot) -> Self {
        let ports = &cluster.audit.ports;
        let is_learner =
            cluster.members.iter().any(|member| member.role.known() == Some(&Role::Learner));
        match (cluster.has_leader(), failure(cluster)) {
            _ if cluster.reachability().quorum == Reach::Working => Self::Clear(Standing::InQuorum),
            _ if is_learner => Self::Clear(Standing::Learner),
            (Some(false), _) => {
                Self::Clear(Standing::Leaderless { is_restarted: ports.has_restarted_member })
            }
            (Some(true), _) if is_silent(cluster) || cluster.is_serving.known() == Some(&false) => {
                Self::Failed("it has a leader, but serves no reads".into(), LAPSE_TIMEOUT)
            }
            (Some(true), _) => Self::HasLeader,
            // etcd serves no clients until it has had a leader, but it does serve its peer port.
            (None, _) if !ports.identities.is_empty() => {
                Self::Clear(Standing::Leaderless { is_restarted: true })
            }
            (None, _) if is_silent(cluster) => Self::Failed(
                "it accepts connections, but does not respond".into(),
                2 * START_TIMEOUT,
            ),
            (None, Some((_, reason))) => Self::Failed(reason.to_owned(), START_TIMEOUT),
            (None, None) => Self::Pending,
        }
    }
}

/// Whether the endpoint accepts connections, but does not respond.
fn is_silent(cluster: &ClusterSnapshot) -> bool {
    matches!(failure(cluster), Some((Failure::NoAnswer, _)))
}

/// How and why the endpoint fails. Once it has responded, it is a member's address, even if that member then restarts.
fn failure(cluster: &ClusterSnapshot) -> Option<(Failure, &str)> {
    let mut addresses = cluster.members.iter().flat_map(|member| &member.addresses);
    let of_member = addresses.find_map(|address| match &address.contact {
        Contact::Fails { failure, reason, .. } => Some((*failure, reason.as_str())),
        Contact::NotPolled | Contact::Answers => None,
    });
    of_member.or_else(|| {
        let endpoint = cluster.unmatched_endpoints.first()?;
        match &endpoint.state {
            UnmatchedState::Silent { reason } | UnmatchedState::Refused { reason, .. } => {
                Some((endpoint.failure?, reason.as_str()))
            }
            _ => None,
        }
    })
}

//! Polls every endpoint and publishes a [`ClusterSnapshot`] after each round.
//!
//! Each probe of each endpoint is a separate task with its own timeout, so a hung member delays no other. All tasks
//! start a round together, so the indexes of different members are sampled at nearly the same instant.
//!
//! A *pinned* endpoint is a connection through a load balancer that is tied to one member (`pinned.rs`).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use jiff::Timestamp;
use quorate_advice::Place;
use quorate_client::{Client, Config, Endpoint};

use super::access::without_user;
use super::address::{candidates, is_same};
use super::assemble::assemble;
use super::commits::Commits;
use super::endpoint_cache::{EndpointCache, PollTime};
use super::history::LeaderHistory;
use super::observation::{Observation, ProbeError, ProbeKind};
use super::probe::Probe;
use super::recording::Recorder;
use super::rounds::{ProbeTask, Round, SharedProbe, observe, probe_every_round};
use super::{Access, ClusterSnapshot, Contact, MemberSnapshot, Origin};
use super::{Audit, pinned};

/// Capacity of the observation queue. Probe tasks block when it is full.
const OBSERVATIONS_MAX: usize = 256;

/// Capacity of the command queue.
const COMMANDS_MAX: usize = 16;

/// Limit on discovered endpoints, in addition to the configured ones. etcd recommends at most seven members.
const DISCOVERED_MAX: usize = 32;

/// A partial snapshot is published after this long. A healthy round completes earlier.
const ROUND_GRACE: Duration = Duration::from_millis(150);

/// While all members are healthy, the non-urgent probes run at most this often.
const HEALTHY_FULL_POLL_INTERVAL: Duration = Duration::from_millis(1_500);

/// Late responses are batched for this long before publishing.
const LATE_GRACE: Duration = Duration::from_millis(50);

#[derive(Debug, Clone)]
pub struct CollectorOptions {
    /// Connection settings and seed endpoints. The members' advertised URLs are added automatically.
    pub config: Config,
    pub interval: Duration,
    /// Timeout of each probe.
    pub timeout: Duration,
    /// Base URLs that serve the members' `/metrics`, in any order. Needed if the client port does not.
    pub metrics_urls: Vec<String>,
    /// Where the operator types the commands that findings and plans advise.
    pub place: Place,
}

impl CollectorOptions {
    /// Options that only poll the members' client ports.
    pub fn new(config: Config, interval: Duration, timeout: Duration) -> Self {
        Self { config, interval, timeout, metrics_urls: Vec::new(), place: Place::default() }
    }
}

/// How much a collector finds out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Only the configured endpoints are polled.
    Endpoints,
    /// Every member is polled. The log is probed while a member is joining.
    Members,
    /// The log is also probed whenever nothing else shows that it commits.
    Diagnosis,
}

/// A running collector. Dropping it stops all its tasks.
pub struct Collector {
    options: CollectorOptions,
    snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    commands: mpsc::Sender<Command>,
    recorder: Recorder,
    /// The results that are attached to each snapshot.
    pub audit: watch::Sender<Audit>,
    /// The client whose authentication the probes share. It is set before the first probe.
    pub client: Arc<OnceLock<Client>>,
    _task: JoinSet<()>,
}

#[derive(Debug)]
enum Command {
    Refresh,
    SetInterval(Duration),
}

impl Collector {
    /// Starts polling. Requires a tokio runtime.
    pub fn start(options: CollectorOptions) -> Self {
        Self::start_with(options, Scope::Members)
    }

    pub fn start_with(mut options: CollectorOptions, scope: Scope) -> Self {
        // These URLs end up in reports and recordings, so they must not contain passwords.
        options.metrics_urls.retain(|url| !url.trim().is_empty());
        for url in options.config.endpoints.iter_mut().chain(&mut options.metrics_urls) {
            *url = without_user(url.trim());
        }
        let (snapshot_tx, snapshots) = watch::channel(Arc::new(ClusterSnapshot::empty()));
        let (commands, command_rx) = mpsc::channel(COMMANDS_MAX);
        let mut task = JoinSet::new();
        let recorder = Recorder::new(Access::of(&options.config, &options.place));
        let polling = CollectorTask::new(options.clone(), scope, snapshot_tx, recorder.clone());
        let (audit, client) = (polling.audit.clone(), Arc::default());
        task.spawn(polling.run(command_rx, Arc::clone(&client)));
        Self { options, snapshots, commands, recorder, audit, client, _task: task }
    }

    /// The options that it was started with.
    pub fn options(&self) -> &CollectorOptions {
        &self.options
    }

    /// Subscribes to the latest snapshot.
    pub fn snapshots(&self) -> watch::Receiver<Arc<ClusterSnapshot>> {
        self.snapshots.clone()
    }

    /// The session's recorder, which holds the last hour and optionally writes a file.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Starts a round now. Does not block.
    pub fn refresh(&self) {
        self.send(Command::Refresh);
    }

    /// Changes the polling interval. Does not block.
    pub fn set_interval(&self, interval: Duration) {
        self.send(Command::SetInterval(interval));
    }

    fn send(&self, command: Command) {
        // A full queue already holds plenty of commands, so dropping a repeated key press is harmless.
        let _ = self.commands.try_send(command);
    }
}

/// The state of the collector's background task.
struct CollectorTask {
    options: CollectorOptions,
    scope: Scope,
    snapshot_tx: watch::Sender<Arc<ClusterSnapshot>>,
    recorder: Recorder,
    /// The client whose authentication all probes share.
    auth_client: Result<Client, ProbeError>,
    access: Access,
    began: Instant,
    endpoints: Vec<EndpointCache>,
    /// By the endpoint's name.
    probes: BTreeMap<String, (SharedProbe, JoinSet<()>)>,
    /// Holds a task while a log probe is under way.
    log_probe: JoinSet<Observation>,
    rounds: watch::Sender<Round>,
    last_full_poll: Option<Instant>,
    observation_tx: mpsc::Sender<Observation>,
    observations: mpsc::Receiver<Observation>,
    history: LeaderHistory,
    audit: watch::Sender<Audit>,
    /// How many probe results of the current round are still outstanding.
    n_awaited: usize,
    /// When to publish a snapshot, even if results are still outstanding.
    publish_at: Option<tokio::time::Instant>,
}

impl CollectorTask {
    fn new(
        options: CollectorOptions,
        scope: Scope,
        snapshot_tx: watch::Sender<Arc<ClusterSnapshot>>,
        recorder: Recorder,
    ) -> Self {
        let (observation_tx, observations) = mpsc::channel(OBSERVATIONS_MAX);
        Self {
            snapshot_tx,
            recorder,
            auth_client: Err(ProbeError::not_polled()),
            access: Access::of(&options.config, &options.place),
            began: Instant::now(),
            endpoints: Vec::new(),
            probes: BTreeMap::new(),
            log_probe: JoinSet::new(),
            rounds: watch::channel(Round::default()).0,
            last_full_poll: None,
            observation_tx,
            observations,
            history: LeaderHistory::default(),
            audit: watch::Sender::default(),
            n_awaited: 0,
            publish_at: None,
            scope,
            options,
        }
    }

    async fn run(mut self, mut commands: mpsc::Receiver<Command>, client: Arc<OnceLock<Client>>) {
        self.auth_client = shared_client(&self.options.config, self.options.timeout).await;
        if let Ok(connected) = &self.auth_client {
            client.get_or_init(|| connected.clone());
        }
        for endpoint in self.options.config.endpoints.clone() {
            self.add_endpoint(&endpoint, Origin::Given);
        }
        let mut audits = self.audit.subscribe();
        let mut ticks = ticks(self.options.interval);
        loop {
            let publish_at = self.publish_at;
            let publish_due = async move {
                match publish_at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                command = commands.recv() => match command {
                    Some(Command::Refresh) => self.begin_round(&ProbeKind::ALL),
                    Some(Command::SetInterval(interval)) => {
                        self.options.interval = interval;
                        ticks = self::ticks(interval);
                    }
                    None => return,
                },
                Some(observation) = self.observations.recv() => self.note(observation),
                Some(Ok(observation)) = self.log_probe.join_next() => self.note(observation),
                Ok(()) = audits.changed() => {
                    self.recorder.record_audit(&audits.borrow_and_update());
                    self.publish_at.get_or_insert_with(|| tokio::time::Instant::now() + LATE_GRACE);
                }
                _ = ticks.tick() => self.begin_round(self.due_probes()),
                () = publish_due => self.publish(),
            }
        }
    }

    /// The probes to run in the next round.
    fn due_probes(&self) -> &'static [ProbeKind] {
        let is_recent =
            self.last_full_poll.is_some_and(|at| at.elapsed() < HEALTHY_FULL_POLL_INTERVAL);
        let is_healthy = self.endpoints.iter().all(EndpointCache::is_healthy);
        if is_recent && is_healthy { &ProbeKind::URGENT } else { &ProbeKind::ALL }
    }

    fn begin_round(&mut self, probes: &'static [ProbeKind]) {
        if probes.len() == ProbeKind::ALL.len() {
            self.last_full_poll = Some(Instant::now());
        }
        self.rounds.send_modify(|round| *round = Round { number: round.number + 1, probes });
        self.n_awaited = self.endpoints.len() * probes.len();
        self.publish_at = Some(tokio::time::Instant::now() + ROUND_GRACE);
    }

    /// Caches and records a probe result. Publishes a snapshot once the round is complete.
    fn note(&mut self, observation: Observation) {
        let is_current = observation.round == self.rounds.borrow().number;
        if let Some(cache) = self.endpoints.iter_mut().find(|e| e.name == observation.endpoint) {
            self.recorder.record_result(&observation);
            cache.note(observation);
        }
        if is_current {
            self.n_awaited = self.n_awaited.saturating_sub(1);
        }
        if self.n_awaited == 0 {
            self.publish();
        } else if self.publish_at.is_none() {
            self.publish_at = Some(tokio::time::Instant::now() + LATE_GRACE);
        }
    }

    fn publish(&mut self) {
        self.publish_at = None;
        let now = self.began.elapsed();
        let fresh_for = self.options.interval * 2 + self.options.timeout;
        let time = PollTime { now, fresh_for, at: Timestamp::now() };
        let round = self.rounds.borrow().number;
        let mut snapshot = assemble(&self.endpoints, time, round, &self.access, &mut self.history);
        snapshot.audit = self.audit.borrow().clone();
        let found_more = self.follow_member_list(&snapshot);
        // Newly discovered members must be polled before the snapshot is complete.
        if !found_more {
            self.probe_log(&snapshot, time);
            self.recorder.record_snapshot(round, time);
            self.snapshot_tx.send_replace(Arc::new(snapshot));
        }
    }

    /// Sends a log probe, if one is wanted and due.
    fn probe_log(&mut self, snapshot: &ClusterSnapshot, time: PollTime) {
        let is_wanted = match self.scope {
            Scope::Endpoints => false,
            Scope::Members => snapshot.has_joining_member(),
            Scope::Diagnosis => true,
        };
        let cluster =
            snapshot.cluster_id.known().filter(|_| is_wanted && self.log_probe.is_empty());
        let due = cluster.and_then(|id| Commits::of(&self.endpoints, *id, time).due_probe());
        if let Some((name, (probe, _))) = due.and_then(|due| self.probes.get_key_value(&due.name)) {
            let (probe, name, began) = (Arc::clone(probe), name.clone(), self.began);
            // It belongs to no round, so that no snapshot waits for it.
            self.log_probe.spawn(observe(probe, name, ProbeKind::Commit, 0, began));
        }
    }

    /// Adds and drops endpoints, so that a responding member is polled at one address, and an unresponsive one at
    /// every known address. Does nothing until all configured endpoints were polled. Returns whether it added any.
    fn follow_member_list(&mut self, snapshot: &ClusterSnapshot) -> bool {
        let is_given = |endpoint: &EndpointCache| {
            endpoint.origin == Origin::Given && endpoint.pinned_to.is_none()
        };
        if self.scope == Scope::Endpoints
            || self.endpoints.iter().any(|e| is_given(e) && !e.status.was_polled())
        {
            return false;
        }
        let leads = snapshot.audit.ports.leads.iter().map(|url| (url.clone(), Origin::PeerHost));
        let discovered_urls: Vec<(String, Origin)> =
            snapshot.members.iter().flat_map(urls_to_poll).chain(leads).collect();
        let needed = |member| pinned::needed_connections(snapshot, member, &self.endpoints);
        let pinned: Vec<String> = snapshot.members.iter().flat_map(needed).collect();
        if !snapshot.members.is_empty() {
            self.retain_endpoints(|e| match e.pinned_to {
                Some(_) => pinned.contains(&e.name),
                None => {
                    is_given(e)
                        || discovered_urls.iter().any(|(url, _)| is_same(url, &e.name))
                        || snapshot.members.iter().any(|member| is_informative(member, &e.name))
                }
            });
        }
        let mut found_more = false;
        let pinned = pinned.into_iter().map(|name| (name, Origin::Given));
        for (url, origin) in discovered_urls.into_iter().chain(pinned) {
            let has_room =
                self.endpoints.len() < self.options.config.endpoints.len() + DISCOVERED_MAX;
            if has_room && !self.endpoints.iter().any(|e| is_same(&e.name, &url)) {
                self.add_endpoint(&url, origin);
                found_more = true;
            }
        }
        if found_more {
            self.begin_round(&ProbeKind::ALL);
        }
        found_more
    }

    fn retain_endpoints(&mut self, is_wanted: impl Fn(&EndpointCache) -> bool) {
        for gone in self.endpoints.extract_if(.., |endpoint| !is_wanted(endpoint)) {
            self.recorder.record_endpoint_gone(&gone.name);
            self.probes.remove(&gone.name);
        }
    }

    fn add_endpoint(&mut self, endpoint: &str, origin: Origin) {
        if self.endpoints.iter().any(|e| e.name == endpoint) {
            return;
        }
        let CollectorOptions { metrics_urls, timeout, .. } = &self.options;
        let auth_client = self.auth_client.as_ref().map_err(ProbeError::clone);
        let probe = Arc::new(
            auth_client.map(|client| Probe::new(client, endpoint, metrics_urls, *timeout)),
        );
        let mut tasks = JoinSet::new();
        for kind in ProbeKind::ALL {
            tasks.spawn(probe_every_round(ProbeTask {
                probe: Arc::clone(&probe),
                endpoint: endpoint.to_owned(),
                kind,
                began: self.began,
                rounds: self.rounds.subscribe(),
                observation_tx: self.observation_tx.clone(),
            }));
        }
        self.recorder.record_endpoint(endpoint, origin);
        self.endpoints.push(EndpointCache::new(endpoint, origin));
        self.probes.insert(endpoint.to_owned(), (probe, tasks));
    }
}

/// The address at which a member responds, or else all its addresses.
fn urls_to_poll(member: &MemberSnapshot) -> Vec<(String, Origin)> {
    let all = candidates(&member.client_urls, &member.peer_urls);
    let responds = |url: &str| {
        let mut working = member.addresses.iter().filter(|a| a.contact == Contact::Answers);
        working.any(|address| is_same(&address.url, url))
    };
    match &member.endpoint {
        Some(polled) if responds(polled) => {
            all.into_iter().filter(|(url, _)| is_same(url, polled)).collect()
        }
        _ => all,
    }
}

/// Whether the member is known through this endpoint, which it need not advertise, or is misdirected there.
fn is_informative(member: &MemberSnapshot, endpoint: &str) -> bool {
    let misdirected = member.misdirected.as_ref().map(|misdirected| &misdirected.url);
    member.endpoint.iter().chain(misdirected).any(|url| is_same(url, endpoint))
}

/// Creates the client shared by all probes. Invalid endpoints are skipped here and reported by their own probes.
async fn shared_client(config: &Config, timeout: Duration) -> Result<Client, ProbeError> {
    let usable = |endpoint: &String| Endpoint::parse(endpoint, config).is_ok();
    let endpoints: Vec<String> = config.endpoints.iter().filter(|e| usable(e)).cloned().collect();
    let config =
        Config { endpoints, dial_timeout: timeout, request_timeout: None, ..config.clone() };
    Client::connect(config).await.map_err(|error| ProbeError::unusable(&error))
}

fn ticks(interval: Duration) -> tokio::time::Interval {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

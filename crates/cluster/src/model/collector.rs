//! Polls every endpoint and publishes a [`ClusterSnapshot`] after each round.
//!
//! Each probe of each endpoint is a separate task with its own timeout, so a hung member delays no other. All tasks
//! start a round together, so the indexes of different members are sampled at nearly the same instant.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use jiff::Timestamp;
use quorate_client::{Client, Config, Endpoint};

use super::address::{is_same, of};
use super::assemble::assemble;
use super::endpoint_cache::{EndpointCache, PollTime};
use super::history::LeaderHistory;
use super::observation::{Observation, ProbeError, ProbeKind};
use super::probe::Probe;
use super::recording::Recorder;
use super::{Access, ClusterSnapshot, Contact, MemberSnapshot, MemberState, Origin};

/// Capacity of the observation queue. Probe tasks block when it is full.
const OBSERVATIONS_MAX: usize = 256;

/// Capacity of the command queue.
const COMMANDS_MAX: usize = 16;

/// Limit on discovered endpoints, in addition to the configured ones. etcd recommends at most seven members.
const DISCOVERED_MAX: usize = 32;

/// A partial snapshot is published after this long. A healthy round completes earlier.
const ROUND_GRACE: Duration = Duration::from_millis(150);

/// Polling interval of [`Collector::poll_once`].
const SNAPSHOT_POLL_INTERVAL: Duration = Duration::from_millis(700);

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
}

/// A running collector. Dropping it stops all its tasks.
#[derive(Debug)]
pub struct Collector {
    snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    commands: mpsc::Sender<Command>,
    recorder: Recorder,
    _task: JoinSet<()>,
}

#[derive(Debug)]
enum Command {
    Refresh,
    SetInterval(Duration),
    SetPaused(bool),
}

impl Collector {
    /// Starts polling. Requires a tokio runtime.
    pub fn start(options: CollectorOptions) -> Self {
        let (publish, snapshots) = watch::channel(Arc::new(ClusterSnapshot::empty()));
        let (commands, receive_commands) = mpsc::channel(COMMANDS_MAX);
        let mut task = JoinSet::new();
        let recorder = Recorder::new(Access::of(&options.config));
        task.spawn(Running::new(options, publish, recorder.clone()).run(receive_commands));
        Self { snapshots, commands, recorder, _task: task }
    }

    /// Polls until the snapshot is complete or `limit` has passed, and returns the latest snapshot.
    pub async fn poll_once(config: Config, limit: Duration) -> Arc<ClusterSnapshot> {
        // It takes several rounds to learn whether the peers can reach an unresponsive member.
        let interval = SNAPSHOT_POLL_INTERVAL;
        let collector = Self::start(CollectorOptions { config, interval, timeout: limit });
        let mut snapshots = collector.snapshots();
        let is_whole = |cluster: &Arc<ClusterSnapshot>| {
            !cluster.members.is_empty()
                && cluster.members.iter().all(is_classified)
                && cluster.is_serving.known().is_some()
        };
        let whole = tokio::time::timeout(limit, snapshots.wait_for(is_whole)).await;
        if let Ok(Ok(cluster)) = whole {
            return cluster.clone();
        }
        collector.snapshots().borrow().clone()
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

    /// Pauses or resumes polling. Does not block.
    pub fn set_paused(&self, is_paused: bool) {
        self.send(Command::SetPaused(is_paused));
    }

    fn send(&self, command: Command) {
        // A full queue already holds plenty of commands, so dropping a repeated key press is harmless.
        let _ = self.commands.try_send(command);
    }
}

struct Running {
    options: CollectorOptions,
    publish: watch::Sender<Arc<ClusterSnapshot>>,
    recorder: Recorder,
    /// The client whose authentication all probes share.
    login: Result<Client, ProbeError>,
    access: Access,
    began: Instant,
    endpoints: Vec<EndpointCache>,
    probe_tasks: Vec<JoinSet<()>>,
    rounds: watch::Sender<Round>,
    asked_all: Option<Instant>,
    observe: mpsc::Sender<Observation>,
    observations: mpsc::Receiver<Observation>,
    history: LeaderHistory,
    is_paused: bool,
    answers_missing: usize,
    publish_at: Option<tokio::time::Instant>,
}

impl Running {
    fn new(
        options: CollectorOptions,
        publish: watch::Sender<Arc<ClusterSnapshot>>,
        recorder: Recorder,
    ) -> Self {
        let (observe, observations) = mpsc::channel(OBSERVATIONS_MAX);
        Self {
            publish,
            recorder,
            login: Err(ProbeError::not_polled()),
            access: Access::of(&options.config),
            began: Instant::now(),
            endpoints: Vec::new(),
            probe_tasks: Vec::new(),
            rounds: watch::channel(Round::default()).0,
            asked_all: None,
            observe,
            observations,
            history: LeaderHistory::new(Duration::ZERO),
            is_paused: false,
            answers_missing: 0,
            publish_at: None,
            options,
        }
    }

    async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        self.login = login(&self.options.config, self.options.timeout).await;
        for endpoint in self.options.config.endpoints.clone() {
            self.add(&endpoint, Origin::Given);
        }
        let mut ticks = ticks(self.options.interval);
        loop {
            let publish_at = self.publish_at;
            let due = async move {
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
                    Some(Command::SetPaused(is_paused)) => self.is_paused = is_paused,
                    None => return,
                },
                Some(observation) = self.observations.recv() => self.note(observation),
                _ = ticks.tick(), if !self.is_paused => self.begin_round(self.due()),
                () = due => self.publish(),
            }
        }
    }

    /// The probes to run in the next round.
    fn due(&self) -> &'static [ProbeKind] {
        let is_recent = self.asked_all.is_some_and(|at| at.elapsed() < HEALTHY_FULL_POLL_INTERVAL);
        let is_calm = self.endpoints.iter().all(EndpointCache::all_probes_succeed);
        if is_recent && is_calm { &ProbeKind::URGENT } else { &ProbeKind::ALL }
    }

    fn begin_round(&mut self, questions: &'static [ProbeKind]) {
        if questions.len() == ProbeKind::ALL.len() {
            self.asked_all = Some(Instant::now());
        }
        self.rounds.send_modify(|round| *round = Round { number: round.number + 1, questions });
        self.answers_missing = self.endpoints.len() * questions.len();
        self.publish_at = Some(tokio::time::Instant::now() + ROUND_GRACE);
    }

    fn note(&mut self, observation: Observation) {
        let is_current = observation.round == self.rounds.borrow().number;
        if let Some(memory) = self.endpoints.iter_mut().find(|e| e.endpoint == observation.endpoint)
        {
            self.recorder.answer(&observation);
            memory.note(observation);
        }
        if is_current {
            self.answers_missing = self.answers_missing.saturating_sub(1);
        }
        if self.answers_missing == 0 {
            self.publish();
        } else if self.publish_at.is_none() {
            self.publish_at = Some(tokio::time::Instant::now() + LATE_GRACE);
        }
    }

    fn publish(&mut self) {
        self.publish_at = None;
        let now = self.began.elapsed();
        let fresh_for = self.options.interval * 2 + self.options.timeout;
        let moment = PollTime { now, fresh_for, at: Timestamp::now() };
        let (history, round) = (&mut self.history, self.rounds.borrow().number);
        let snapshot = assemble(&self.endpoints, moment, round, &self.access, |term, leader| {
            history.note(now, term, leader)
        });
        let found_more = self.follow_member_list(&snapshot);
        // Newly discovered members must be polled before the snapshot is complete.
        if !found_more {
            self.recorder.snapshot(round, moment);
            self.publish.send_replace(Arc::new(snapshot));
        }
    }

    /// Polls a responding member at one address, and an unresponsive one at every known address.
    fn follow_member_list(&mut self, snapshot: &ClusterSnapshot) -> bool {
        let is_given = |endpoint: &EndpointCache| endpoint.origin == Origin::Given;
        if self.endpoints.iter().any(|e| is_given(e) && !e.status.was_polled()) {
            return false;
        }
        let discovered_urls: Vec<(String, Origin)> =
            snapshot.members.iter().flat_map(endpoints).collect();
        if !snapshot.members.is_empty() {
            self.keep(|e| {
                is_given(e) || discovered_urls.iter().any(|(url, _)| is_same(url, &e.endpoint))
            });
        }
        let mut found_more = false;
        for (url, origin) in discovered_urls {
            let is_room =
                self.endpoints.len() < self.options.config.endpoints.len() + DISCOVERED_MAX;
            if is_room && !self.endpoints.iter().any(|e| is_same(&e.endpoint, &url)) {
                self.add(&url, origin);
                found_more = true;
            }
        }
        if found_more {
            self.begin_round(&ProbeKind::ALL);
        }
        found_more
    }

    fn keep(&mut self, is_wanted: impl Fn(&EndpointCache) -> bool) {
        let keep: Vec<bool> = self.endpoints.iter().map(&is_wanted).collect();
        for gone in self.endpoints.iter().filter(|endpoint| !is_wanted(endpoint)) {
            self.recorder.endpoint_gone(&gone.endpoint);
        }
        let mut kept = keep.iter();
        self.endpoints.retain(|_| *kept.next().unwrap_or(&true));
        let mut kept = keep.iter();
        self.probe_tasks.retain(|_| *kept.next().unwrap_or(&true));
    }

    fn add(&mut self, endpoint: &str, origin: Origin) {
        if self.endpoints.iter().any(|e| e.endpoint == endpoint) {
            return;
        }
        let probe = match &self.login {
            Ok(login) => Ok(Probe::new(login, endpoint, self.options.timeout)),
            Err(error) => Err(error.clone()),
        };
        let probe = Arc::new(probe);
        let mut tasks = JoinSet::new();
        for question in ProbeKind::ALL {
            tasks.spawn(probe_every_round(ProbeTask {
                probe: Arc::clone(&probe),
                endpoint: endpoint.to_owned(),
                question,
                began: self.began,
                rounds: self.rounds.subscribe(),
                observe: self.observe.clone(),
            }));
        }
        self.recorder.endpoint(endpoint, origin);
        self.endpoints.push(EndpointCache::new(endpoint, origin));
        self.probe_tasks.push(tasks);
    }
}

/// The addresses at which to poll a member.
fn endpoints(member: &MemberSnapshot) -> Vec<(String, Origin)> {
    let all = of(&member.client_urls, &member.peer_urls);
    let answers = |url: &str| {
        let mut open = member.addresses.iter().filter(|a| a.contact == Contact::Answers);
        open.any(|address| is_same(&address.url, url))
    };
    match &member.endpoint {
        Some(speaker) if answers(speaker) => {
            all.into_iter().filter(|(url, _)| is_same(url, speaker)).collect()
        }
        _ => all,
    }
}

/// Whether further polling would reveal nothing new about the member.
fn is_classified(member: &MemberSnapshot) -> bool {
    let is_open = matches!(member.state, MemberState::NotAsked | MemberState::Silent { .. });
    let is_incomplete = member.state.is_reached() && member.memory.is_pending();
    !is_open && !is_incomplete
}

/// Creates the client shared by all probes. Invalid endpoints are skipped here and reported by their own probes.
async fn login(config: &Config, timeout: Duration) -> Result<Client, ProbeError> {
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

/// Tells the probe tasks which round to run.
#[derive(Debug, Clone, Copy, Default)]
struct Round {
    number: u64,
    questions: &'static [ProbeKind],
}

struct ProbeTask {
    probe: Arc<Result<Probe, ProbeError>>,
    endpoint: String,
    question: ProbeKind,
    began: Instant,
    rounds: watch::Receiver<Round>,
    observe: mpsc::Sender<Observation>,
}

/// Runs one probe against one endpoint in each round that includes it. Rounds that start meanwhile are skipped.
async fn probe_every_round(mut task: ProbeTask) {
    while task.rounds.changed().await.is_ok() {
        let round = *task.rounds.borrow_and_update();
        if !round.questions.contains(&task.question) {
            continue;
        }
        let result = match &*task.probe {
            Ok(probe) => probe.ask(task.question).await,
            Err(error) => Err(error.clone()),
        };
        let observation = Observation {
            endpoint: task.endpoint.clone(),
            round: round.number,
            question: task.question,
            at: task.began.elapsed(),
            result,
        };
        if task.observe.send(observation).await.is_err() {
            return;
        }
    }
}

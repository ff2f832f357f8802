//! Keeps asking every endpoint and publishes a [`ClusterSnapshot`] after each round.
//!
//! Every question to every endpoint is a task of its own with its own time limit, so a member that hangs delays nobody
//! else's figures. All tasks start a round together: indices of different members are then nearly of one instant.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use jiff::Timestamp;
use quorate_client::{Client, Config, Endpoint};

use super::address::{is_same, of};
use super::assemble::assemble;
use super::history::LeaderHistory;
use super::endpoint_cache::{EndpointMemory, Moment};
use super::observation::{Observation, ProbeError, Question};
use super::probe::Probe;
use super::recording::Tape;
use super::{Access, ClusterSnapshot, Contact, MemberSnapshot, MemberState, Origin};

/// Observations that may wait for the collector; full means that the askers wait.
const OBSERVATIONS_MAX: usize = 256;

/// Commands that may wait for the collector.
const COMMANDS_MAX: usize = 16;

/// Members looked for beyond the endpoints given; etcd recommends seven at most.
const DISCOVERED_MAX: usize = 32;

/// How long a round may take before what is there gets published; a healthy round is complete earlier.
const ROUND_GRACE: Duration = Duration::from_millis(150);

/// The time between the rounds of a single look.
const LOOK_INTERVAL: Duration = Duration::from_millis(700);

/// While all members are well, only the urgent questions are asked again sooner than this.
const CALM_PAUSE: Duration = Duration::from_millis(1_500);

/// Late answers are gathered this long before they are published.
const LATE_GRACE: Duration = Duration::from_millis(50);

/// What the collector watches, and how.
#[derive(Debug, Clone)]
pub struct CollectorOptions {
    /// How to connect, and the endpoints to begin with; the members' advertised URLs are added.
    pub config: Config,
    /// The time between rounds.
    pub interval: Duration,
    /// The limit of every single question.
    pub timeout: Duration,
}

/// A running collector. Dropping it stops all its tasks.
#[derive(Debug)]
pub struct Collector {
    snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    commands: mpsc::Sender<Command>,
    tape: Tape,
    _task: JoinSet<()>,
}

#[derive(Debug)]
enum Command {
    Refresh,
    SetInterval(Duration),
    SetPaused(bool),
}

impl Collector {
    /// Starts asking. Needs a tokio runtime.
    pub fn start(options: CollectorOptions) -> Self {
        let (publish, snapshots) = watch::channel(Arc::new(ClusterSnapshot::empty()));
        let (commands, receive_commands) = mpsc::channel(COMMANDS_MAX);
        let mut task = JoinSet::new();
        let tape = Tape::new(Access::of(&options.config));
        task.spawn(Running::new(options, publish, tape.clone()).run(receive_commands));
        Self { snapshots, commands, tape, _task: task }
    }

    /// Asks every member until nothing is open: the whole picture, or what is known of it when `limit` has passed.
    pub async fn look(config: Config, limit: Duration) -> Arc<ClusterSnapshot> {
        // What a silent member's neighbours say takes more than one round.
        let interval = LOOK_INTERVAL;
        let collector = Self::start(CollectorOptions { config, interval, timeout: limit });
        let mut pictures = collector.snapshots();
        let is_whole = |cluster: &Arc<ClusterSnapshot>| {
            !cluster.members.is_empty()
                && cluster.members.iter().all(is_judged)
                && cluster.is_serving.known().is_some()
        };
        let whole = tokio::time::timeout(limit, pictures.wait_for(is_whole)).await;
        if let Ok(Ok(cluster)) = whole {
            return cluster.clone();
        }
        collector.snapshots().borrow().clone()
    }

    /// The newest snapshot, and notice of every later one.
    pub fn snapshots(&self) -> watch::Receiver<Arc<ClusterSnapshot>> {
        self.snapshots.clone()
    }

    /// The record of this session: the last hour, and a file if one is wanted.
    pub fn tape(&self) -> &Tape {
        &self.tape
    }

    /// Begins a round now. Never waits.
    pub fn refresh(&self) {
        self.send(Command::Refresh);
    }

    /// Changes the time between rounds. Never waits.
    pub fn set_interval(&self, interval: Duration) {
        self.send(Command::SetInterval(interval));
    }

    /// Stops or resumes the rounds. Never waits.
    pub fn set_paused(&self, is_paused: bool) {
        self.send(Command::SetPaused(is_paused));
    }

    fn send(&self, command: Command) {
        // A full queue means that as many commands are about to take effect; a repeated key press may get lost.
        let _ = self.commands.try_send(command);
    }
}

struct Running {
    options: CollectorOptions,
    publish: watch::Sender<Arc<ClusterSnapshot>>,
    tape: Tape,
    /// Logs in for all that ask.
    login: Result<Client, ProbeError>,
    access: Access,
    began: Instant,
    endpoints: Vec<EndpointMemory>,
    askers: Vec<JoinSet<()>>,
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
        tape: Tape,
    ) -> Self {
        let (observe, observations) = mpsc::channel(OBSERVATIONS_MAX);
        Self {
            publish,
            tape,
            login: Err(ProbeError::not_asked()),
            access: Access::of(&options.config),
            began: Instant::now(),
            endpoints: Vec::new(),
            askers: Vec::new(),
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
                    Some(Command::Refresh) => self.begin_round(&Question::ALL),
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

    /// What the next round has to ask.
    fn due(&self) -> &'static [Question] {
        let is_recent = self.asked_all.is_some_and(|at| at.elapsed() < CALM_PAUSE);
        let is_calm = self.endpoints.iter().all(EndpointMemory::answers_all);
        if is_recent && is_calm { &Question::URGENT } else { &Question::ALL }
    }

    fn begin_round(&mut self, questions: &'static [Question]) {
        if questions.len() == Question::ALL.len() {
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
            self.tape.answer(&observation);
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
        let moment = Moment { now, fresh_for, at: Timestamp::now() };
        let (history, round) = (&mut self.history, self.rounds.borrow().number);
        let snapshot = assemble(&self.endpoints, moment, round, &self.access, |term, leader| {
            history.note(now, term, leader)
        });
        let found_more = self.follow_member_list(&snapshot);
        // With members just found, the picture is whole only after they were asked.
        if !found_more {
            self.tape.picture(round, moment);
            self.publish.send_replace(Arc::new(snapshot));
        }
    }

    /// Asks the members that do not answer at every address that is known of them, and those that do at one.
    fn follow_member_list(&mut self, snapshot: &ClusterSnapshot) -> bool {
        let is_given = |endpoint: &EndpointMemory| endpoint.origin == Origin::Given;
        if self.endpoints.iter().any(|e| is_given(e) && !e.status.was_asked()) {
            return false;
        }
        let wanted: Vec<(String, Origin)> = snapshot.members.iter().flat_map(endpoints).collect();
        if !snapshot.members.is_empty() {
            self.keep(|e| is_given(e) || wanted.iter().any(|(url, _)| is_same(url, &e.endpoint)));
        }
        let mut found_more = false;
        for (url, origin) in wanted {
            let is_room =
                self.endpoints.len() < self.options.config.endpoints.len() + DISCOVERED_MAX;
            if is_room && !self.endpoints.iter().any(|e| is_same(&e.endpoint, &url)) {
                self.add(&url, origin);
                found_more = true;
            }
        }
        if found_more {
            self.begin_round(&Question::ALL);
        }
        found_more
    }

    fn keep(&mut self, is_wanted: impl Fn(&EndpointMemory) -> bool) {
        let keep: Vec<bool> = self.endpoints.iter().map(&is_wanted).collect();
        for gone in self.endpoints.iter().filter(|endpoint| !is_wanted(endpoint)) {
            self.tape.endpoint_gone(&gone.endpoint);
        }
        let mut kept = keep.iter();
        self.endpoints.retain(|_| *kept.next().unwrap_or(&true));
        let mut kept = keep.iter();
        self.askers.retain(|_| *kept.next().unwrap_or(&true));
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
        for question in Question::ALL {
            tasks.spawn(ask_every_round(Asker {
                probe: Arc::clone(&probe),
                endpoint: endpoint.to_owned(),
                question,
                began: self.began,
                rounds: self.rounds.subscribe(),
                observe: self.observe.clone(),
            }));
        }
        self.tape.endpoint(endpoint, origin);
        self.endpoints.push(EndpointMemory::new(endpoint, origin));
        self.askers.push(tasks);
    }
}

/// The addresses at which a member is to be asked.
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

/// Whether nothing more is to be expected from asking on.
fn is_judged(member: &MemberSnapshot) -> bool {
    let is_open = matches!(member.state, MemberState::NotAsked | MemberState::Silent { .. });
    let is_incomplete = member.state.is_reached() && member.memory.is_pending();
    !is_open && !is_incomplete
}

/// One login for all endpoints. Those that cannot be used are told of where they are asked.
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

/// What the askers are told to do.
#[derive(Debug, Clone, Copy, Default)]
struct Round {
    number: u64,
    questions: &'static [Question],
}

struct Asker {
    probe: Arc<Result<Probe, ProbeError>>,
    endpoint: String,
    question: Question,
    began: Instant,
    rounds: watch::Receiver<Round>,
    observe: mpsc::Sender<Observation>,
}

/// Asks one question of one endpoint in every round that has it; rounds that pass meanwhile are skipped.
async fn ask_every_round(mut asker: Asker) {
    while asker.rounds.changed().await.is_ok() {
        let round = *asker.rounds.borrow_and_update();
        if !round.questions.contains(&asker.question) {
            continue;
        }
        let result = match &*asker.probe {
            Ok(probe) => probe.ask(asker.question).await,
            Err(error) => Err(error.clone()),
        };
        let observation = Observation {
            endpoint: asker.endpoint.clone(),
            round: round.number,
            question: asker.question,
            at: asker.began.elapsed(),
            result,
        };
        if asker.observe.send(observation).await.is_err() {
            return;
        }
    }
}

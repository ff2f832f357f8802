//! One machine: a disk that outlives crashes, and the server process that runs on it.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Result, bail};
use parking_lot::Mutex;
use quorate_etcd_files::datadir::{InitialCluster, create_log};
use quorate_server::api::{LoginOptions, Router, SharedContext, TokenKind};
use quorate_server::clock::Clock;
use quorate_server::metrics::Metrics;
use quorate_server::node::{Member, Platform, StopReason, backend_options};
use quorate_server::raft::grpc::{Identity, PeerEndpoint, peer_service};
use quorate_server::storage::BackendOptions;
use quorate_server::tasks::AutoCompaction;

use super::transport::Transport;
use super::{CLOCK_DRIFT, CLUSTER, Settings, restore, sockets};
use crate::check::record_revisions;
use crate::world::disk::{Backup, SimulatedDisk};
use crate::world::{self, Process, random, trace};

/// The wall-clock time at which every run starts.
const EPOCH: Duration = Duration::from_secs(1_800_000_000);

/// What a member may stop with after a rollback, its own or another member's.
const ROLLBACK_ERRORS: [&str; 2] =
    ["log conflicts with that of its leader", "lost entries that it had acknowledged"];

pub struct Machine {
    pub number: usize,
    pub member_id: u64,
    pub disk: SimulatedDisk,
    /// The number of faults that keep the supervisor from restarting the server.
    pub held_down: AtomicU64,
    /// The highest term in which the member has sent a vote.
    pub(super) voted_in: AtomicU64,
    /// The number of snapshot transfers that have reached the member.
    pub snapshots_received: AtomicU64,
    is_removed: AtomicBool,
    dir_state: Mutex<DirState>,
    server: Mutex<Server>,
}

/// What has happened to the data directory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DirState {
    Intact,
    /// The next start writes the restored database first.
    AwaitsRestore,
    /// Files are missing, so the member may exit with an error. It then stays down.
    Incomplete,
    /// It belongs to a second cluster with the same IDs, whose revisions are not part of the history.
    Refounded,
}

/// The latest process, with the components that have started so far.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) process: &'static Process,
    pub(super) context: Option<SharedContext>,
    /// Set once the member has joined, which is when the client port opens.
    pub(super) router: Option<Router>,
    /// Only with [`Settings::uses_grpc`].
    pub(super) peer_port: Option<PeerEndpoint>,
}

impl Machine {
    /// Creates the data directory. A member that joins later gets a `cluster` without members.
    pub(super) fn new(
        number: usize,
        member_id: u64,
        cluster: &InitialCluster,
        settings: &Settings,
    ) -> Result<&'static Machine> {
        let is_restored = settings.is_restored && !cluster.members.is_empty();
        let dir_state = if is_restored { DirState::AwaitsRestore } else { DirState::Intact };
        // A dead process is the placeholder until the first start.
        let process = Process::start(number, 1000);
        process.kill();
        let machine = Machine {
            number,
            member_id,
            disk: SimulatedDisk::default(),
            held_down: AtomicU64::new(0),
            voted_in: AtomicU64::new(0),
            snapshots_received: AtomicU64::new(0),
            is_removed: AtomicBool::new(false),
            dir_state: Mutex::new(dir_state),
            server: Mutex::new(Server { process, context: None, router: None, peer_port: None }),
        };
        machine.create_directory(cluster, settings, is_restored)?;
        Ok(Box::leak(Box::new(machine)))
    }

    fn create_directory(
        &self,
        cluster: &InitialCluster,
        settings: &Settings,
        is_restored: bool,
    ) -> Result<()> {
        let (disk, config) = (self.disk.direct(), settings.config("new")?);
        disk.create_dir_all(&config.state_path())?;
        let options = settings.wal_limits.segments;
        let restored_index = is_restored.then_some(cluster.members.len() as u64);
        create_log(disk, &config.wal_path(), cluster, self.member_id, restored_index, options)?;
        Ok(())
    }

    /// Removes files of the member, which must be down.
    pub fn lose_files(&self, paths: &[PathBuf]) -> Result<()> {
        trace::milestone(format!("m{} loses {paths:?}", self.number));
        *self.dir_state.lock() = DirState::Incomplete;
        self.voted_in.store(0, Relaxed);
        Ok(paths.iter().try_for_each(|path| self.disk.lose(path))?)
    }

    /// Replaces the data directory with a new one, as the member's original flags would create it. The member must be down.
    pub fn lose_directory(&self) -> Result<()> {
        let cluster = CLUSTER.wait();
        self.lose_files(std::slice::from_ref(&cluster.config.data_dir))?;
        self.create_directory(&cluster.initial, &cluster.settings, false)
    }

    /// Like [`Machine::lose_directory`], for each member of a majority. Those members bootstrap a
    /// second cluster, so their revisions are no longer recorded.
    pub fn refound(&self) -> Result<()> {
        self.lose_directory()?;
        *self.dir_state.lock() = DirState::Refounded;
        Ok(())
    }

    /// Replaces the data directory with an earlier copy. The member must be down.
    pub fn roll_back(&self, backup: &Backup) -> Result<()> {
        trace::milestone(format!("m{} is rolled back", self.number));
        self.voted_in.store(0, Relaxed);
        self.disk.lose(&CLUSTER.wait().config.data_dir)?;
        Ok(self.disk.restore(backup)?)
    }

    /// Switches the machine off for good.
    pub fn retire(&self) {
        self.is_removed.store(true, Relaxed);
        self.process().kill();
    }

    pub(super) fn server(&self) -> Server {
        self.server.lock().clone()
    }

    pub fn process(&self) -> &'static Process {
        self.server.lock().process
    }

    /// The running member's internals, for aiming faults and for checks that no API exposes.
    pub fn context(&self) -> Option<SharedContext> {
        let server = self.server.lock();
        server.context.clone().filter(|_| !server.process.is_dead())
    }

    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Relaxed)
    }

    pub(super) fn start(&'static self) {
        let drift = if CLUSTER.wait().settings.has_clock_drift { CLOCK_DRIFT } else { 0 };
        let rate = random::between(1000 - drift..=1000 + drift);
        trace::milestone(format!(
            "m{} ({:x}) starts, clock rate {rate}‰",
            self.number, self.member_id
        ));
        let process = Process::start(self.number, rate);
        let old = std::mem::replace(
            &mut *self.server.lock(),
            Server { process, context: None, router: None, peer_port: None },
        );
        std::mem::forget(old);
        process.spawn(async move {
            match self.run(process).await {
                Ok(()) => self.is_removed.store(true, Relaxed),
                Err(error) if format!("{error:#}").contains("no storage space") => {
                    trace::note(format!("m{}: {error:#}", self.number));
                }
                Err(error) if self.may_stop_with(&format!("{error:#}")) => {
                    trace::milestone(format!("m{}: {error:#}", self.number));
                    self.held_down.fetch_add(1, Relaxed);
                }
                Err(error) => trace::fail(&format!("m{} stopped: {error:#}", self.number)),
            }
            trace::milestone(format!("m{} exits", self.number));
            process.kill();
        });
    }

    fn may_stop_with(&self, error: &str) -> bool {
        *self.dir_state.lock() == DirState::Incomplete
            || CLUSTER.wait().settings.has_rollbacks
                && ROLLBACK_ERRORS.iter().any(|expected| error.contains(expected))
    }

    /// Starts the member and serves until it has been removed or fails.
    async fn run(&'static self, process: &'static Process) -> Result<()> {
        let cluster = CLUSTER.wait();
        let config = cluster.settings.config(&format!("m{}", self.number))?;
        let identity =
            Identity { cluster_id: cluster.initial.cluster_id, member_id: self.member_id };
        let grpc = cluster.settings.uses_grpc.then(|| sockets::transport(identity, &config));
        let platform = Platform {
            cluster_id: cluster.initial.cluster_id,
            member_id: self.member_id,
            transport: match grpc.clone() {
                Some(grpc) => Arc::new(grpc),
                None => Transport::start(self),
            },
            clock: Arc::new(ProcessClock(process)),
            backend: BackendOptions {
                disk: Arc::new(self.disk.clone()),
                unflushed_bytes_max: cluster.settings.unflushed_bytes_max,
                ..backend_options(&config)?
            },
            wal_limits: cluster.settings.wal_limits,
            cores: 2,
            metrics: Metrics::new(false),
        };
        if *self.dir_state.lock() == DirState::AwaitsRestore {
            let (config, options) = (config.clone(), platform.backend.clone());
            let restore = move || restore::write_database(&config, options, &cluster.initial);
            quorate_threads::spawn_blocking(restore).await??;
            *self.dir_state.lock() = DirState::Intact;
        }
        let login = LoginOptions { tokens: TokenKind::Simple, by_certificate: false };
        let member = Member::start(config, AutoCompaction::Off, login, platform).await?;
        let member = &*Box::leak(Box::new(member));
        let context = member.context().clone();
        if *self.dir_state.lock() != DirState::Refounded && !cluster.settings.has_rollbacks {
            tokio::spawn(record_revisions(self.number, context.state.clone()));
        }
        self.check_vote_survived(&context).await;
        self.server.lock().context = Some(context.clone());
        self.server.lock().peer_port =
            grpc.map(|grpc| peer_service(identity, context.raft.peer_handler(), grpc));
        let serve = async {
            member.joined().await?;
            self.server.lock().router = Some(Router::new(context)?);
            std::future::pending().await
        };
        tokio::select! {
            failed = serve => failed,
            ended = member.ended() => match ended {
                StopReason::Removed(delay) => {
                    tokio::time::sleep(delay).await;
                    Ok(())
                }
                StopReason::Fatal(error) => Err(error.into()),
                StopReason::Signal(signal) => bail!("unexpected {signal}"),
            },
        }
    }

    /// Must run before any peer can reach the restarted member, which could relearn a forgotten term from that peer.
    async fn check_vote_survived(&self, context: &SharedContext) {
        let voted_in = self.voted_in.load(Relaxed);
        // Raft publishes its term from a separate task, so let that task run first.
        world::sleep(1).await;
        if context.raft.term() < voted_in {
            trace::fail(&format!("m{} forgot its vote in term {voted_in}", self.number));
        }
    }
}

#[derive(Debug)]
struct ProcessClock(&'static Process);

impl Clock for ProcessClock {
    fn now(&self) -> Duration {
        self.0.uptime()
    }

    fn unix_time(&self) -> Duration {
        EPOCH + Duration::from_millis(world::now())
    }
}

//! A member without its sockets: state, raft, background tasks and request handlers. `run` adds real listeners, and the
//! simulator adds a simulated network and disk.

use super::background;
use super::error::{Context as _, Result};
use super::force_new;
use super::forwarding::Forwarding;
use super::login;
use super::observer::{ApplyTimes, MetricsObserver};
use super::state::open_backend;
use super::watch_threads;
use crate::api::load::LoadTracker;
use crate::api::{Context, Forwarded, HttpOptions, LeaseIds, Limits, LoginOptions, SharedContext};
use crate::apply::{Applier, Outcome, State};
use crate::auth::AuthStore;
use crate::clock::SharedClock;
use crate::cluster::ClusterState;
use crate::config::Config;
use crate::metrics::{Metrics, RequestKind};
use crate::mvcc::Compaction;
use crate::raft::{Environment, Fatal, Raft, RaftConfig, SharedTransport, WalLimits};
use crate::storage::{BackendOptions, StorageError};
use crate::tasks::{
    AutoCompaction, COMPACTION_QUEUE, CompactorOptions, CorruptionCheck, Inconsistent,
    publish_attributes, spawn_compactor,
};
use quorate_http::{RequestBudget, ResponseBudget};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// Concurrent large reads per core.
const LARGE_READS_PER_CORE: usize = 1;

/// The environment that a member runs in. Its data directory must already contain a WAL with these IDs.
pub struct Platform {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The connection to the peers.
    pub transport: SharedTransport,
    /// Monotonic and wall-clock time.
    pub clock: SharedClock,
    /// The WAL uses the same disk as the backend.
    pub backend: BackendOptions,
    /// The log's segment and queue sizes.
    pub wal_limits: WalLimits,
    pub cores: usize,
    pub metrics: Metrics,
}

/// A running member.
pub struct Member {
    pub(super) config: Config,
    pub(super) context: SharedContext,
    /// Aborted when the member stops.
    pub(super) tasks: JoinSet<()>,
    pub(super) fatal: watch::Receiver<Option<Fatal>>,
    /// Becomes true when the member halts, which ends the remaining requests without a response.
    stop: watch::Sender<bool>,
}

impl Member {
    /// Opens the state, starts raft and the background tasks. A leader need not be known yet.
    ///
    /// # Errors
    /// The database or the WAL is unusable.
    pub async fn start(
        config: Config,
        retention: AutoCompaction,
        login: LoginOptions,
        platform: Platform,
    ) -> Result<Member> {
        let (compactions, compaction_queue) = mpsc::channel(COMPACTION_QUEUE);
        let open = move || {
            let applier = open_state(&config, &platform, compactions)?;
            Result::Ok((config, platform, applier))
        };
        let (config, platform, applier) = quorate_threads::spawn_blocking(open)
            .await
            .context("failed to read the database")??;
        let state = applier.state().clone();
        let (stop, stopping) = watch::channel(false);
        let (compacted_sender, compacted) = watch::channel(state.store().compact_revision());
        let (fatal_sender, fatal) = watch::channel(None);
        let options = compactor_options(&config, &platform);
        spawn_compactor(
            compaction_queue,
            options,
            compacted_sender,
            fatal_sender.clone(),
            stopping,
        )
        .context("failed to start the compactor")?;
        let mut tasks = JoinSet::new();
        tasks.spawn(watch_threads::start(&state).context("failed to start watches")?);
        let environment = raft_environment(&config, &platform, &state);
        let raft = Raft::start(raft_config(&config, &platform), applier, environment)
            .await
            .context("failed to start raft")?;
        tasks.spawn(watch_fatal(raft.fatal(), state.backend.fatal(), fatal_sender));
        background::spawn(&mut tasks, &config, retention, &raft, &state, &platform.metrics);
        let context =
            api_context(&config, platform, raft, state, login, stop.subscribe(), compacted);
        let calls = Forwarded::new(context.clone());
        context
            .raft
            .set_forward_handler(Arc::new(Forwarding { calls, state: context.state.clone() }));
        background::spawn_with_context(&mut tasks, &config, &context);
        Ok(Member { config, context, tasks, fatal, stop })
    }

    /// State shared by the request handlers.
    pub fn context(&self) -> &SharedContext {
        &self.context
    }

    /// Resolves once the member has joined: there is a leader, its attributes are committed and applied, and its data
    /// matches the others'.
    pub fn joined(&self) -> impl Future<Output = std::result::Result<(), Inconsistent>> + use<> {
        let (raft, state) = (self.context.raft.clone(), self.context.state.clone());
        let name = self.config.name.clone();
        let urls = super::advertised::client_urls(&self.config);
        let safeguards = self.config.safeguards.clone();
        let check = CorruptionCheck { raft: raft.clone(), state: state.clone() };
        let times = self.context.metrics.server.request_times.clone();
        async move {
            let checked = async {
                match safeguards.checks_at_start {
                    true => check.check_at_start(safeguards.is_strict_at_start).await,
                    false => Ok(()),
                }
            };
            let published = async {
                let started = Instant::now();
                publish_attributes(&raft, &state.cluster, &name, &urls).await;
                times.observe(RequestKind::ClusterMemberAttrSet, true, started.elapsed());
            };
            let ((), consistency) = tokio::join!(published, checked);
            consistency
        }
    }

    /// Ends the remaining requests, the background tasks and raft. The backend stays open.
    pub(super) async fn halt(&mut self) {
        self.stop.send_replace(true);
        self.context.state.backend.cancel_rewrites();
        self.tasks.shutdown().await;
        self.context.raft.shutdown().await;
    }
}

/// Reads the whole state, which can take seconds.
fn open_state(
    config: &Config,
    platform: &Platform,
    compactions: mpsc::Sender<Compaction>,
) -> Result<Applier> {
    let Platform { clock, metrics, .. } = platform;
    let backend = open_backend(config, platform.backend.clone(), metrics)?;
    let cluster = Arc::new(ClusterState::new(platform.cluster_id, platform.member_id));
    let auth = Arc::new(AuthStore::new(clock.clone(), config.auth_token_ttl));
    let mut applier =
        Applier::open(backend.clone(), cluster.clone(), auth, clock.clone(), compactions)
            .context("failed to read the database")?;
    applier.observe(Box::new(ApplyTimes::new(metrics.clone(), config.warning_apply_duration)));
    if config.force_new_cluster {
        let urls = &config.initial_advertise_peer_urls;
        force_new::remove_others(&config.wal_path(), &backend, &cluster, urls)?;
    }
    Ok(applier)
}

fn compactor_options(config: &Config, platform: &Platform) -> CompactorOptions {
    CompactorOptions {
        batch_limit: NonZeroUsize::new(config.compaction_batch_limit).unwrap_or(NonZeroUsize::MIN),
        pause: config.compaction_sleep_interval,
        metrics: platform.metrics.store.clone(),
        clock: platform.clock.clone(),
    }
}

fn raft_environment(config: &Config, platform: &Platform, state: &State) -> Environment {
    let cluster = state.cluster.clone();
    let metrics = platform.metrics.clone();
    Environment {
        transport: platform.transport.clone(),
        disk: platform.backend.disk.clone(),
        clock: platform.clock.clone(),
        observer: Arc::new(MetricsObserver { metrics, heartbeat: config.heartbeat }),
        is_removed: Arc::new(move |id| cluster.is_removed(id)),
        synced_log: state.backend.synced_log(),
    }
}

fn raft_config(config: &Config, platform: &Platform) -> RaftConfig {
    RaftConfig {
        member_id: platform.member_id,
        cluster_id: platform.cluster_id,
        heartbeat: config.heartbeat,
        election: config.election,
        initial_election_tick_advance: config.initial_election_tick_advance,
        pre_vote: config.pre_vote,
        snapshot_count: config.snapshot_count,
        snapshot_catchup_entries: config.snapshot_catchup_entries,
        max_wals: config.wals_max,
        wal_limits: platform.wal_limits,
        wal_dir: config.wal_path(),
        snap_dir: config.state_path(),
        max_request_bytes: config.request_bytes_max,
        unsafe_no_fsync: config.unsafe_no_fsync,
    }
}

/// Publishes the first fatal error of raft or of the backend.
async fn watch_fatal(
    mut raft: watch::Receiver<Option<Fatal>>,
    mut backend: watch::Receiver<Option<StorageError>>,
    fatal: watch::Sender<Option<Fatal>>,
) {
    let fault = tokio::select! {
        Ok(fault) = raft.wait_for(Option::is_some) => fault.clone(),
        Ok(fault) = backend.wait_for(Option::is_some) => fault.as_ref().map(Fatal::new),
        else => None,
    };
    if fault.is_some() {
        fatal.send_replace(fault);
    }
}

fn api_context(
    config: &Config,
    platform: Platform,
    raft: Raft<Outcome>,
    state: Arc<State>,
    login: LoginOptions,
    stop: watch::Receiver<bool>,
    compacted: watch::Receiver<i64>,
) -> SharedContext {
    // Leave one core free, so that logins cannot starve other requests.
    let password_threads = platform.cores.saturating_sub(1).max(1);
    Arc::new(Context {
        raft,
        state,
        limits: Limits {
            txn_ops_max: config.txn_ops_max,
            request_bytes_max: config.request_bytes_max,
            quota_bytes: config.quota_bytes,
            lease_ttl_min: config.lease_ttl_min(),
            concurrent_streams_max: config.concurrent_streams_max,
            learners_max: config.learners_max,
            strict_reconfig_check: config.strict_reconfig_check,
            slow_apply: config.warning_apply_duration,
            slow_request_threshold: config.warning_unary_request_duration,
            progress_interval: config.watch_progress_notify_interval,
            election: config.election,
            request_timeout: config.request_timeout(),
            stops_service_on_defrag: config.feature_gates.is_on("StopGRPCServiceOnDefrag"),
        },
        response_budget: ResponseBudget::new(
            config.safeguards.response_bytes_max,
            LARGE_READS_PER_CORE * platform.cores,
            config.request_timeout(),
        ),
        request_budget: RequestBudget::new(config.safeguards.request_bytes_max),
        lease_ids: LeaseIds::random_start(),
        login,
        passwords: login::passwords(config, password_threads),
        http: HttpOptions {
            has_gateway: config.http.enable_grpc_gateway,
            has_v2: config.http.enable_v2,
            cors: config.http.cors.clone(),
            host_whitelist: config.http.host_whitelist.clone(),
        },
        metrics: platform.metrics,
        load: LoadTracker::new(Instant::now()),
        clock: platform.clock,
        stop,
        compacted,
    })
}

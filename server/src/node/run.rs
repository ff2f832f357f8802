//! The server process: a [`Member`] behind its listeners, which are opened last and closed first.

use super::advertised;
use super::data_dir::{self, DataDir};
use super::error::{Context as _, Result, refuse};
use super::listeners::{self, ClientPort, Tls};
use super::login;
use super::member::{Member, Platform};
use super::observer::round_trip_observer;
use super::ownership;
use super::peer_listener;
use super::signals::{StopSignal, StopSignals};
use super::state::backend_options;
use super::stop::{StopReason, drain_requests, transfer_leadership, wait_for_stop};
use crate::api::Router;
use crate::clock::SystemClock;
use crate::config::Config;
use crate::metrics::Metrics;
use crate::raft::grpc::{GrpcTransport, Identity, peer_service};
use crate::raft::{Fatal, WalLimits};
use crate::tasks::AutoCompaction;
use crate::tls::Acceptor;
use crate::types::ETCD_VERSION;
use quorate_http::{Bound, ServingThreads};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Runs a member until it receives a signal, is removed from the cluster, or fails. Returns the signal, if any.
///
/// # Errors
/// The member could not start or continue. The message says what to do.
pub fn run(config: Config) -> Result<Option<StopSignal>> {
    tracing::info!(args = ?std::env::args().collect::<Vec<_>>(), "Running: ");
    log_start(&config);
    // This runtime runs raft, peers and background tasks. Clients are served by separate threads.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(raft_threads())
        .thread_name("raft")
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let dirs = Vec::from_iter([&config.data_dir].into_iter().chain(&config.wal_dir).cloned());
    let outcome = runtime.block_on(run_member(config));
    // Leftover tasks must not delay the exit.
    runtime.shutdown_timeout(Duration::from_millis(100));
    outcome.map_err(|error| ownership::add_remedy(error, &dirs))
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(2, usize::from)
}

/// Raft processes entries in one sequential pipeline, so more than two threads would only add wakeups.
fn raft_threads() -> usize {
    if cores() > 2 { 2 } else { 1 }
}

fn log_start(config: &Config) {
    let gates: Vec<String> =
        config.feature_gates.all().map(|(name, _, is_on)| format!("{name}={is_on}")).collect();
    tracing::info!(
        etcd_version = ETCD_VERSION,
        name = config.name,
        data_dir = %config.data_dir.display(),
        snapshot_count = config.snapshot_count,
        snapshot_catchup_entries = config.snapshot_catchup_entries,
        quota_backend_bytes = config.quota_bytes,
        initial_cluster = config.initial_cluster.as_deref().unwrap_or_default(),
        initial_cluster_state = if config.initial_cluster_is_new { "new" } else { "existing" },
        initial_cluster_token = config.initial_cluster_token,
        auto_compaction_mode = config.auto_compaction_mode,
        feature_gates = gates.join(","),
        storage_engine = config.storage_engine,
        v2_deprecation = "write-only",
        "starting an etcd server"
    );
    for gate in config.feature_gates.no_op_gates() {
        tracing::warn!(gate, "this feature gate has no effect in Quorate");
    }
    if config.name == "default" {
        tracing::warn!(
            "this member is named 'default'; give each member a unique name with --name"
        );
    }
    if config.unsafe_no_fsync {
        tracing::warn!("--unsafe-no-fsync: acknowledged writes are lost if the host crashes");
    }
}

/// A member plus the parts that the simulator does not have.
struct Server {
    member: Member,
    /// Turns true when no more requests are accepted.
    closing: watch::Sender<bool>,
    /// Locks the directory.
    _data_dir: DataDir,
}

async fn run_member(config: Config) -> Result<Option<StopSignal>> {
    let mut signals = StopSignals::new().context("failed to install signal handlers")?;
    // Bind first, so that a port conflict leaves the data directory untouched.
    let connections_max = listeners::connections_max()?;
    let metrics = Metrics::new(config.metrics_extensive);
    metrics.server.show_features(config.feature_gates.all());
    let tls = Tls::open(&config, &metrics)?;
    let peer_sockets = listeners::bind_peer_ports(&config, &tls)?;
    let client_ports = listeners::bind_client_ports(&config, &tls)?;
    let mut server = tokio::select! {
        server = start(config, peer_sockets, &tls, metrics) => server?,
        signal = signals.next() => {
            tracing::info!(%signal, "received signal; shutting down");
            return Ok(Some(signal));
        }
    };
    let context = server.member.context.clone();
    let router = Router::new(context.clone()).context("failed to create the JSON gateway")?;
    let serving = ServingThreads::start(
        &listeners::serve_options(&server.member.config, connections_max),
        &server.closing.subscribe(),
    )
    .context("failed to start the serving threads")?;
    let serving = Arc::new(serving);
    let (early_ports, client_ports): (Vec<_>, Vec<_>) =
        client_ports.into_iter().partition(ClientPort::opens_early);
    server.serve_ports(&serving, &router, early_ports);
    let reason = tokio::select! {
        checked = server.member.joined() => checked.err().map(|error| StopReason::Fatal(Fatal::new(error))),
        reason = wait_for_stop(&server.member, &mut signals) => Some(reason),
    };
    if let Some(reason) = reason {
        return server.stop(serving, reason).await;
    }
    server.serve_ports(&serving, &router, client_ports);
    tracing::info!("ready to serve client requests");
    super::systemd::notify_ready();
    let (raft, fault) = (context.raft.clone(), server.member.fatal.clone());
    server.member.tasks.spawn(super::systemd::ping_watchdog(async move || {
        // The watchdog is not pinged if the runtime is blocked, or if the member has a fatal error and is about to exit.
        raft.wait_applied(raft.applied_index()).await && fault.borrow().is_none()
    }));
    let reason = wait_for_stop(&server.member, &mut signals).await;
    server.stop(serving, reason).await
}

async fn start(
    config: Config,
    peer_sockets: Vec<(Bound, Acceptor)>,
    tls: &Tls,
    metrics: Metrics,
) -> Result<Server> {
    // Invalid flags must leave the data directory untouched.
    let retention =
        AutoCompaction::parse(&config.auto_compaction_mode, &config.auto_compaction_retention)
            .context("invalid flags")?;
    let clock = SystemClock::shared();
    let login = login::options(&config, clock.clone())?;
    let data_dir = data_dir::open(&config, &tls.dialer()).await?;
    // Reading the WAL can take long. Listen first so that, as with etcd, peers wait instead of reconnecting.
    let peer_listeners = listeners::listen_all(peer_sockets)?;
    let DataDir { cluster_id, member_id, .. } = data_dir;
    let identity = Identity { cluster_id, member_id };
    let dialer = Arc::new(tls.dialer());
    let transport = GrpcTransport::new(identity, dialer, config.heartbeat, config.election);
    transport.advertise(&advertised::explicit_peer_urls(&config));
    transport.observe_round_trips(round_trip_observer(&metrics));
    let platform = Platform {
        cluster_id,
        member_id,
        transport: Arc::new(transport.clone()),
        clock,
        backend: backend_options(&config)?,
        wal_limits: WalLimits::default(),
        cores: cores(),
        metrics,
    };
    let mut member = Member::start(config, retention, login, platform).await?;
    let Member { context, tasks, .. } = &mut member;
    let service = peer_service(identity, context.raft.peer_handler(), transport);
    peer_listener::open(
        tasks,
        peer_listeners,
        service,
        &context.state.cluster,
        context.raft.clone(),
    );
    Ok(Server { member, closing: watch::Sender::new(false), _data_dir: data_dir })
}

impl Server {
    fn serve_ports(
        &mut self,
        serving: &Arc<ServingThreads<Router>>,
        router: &Router,
        ports: Vec<ClientPort>,
    ) {
        for port in ports {
            let (listener, listener_config) = port.open(router);
            let (serving, closing) = (serving.clone(), self.closing.subscribe());
            self.member
                .tasks
                .spawn(async move { serving.accept(listener, listener_config, closing).await });
        }
    }

    /// Transfers leadership, closes the listeners, stops raft and flushes the database.
    async fn stop(
        mut self,
        serving: Arc<ServingThreads<Router>>,
        reason: StopReason,
    ) -> Result<Option<StopSignal>> {
        let (fault, signal) = match reason {
            StopReason::Signal(signal) => {
                tracing::info!(%signal, "received signal; shutting down");
                transfer_leadership(&self.member.context.raft).await;
                (None, Some(signal))
            }
            StopReason::Removed(delay) => {
                tracing::warn!(
                    "this member has been removed from the cluster; its data directory must not be reused"
                );
                tokio::time::sleep(delay).await;
                (None, None)
            }
            StopReason::Fatal(fault) => (Some(fault), None),
        };
        quorate_net::ServiceManager::from_env().stopping();
        tracing::info!(name = self.member.config.name, "closing etcd server");
        self.closing.send_replace(true);
        if fault.is_none() {
            drain_requests(&self.member.context.raft).await;
        }
        self.member.halt().await;
        // `halt` ended the accept tasks, which held the other references to `serving`.
        let threads =
            tokio::task::spawn_blocking(move || Arc::into_inner(serving).map(ServingThreads::join));
        threads.await.context("failed to stop the serving threads")?;
        let backend = self.member.context.state.backend.clone();
        if let Some(fault) = fault {
            refuse!("{fault}");
        }
        tokio::task::spawn_blocking(move || backend.close())
            .await
            .context("failed to close the database")?
            .context("failed to close the database")?;
        tracing::info!(name = self.member.config.name, "closed etcd server");
        Ok(signal)
    }
}

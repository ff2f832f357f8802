//! Probes the ports again whenever the cluster raises another question, with the help of this host's members.

use std::sync::Arc;
use std::time::Duration;

use quorate_host::installation::{
    Installation, detect_with_ephemeral, host_root, is_held_by_recovery,
};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::connection::{describe_local, members_of, with_stored_peers};
use quorate_observe::{Audit, ClusterSnapshot, CollectorOptions, Ports};

/// The interval between probes while the same question stays open.
const PAUSE: Duration = Duration::from_secs(10);

/// Keeps the audit's results current until the collector stops.
pub(super) async fn follow(
    options: CollectorOptions,
    mut snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    results: watch::Sender<Audit>,
) {
    let mut ports = Ports::default();
    loop {
        let cluster = snapshots.borrow().clone();
        ports = match cluster.question().is_empty() {
            true => Ports::default(),
            false => Box::pin(probe(&options, &cluster, &ports)).await,
        };
        results
            .send_if_modified(|audit| std::mem::replace(&mut audit.ports, ports.clone()) != ports);
        let changed = snapshots.wait_for(|cluster| !ports.is_current(cluster));
        if matches!(timeout(PAUSE, changed).await, Ok(Err(_))) {
            return;
        }
    }
}

async fn probe(options: &CollectorOptions, cluster: &ClusterSnapshot, before: &Ports) -> Ports {
    // Detection is slow, so it is repeated for the same question only if it has found a member.
    let is_elsewhere = options.place.workload().is_some()
        || (before.is_current(cluster) && before.local.is_empty());
    let installed: Vec<Installation> = match is_elsewhere {
        true => Vec::new(),
        false => members_of(
            cluster,
            spawn_blocking(detect_with_ephemeral).await.unwrap_or_default().installations,
        ),
    };
    let CollectorOptions { config, metrics_urls, .. } = options;
    let local = installed.iter().map(describe_local).collect();
    let mut ports = Ports::probe(cluster, config, metrics_urls, local).await;
    // The settings name no peers if the `--initial-*` flags were removed, and only the first ones on a founding member.
    let is_alone = cluster.members.is_empty()
        && ports.members.is_empty()
        && ports.leads.iter().all(|url| ports.local.iter().any(|local| local.serves(url)));
    if is_alone && !installed.is_empty() {
        let read = spawn_blocking(move || installed.iter().map(with_stored_peers).collect());
        ports = Ports::probe(cluster, config, metrics_urls, read.await.unwrap_or_default()).await;
    }
    Ports { is_held_by_recovery: is_held_by_recovery(&host_root()), ..ports }
}

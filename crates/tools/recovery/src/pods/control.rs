//! Asks, stops and starts the members of a Helm release, from the sidecar of one of its pods.
//!
//! The pods share a record, in the ConfigMap `RELEASE-cluster`. While it names this pod as
//! `recovering`, the other pods stop their own members, unless those have a quorum and it is no rollback.

use std::time::{Duration, Instant};

use futures::future::join_all;
use jiff::Timestamp;
use quorate_advice::progress::report_step;
use quorate_backup::system::waiting::Waiting;
use quorate_cluster::connection::EtcdctlVariables;
use quorate_control::is_in_use;
use quorate_observe::{ClusterId, MemberView};
use rustix::process::{Pid, Signal, kill_process};

use crate::access::{Access, accepts_connections};
use crate::chart::{CONFIG_FILE, Kubernetes, Pod, Record};
use crate::error::{RecoveryError, Result};
use crate::member::MemberTarget;

/// How long the members may take to stop. Covers a sidecar's polling interval and its pod's grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
/// Without a quorum, a server may wait for requests that never finish.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

pub struct Sidecar {
    pub pod: Pod,
    pub api: Kubernetes,
}

impl Sidecar {
    pub fn current() -> Result<Self> {
        let pod = Pod::current()?;
        Ok(Self { api: Kubernetes::in_cluster(&pod.release)?, pod })
    }

    /// The members that the release's other pods run, or should run.
    pub async fn other_pods(&self) -> Result<Vec<MemberTarget>> {
        let release = &self.pod.release;
        let members = (0..self.api.scale().await?.replicas).map(|ordinal| MemberTarget {
            name: release.pod_name(ordinal),
            peer_urls: vec![release.peer_url(ordinal)],
            client_url: Some(release.client_url(ordinal)),
        });
        Ok(members.filter(|member| member.name != self.pod.name()).collect())
    }

    /// Asks every pod's member, because it may serve although its kubelet does not respond.
    pub async fn has_quorum(&self) -> Result<bool> {
        let access = access();
        let others = self.other_pods().await?.into_iter().filter_map(|member| member.client_url);
        let urls: Vec<_> = others.chain([self.pod.client_url()]).collect();
        let views = join_all(urls.iter().map(|url| access.view(url))).await;
        Ok(views.iter().any(MemberView::has_quorum))
    }

    pub async fn is_serving(&self) -> bool {
        access().view(&self.pod.client_url()).await.has_quorum()
    }

    async fn is_serving_with_others(&self) -> bool {
        let view = access().view(&self.pod.client_url()).await;
        view.has_quorum() && view.n_members > 1
    }

    /// Stops every member. This takes the recovery over from any other pod, whose volume may be
    /// lost. That pod's call to [`Self::unblock`] then fails.
    pub async fn stop_all(&self, despite_quorum: bool) -> Result<()> {
        let until = despite_quorum.then(|| Timestamp::now() + 2 * STOP_TIMEOUT);
        let hold = |record: &mut Record| {
            (record.recovering, record.stop_until) = (Some(self.pod.name()), until)
        };
        self.api.update_record(hold).await?;
        let mut waiting = Waiting::new("the members to stop", STOP_TIMEOUT, report_step);
        for MemberTarget { name, peer_urls, .. } in self.other_pods().await? {
            while accepts_connections(&peer_urls[0]).await {
                let Err(error) = waiting.pause(&format!("{name} is still running")).await else {
                    continue;
                };
                let hint = match !despite_quorum && self.has_quorum().await? {
                    true => "The quorum has returned. Roll back with --undo.",
                    false => "Repair or shut down that pod's node, then run this command again.",
                };
                return Err(RecoveryError::host(error.to_string(), hint));
            }
        }
        // A failed lookup looks like a stopped member too.
        while despite_quorum && self.is_serving_with_others().await {
            waiting.pause("they still have a quorum").await?;
        }
        // This pod's server stops last, because the kubelet's back-off grows while it cannot start.
        self.pod.prevent_start()?;
        signal_server(Signal::TERM);
        let began = Instant::now();
        while server_pids().next().is_some() || is_in_use(&self.pod.data_dir()) {
            if began.elapsed() >= GRACE_PERIOD {
                signal_server(Signal::KILL);
            }
            waiting.pause(&format!("{} is still running", self.pod.name())).await?;
        }
        Ok(())
    }

    /// Reverses [`Self::stop_all`]. Recording `new_cluster` commits the recovery: from then on, the
    /// other pods join that cluster automatically.
    pub async fn unblock(&self, new_cluster: Option<ClusterId>) -> Result<()> {
        let name = self.pod.name();
        let unlock = |record: &mut Record| {
            if record.recovering.take_if(|holder| *holder == name).is_some() {
                (record.cluster_id, record.stop_until) = (new_cluster.or(record.cluster_id), None);
            }
        };
        let Record { recovering, cluster_id, .. } = self.api.update_record(unlock).await?;
        if recovering.is_some() || (new_cluster.is_some() && cluster_id != new_cluster) {
            return Err(RecoveryError::refused(
                format!("cannot start {name}: another recovery has taken over"),
                "If nobody else is recovering this release, run this command again.",
            ));
        }
        let is_recorded = cluster_id.is_some() && cluster_id == self.pod.volume().cluster_id();
        if is_recorded { self.pod.allow_start() } else { Ok(()) }
    }
}

fn access() -> Access {
    let EtcdctlVariables { tls, credentials } = EtcdctlVariables::from_env();
    Access { tls, credentials, ..Access::default() }
}

pub fn not_lost() -> RecoveryError {
    RecoveryError::refused(
        "the cluster is not lost: it has a quorum",
        "A pod that has lost its volume rejoins automatically. To return to older data, add --roll-back \
         with --time, --from-backup or --from-file.",
    )
}

/// Errors are ignored, because the caller waits for the processes to exit.
fn signal_server(signal: Signal) {
    server_pids().for_each(|pid| _ = kill_process(pid, signal));
}

/// The server's processes. The sidecar sees them because the pod's containers share their process
/// namespace.
fn server_pids() -> impl Iterator<Item = Pid> {
    let flag = format!("--config-file={CONFIG_FILE}");
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(move |process| {
        let pid = Pid::from_raw(process.file_name().to_str()?.parse().ok()?)?;
        let command = std::fs::read_to_string(process.path().join("cmdline")).ok()?;
        command.split('\0').any(|argument| argument == flag).then_some(pid)
    })
}

//! The tasks that run one probe of one endpoint in each of the collector's rounds.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{mpsc, watch};

use super::observation::{Observation, ProbeError, ProbeKind};
use super::probe::Probe;

/// An endpoint's prober, or why it cannot be probed.
pub(super) type SharedProbe = Arc<Result<Probe, ProbeError>>;

/// Tells the probe tasks which round to run.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Round {
    pub number: u64,
    pub probes: &'static [ProbeKind],
}

pub(super) struct ProbeTask {
    pub probe: SharedProbe,
    pub endpoint: String,
    pub kind: ProbeKind,
    pub began: Instant,
    pub rounds: watch::Receiver<Round>,
    pub observation_tx: mpsc::Sender<Observation>,
}

/// Runs the probe in each round that includes it. Rounds that start while it is still running are skipped.
pub(super) async fn probe_every_round(mut task: ProbeTask) {
    while task.rounds.changed().await.is_ok() {
        let round = *task.rounds.borrow_and_update();
        if !round.probes.contains(&task.kind) {
            continue;
        }
        let (probe, endpoint) = (Arc::clone(&task.probe), task.endpoint.clone());
        let observation = observe(probe, endpoint, task.kind, round.number, task.began).await;
        if task.observation_tx.send(observation).await.is_err() {
            return;
        }
    }
}

/// `began` is the start of the session.
pub(super) async fn observe(
    probe: SharedProbe,
    endpoint: String,
    question: ProbeKind,
    round: u64,
    began: Instant,
) -> Observation {
    let result = match &*probe {
        Ok(probe) => probe.run(question).await,
        Err(error) => Err(error.clone()),
    };
    Observation { endpoint, round, question, at: began.elapsed(), result }
}

//! Probes the endpoints periodically, without writing, to learn the cluster's ID and whether this agent reaches a
//! quorum. The election of the active agent uses both.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_backup::backup::linearizable_read;
use quorate_backup::format::lease::Position;
use quorate_client::Client;

use tokio::sync::watch;

use super::reload::Connections;
pub(super) use quorate_backup::format::lease::Reachability;

const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a Raft election may take before the quorum counts as lost.
const ELECTION_TIME: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The result of one probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Contact {
    pub(super) reach: Reachability,
    /// The cluster that answered last, even if it does not answer now.
    pub(super) cluster_id: Option<u64>,
    /// Set if it reaches a quorum.
    pub(super) position: Option<Position>,
}

/// Publishes `None` until the first probe has finished. With `known_id`, an agent that starts while its member is down
/// still finds the lease, and stands by instead of reporting failures.
pub(super) async fn keep_probing(
    connections: watch::Receiver<Arc<Connections>>,
    contact: watch::Sender<Option<Contact>>,
    mut known_id: Option<u64>,
    every: Duration,
) {
    for sequence in 0.. {
        let client = connections.borrow().client.clone();
        let had_quorum =
            contact.borrow().is_some_and(|contact| contact.reach == Reachability::Quorum);
        let started = tokio::time::Instant::now();
        let mut found = probe(&client, known_id, sequence).await;
        while had_quorum
            && found.reach == Reachability::MemberWithoutQuorum
            && started.elapsed() < ELECTION_TIME
        {
            tokio::time::sleep(RETRY_PAUSE).await;
            found = probe(&client, known_id, sequence).await;
        }
        known_id = found.cluster_id;
        contact.send_replace(Some(found));
        tokio::time::sleep(every).await;
    }
}

/// Sends a linearizable read and a status request to every endpoint at once, and returns the best result. `known_id` is
/// the ID of the cluster that responded last.
async fn probe(client: &Client, known_id: Option<u64>, sequence: u64) -> Contact {
    let mut answers = FuturesUnordered::new();
    for endpoint in client.endpoints() {
        for reach in [Reachability::Quorum, Reachability::MemberWithoutQuorum] {
            let answer = probe_endpoint(client, endpoint.clone(), reach, sequence);
            answers.push(tokio::time::timeout(TIMEOUT, answer));
        }
    }
    let mut best = Contact { reach: Reachability::Nothing, cluster_id: known_id, position: None };
    while let Some(answer) = answers.next().await {
        let Ok(Some(answer)) = answer else { continue };
        // If endpoints are equally healthy, prefer the known cluster, so that a stray endpoint cannot make the agent
        // alternate between two leases.
        if answer.reach == Reachability::Quorum
            && known_id.is_none_or(|id| answer.cluster_id == Some(id))
        {
            return answer;
        }
        if (answer.reach, answer.cluster_id == known_id) > (best.reach, best.cluster_id == known_id)
        {
            best = answer;
        }
    }
    best
}

/// Sends the request that tests for `reach`. `None` if it fails.
async fn probe_endpoint(
    client: &Client,
    endpoint: String,
    reach: Reachability,
    sequence: u64,
) -> Option<Contact> {
    let member = client.at(&endpoint).ok()?;
    let header = match reach {
        Reachability::Quorum => linearizable_read(&member).await.ok()?,
        _ => member.maintenance().status().await.ok()?.header?,
    };
    let position =
        (reach == Reachability::Quorum).then_some(Position { revision: header.revision, sequence });
    Some(Contact { reach, cluster_id: Some(header.cluster_id), position })
}

//! Counts the leases, and samples them if there are many. No metric has their number: the counters restart with the
//! member, while the leases persist.

use std::time::Duration;

use futures::future::try_join_all;
use quorate_client::proto::etcdserverpb::LeaseTimeToLiveResponse;
use quorate_client::{Client, ClientError};

use super::{Gap, LeaseCount};
use quorate_observe::{ClusterSnapshot, MemberState, own_request};

const SAMPLE_SIZE: usize = 40;

/// Fewer leases are harmless, and are not sampled.
const SAMPLE_THRESHOLD: usize = 1000;

pub(super) async fn count(
    client: &Client,
    cluster: &ClusterSnapshot,
    timeout: Duration,
) -> Result<LeaseCount, Gap> {
    // On the host of a member that is down, the client's own endpoint leads nowhere.
    let healthy = cluster.members.iter().find(|member| member.state == MemberState::Healthy);
    let at_member = healthy.and_then(|member| client.at(member.endpoint.as_ref()?).ok());
    let client = at_member.as_ref().unwrap_or(client);
    let cause = match tokio::time::timeout(timeout, list_and_sample(client)).await {
        Ok(Ok(count)) => return Ok(count),
        Ok(Err(error)) => error.message(),
        Err(_) => "no response in time".to_owned(),
    };
    let remedy = "Fix the findings first, or pass a --user that has the root role.";
    Err(Gap::new(format!("cannot count the leases: {cause}"), remedy))
}

async fn list_and_sample(client: &Client) -> Result<LeaseCount, ClientError> {
    let lease = client.lease();
    let all = lease.list().await?.leases;
    let total = all.len() as u64;
    if all.len() < SAMPLE_THRESHOLD {
        return Ok(LeaseCount { total, ..LeaseCount::default() });
    }
    let sample = all.iter().step_by(all.len() / SAMPLE_SIZE);
    let look_up = |id| own_request(None, "LeaseTimeToLive", lease.time_to_live(id, true));
    let sample = try_join_all(sample.map(|listed| look_up(listed.id))).await?;
    let keyless = sample.iter().filter(|lease| lease.ttl > 0 && lease.keys.is_empty());
    let n_overdue = keyless.clone().filter(|lease| is_overdue(lease)).count();
    let ttls: Vec<u64> = keyless.map(|lease| lease.granted_ttl.unsigned_abs()).collect();
    Ok(LeaseCount {
        total,
        estimated_without_keys: total * ttls.len() as u64 / sample.len() as u64,
        estimated_overdue: total * n_overdue as u64 / sample.len() as u64,
        mean_ttl_seconds: ttls.iter().sum::<u64>() / ttls.len().max(1) as u64,
    })
}

/// Whether a lease has missed a renewal. etcd's clients renew a lease after a third of its TTL.
pub fn is_overdue(lease: &LeaseTimeToLiveResponse) -> bool {
    lease.ttl < lease.granted_ttl / 2
}

//! Contenders for one lock or one election, each with a session lease that it keeps alive.

use bytes::Bytes;
use quorate_proto::v3electionpb::election_client::ElectionClient;
use quorate_proto::v3electionpb::{CampaignRequest, LeaderKey, ResignRequest};
use quorate_proto::v3lockpb::lock_client::LockClient;
use quorate_proto::v3lockpb::{LockRequest, UnlockRequest};
use tonic::Status;

use super::Lease;
use super::clients::traced;
use crate::check::{HISTORY, LOCK_NAME, LockKind};
use crate::cluster::{CLUSTER, Channel, Machine, call};
use crate::scenario::SHORT_TIMEOUT;
use crate::world;
use crate::world::random::{between, chance};

/// Milliseconds for which a contender waits for its turn.
const QUEUE_TIMEOUT: u64 = 5000;

pub(super) async fn run(kind: LockKind) {
    loop {
        world::sleep(between(50..=500)).await;
        let ttl = between(1..=2);
        let Ok(lease) = Lease::grant(CLUSTER.wait().any_machine(), ttl.cast_signed()).await else {
            continue;
        };
        tokio::select! {
            _ = contend(kind, lease) => {}
            () = keep_alive(lease, ttl) => {}
        }
    }
}

/// Renews the lease for a random time. This function never returns, even after the lease has expired, because a real
/// client does not notice an expiry at once either.
async fn keep_alive(lease: Lease, ttl: u64) {
    // Like a real client, keep using one member until a request to it fails.
    let mut machine = CLUSTER.wait().any_machine();
    while chance(95) {
        world::sleep(ttl * 1000 / 3).await;
        if lease.renew(machine, SHORT_TIMEOUT).await.is_err() {
            machine = CLUSTER.wait().any_machine();
        }
    }
    std::future::pending().await
}

async fn contend(kind: LockKind, lease: Lease) -> Result<(), Status> {
    let machine = CLUSTER.wait().any_machine();
    let what = format!("{kind:?} with lease {}", lease.id);
    let won = traced(machine, what, acquire(kind, machine, lease), |_| "acquired").await?;
    HISTORY.lock().record_acquired(lease.id, won.key.clone());
    world::sleep(between(50..=1500)).await;
    HISTORY.lock().record_released(lease.id);
    let machine = CLUSTER.wait().any_machine();
    let what = format!("release with lease {}", lease.id);
    traced(machine, what, release(kind, machine, won), |_| "ok").await
}

async fn acquire(
    kind: LockKind,
    machine: &'static Machine,
    lease: Lease,
) -> Result<LeaderKey, Status> {
    let (name, lease) = (Bytes::from(LOCK_NAME), lease.id);
    match kind {
        LockKind::Lock => {
            let mut client = LockClient::new(Channel(machine));
            let key = call(QUEUE_TIMEOUT, client.lock(LockRequest { name, lease })).await?.key;
            Ok(LeaderKey { key, ..Default::default() })
        }
        LockKind::Election => {
            let mut client = ElectionClient::new(Channel(machine));
            let campaign = client.campaign(CampaignRequest { name, lease, value: "v".into() });
            Ok(call(QUEUE_TIMEOUT, campaign).await?.leader.unwrap_or_default())
        }
    }
}

async fn release(kind: LockKind, machine: &'static Machine, won: LeaderKey) -> Result<(), Status> {
    match kind {
        LockKind::Lock => {
            let mut client = LockClient::new(Channel(machine));
            call(SHORT_TIMEOUT, client.unlock(UnlockRequest { key: won.key })).await.map(drop)
        }
        LockKind::Election => {
            let mut client = ElectionClient::new(Channel(machine));
            call(SHORT_TIMEOUT, client.resign(ResignRequest { leader: Some(won) })).await.map(drop)
        }
    }
}

//! Grants and renews leases, then revokes them or lets them expire. After a revocation, the client tries to
//! renew the lease on every member, which must fail.

use std::future::ready;
use std::time::Duration;

use futures::future::join_all;
use futures::stream;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::lease_client::LeaseClient;
use quorate_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    PutRequest,
};
use tonic::Status;

use super::clients::{random_timeout, traced};
use crate::check::{HISTORY, lease_key};
use crate::cluster::{CLUSTER, Channel, Machine, call};
use crate::scenario::SHORT_TIMEOUT;
use crate::world::random::{between, chance};
use crate::world::{self, now};

pub(super) async fn run() {
    let any = || CLUSTER.wait().any_machine();
    loop {
        world::sleep(between(20..=200)).await;
        let ttl = between(1..=3);
        let Ok(lease) = Lease::grant(any(), ttl.cast_signed()).await else { continue };
        if lease.attach_key(any()).await.is_err() {
            continue;
        }
        // Each lease has a separate task, so that old leases still exist when leadership changes.
        tokio::spawn(async move {
            for _ in 0..between(0..=2) {
                // Some renewals arrive just around the deadline.
                world::sleep(between(0..=ttl * 1100)).await;
                drop(lease.renew(any(), random_timeout()).await);
            }
            drop(lease.time_to_live(any()).await);
            if chance(70) && lease.revoke(any()).await.is_ok() {
                let machines = CLUSTER.wait().machines();
                join_all(
                    machines.into_iter().map(|machine| lease.renew(machine, random_timeout())),
                )
                .await;
            }
        });
        world::sleep(between(200..=900)).await;
    }
}

/// A lease whose requests and responses are recorded.
#[derive(Clone, Copy)]
pub struct Lease {
    pub id: i64,
}

impl Lease {
    pub async fn grant(machine: &'static Machine, ttl: i64) -> Result<Lease, Status> {
        let (id, sent) = (HISTORY.lock().begin_lease(ttl), now());
        let mut client = LeaseClient::new(Channel(machine));
        let grant = call(SHORT_TIMEOUT, client.lease_grant(LeaseGrantRequest { ttl, id }));
        traced(machine, format!("grant lease {id}"), grant, |granted| granted.ttl).await?;
        HISTORY.lock().lease(id).confirmed.push(sent);
        Ok(Lease { id })
    }

    /// Attaches a key. The deletion of that key tells the checks when the lease ended.
    pub async fn attach_key(self, machine: &'static Machine) -> Result<(), Status> {
        let put = PutRequest { key: lease_key(self.id), lease: self.id, ..Default::default() };
        let mut client = KvClient::new(Channel(machine));
        let put = call(SHORT_TIMEOUT, client.put(put));
        traced(machine, format!("attach a key to lease {}", self.id), put, |_| "ok").await.map(drop)
    }

    /// Returns whether the lease still exists.
    pub async fn renew(self, machine: &'static Machine, limit: u64) -> Result<bool, Status> {
        let (Lease { id }, sent) = (self, now());
        let exchange = async {
            let request = stream::once(ready(LeaseKeepAliveRequest { id }));
            let responses = LeaseClient::new(Channel(machine)).lease_keep_alive(request).await?;
            responses
                .into_inner()
                .message()
                .await?
                .ok_or_else(|| Status::unavailable("no response"))
        };
        let renewal = async {
            let response = tokio::time::timeout(Duration::from_millis(limit), exchange).await;
            response.map_err(|_| Status::deadline_exceeded("client deadline exceeded"))?
        };
        let ttl =
            traced(machine, format!("renew lease {id}"), renewal, |renewed| renewed.ttl).await?.ttl;
        match ttl > 0 {
            true => HISTORY.lock().lease(id).confirmed.push(sent),
            false => HISTORY.lock().lease(id).record_end(),
        }
        Ok(ttl > 0)
    }

    async fn time_to_live(self, machine: &'static Machine) -> Result<(), Status> {
        let (Lease { id }, sent) = (self, now());
        let mut client = LeaseClient::new(Channel(machine));
        let ask = call(
            random_timeout(),
            client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false }),
        );
        match traced(machine, format!("TTL of lease {id}"), ask, |left| left.ttl).await?.ttl {
            -1 => HISTORY.lock().lease(id).record_end(),
            _ => HISTORY.lock().lease(id).seen_alive.push(sent),
        }
        Ok(())
    }

    pub async fn revoke(self, machine: &'static Machine) -> Result<(), Status> {
        let id = self.id;
        HISTORY.lock().lease(id).given_up_at.get_or_insert(now());
        let mut client = LeaseClient::new(Channel(machine));
        let revoke = call(SHORT_TIMEOUT, client.lease_revoke(LeaseRevokeRequest { id }));
        traced(machine, format!("revoke lease {id}"), revoke, |_| "ok").await?;
        HISTORY.lock().lease(id).record_end();
        Ok(())
    }
}

//! Reads leases, and users with their roles.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use quorate_client::proto::authpb::permission::Type;
use quorate_client::proto::etcdserverpb::LeaseTimeToLiveResponse;
use quorate_client::{Client, Code, EtcdError};
use quorate_keyspace::Pacer;

use super::source::ReadError;
use crate::query::{Auth, Grant, Lease, Leases, Role, User};

/// The maximum number of leases loaded. A cluster may have many thousands.
const LEASES_MAX: usize = 2000;
/// The number of concurrent requests.
const CONCURRENCY: usize = 8;
/// The maximum number of keys listed per lease.
const KEYS_MAX: usize = 100;
/// A slow cluster's leases are shown after this long, although some are missing.
const TIME_MAX: Duration = Duration::from_secs(10);

/// The leases, sorted by remaining TTL.
pub async fn leases(client: &Client, pacer: &Pacer) -> Result<Leases, ReadError> {
    let client = client.lease();
    let list = pacer.run(client.list()).await?.leases;
    let n_total = list.len() as u64;
    let (mut responses, begun) = (Vec::new(), Instant::now());
    for batch in list[..list.len().min(LEASES_MAX)].chunks(CONCURRENCY) {
        let requests = batch.iter().map(|lease| client.time_to_live(lease.id, true));
        match pacer.run(try_join_all(requests)).await {
            Ok(batch) => responses.extend(batch),
            Err(error) if responses.is_empty() => return Err(error.into()),
            Err(_) => break,
        }
        if begun.elapsed() > TIME_MAX {
            break;
        }
    }
    let mut rows = Vec::from_iter(responses.into_iter().filter_map(to_lease));
    rows.sort_by_key(|lease| (lease.left, lease.id));
    Ok(Leases { n_total, rows })
}

/// One lease, or none if it has expired.
pub async fn one_lease(client: &Client, id: i64) -> Result<Leases, ReadError> {
    let rows = Vec::from_iter(to_lease(client.lease().time_to_live(id, true).await?));
    Ok(Leases { n_total: rows.len() as u64, rows })
}

/// `None` if the lease has expired.
fn to_lease(lease: LeaseTimeToLiveResponse) -> Option<Lease> {
    let n_more_keys = lease.keys.len().saturating_sub(KEYS_MAX) as u64;
    let keys = lease.keys.into_iter().take(KEYS_MAX).map(|key| key.to_vec()).collect();
    let (id, left, granted) = (lease.id, lease.ttl, lease.granted_ttl);
    (left >= 0).then_some(Lease { id, left, granted, keys, n_more_keys })
}

/// Users, roles and their permissions.
pub async fn auth(client: &Client, pacer: &Pacer) -> Result<Auth, ReadError> {
    let auth_client = client.auth();
    let is_on = match auth_client.status().await {
        Ok(response) => Some(response.enabled),
        Err(error) if error.code() == Code::Unimplemented => None,
        Err(error) => return Err(error.into()),
    };
    let mut auth = Auth { is_on, ..Auth::default() };
    for name in auth_client.user_list().await?.users {
        match pacer.run(auth_client.user_get(&name)).await {
            Ok(user) => auth.users.push(User { name, roles: user.roles }),
            // Deleted after the list was read.
            Err(error) if error.etcd() == Some(EtcdError::UserNameNotFound) => {}
            Err(error) => return Err(error.into()),
        }
    }
    for name in auth_client.role_list().await?.roles {
        let grants = match pacer.run(auth_client.role_get(&name)).await {
            Ok(role) => role.perm,
            Err(error) if error.etcd() == Some(EtcdError::RoleNameNotFound) => continue,
            Err(error) => return Err(error.into()),
        };
        let grant = |grant: quorate_client::proto::authpb::Permission| Grant {
            may_read: grant.perm_type() != Type::Write,
            may_write: grant.perm_type() != Type::Read,
            key: grant.key.to_vec(),
            end: grant.range_end.to_vec(),
        };
        auth.roles.push(Role { name, grants: grants.into_iter().map(grant).collect() });
    }
    Ok(auth)
}

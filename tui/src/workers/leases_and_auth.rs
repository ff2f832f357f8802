//! Reads leases, and users with their roles.

use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use quorate_client::proto::authpb::permission::Type;
use quorate_client::{Client, ClientError, Code, EtcdError};

use crate::query::{Auth, Grant, Lease, Leases, Role, User};

/// The maximum number of leases loaded. A cluster may have many thousands.
const LEASES_MAX: usize = 2000;
/// The number of concurrent requests.
const CONCURRENCY: usize = 8;
/// The maximum number of keys listed per lease.
const KEYS_MAX: usize = 100;
/// The timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The leases, sorted by remaining TTL.
pub async fn leases(client: &Client) -> Result<Leases, ClientError> {
    let client = client.with_timeout(Some(TIMEOUT));
    let list = client.lease().list().await?;
    let n_total = list.leases.len() as u64;
    let ids = list.leases.into_iter().take(LEASES_MAX).map(|lease| lease.id);
    let read_lease = |id| {
        let client = client.clone();
        async move { client.lease().time_to_live(id, true).await }
    };
    let responses: Vec<_> =
        stream::iter(ids.map(read_lease)).buffer_unordered(CONCURRENCY).collect().await;
    let mut rows = Vec::new();
    for response in responses {
        let lease = response?;
        // It expired after the list was read.
        if lease.ttl < 0 {
            continue;
        }
        let n_more_keys = lease.keys.len().saturating_sub(KEYS_MAX) as u64;
        let keys = lease.keys.into_iter().take(KEYS_MAX).map(|key| key.to_vec()).collect();
        let (id, left, granted) = (lease.id, lease.ttl, lease.granted_ttl);
        rows.push(Lease { id, left, granted, keys, n_more_keys });
    }
    rows.sort_by_key(|lease| (lease.left, lease.id));
    Ok(Leases { n_total, rows })
}

/// Users, roles and their permissions.
pub async fn auth(client: &Client) -> Result<Auth, ClientError> {
    let client = client.with_timeout(Some(TIMEOUT));
    let auth_client = client.auth();
    let is_on = match auth_client.status().await {
        Ok(response) => Some(response.enabled),
        Err(error) if error.code() == Code::Unimplemented => None,
        Err(error) => return Err(error),
    };
    let mut auth = Auth { is_on, ..Auth::default() };
    for name in auth_client.user_list().await?.users {
        match auth_client.user_get(&name).await {
            Ok(user) => auth.users.push(User { name, roles: user.roles }),
            // Deleted after the list was read.
            Err(error) if error.etcd() == Some(EtcdError::UserNameNotFound) => {}
            Err(error) => return Err(error),
        }
    }
    for name in auth_client.role_list().await?.roles {
        let grants = match auth_client.role_get(&name).await {
            Ok(role) => role.perm,
            Err(error) if error.etcd() == Some(EtcdError::RoleNameNotFound) => continue,
            Err(error) => return Err(error),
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

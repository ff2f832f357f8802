//! `lease prune`: revokes the leases that a client has leaked.
//!
//! Revoking a lease deletes its keys, and etcd has no conditional revoke. So each lease is
//! checked for keys twice, some seconds apart, the second time immediately before it is revoked.

use crate::connect::Session;
use crate::failure::Outcome;
use crate::print::Output;
use futures::{StreamExt, TryStreamExt, stream};
use quorate_client::proto::etcdserverpb::LeaseTimeToLiveResponse as Lease;
use quorate_client::{Client, EtcdError};
use quorate_cluster::audit::is_overdue;
use std::time::Duration;

/// A client attaches its first key right after the grant, so a lease that is still empty after this long is unused.
const OBSERVATION: Duration = Duration::from_secs(5);

/// The limit on concurrent requests, low enough not to slow down other clients.
const REQUESTS_AT_ONCE: usize = 16;

/// Revokes leases that have no keys, to clean up after a client that leaked them
///
/// Revokes a lease only if half of its TTL has passed without a renewal. Stop the leaking client
/// first: a key that is attached in the instant before its lease is revoked is deleted with it.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Count the leases without revoking any
    #[arg(long)]
    dry_run: bool,
    /// Also revoke leases that were granted or renewed recently. This can end a live client's session
    #[arg(long)]
    include_recent: bool,
}

pub async fn run(args: &Args, session: &Session) -> Outcome {
    let client = &session.client;
    let leases = client.lease().list().await?.leases;
    let empty = stream::iter(&leases).map(|lease| fetch_if_empty(client, lease.id));
    let empty: Vec<_> = empty.buffer_unordered(REQUESTS_AT_ONCE).try_collect().await?;
    let (candidates, recent): (Vec<_>, Vec<_>) =
        empty.into_iter().flatten().partition(|lease| args.include_recent || is_overdue(lease));
    if !candidates.is_empty() {
        tokio::time::sleep(OBSERVATION).await;
    }
    let pruned = stream::iter(&candidates)
        .map(|lease| prune(client, lease, args.dry_run))
        .buffer_unordered(REQUESTS_AT_ONCE)
        .try_fold(0, |count, is_pruned| async move { Ok(count + usize::from(is_pruned)) });
    let (unused, total, recent) = (pruned.await?, leases.len(), recent.len());
    let verb = if args.dry_run { "Would revoke" } else { "Revoked" };
    let mut lines = vec![format!("{verb} {unused} of {total} leases.")];
    if recent > 0 {
        lines.push(format!("Leases without keys that may still be in use: {recent}. --include-recent revokes them too."));
    }
    let fields =
        vec![("leases", total.into()), ("unused", unused.into()), ("recent", recent.into())];
    session.printer.print(&Output::Plain { lines, fields })
}

/// Revokes the lease if it is still empty and has not been renewed. Returns whether it was unused.
async fn prune(client: &Client, earlier: &Lease, is_dry_run: bool) -> Outcome<bool> {
    // Without a renewal, the TTL has dropped by `OBSERVATION`. Allow one second for rounding.
    let unrenewed_ttl_max = earlier.ttl - OBSERVATION.as_secs().cast_signed() + 1;
    let is_unused =
        fetch_if_empty(client, earlier.id).await?.is_some_and(|now| now.ttl <= unrenewed_ttl_max);
    if is_unused
        && !is_dry_run
        && let Err(error) = client.lease().revoke(earlier.id).await
        && error.etcd() != Some(EtcdError::LeaseNotFound)
    {
        return Err(error.into());
    }
    Ok(is_unused)
}

/// Fetches a lease. `None` if it has keys or has expired.
async fn fetch_if_empty(client: &Client, id: i64) -> Outcome<Option<Lease>> {
    let lease = client.lease().time_to_live(id, true).await?;
    Ok((lease.keys.is_empty() && lease.ttl > 0).then_some(lease))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_between_two_renewals_is_not_overdue() {
        let with = |ttl| is_overdue(&Lease { ttl, granted_ttl: 60, ..Default::default() });
        assert_eq!([with(39), with(29)], [false, true]);
    }
}

//! Reads kube-controller-manager's leader lease, whose holder shows whether it has been restarted.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_client::Client;
use quorate_kubernetes::EncryptionConfig;
use quorate_proto::mvccpb::KeyValue;

use super::Registry;
use crate::restore::review::{Finding, Review};
use crate::{Error, Progress, Result, Selection, View};

const LEADER_LEASE: &str = "leases/kube-system/kube-controller-manager";

/// Making this the lease's holder restarts the leader. It can no longer renew the lease, and exits at its renew deadline. That is
/// shorter than the lease's duration, for which every other candidate waits (`tools/leaderelection` in client-go).
pub const INTERIM_LEADER: &str = "quorate-restore-keys";

/// A controller manager that must be restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub holder: String,
    lease: Bytes,
}

impl Leader {
    /// Whether another controller manager holds the lease now. A missing, released or unreadable lease shows none.
    pub async fn has_successor(
        &self,
        client: &Client,
        encryption: &EncryptionConfig,
    ) -> Result<bool> {
        let stored = client.kv().get(self.lease.clone()).await?.kvs.pop();
        let holder = stored.and_then(|kv| holder_of(&kv, encryption));
        Ok(holder.is_some_and(|holder| !["", INTERIM_LEADER, &self.holder].contains(&&*holder)))
    }
}

fn holder_of(stored: &KeyValue, encryption: &EncryptionConfig) -> Option<String> {
    let lease = encryption.decode(&stored.key, &stored.value)?;
    Some(lease.json()["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned())
}

/// Blocks the restore, unless the current leader took over after the last deletion of `keys`.
pub async fn demand_restart(
    registry: &Registry,
    keys: BTreeSet<Bytes>,
    review: &mut Review,
) -> Result<()> {
    let holder = leader_at(registry, registry.live.revision).await?;
    if let Some(blocker) = restart_blocker(registry, holder.as_deref(), keys).await? {
        review.blockers.push(blocker);
        review.leader_to_restart =
            holder.map(|holder| Leader { holder, lease: registry.key(LEADER_LEASE) });
    }
    Ok(())
}

/// The finding that demands a restart of the controller manager. `None` if its current leader took
/// over after the last deletion of `keys`.
async fn restart_blocker(
    registry: &Registry,
    leader: Option<&str>,
    keys: BTreeSet<Bytes>,
) -> Result<Option<Finding>> {
    let (place, next_step) = match leader {
        Some(INTERIM_LEADER) => {
            return Ok(Some(Finding::new(
                "kube-controller-manager has been restarted, but has no new leader yet",
                "Try again once it runs. If you have stopped it on every host, add --controllers-restarted.",
            )));
        }
        None => (
            "every control plane host".to_owned(),
            "Then add --controllers-restarted, because there is no readable leader lease that would show the restart.",
        ),
        Some(leader) => {
            let before = revision_before_leader(registry, leader).await?;
            let live = View::Live(registry.live.clone());
            let next_step = match before {
                Some(before) => match live
                    .deleted_after(&Selection::Keys(keys), before, &Progress::default())
                    .await?
                {
                    Selection::Keys(deleted) if deleted.is_empty() => return Ok(None),
                    _ => "Wait 20 seconds for a new leader, then try again.",
                },
                None => {
                    "Wait 20 seconds for a new leader, then try again. A restart is visible for about 5 minutes. If it was earlier, but after the deletion had finished, add --controllers-restarted."
                }
            };
            // The identity is `HOSTNAME_UUID`.
            let host = leader.rsplit_once('_').map_or("its leader's host", |(host, _)| host);
            (host.escape_debug().to_string(), next_step)
        }
    };
    Ok(Some(Finding::new(
        "kube-controller-manager must be restarted first: its garbage collector remembers deleted owners, and can delete the restored objects again",
        format!(
            "Restart it on {place}. Workloads keep running.\n  kubeadm: sudo crictl stop $(sudo crictl ps -q --name kube-controller-manager)\n  k3s: sudo systemctl restart k3s\n{next_step}"
        ),
    )))
}

/// The holder of the controller managers' leader lease at `revision`.
async fn leader_at(registry: &Registry, revision: i64) -> Result<Option<String>> {
    let mut earlier = registry.live.clone();
    earlier.revision = revision;
    let stored = earlier.get(&registry.key(LEADER_LEASE)).await?;
    Ok(stored.and_then(|kv| holder_of(&kv, &registry.encryption)))
}

/// Bisects for the last revision before `leader` acquired the Kubernetes lease. `None` if that
/// revision has been compacted or has no readable lease. Revisions are compared instead of the
/// lease's times, because the clocks of the hosts may differ.
async fn revision_before_leader(registry: &Registry, leader: &str) -> Result<Option<i64>> {
    let mut before = 0;
    let mut during = registry.live.revision;
    let mut is_readable = false;
    while before + 1 < during {
        let middle = before + (during - before) / 2;
        match leader_at(registry, middle).await {
            Ok(found) if found.as_deref() == Some(leader) => during = middle,
            // A deleted lease proves nothing, because the same process can create it again.
            Ok(found) => (before, is_readable) = (middle, found.is_some()),
            Err(Error::Compacted(_)) => (before, is_readable) = (middle, false),
            Err(error) => return Err(error),
        }
    }
    Ok(is_readable.then_some(before))
}

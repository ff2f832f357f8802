//! Whether the new cluster takes the old one's place. Only then may the recovery write to the store.
//!
//! A rehearsal runs the same commands as a recovery, so the default needs evidence: the recovery runs where an old member
//! ran, or the store shows that the old cluster is down. Without it, the data comes from the store or from a copy, and
//! nothing is lost by leaving the store alone.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_advice::progress::Progress;
use quorate_advice::text::short_id;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::lease_watch::Life;
use quorate_backup::catalogue::replaced::{identifies_host, is_known_down, replacement};
use quorate_backup::catalogue::succession::live_clusters;
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::manifest::{Manifest, MemberFacts};
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::store::SnapshotStore;
use quorate_backup::system::host_name;
use quorate_net::is_local;

use crate::error::{RecoveryError, Result};
use crate::inventory::Inventory;
use crate::preflight::responds;
use crate::request::{Mode, Replaced, Succession};
use crate::text::list;
use crate::workspace::Workspace;

impl Succession {
    /// Fails if the old cluster's lease shows that it serves. `controlled` are the IDs of the clusters that serve on hosts
    /// where the recovery will stop them.
    pub async fn find(
        workspace: &Workspace,
        catalogue: Option<&Catalogue>,
        controlled: &[&str],
    ) -> Result<Self> {
        let request = &workspace.request;
        if request.succession == Self::Rehearsal {
            check_rehearsal(workspace).await?;
            return Ok(Self::Rehearsal);
        }
        let Some((store, catalogue)) = workspace.store.as_deref().zip(catalogue) else {
            return Ok(Self::default());
        };
        if request.is_copy() {
            return Ok(Self::default());
        }
        let clusters = concerned_clusters(workspace, catalogue);
        let mut silent = clusters.clone();
        // A rollback stops its own cluster, but not one that has replaced it.
        let rolled_back = request.rollback.as_ref().map(|rollback| &rollback.cluster_id);
        silent.retain(|id| rolled_back != Some(id) && !controlled.contains(&id.as_str()));
        let mut is_down = !clusters.is_empty();
        for id in &silent {
            let life = require_no_life(workspace, store, id).await?;
            // The last is the current one.
            if rolled_back.is_none() && clusters.last() == Some(id) {
                is_down = is_known_down(catalogue, id, &life);
            }
        }
        let mut taken_members = members_here(workspace, catalogue, &clusters).await;
        if taken_members.is_empty() && !is_down && !catalogue.is_empty() {
            return Ok(Self::Unproved { silent });
        }
        if let Inventory::Survivor(survivor) = &workspace.inventory {
            taken_members.extend(survivor.member_id.map(|id| id.to_string()));
        }
        let taken_members = Vec::from_iter(taken_members);
        let had_agents = clusters.iter().any(|id| catalogue.lease_written_at(id).is_some());
        let at = Timestamp::now();
        Ok(Self::Replaces(Replaced { clusters, silent, taken_members, had_agents, at }))
    }
}

/// Waits for as long as the cluster's lease leaves the question open.
pub async fn require_no_life(
    workspace: &Workspace,
    store: &dyn SnapshotStore,
    id: &str,
) -> Result<Life> {
    let life = match workspace.leases.look(store, id).await? {
        Some(life) => life,
        None => {
            let _spinner =
                Progress::work(format!("checking whether {} serves elsewhere", short_id(&id)));
            workspace.leases.wait(store, id).await?
        }
    };
    let Life::Serving { agent } = &life else { return Ok(life) };
    let agent = quorate_advice::text::printable(agent.as_bytes());
    let what = format!(
        "cluster {} is not lost: its backup agent on {agent} reaches a quorum",
        short_id(&id)
    );
    if workspace.request.rollback.is_some() {
        let hint = "A recovery has made it the current cluster. Roll back on one of its hosts, or stop its members \
                    and run this command again.";
        return Err(RecoveryError::refused(what, hint));
    }
    let mut hint = "It is only cut off from this host, and a recovery would make a second cluster. Repair the \
                    network, or stop its members and run this command again."
        .to_owned();
    if workspace.request.in_pods.is_none() && why_no_spare(workspace).is_none() {
        hint += " To rehearse a recovery on a spare host, add --rehearsal.";
    }
    Err(RecoveryError::refused(what, hint))
}

/// The source's cluster, and any that has replaced it since. A snapshot file names no cluster, only its members.
fn concerned_clusters(workspace: &Workspace, catalogue: &Catalogue) -> Vec<String> {
    let old = workspace.old_cluster_id();
    let timelines = if is_imported(old) {
        let members = old_members(workspace);
        let has_member = |backup: &Manifest| {
            let mut urls = backup.members.iter().flat_map(|member| &member.peer_urls);
            urls.any(|url| members.iter().any(|member| member.peer_urls.contains(url)))
        };
        let mut live = live_clusters(catalogue);
        live.retain(|name| !is_imported(name) && catalogue.newest_of(name).is_some_and(has_member));
        live
    } else {
        let successor = replacement(catalogue, old).map(|backup| backup.cluster_id.as_str());
        [old].into_iter().chain(successor).collect()
    };
    timelines.into_iter().map(|timeline| cluster_of(timeline).to_owned()).collect()
}

fn old_members(workspace: &Workspace) -> &[MemberFacts] {
    match &workspace.request.in_place {
        Some(in_place) => &in_place.old_members,
        None => workspace.inventory.members(),
    }
}

/// The IDs of the old members that ran where the new ones will.
async fn members_here(
    workspace: &Workspace,
    catalogue: &Catalogue,
    clusters: &[String],
) -> BTreeSet<String> {
    let newest = |id: &String| catalogue.newest_of(catalogue.current_timeline(id)?);
    let backups = Vec::from_iter(clusters.iter().filter_map(newest));
    // An address such as loopback exists on every host. It counts only beside the member's data, or on the same host.
    let is_own_host = matches!(workspace.inventory, Inventory::Survivor(_))
        || backups.iter().any(|backup| backup.taken_on == Some(host_name()));
    let counts = |url: &&String| is_own_host || identifies_host(url, backups.first().copied());
    let stored = backups.iter().flat_map(|backup| &backup.members);
    // A manual recovery takes its addresses from the source by default, also on a spare host.
    let is_manual = matches!(workspace.request.mode(), Mode::Manual);
    let mut found = BTreeSet::new();
    for member in old_members(workspace).iter().chain(stored) {
        let mut urls = member.peer_urls.iter().chain(&member.client_urls).filter(counts);
        let is_here = if has_address_of(workspace, member) {
            urls.any(|url| !is_manual || is_local(url))
        } else {
            urls.any(|url| is_local(url)) && !responds(member).await
        };
        if is_here {
            found.insert(member.id.clone());
        }
    }
    found
}

fn has_address_of(workspace: &Workspace, old: &MemberFacts) -> bool {
    workspace.request.final_members().any(|new| new.shares_peer_url(&old.peer_urls))
}

/// A member that is cut off from its cluster looks exactly like a clone of it.
fn why_no_spare(workspace: &Workspace) -> Option<&'static str> {
    let host = &workspace.request.in_place.as_ref()?.hosts[0];
    if host.log_end.is_some() {
        return Some("that would replace its member, which has data");
    }
    if host.has_backup_service {
        return Some("its backup service would store the result beside the live cluster's backups");
    }
    None
}

/// A rehearsal must reach neither the live cluster's clients, nor its store through an agent.
async fn check_rehearsal(workspace: &Workspace) -> Result<()> {
    let request = &workspace.request;
    if request.in_pods.is_some() {
        return Err(RecoveryError::refused(
            "cannot rehearse in a release, whose backup agent would store the result",
            "Install a second release with a separate backup.store, and restore into that.",
        ));
    }
    if let Some(reason) = why_no_spare(workspace) {
        return Err(RecoveryError::refused(
            format!("cannot rehearse on this host: {reason}"),
            "Rehearse on a spare host, which has no data and no backup service.",
        ));
    }
    let (replaced, others): (Vec<_>, Vec<_>) =
        old_members(workspace).iter().partition(|old| has_address_of(workspace, old));
    let mut urls = replaced.iter().flat_map(|old| &old.peer_urls);
    if !urls.any(|url| identifies_host(url, None)) {
        return Ok(());
    }
    for other in others {
        if responds(other).await {
            let names = list(&Vec::from_iter(replaced.iter().map(|old| old.name.as_str())));
            return Err(RecoveryError::refused(
                format!("the rehearsal would take the address of {names}, and {} runs", other.name),
                "The live cluster's clients could write to it. Rehearse at another address.",
            ));
        }
    }
    Ok(())
}

//! Finds the live cluster among several in one store. Timeline numbers do not identify it, because a recovery creates a new cluster ID.
//!
//! If the answer is not clear, both clusters count as live, and the operator has to choose with `--cluster-id`.

use crate::catalogue::Catalogue;
use crate::format::import_facts::is_imported;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::cluster_of;

/// The current timelines of the clusters that no other cluster has replaced. Undone recoveries and imported files are
/// included only if the store has nothing else.
pub fn live_clusters(catalogue: &Catalogue) -> Vec<&str> {
    let mut all = catalogue.current_timelines();
    if all.iter().any(|timeline| !catalogue.is_undone(timeline)) {
        all.retain(|timeline| !catalogue.is_undone(timeline));
    }
    if all.iter().any(|timeline| !is_imported(timeline)) {
        all.retain(|timeline| !is_imported(timeline));
    }
    let is_live = |old: &&str| !all.iter().any(|new| replaces(catalogue, new, old));
    all.iter().copied().filter(is_live).collect()
}

/// The current timelines of the clusters that this one has replaced.
pub fn replaced_by<'a>(catalogue: &'a Catalogue, new: &str) -> Vec<&'a str> {
    let mut all = catalogue.current_timelines();
    all.retain(|old| replaces(catalogue, new, old));
    all
}

/// The predecessor of a cluster that is taking its first backup: the timeline that the cluster was restored from or, if
/// none is recorded, the live timeline whose members had the same addresses.
pub(crate) fn predecessor<'a>(catalogue: &'a Catalogue, first: &Manifest) -> Option<&'a str> {
    let is_source =
        |timeline: &&str| catalogue.notes(timeline).successors.contains(&first.cluster_id);
    let has_address = |timeline: &&str| {
        catalogue.manifests(timeline).last().is_some_and(|last| share_an_address(last, first))
    };
    let is_real = |timeline: &&str| !is_imported(timeline);
    let source = catalogue.timelines().filter(is_real).find(is_source);
    source.or_else(|| live_clusters(catalogue).into_iter().filter(is_real).find(has_address))
}

/// `new` replaces `old` if it began after the last backup of `old`, and the two share a member address. A copy that was
/// restored at other addresses replaces nothing.
fn replaces(catalogue: &Catalogue, new: &str, old: &str) -> bool {
    // A wrong clock must not make a cluster the successor of a cluster that was recovered from it.
    let is_parent =
        catalogue.origin(old).is_some_and(|origin| origin.parent.as_deref() == Some(new));
    if cluster_of(new) == cluster_of(old) || is_parent || is_imported(new) || is_imported(old) {
        return false;
    }
    let has_address = catalogue
        .manifests(old)
        .last()
        .is_none_or(|last| catalogue.manifests(new).any(|backup| share_an_address(last, backup)));
    has_address && catalogue.began_at(new) > catalogue.last_backup_at(old)
}

fn share_an_address(one: &Manifest, other: &Manifest) -> bool {
    let mut urls = one.members.iter().flat_map(|member| &member.peer_urls);
    urls.any(|url| other.members.iter().any(|member| member.peer_urls.contains(url)))
}

//! Finds the live cluster among several in one store, because a restore creates a new cluster ID.
//!
//! Only lineage relates two clusters: the record that a restore leaves in the source's notes, or the source in the new
//! cluster's manifests. If the answer is not clear, both clusters count as live, and the operator has to choose with
//! `--cluster-id`.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use quorate_advice::Hint;

use super::replaced::has_given_way;
pub use super::replaced::replacement;
use crate::catalogue::Catalogue;
use crate::error::{BackupError, list_backups};

use crate::format::import_facts::is_imported;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::cluster_of;

/// A cluster that has been silent for no longer than this may just be waiting for its daily backup.
const SILENCE_MIN: SignedDuration = SignedDuration::from_hours(26);
/// How many of a cluster's last backups show its schedule. Some of them may have been taken out of turn.
const SCHEDULE_BACKUPS: usize = 4;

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
    all.retain(|timeline| !has_given_way(catalogue, timeline));
    let links = links(catalogue);
    let either_way = links.iter().flat_map(|(source, new)| [(source, new), (new, source)]);
    let mut live = all.clone();
    live.retain(|old| {
        let relatives = reachable(cluster_of(old), either_way.clone());
        // A directory without a readable manifest must not make every command ask for `--cluster-id`.
        let is_unknown = catalogue.manifests(old).next().is_none();
        let may_follow = |new: &str| is_unknown || relatives.contains(cluster_of(new));
        !all.iter().any(|new| new != old && may_follow(new) && replaces(catalogue, new, old))
    });
    live
}

/// The IDs of the clusters that `cluster` descends from, and its own.
pub fn lineage(catalogue: &Catalogue, cluster: &str) -> BTreeSet<String> {
    reachable(cluster, links(catalogue).iter().map(|(source, new)| (new, source)))
}

/// Like [`lineage`], with all their descendants.
pub fn relatives(catalogue: &Catalogue, cluster: &str) -> BTreeSet<String> {
    reachable(
        cluster,
        links(catalogue).iter().flat_map(|(source, new)| [(source, new), (new, source)]),
    )
}

/// The IDs of the clusters whose backups count as those of the live timeline `new`, so that its retention rules delete
/// them. That takes more than a replacement does: `new` descends from them by restores that were recorded as such, and
/// they have stayed silent for too long to be running.
pub fn retired_by<'a>(catalogue: &'a Catalogue, new: &str) -> Vec<&'a str> {
    let backwards = catalogue.restores.iter().map(|(source, new)| (new, source));
    let (ancestors, live) = (reachable(cluster_of(new), backwards), live_clusters(catalogue));
    let is_retired = |old: &&str| {
        live.contains(&new)
            && !live.contains(old)
            && ancestors.contains(cluster_of(old))
            && has_outlived(catalogue, new, old) == Some(true)
    };
    catalogue.current_timelines().into_iter().filter(is_retired).map(cluster_of).collect()
}

/// What to tell the operator if `backup` is the first of its cluster, in a store that serves another cluster too.
pub fn second_cluster_alert(catalogue: &Catalogue, backup: &Manifest) -> Option<BackupError> {
    let live = backup.is_first_of_cluster().then(|| live_clusters(catalogue))?;
    let other = cluster_of(live.iter().find(|timeline| **timeline != backup.cluster_id)?);

    Some(BackupError::refused(
        format!(
            "cluster {} is new in a store that has the backups of cluster {other}, and was not restored from them",
            backup.cluster_id
        ),
        Hint::from(format!(
            "If it was started without its data, restore that with --cluster-id {other}. Otherwise give it a separate prefix. To compare them, run "
        )).code(list_backups()).then("."),
    ))
}

/// Whether the other live clusters all run at other addresses than `cluster`, as a copy for a restore drill does. One
/// that has taken its addresses may instead have come back without its data.
pub fn has_only_neighbours(catalogue: &Catalogue, cluster: &str) -> bool {
    let newest = live_clusters(catalogue).into_iter().filter_map(|id| catalogue.newest_of(id));
    let (own, others): (Vec<_>, Vec<_>) =
        newest.partition(|backup| cluster_of(&backup.cluster_id) == cluster);
    own.first().is_some_and(|own| !others.iter().any(|other| share_an_address(own, other)))
}

/// Whether `cluster` may be another live one that came back without its data, at any address: it was not restored or
/// copied, and the other has shown no sign of life since it began.
pub fn may_have_come_back_empty(catalogue: &Catalogue, cluster: &str) -> bool {
    let Some(origin) = catalogue.cluster_origin(cluster) else { return false };
    let ended_before =
        |old: &str| cluster_of(old) != cluster && last_seen(catalogue, old) < Some(origin.began_at);
    origin.source.is_none()
        && !catalogue.copies.contains(cluster)
        && live_clusters(catalogue).into_iter().any(ended_before)
}

/// Every known descent, as the IDs of the source cluster and the new one. A copy does not continue its source.
pub(super) fn links(catalogue: &Catalogue) -> BTreeSet<(String, String)> {
    let (mut links, timelines) = (catalogue.restores.clone(), catalogue.current_timelines());
    for new in timelines.iter().map(|timeline| cluster_of(timeline)).filter(|id| !is_imported(id)) {
        let source = catalogue.cluster_origin(new).and_then(|origin| origin.source);
        links.extend(source.map(|source| (source, new.to_owned())));
        // The first releases wrote no origin, so addresses are all that their stores have.
        if let Some(first) =
            catalogue.manifests(new).next().filter(|_| catalogue.origin(new).is_none())
        {
            let is_source = |old: &&&str| {
                catalogue.manifests(old).last().is_some_and(|last| share_an_address(last, first))
            };
            let sources = timelines.iter().filter(is_source).filter(|old| !is_imported(old));
            links.extend(sources.map(|old| (cluster_of(old).to_owned(), new.to_owned())));
        }
    }
    links.retain(|(_, new)| !catalogue.copies.contains(new));
    links
}

/// The clusters that a chain of `edges` leads to from `start`, and `start` itself.
pub(super) fn reachable<'a>(
    start: &str,
    edges: impl Iterator<Item = (&'a String, &'a String)> + Clone,
) -> BTreeSet<String> {
    let (mut found, mut pending) = (BTreeSet::new(), vec![start.to_owned()]);
    while let Some(next) = pending.pop() {
        if found.insert(next.clone()) {
            pending
                .extend(edges.clone().filter(|(from, _)| **from == next).map(|(_, to)| to.clone()));
        }
    }
    found
}

/// Whether `new` has taken the place of the related cluster `old`: `old` has shown no sign of life since `new` began, or
/// has stopped soon afterwards.
fn replaces(catalogue: &Catalogue, new: &str, old: &str) -> bool {
    let series = catalogue.series(new);
    let began_at = match series == cluster_of(new) {
        true => catalogue.cluster_origin(series).map(|origin| origin.began_at),
        false => catalogue.began_at(series).or_else(|| catalogue.began_at(new)),
    };
    // A wrong clock must not make a cluster the successor of a cluster that was restored from it.
    let is_source =
        catalogue.origin(old).is_some_and(|origin| origin.parent.as_deref() == Some(new));
    // A replaced cluster that comes back starts a new timeline if it lacks the survivor's last writes.
    let is_back =
        || replacement(catalogue, cluster_of(new)).is_some_and(|heir| heir.cluster_id == old);
    (began_at > last_seen(catalogue, old) && !is_source && !is_back())
        || has_outlived(catalogue, new, old) == Some(true)
}

/// Whether `new` has kept backing up for longer than `old` is ever silent. If the two also ran side by side for that
/// long, they are separate installations, and one must not hide that the other has stopped.
fn has_outlived(catalogue: &Catalogue, new: &str, old: &str) -> Option<bool> {
    let began_at = |timeline| Some(catalogue.cluster_origin(cluster_of(timeline))?.began_at);
    let (both_since, ended_at) = (began_at(new)?.max(began_at(old)?), last_seen(catalogue, old)?);
    let alone_for = catalogue.last_success(Some(new))?.duration_since(both_since.max(ended_at));
    let silence = silence_max(catalogue, old);
    Some(ended_at.duration_since(both_since) <= silence && alone_for > silence)
}

/// The last time at which a timeline's cluster is known to have been running.
pub(super) fn last_seen(catalogue: &Catalogue, timeline: &str) -> Option<Timestamp> {
    let recorded = catalogue.checkpoint(timeline).and_then(|checkpoint| checkpoint.confirmed);
    let recorded = recorded.map(|confirmed| confirmed.at).filter(|at| !catalogue.is_in_future(*at));
    let leased = catalogue.leases.get(cluster_of(timeline)).copied();
    catalogue.last_backup_at(timeline).max(recorded).max(leased)
}

/// How long a timeline's cluster can go without a backup while it is running, judging by its last ones.
pub(super) fn silence_max(catalogue: &Catalogue, timeline: &str) -> SignedDuration {
    let backups = catalogue.of_timeline(None);
    let own = backups.filter(|backup| cluster_of(&backup.cluster_id) == cluster_of(timeline));
    let times: Vec<_> = own.map(|backup| backup.started_at).collect();
    let last = &times[times.len().saturating_sub(SCHEDULE_BACKUPS)..];
    last.windows(2).map(|pair| pair[1].duration_since(pair[0]) * 2).fold(SILENCE_MIN, Ord::max)
}

fn share_an_address(one: &Manifest, other: &Manifest) -> bool {
    let mut urls = one.members.iter().flat_map(|member| &member.peer_urls);
    urls.any(|url| other.members.iter().any(|member| member.peer_urls.contains(url)))
}

//! Finds the backups that concern the surveyed hosts, in a store that may serve other clusters too.

use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::replaced::replacement;
use quorate_backup::catalogue::succession::live_clusters;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::resolve::select_timeline;
use quorate_observe::member_address::ListedBy;

use crate::addresses::address_of;
use crate::facts::{Backup, Host, Replacement};
use crate::sources::stored_revision;

/// The newest backup of the best state, and what the survey says of it. `scope` is the value of `--cluster-id`.
pub fn best_backup<'a>(
    catalogue: &'a Catalogue,
    scope: Option<&str>,
    hosts: &[Host],
) -> Option<(&'a Manifest, Backup)> {
    if scope.is_some() {
        return describe(catalogue, select_timeline(catalogue, scope).ok()?, false);
    }
    let has_writes = |(_, backup): &(&Manifest, Backup)| backup.revision > 1;
    let own = cluster_ids(hosts).filter_map(|id| match replacement(catalogue, id) {
        Some(backup) => before_any_wipe(catalogue, &backup.cluster_id),
        None => before_any_wipe(catalogue, catalogue.current_timeline(id)?),
    });
    if let Some(own) = own.filter(has_writes).max_by_key(|(_, backup)| backup.revision) {
        return Some(own);
    }
    // Another cluster's backups concern hosts that have no data, or that have taken its addresses.
    let has_data = hosts.iter().any(|host| match (host.log(), host.serving()) {
        (Some(log), _) => !log.is_empty,
        (None, serving) => serving.is_some_and(|serving| serving.revision != Some(1)),
    });
    let shares_address = |(manifest, _): &(&Manifest, Backup)| {
        let mut addresses = manifest.members.iter().map(|old| address_of(old, ListedBy::Backup));
        addresses.any(|address| hosts.iter().any(|host| host.address.is_same(&address)))
    };
    let live = live_clusters(catalogue).into_iter();
    let mut others = Vec::from_iter(live.filter_map(|name| before_any_wipe(catalogue, name)));
    others.retain(has_writes);
    if has_data || others.len() > 1 {
        others.retain(shares_address);
    }
    others.pop().filter(|_| others.is_empty())
}

/// The recoveries that have replaced a cluster of these hosts.
pub(super) fn replacements(catalogue: &Catalogue, hosts: &[Host]) -> Vec<Replacement> {
    let replaced = |old: &str| {
        let new = cluster_of(&replacement(catalogue, old)?.cluster_id).to_owned();
        Some(Replacement { old: old.to_owned(), new })
    };
    cluster_ids(hosts).filter_map(replaced).collect()
}

fn cluster_ids(hosts: &[Host]) -> impl Iterator<Item = &str> {
    let stored = hosts.iter().filter_map(|host| Some(&*host.log()?.cluster_id));
    stored.chain(hosts.iter().filter_map(|host| Some(&*host.serving()?.cluster_id)))
}

/// A cluster that comes back without its data keeps its ID, and its agents back it up. That backup is the newest, but not
/// the best. The loss counts until the operator acknowledges it.
fn before_any_wipe<'a>(catalogue: &'a Catalogue, timeline: &str) -> Option<(&'a Manifest, Backup)> {
    let wipe = catalogue
        .key_loss(timeline)
        .filter(|loss| loss.ended_timeline && cluster_of(&loss.timeline) == cluster_of(timeline));
    match wipe {
        Some(loss) => describe(catalogue, &loss.timeline, true),
        None => describe(catalogue, timeline, false),
    }
}

fn describe<'a>(
    catalogue: &'a Catalogue,
    timeline: &str,
    precedes_wipe: bool,
) -> Option<(&'a Manifest, Backup)> {
    let manifest = catalogue.newest_of(timeline)?;
    let backup = Backup {
        cluster_id: cluster_of(timeline).to_owned(),
        scope: selector(timeline),
        revision: stored_revision(catalogue, timeline),
        taken_at: manifest.started_at,
        n_keys: manifest.snapshot.total_keys,
        precedes_wipe,
    };
    Some((manifest, backup))
}

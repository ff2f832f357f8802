//! What the store's records of earlier restores mean for the next one.
//!
//! Members are restored one at a time, while the store keeps changing. They form a cluster only if all get the same
//! state and the same bump. A second restore of the whole cluster needs a higher bump than the first.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use quorate_etcd_files::datadir::InitialUrls;

use super::data_dir::default_bump;
use crate::catalogue::Catalogue;
use crate::catalogue::notes::Restored;
use crate::format::manifest::Manifest;
use crate::system::file_hash::Sha256;

/// A restore that has not continued for so long was abandoned, or was a rehearsal.
const PAUSE_MAX: SignedDuration = SignedDuration::from_hours(6);

/// A restore of a cluster that still lacks some of its members.
pub struct Unfinished<'a> {
    /// The member that was restored last.
    pub last: &'a Restored,
    pub members: BTreeSet<&'a str>,
}

impl<'a> Unfinished<'a> {
    pub fn find(catalogue: &'a Catalogue, initial_cluster: &InitialUrls) -> Option<Self> {
        let wanted = fingerprint(initial_cluster);
        // The first members may already serve, and have a timeline that is newer than the restored one.
        let all = catalogue.timelines().flat_map(|timeline| &catalogue.notes(timeline).restored);
        let own = Vec::from_iter(all.filter(|restored| restored.initial_cluster == wanted));
        let last = own.iter().copied().max_by_key(|restored| restored.at)?;
        let same = own.into_iter().filter(|restored| restored.token == last.token);
        let members = BTreeSet::from_iter(same.map(|restored| restored.member.as_str()));
        let is_recent = catalogue.read_at().duration_since(last.at) < PAUSE_MAX;
        if !is_recent || members.len() >= initial_cluster.len() {
            return None;
        }
        Some(Self { last, members })
    }

    pub fn has_state(&self, base: &Manifest, revision: i64) -> bool {
        self.last.id == base.id.as_str() && self.last.revision == revision
    }
}

/// Identifies a member list in a few bytes, because the notes have a size limit.
pub fn fingerprint(initial_cluster: &InitialUrls) -> String {
    let mut hash = Sha256::new();
    for (name, urls) in initial_cluster {
        hash.update(format!("{name}={}\n", urls.join(",")));
    }
    hex::encode(&hash.finalize()[..8])
}

/// The default bump for a new restore. It also passes the clusters that were restored from this timeline before, which
/// may have served clients without taking a backup.
pub fn next_bump(catalogue: &Catalogue, base: &Manifest, revision: i64) -> u64 {
    let earlier = catalogue.notes(&base.cluster_id).restored.iter();
    let started_at = earlier.map(|it| it.revision.saturating_add_unsigned(it.bump));
    default_bump(Some(catalogue), started_at.max().unwrap_or_default(), revision)
}

//! Recognises the cluster of a rehearsal from any host, so that its backups stay out of the live cluster's store.
//!
//! A member's ID is a hash of its peer URLs and the cluster token. A rehearsal takes one of a few tokens that can all
//! be tried, so it needs no mark in its data or on its host.

use quorate_etcd_files::ids::member_id;

use crate::catalogue::Catalogue;
use crate::error::{BackupError, Result};
use crate::format::manifest::MemberFacts;

/// Enough for two rehearsals on one host to get different cluster IDs, and few enough to try them all.
const N_TOKENS: u32 = 4096;

pub fn random_token() -> String {
    token(rand::random_range(0..N_TOKENS))
}

fn token(number: u32) -> String {
    format!("quorate-rehearsal-{number}")
}

fn has_founded_rehearsal(member: &MemberFacts) -> bool {
    let Ok(id) = u64::from_str_radix(&member.id, 16) else { return false };
    (0..N_TOKENS).any(|number| member_id(&member.peer_urls, &token(number)) == id)
}

/// Fails before a rehearsal's first backup in a store that has another cluster's.
pub(crate) fn reject_in_shared_store(
    catalogue: &Catalogue,
    cluster_id: &str,
    members: &[MemberFacts],
) -> Result<()> {
    let is_shared = !catalogue.is_empty() && catalogue.current_timeline(cluster_id).is_none();
    if is_shared && members.iter().any(has_founded_rehearsal) {
        return Err(BackupError::refused(
            "this cluster is a rehearsal, and the store has another cluster's backups",
            "Its backups would make that cluster's checks fail. To practise backups, use an empty store.",
        ));
    }
    Ok(())
}

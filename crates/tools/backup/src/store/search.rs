//! Looks for backups near a store that has none, because after a disaster people know the bucket, but not the prefix.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use futures::future::join_all;

use crate::format::backup_id::{ObjectKind, object_kind};
use crate::format::timeline_name::is_timeline;

/// A bucket can hold anything else too, so the search is bounded.
const LISTINGS_MAX: usize = 400;
const TIMEOUT: Duration = Duration::from_secs(8);
const CONCURRENT_LISTINGS: usize = 16;
const STORES_MAX: usize = 10;

/// The names in one directory. A large one may be listed only in part.
#[derive(Default)]
pub(super) struct Entries {
    pub directories: Vec<String>,
    pub files: Vec<String>,
}

/// Returns the paths of the stores in and below `starts`, nearest first. Paths have no trailing slash, and a bucket's root
/// is empty. `list` returns nothing for a directory that it cannot read.
pub(super) async fn find_stores<F: Future<Output = Entries>>(
    starts: Vec<String>,
    list: impl Fn(String) -> F,
) -> Vec<String> {
    let mut stores = Vec::new();
    let search = async {
        let mut seen = BTreeSet::from_iter(starts.clone());
        let mut queue = VecDeque::from(starts);
        let mut n_listed = 0;
        while !queue.is_empty() && n_listed < LISTINGS_MAX && stores.len() < STORES_MAX {
            let batch = Vec::from_iter(queue.drain(..queue.len().min(CONCURRENT_LISTINGS)));
            n_listed += batch.len();
            let listings = join_all(batch.iter().cloned().map(&list)).await;
            for (path, entries) in batch.iter().zip(listings) {
                let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
                if is_timeline(name) && entries.files.iter().any(|file| is_manifest(file)) {
                    if !stores.iter().any(|known| known == parent) {
                        stores.push(parent.to_owned());
                    }
                    queue.retain(|other| !is_timeline_of(parent, other));
                    continue;
                }
                for name in entries.directories {
                    let child = if path.is_empty() { name } else { format!("{path}/{name}") };
                    if seen.len() < 10 * LISTINGS_MAX && seen.insert(child.clone()) {
                        queue.push_back(child);
                    }
                }
            }
        }
    };
    // What was found in time is still of use.
    let _ = tokio::time::timeout(TIMEOUT, search).await;
    stores.truncate(STORES_MAX);
    stores
}

fn is_manifest(file: &str) -> bool {
    matches!(object_kind(file), ObjectKind::Manifest(_))
}

fn is_timeline_of(store: &str, path: &str) -> bool {
    let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
    parent == store && is_timeline(name)
}

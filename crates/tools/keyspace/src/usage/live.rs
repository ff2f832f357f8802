//! Measures a live cluster by reading its keys, and compares the sum with the size that the member reports.

use quorate_client::Client;

use super::ranking::Ranking;
use super::tree::Tree;
use super::{Breakdown, LargeKey, Options, Part, Size, Usage, VersionedKey};
use crate::{LiveView, Progress, Result, Selection};

/// Reads at most `rate` bytes per second; 0 removes the limit. Works without quorum.
pub async fn of_cluster(
    client: &Client,
    options: &Options,
    rate: u64,
    progress: &Progress,
) -> Result<Usage> {
    let selection = Selection::Prefix(options.prefix.clone());
    let view = LiveView::best_effort(client, &selection).await?.with_rate(rate);
    of_view(&view, options, progress).await
}

/// Like [`of_cluster`], but slower, in pages that monitoring does not report as large reads. A compaction can make it fail.
pub async fn in_small_pages(client: &Client, options: &Options) -> Result<Usage> {
    let view = LiveView::for_audit(client, &Selection::Prefix(options.prefix.clone())).await?;
    of_view(&view, options, &Progress::default()).await
}

async fn of_view(view: &LiveView, options: &Options, progress: &Progress) -> Result<Usage> {
    let selection = Selection::Prefix(options.prefix.clone());
    let mut tree = Tree::new(options);
    let (mut largest, mut busiest) =
        (Ranking::new(options.top_keys), Ranking::new(options.top_keys));
    let scan = view.scan(&selection, progress, |kv| {
        let bytes = (kv.key.len() + kv.value.len()) as u64;
        tree.add(&kv.key, Size::live(bytes));
        largest.offer(bytes, || kv.key.to_vec());
        if kv.version > 1 {
            busiest.offer(kv.version.unsigned_abs(), || kv.key.to_vec());
        }
    });
    let (first, last) = (view.revision(), scan.await?);
    let mut notes = Vec::from_iter((first != last).then(|| {
        format!("Revision {first} was compacted during the scan, which ended at revision {last}.")
    }));
    let root = tree.finish();
    let breakdown = breakdown(&view.client, options, root.size.live_bytes).await;
    let versioned = |(versions, key)| VersionedKey { key, versions, bytes: None };
    Ok(Usage {
        revision: last,
        has_history: false,
        root,
        largest_keys: largest.into_sorted().map(|(bytes, key)| LargeKey { key, bytes }).collect(),
        most_versions: busiest.into_sorted().map(versioned).collect(),
        breakdown: breakdown.map_err(|reason| notes.push(reason)).ok(),
        notes,
    })
}

/// The error says why the sum cannot be compared with the size of the database.
async fn breakdown(client: &Client, options: &Options, live: u64) -> Result<Breakdown, String> {
    let status = client.maintenance().status().await;
    let status =
        status.map_err(|error| format!("The size of the database is unknown: {error}."))?;
    if status.db_size_in_use == 0 {
        return Err("This release does not report how much of its database is in use.".into());
    }
    let total_bytes = status.db_size.unsigned_abs();
    let in_use = status.db_size_in_use.unsigned_abs().min(total_bytes);
    let rest = in_use.checked_sub(live).ok_or_else(|| {
        format!(
            "The member reports only {in_use} bytes in use, which is less than the keys that were \
             read. Its size may lag behind recent writes, so measure again."
        )
    })?;
    let unmeasured =
        if options.prefix.is_empty() { Part::Unmeasured } else { Part::UnmeasuredWithOtherKeys };
    let parts = vec![(Part::Live, live), (unmeasured, rest), (Part::Free, total_bytes - in_use)];
    Ok(Breakdown { total_bytes, parts })
}

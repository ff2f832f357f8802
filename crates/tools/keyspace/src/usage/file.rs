//! Measures a file in two passes. The first finds the newest row of each key, the prefixes worth listing and the pages
//! in use. The second sums the sizes, as live data or as history.

use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::rows::bucket;
use quorate_etcd_files::snapfile::DIGEST_BYTES;

use super::pages::PageCounter;
use super::ranking::Ranking;
use super::tree::Tree;
use super::versions::Versions;
use super::{Breakdown, LargeKey, Options, Part, Size, Usage, VersionedKey};
use crate::{Error, FileView, Progress, Result};

/// Measures everything that the file stores, and verifies its checksum meanwhile. Blocks.
pub fn of_file(view: &FileView, options: &Options, progress: &Progress) -> Result<Usage> {
    std::thread::scope(|scope| {
        let verified = scope.spawn(|| view.verify());
        let usage = measure(view, options, progress);
        verified.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(usage)
    })
}

fn measure(view: &FileView, options: &Options, progress: &Progress) -> Result<Usage> {
    let (database, pages) = PageCounter::reopen(view)?;
    let (mut tree, mut versions, mut other_bytes) = (Tree::new(options), Versions::new(), 0);
    FileView::scan(&database, &progress.pass(0, 2), |row| {
        if !row.key.starts_with(&options.prefix) {
            other_bytes += row.size();
            return Ok(());
        }
        tree.add(row.key, Size::history(row.size()));
        versions.push(row.key, row.size()).map_err(Error::Scratch)
    })?;
    read_other_buckets(&database)?;
    let newest = versions.finish(options.top_keys).map_err(Error::Scratch)?;

    tree.restart();
    let (mut largest, mut most_versions) = (Ranking::new(options.top_keys), Vec::new());
    let (mut row_number, mut ranked) = (0, newest.most_versions.iter().peekable());
    FileView::scan(&view.database, &progress.pass(1, 2), |row| {
        if !row.key.starts_with(&options.prefix) {
            return Ok(());
        }
        if newest.contains(row_number) && !row.at.is_tombstone {
            tree.add(row.key, Size::live(row.size()));
            largest.offer(row.size(), || row.key.to_vec());
        } else {
            tree.add(row.key, Size::history(row.size()));
        }
        if let Some(top) = ranked.next_if(|top| top.row == row_number) {
            let (key, bytes) = (row.key.to_vec(), Some(top.bytes));
            most_versions.push(VersionedKey { key, versions: top.versions, bytes });
        }
        row_number += 1;
        Ok(())
    })?;
    most_versions.sort_by(|a, b| (b.versions, &a.key).cmp(&(a.versions, &b.key)));

    let root = tree.finish();
    let other_bytes = (!options.prefix.is_empty()).then_some(other_bytes);
    let mut notes = view.warnings().to_vec();
    notes.extend(view.is_export().then(|| {
        "Overhead and free pages are those of a snapshot exported from the directory, not of the \
         member's own files."
            .to_owned()
    }));
    Ok(Usage {
        revision: view.revision(),
        has_history: true,
        breakdown: Some(breakdown(view, root.size, other_bytes, pages.bytes_read())),
        root,
        largest_keys: largest.into_sorted().map(|(bytes, key)| LargeKey { key, bytes }).collect(),
        most_versions,
        notes,
    })
}

/// Reads leases, users and the rest, so that their pages count as used.
fn read_other_buckets(database: &Database) -> Result<()> {
    for (name, bucket) in database.buckets()? {
        if name != bucket::KEY.as_bytes() {
            bucket.rows()?.try_for_each(|row| row.map(drop))?;
        }
    }
    Ok(())
}

/// `size` covers the keys under the prefix, `other_bytes` the other keys, and `used` is the bytes
/// of all pages in use.
fn breakdown(view: &FileView, size: Size, other_bytes: Option<u64>, used: u64) -> Breakdown {
    let digest = view.snapshot.digest().map_or(0, |_| DIGEST_BYTES);
    let data = size.total_bytes() + other_bytes.unwrap_or(0);
    let mut parts = vec![(Part::Live, size.live_bytes), (Part::History, size.history_bytes)];
    parts.extend(other_bytes.map(|bytes| (Part::OtherKeys, bytes)));
    parts.push((Part::Overhead, (used + digest).saturating_sub(data)));
    parts.push((Part::Free, view.snapshot.image_bytes() - used));
    Breakdown { total_bytes: view.snapshot.image_bytes() + digest, parts }
}

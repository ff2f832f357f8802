//! Merges old deltas into larger objects, because a delta every few seconds adds about 100,000 objects per week. The parts are copied
//! unchanged, so merging needs no decryption key.
//!
//! A delta is merged once, and only with others of the same key between the same two backups. A merged object therefore
//! expires with its base, and a restore needs no key but that of the changes which it applies.

use std::collections::BTreeSet;

use crate::catalogue::{Catalogue, read_deltas, read_parts};
use crate::error::Result;
use crate::format::delta::{DeltaName, join};
use crate::store::{SnapshotStore, delete_all};

/// Merging starts at this many small deltas.
const SMALL_DELTAS_MIN: usize = 60;
/// Largest merged object, in bytes.
const MERGED_MAX: u64 = 16 << 20;

/// Merges deltas, then deletes the originals. An interruption leaves duplicates but never loses changes.
pub async fn merge_deltas(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    timeline: &str,
) -> Result<()> {
    let backups = catalogue.manifests(timeline).map(|backup| backup.snapshot.revision).collect();
    let deltas = catalogue
        .deltas_of(timeline)
        .filter(|delta| catalogue.archive_class(&delta.object).is_none());
    for group in groups(deltas.cloned().collect(), &backups) {
        match merge_group(store, catalogue, &group).await {
            // One damaged delta must not keep all later ones from being merged.
            Err(error) if error.is_unreadable_object() => {
                tracing::warn!(%error, "cannot merge deltas")
            }
            replaced => replaced?,
        }
    }
    Ok(())
}

/// Runs of small deltas without a gap that fit into one object. `backups` has the revisions of the full backups.
fn groups(mut names: Vec<DeltaName>, backups: &BTreeSet<i64>) -> Vec<Vec<DeltaName>> {
    let spans_backup =
        |after: i64, last: i64| backups.range(after + 1..).next().is_some_and(|at| *at < last);
    names.retain(|name| {
        let is_key_known = name.key_id().is_some() || !name.is_encrypted();
        name.size < MERGED_MAX / 2
            && !name.is_merged()
            && is_key_known
            && !spans_backup(name.after, name.last)
    });
    if names.len() < SMALL_DELTAS_MIN {
        return Vec::new();
    }
    names.sort();
    let mut groups: Vec<Vec<DeltaName>> = Vec::new();
    let (mut group_last_revision, mut group_size) = (0, 0);
    for name in names {
        let continues_group = groups.last().and_then(|group| group.first()).is_some_and(|first| {
            first.key_id() == name.key_id()
                && name.after <= group_last_revision
                && !spans_backup(first.after, name.last)
                && group_size + name.size <= MERGED_MAX
        });
        if !continues_group {
            groups.push(Vec::new());
            (group_last_revision, group_size) = (name.last, 0);
        }
        group_last_revision = group_last_revision.max(name.last);
        group_size += name.size;
        groups.last_mut().expect("just pushed").push(name);
    }
    groups.retain(|group| group.len() > 1);
    groups
}

async fn merge_group(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    group: &[DeltaName],
) -> Result<()> {
    let mut parts = Vec::new();
    let mut deltas = read_deltas(store, group);
    while let Some((_, read)) = deltas.next().await {
        parts.extend(read?);
    }
    let (name, bytes) = join(group, parts);
    // If the parts cannot be deleted, every prune gets here again, and must not add a version each time.
    if !catalogue.deltas_of(name.timeline()).any(|stored| *stored == name) {
        store.put_bytes(&name.object, bytes.into()).await?;
    }
    // It is about to be the only copy, so read it back.
    if let Err(error) = read_parts(store, &name).await {
        // After a mere outage it may be intact, and another agent may have deleted its parts.
        if error.is_unreadable_object() {
            store.delete(&name.object).await?;
        }
        return Err(error);
    }
    delete_all(store, group.iter().map(|part| part.object.as_str()).collect()).await
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    fn name(after: i64, last: i64, size: u64, suffix: &str) -> DeltaName {
        let object = format!("c/deltas/{after:019}-{last:019}-x.delta.zst{suffix}");
        DeltaName { after, last, until: Timestamp::UNIX_EPOCH, object, size }
    }

    /// Merging stops at a gap, a change of encryption and the size limit. Large deltas are left alone.
    #[test]
    fn only_contiguous_small_deltas_are_merged() {
        let mut names: Vec<_> = (0..100).map(|n| name(n * 10, n * 10 + 10, 1_000, "")).collect();
        let shape = |names: &[DeltaName]| -> Vec<usize> {
            groups(names.to_vec(), &BTreeSet::new()).iter().map(Vec::len).collect()
        };
        assert_eq!(shape(&names[..59]), [0_usize; 0]);
        assert_eq!(shape(&names), [100]);
        names.remove(40);
        assert_eq!(shape(&names), [40, 59]);
        names[60].object.push_str(".age");
        assert_eq!(shape(&names), [40, 20, 38]);
        names[60].size = MERGED_MAX;
        assert_eq!(shape(&names), [40, 20, 38]);
        // Another agent recorded the same revisions, with different boundaries.
        names.truncate(60);
        names.extend((0..39).map(|n| name(n * 10 + 5, n * 10 + 15, 1_000, "")));
        assert_eq!(shape(&names), [79, 20]);
        let large: Vec<_> = (0..100).map(|n| name(n, n + 1, MERGED_MAX / 4, "")).collect();
        assert_eq!(shape(&large), [4; 25]);
    }

    #[test]
    fn a_merged_delta_spans_no_backup_and_no_change_of_key() {
        let ranges = |suffix: fn(i64) -> &'static str, backups: &[i64]| -> Vec<(i64, i64)> {
            let names = (0..100).map(|n| name(n * 10, n * 10 + 10, 1_000, suffix(n))).collect();
            let groups = groups(names, &backups.iter().copied().collect());
            groups.iter().map(|group| (group[0].after, group[group.len() - 1].last)).collect()
        };
        assert_eq!(ranges(|_| "", &[0, 300, 655]), [(0, 300), (300, 650), (660, 1000)]);
        let rotated = |n| if n < 30 { ".0000000a.age" } else { ".0000000b.age" };
        assert_eq!(ranges(rotated, &[]), [(0, 300), (300, 1000)]);
        assert_eq!(ranges(|n| if n < 30 { ".age" } else { ".0000000b.age" }, &[]), [(300, 1000)]);
        assert_eq!(ranges(|n| if n < 30 { ".joined" } else { "" }, &[]), [(300, 1000)]);
    }
}

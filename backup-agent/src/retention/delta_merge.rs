//! Merges old deltas into larger objects, because a delta every few seconds adds about 100,000 objects per week. The parts are copied
//! unchanged, so merging needs no decryption key.

use crate::catalogue::{Catalogue, read_parts};
use crate::error::Result;
use crate::format::delta::{DeltaName, join};
use crate::store::SnapshotStore;

/// Merging starts at this many small deltas.
const SMALL_DELTAS_MIN: usize = 60;
/// Largest merged object, in bytes.
const MERGED_MAX: u64 = 16 << 20;

/// Merges deltas, then deletes the originals. An interruption leaves duplicates but never loses changes.
pub async fn merge_deltas(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    cluster_id: &str,
) -> Result<()> {
    for group in groups(catalogue.deltas_of(cluster_id).cloned().collect()) {
        match merge_group(store, &group).await {
            // One damaged delta must not keep all later ones from being merged.
            Err(error) if error.is_unreadable_object() => {
                tracing::warn!(%error, "cannot merge deltas")
            }
            replaced => replaced?,
        }
    }
    Ok(())
}

/// Runs of small deltas without a gap that fit into one object.
fn groups(mut names: Vec<DeltaName>) -> Vec<Vec<DeltaName>> {
    names.retain(|name| name.size < MERGED_MAX / 2);
    if names.len() < SMALL_DELTAS_MIN {
        return Vec::new();
    }
    names.sort();
    let mut groups: Vec<Vec<DeltaName>> = Vec::new();
    let (mut group_last_revision, mut group_size) = (0, 0);
    for name in names {
        let continues_group = groups.last().and_then(|group| group.first()).is_some_and(|first| {
            first.is_encrypted() == name.is_encrypted()
                && name.after <= group_last_revision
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

async fn merge_group(store: &dyn SnapshotStore, group: &[DeltaName]) -> Result<()> {
    let mut parts = Vec::new();
    for name in group {
        parts.extend(read_parts(store, name).await?);
    }
    let (name, bytes) = join(group, parts);
    store.put_bytes(&name.object, bytes.into()).await?;
    for part in group.iter().filter(|part| part.object != name.object) {
        store.delete(&part.object).await?;
    }
    Ok(())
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
            groups(names.to_vec()).iter().map(Vec::len).collect()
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
}

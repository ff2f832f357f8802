//! Downloads delta objects from the store.

use bytes::Bytes;

use crate::error::Result;
use crate::format::delta::{DELTA_SIZE_MAX, DeltaName, parts_of};
use crate::store::download::first_intact;
use crate::store::{ReadAhead, SnapshotStore, repeat_if_damaged};

/// Like [`read_parts`], for a list of objects in any order.
pub fn read_deltas<'a>(
    store: &'a dyn SnapshotStore,
    names: impl IntoIterator<Item = &'a DeltaName>,
) -> ReadAhead<'a, (&'a DeltaName, Result<Vec<Bytes>>)> {
    let read = move |name| async move { (name, read_parts(store, name).await) };
    ReadAhead::new(names, |name| name.size, read)
}

/// Downloads a delta object and splits it into the deltas that it contains. With several stores, the first
/// intact copy is used.
pub async fn read_parts(store: &dyn SnapshotStore, name: &DeltaName) -> Result<Vec<Bytes>> {
    first_intact(store, |store| read_delta(store, name)).await.map(|(_, parts)| parts)
}

/// Downloads a delta object, and compares it with the hash in its name. Returns its bytes, and its parts.
pub async fn read_delta(
    store: &dyn SnapshotStore,
    name: &DeltaName,
) -> Result<(Bytes, Vec<Bytes>)> {
    repeat_if_damaged(|_| async move {
        let bytes = store.get_bytes(&name.object, DELTA_SIZE_MAX).await?;
        parts_of(name, &bytes).map(|parts| (bytes, parts))
    })
    .await
}

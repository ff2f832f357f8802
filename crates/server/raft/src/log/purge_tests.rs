//! Tests of a purge that runs concurrently with a read.

use std::pin::pin;
use std::sync::mpsc::sync_channel;

use futures::FutureExt;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};

use super::tests::{Fixture, close, entries, log_id};

/// openraft stops the member on any read error. The only blocking thread is kept busy, so that the read reaches the
/// disk after its segment has been removed.
#[test]
fn a_read_of_a_segment_that_was_just_purged_is_not_an_error() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
    runtime.unwrap().block_on(async {
        let fixture = Fixture::new();
        drop(fixture.create());
        let mut store = fixture.open(None);
        for first in (1..2_000).step_by(100) {
            store.blocking_append(entries(1, first..first + 100)).await.unwrap();
        }
        store.release(2_000);
        let (unblock, blocked) = sync_channel::<()>(0);
        tokio::task::spawn_blocking(move || blocked.recv());
        let mut reader = store.clone();
        let mut read = pin!(reader.limited_get_log_entries(1, 10));
        assert!(read.as_mut().now_or_never().is_none(), "the entries are not cached");
        store.purge(log_id(1, 1_900)).await.unwrap();
        // The first append can share a group with the purge. The second is written after it.
        for index in [2_001, 2_002] {
            store.blocking_append(entries(1, index..index + 1)).await.unwrap();
        }
        drop(unblock);
        assert_eq!(read.await.unwrap(), []);
        close(&store);
    });
}

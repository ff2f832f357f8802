//! Tests of logs whose tail was replaced by a snapshot or by another leader. Discarded entries must never come back.

use openraft::storage::{RaftLogStorage, RaftLogStorageExt};

use super::tests::{Fixture, all, applied, close, entries, log_id};
use crate::state_machine::interface::AppliedState;
use crate::type_config::{Entry, LeaderId, LogId};

/// Entries proposed by the given leader.
fn entries_of(leader: u64, term: u64, range: std::ops::Range<u64>) -> Vec<Entry> {
    let mut entries = entries(term, range);
    for entry in &mut entries {
        entry.log_id.leader_id.node_id = leader;
    }
    entries
}

/// This member's state after installing a snapshot that ends at `log_id`.
fn installed(log_id: LogId) -> Option<AppliedState> {
    let mut state = applied(0).unwrap();
    state.mark = crate::type_config::mark(&log_id);
    Some(state)
}

/// Uncommitted entries that a snapshot replaces are gone permanently. After a restart, the log returns none of the old
/// entries, before or after the snapshot's index. This holds whichever leader of the term wrote them.
#[tokio::test]
async fn entries_below_a_snapshot_stay_purged() {
    for later in [LogId { leader_id: LeaderId { term: 2, node_id: 1 }, index: 50 }, {
        LogId { leader_id: LeaderId { term: 1, node_id: 2 }, index: 50 }
    }] {
        let fixture = Fixture::new();
        drop(fixture.create());
        let mut store = fixture.open(None);
        store.blocking_append(entries(1, 1..101)).await.unwrap();
        store.mark_snapshot(&applied(5).unwrap());
        store.save_committed(Some(log_id(1, 10))).await.unwrap();
        store.truncate_after(Some(log_id(1, 10))).await.unwrap();
        store.purge(later).await.unwrap();

        let mut store = fixture.reopen(&store, installed(later));
        let state = store.get_log_state().await.unwrap();
        assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(later), Some(later)));
        let next = entries_of(later.leader_id.node_id, later.leader_id.term, 51..52);
        store.blocking_append(next.clone()).await.unwrap();

        let mut store = fixture.reopen(&store, installed(later));
        assert_eq!(store.get_log_state().await.unwrap().last_purged_log_id, Some(later));
        assert_eq!(all(&store).await, next);
        close(&store);
    }
}

/// A snapshot's state is durable before the log records it. After a crash in between, the log ends before the state or
/// conflicts with it. The log then restarts after the snapshot, permanently.
#[tokio::test]
async fn recovers_from_a_crash_after_snapshot_install() {
    let snapshot = log_id(2, 50);
    for last in [30, 50, 100] {
        let fixture = Fixture::new();
        drop(fixture.create());
        let mut store = fixture.open(None);
        store.blocking_append(entries_of(2, 1, 1..11)).await.unwrap();
        // A later term than the snapshot's last entry, as if from a leader that soon lost its followers.
        store.blocking_append(entries(3, 11..last + 1)).await.unwrap();
        store.save_committed(Some(entries_of(2, 1, 10..11)[0].log_id)).await.unwrap();

        for _ in 0..2 {
            store = fixture.reopen(&store, installed(snapshot));
            let state = store.get_log_state().await.unwrap();
            assert_eq!(
                (state.last_purged_log_id, state.last_log_id),
                (Some(snapshot), Some(snapshot))
            );
            assert_eq!(all(&store).await, []);
        }
        close(&store);
    }
}

/// Committed entries never change, so a state that conflicts with one does not belong to this log.
#[tokio::test]
async fn state_that_conflicts_with_committed_entries_is_rejected() {
    let fixture = Fixture::new();
    drop(fixture.create());
    let mut store = fixture.open(None);
    store.blocking_append(entries(1, 1..101)).await.unwrap();
    store.save_committed(Some(log_id(1, 60))).await.unwrap();
    close(&store);
    let Err(error) = fixture.try_open(installed(log_id(2, 50))) else {
        panic!("the conflicting state was accepted")
    };
    assert!(error.to_string().contains("does not match the state"), "{error}");
}

/// Another cluster's log is rejected, and never mistaken for a log that a snapshot has superseded. This holds for any
/// length and any terms. However, a snapshot may omit a member that has just joined or has applied its own removal.
#[tokio::test]
async fn log_of_another_cluster_is_rejected() {
    let all = Some(log_id(9, 20));
    for (committed, is_removed, is_taken) in
        [(all, false, false), (None, false, true), (all, true, true)]
    {
        let mut fixture = Fixture::new();
        fixture.is_removed = is_removed;
        drop(fixture.create());
        let mut store = fixture.open(None);
        store.blocking_append(entries(9, 1..21)).await.unwrap();
        store.save_committed(committed).await.unwrap();
        close(&store);
        let mut state = installed(log_id(2, 50)).unwrap();
        let members = &mut state.membership.membership.members;
        let peer = members.remove(&1).unwrap();
        members.insert(4, peer);
        match fixture.try_open(Some(state)) {
            Ok(opened) => {
                assert!(is_taken);
                close(&opened.store);
            }
            Err(error) => {
                assert!(!is_taken, "{error}");
                assert!(error.to_string().contains("does not match the state"), "{error}");
            }
        }
    }
}

/// One term can have several leaders. If the later one truncates the log, that is not a lost tail.
#[tokio::test]
async fn second_leader_of_a_term_may_truncate_the_log() {
    let fixture = Fixture::new();
    drop(fixture.create());
    let mut store = fixture.open(None);
    store.blocking_append(entries_of(1, 5, 1..14)).await.unwrap();
    store.truncate_after(Some(log_id(5, 9))).await.unwrap();
    store.blocking_append(entries_of(2, 5, 10..11)).await.unwrap();
    let store = fixture.reopen(&store, None);
    assert_eq!(store.last(), entries_of(2, 5, 10..11)[0].log_id);
    close(&store);
}

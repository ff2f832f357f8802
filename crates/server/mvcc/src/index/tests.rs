//! Compares the packed index with a plain ordered map of histories.

use super::{CompactCursor, Index, KeyIndex, Node, Sorter};
use crate::{KeyRange, Revision, RevisionKey};
use bytes::Bytes;
use proptest::prelude::*;
use quorate_etcd_files::rows::PairMetadata;
use std::cell::Cell;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
enum Step {
    Put(Vec<u8>, i64),
    Delete(Vec<u8>),
    /// Compacts this fraction of the history, this many rows at a time.
    Compact(f64, usize),
}

/// Keys with long, short or no common prefixes, keys that are prefixes of each other, and keys larger than a leaf.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let name = (0..3_u8, 0..400_u16).prop_map(|(kind, n)| {
        let kind = ["/registry/pods/default/", "/registry/pods/", ""][usize::from(kind)];
        format!("{kind}{n:x}").into_bytes()
    });
    prop_oneof![
        20 => name,
        2 => prop::collection::vec(any::<u8>(), 1..4),
        2 => (1..20_usize, 0..2_u8).prop_map(|(n, last)| [vec![0; n], vec![last]].concat()),
        1 => (any::<u8>(), 9_000..20_000_usize).prop_map(|(byte, len)| vec![byte; len]),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        30 => (key(), 0..2_i64).prop_map(|(key, lease)| Step::Put(key, lease)),
        20 => key().prop_map(Step::Delete),
        1 => (0.0..=1.0, 1..50_usize).prop_map(|(share, n)| Step::Compact(share, n)),
    ]
}

/// Runs a step on both. The plain map gives the expected results.
fn take(step: &Step, revision: i64, index: &Index, plain: &mut BTreeMap<Vec<u8>, KeyIndex>) {
    let at = Revision { main: revision, sub: revision % 70_000 };
    match step {
        Step::Put(key, lease) => {
            let metadata = index.put(key, at, *lease);
            plain
                .entry(key.clone())
                .and_modify(|history| history.put(at, *lease))
                .or_insert_with(|| KeyIndex::created(at, *lease));
            let newest = plain[key].newest().unwrap();
            assert_eq!((metadata.created, metadata.version), (newest.created, newest.version));
        }
        Step::Delete(key) => {
            if let Some(history) = plain.get_mut(key).filter(|history| history.is_alive()) {
                assert_eq!(index.tombstone(key, at), history.lease());
                history.tombstone(at);
            }
        }
        Step::Compact(share, n_rows_max) => {
            let compact = (revision as f64 * share) as i64;
            let (mut cursor, mut removed) = (CompactCursor::default(), Vec::new());
            while index.compact_chunk(compact, &mut cursor, *n_rows_max, &mut removed) {}
            let mut expected = Vec::new();
            plain.retain(|_, history| history.compact(compact, |row| expected.push(row.row_key())));
            assert_eq!(removed, expected);
        }
    }
}

/// A key, its lease, whether to delete it if it exists, and which of three threads reads the row.
fn stored() -> impl Strategy<Value = (Vec<u8>, i64, bool, usize)> {
    (key(), prop_oneof![Just(0), any::<i64>()], any::<bool>(), 0..3_usize)
}

/// An index as built at startup, and the plain map of the same rows.
fn restored(
    rows: Vec<(Vec<u8>, i64, bool, usize)>,
    n_threads: usize,
) -> (Index, BTreeMap<Vec<u8>, KeyIndex>) {
    let mut sorters: [Sorter; 3] = Default::default();
    let mut plain = BTreeMap::<_, KeyIndex>::new();
    for ((key, lease, deletes, thread), n) in rows.into_iter().zip(8..) {
        let revision = Revision { main: n / 4, sub: n % 4 };
        let is_tombstone = deletes && plain.get(&key).is_some_and(KeyIndex::is_alive);
        let metadata = PairMetadata { key: &key, create_revision: n / 8, version: n, lease };
        sorters[thread].push(RevisionKey { revision, is_tombstone }, metadata);
        match plain.get_mut(&key) {
            Some(history) if is_tombstone => assert!(history.tombstone(revision)),
            Some(history) => history.put(revision, lease),
            None => _ = plain.insert(key, KeyIndex::restored(revision, n / 8, n, lease)),
        }
    }
    let runs = sorters.into_iter().flat_map(Sorter::finish).collect();
    (Index::merged(runs, n_threads), plain)
}

fn listed(index: &Index, range: &KeyRange) -> Vec<(Vec<u8>, String)> {
    let mut keys = Vec::new();
    index.walk(range, |key, history| keys.push((key.to_vec(), format!("{history:?}"))));
    keys
}

fn expected(plain: &BTreeMap<Vec<u8>, KeyIndex>, range: &KeyRange) -> Vec<(Vec<u8>, String)> {
    let inside = plain.iter().filter(|(key, _)| range.contains(key));
    inside.map(|(key, history)| (key.clone(), format!("{history:?}"))).collect()
}

/// Counts at the newest revision, which can use every leaf's summary, and at older ones, which cannot.
fn check_counts(index: &Index, plain: &BTreeMap<Vec<u8>, KeyIndex>, range: &KeyRange, newest: i64) {
    for at in [newest, newest - 1, newest - 30, 400] {
        let inside = plain.iter().filter(|(key, _)| range.contains(key));
        let expected = inside.filter(|(_, history)| history.row_at(at).is_some()).count();
        assert_eq!(index.count(range, at, |_| true), expected, "{range:?} at {at}");
    }
}

/// Every page of a list repeats the count. The tree has three levels, and a count needs many chunks.
#[test]
fn counting_again_visits_only_the_keys_of_changed_leaves() {
    const N: usize = 50_000;
    let index = Index::default();
    for n in 0..N {
        let key = format!("{:05}", n * 7919 % N);
        index.put(key.as_bytes(), Revision { main: 2, sub: n as i64 }, 0);
    }
    let count = |at| {
        let n_visited = Cell::new(0);
        let admit = |n| {
            assert!(n <= 2 * super::WALK_CHUNK, "the lock is held for {n} entries");
            n_visited.set(n_visited.get() + n);
            true
        };
        (index.count(&KeyRange::all(), at, admit), n_visited.get())
    };
    assert_eq!(count(2).0, N);
    index.tombstone(b"25000", Revision { main: 3, sub: 0 });
    for (at, expected) in [(2, N), (3, N - 1)] {
        let (n_keys, n_visited) = count(at);
        assert_eq!(n_keys, expected);
        assert!(n_visited < N / 20, "{n_visited} entries");
    }
}

fn n_nodes(node: &Node) -> usize {
    let Node::Branch(children) = node else { return 1 };
    1 + (0..children.len()).map(|position| n_nodes(children.item(position))).sum::<usize>()
}

/// Keys that each fill a node use memory in proportion to their number, in any insertion order.
#[test]
fn long_keys_keep_the_tree_shallow() {
    const N: usize = 101;
    for step in [1, N - 1, 37] {
        let index = Index::default();
        for n in 0..N {
            let key = vec![(n * step % N) as u8; 17_000];
            index.put(&key, Revision { main: 2, sub: n as i64 }, 0);
        }
        assert!(n_nodes(&index.root.read()) <= N, "in steps of {step}");
    }
}

/// A common prefix counts only once towards the size of a leaf.
#[test]
fn startup_packs_keys_with_a_long_common_prefix() {
    let rows = (0..64).map(|n| ([vec![b'p'; 6_000], vec![n]].concat(), 0, false, 0));
    let (index, _) = restored(rows.collect(), 1);
    assert_eq!(n_nodes(&index.root.read()), 1);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn index_matches_an_ordered_map(
        rows in prop::collection::vec(stored(), 0..3_000),
        n_threads in 1..=8_usize,
        steps in prop::collection::vec(step(), 1..2_000),
        bounds in prop::collection::vec((key(), key()), 20),
    ) {
        let (index, mut plain) = restored(rows, n_threads);
        let all = KeyRange::all();
        prop_assert_eq!(listed(&index, &all), expected(&plain, &all));
        for (step, revision) in steps.iter().zip(2_000..) {
            take(step, revision, &index, &mut plain);
            if revision % 100 == 0 {
                check_counts(&index, &plain, &all, revision);
            }
        }
        prop_assert_eq!(listed(&index, &all), expected(&plain, &all));
        for (key, history) in &plain {
            prop_assert_eq!(index.row_at(key, i64::MAX), history.row_at(i64::MAX));
        }
        for (from, to) in bounds {
            let range = KeyRange::new(Bytes::from(from), Bytes::from(to));
            prop_assert_eq!(listed(&index, &range), expected(&plain, &range));
            check_counts(&index, &plain, &range, 2_000 + steps.len() as i64);
        }
    }
}

//! The conformance suite that every engine must pass. Each test covers one rule.
//!
//! Each test gets a [`Fixture`], which creates the engine and, if it is persistent, reopens it.

use crate::engine::{Change, Durability, Engine, EngineView};
use crate::fault_engine::{FaultEngine, Faults};
use crate::memory_engine::MemoryEngine;
use crate::redb_engine::{RedbEngine, RedbOptions};
use crate::sled_engine::{SledEngine, SledOptions};
use crate::value_log::ValueLogEngine;
use crate::{EngineError, Keyspace, ValueLayout};
use bytes::Bytes;
use quorate_etcd_files::disk::{Disk, OsDisk};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const CACHE_BYTES: usize = 8 << 20;

type Opener = fn(&Path) -> Result<Arc<dyn Engine>, EngineError>;

/// One engine in its own directory.
struct Fixture {
    directory: tempfile::TempDir,
    make: Opener,
    /// `None` for an engine that is not persistent.
    reopen: Option<Opener>,
}

impl Fixture {
    fn path(&self) -> PathBuf {
        self.directory.path().join("state")
    }

    fn make(&self) -> Arc<dyn Engine> {
        (self.make)(&self.path()).unwrap()
    }

    /// Closes and reopens the engine. Returns the same engine if it is not persistent.
    fn reopen(&self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        match self.reopen {
            Some(reopen) => {
                drop(engine);
                reopen(&self.path()).unwrap()
            }
            None => engine,
        }
    }
}

fn redb_options() -> RedbOptions {
    RedbOptions { cache_bytes: CACHE_BYTES, quick_repair_from: u64::MAX, syncs: true }
}

fn sled_options() -> SledOptions {
    SledOptions { cache_bytes: CACHE_BYTES, syncs: true }
}

fn redb() -> Fixture {
    Fixture {
        directory: tempfile::tempdir().unwrap(),
        make: |path| {
            Ok(Arc::new(RedbEngine::create(&OsDisk, path, redb_options(), ValueLayout::Inline)?))
        },
        reopen: Some(|path| Ok(Arc::new(RedbEngine::open(&OsDisk, path, redb_options())?))),
    }
}

fn value_log() -> Fixture {
    Fixture {
        directory: tempfile::tempdir().unwrap(),
        make: |path| {
            let tables = RedbEngine::create(&OsDisk, path, redb_options(), ValueLayout::Log)?;
            let file = OsDisk.create(&path.with_extension("values"))?;
            Ok(Arc::new(ValueLogEngine::open(Box::new(tables), file, "values".into(), true)?))
        },
        reopen: Some(|path| {
            let tables = RedbEngine::open(&OsDisk, path, redb_options())?;
            let file = OsDisk.open(&path.with_extension("values"))?;
            Ok(Arc::new(ValueLogEngine::open(Box::new(tables), file, "values".into(), true)?))
        }),
    }
}

fn sled() -> Fixture {
    Fixture {
        directory: tempfile::tempdir().unwrap(),
        make: |path| Ok(Arc::new(SledEngine::create(path, sled_options())?)),
        reopen: Some(|path| Ok(Arc::new(SledEngine::open(path, sled_options())?))),
    }
}

fn memory() -> Fixture {
    Fixture {
        directory: tempfile::tempdir().unwrap(),
        make: |_| Ok(Arc::new(MemoryEngine::default())),
        reopen: None,
    }
}

fn faultless() -> Fixture {
    Fixture {
        directory: tempfile::tempdir().unwrap(),
        make: |_| {
            let inner = Arc::new(MemoryEngine::default());
            Ok(Arc::new(FaultEngine::new(inner, Arc::new(Faults::default()))))
        },
        reopen: None,
    }
}

macro_rules! conformance {
    ($($rule:ident)*) => {
        mod on_redb { $(#[test] fn $rule() { super::$rule(&super::redb()); })* }
        mod on_value_log { $(#[test] fn $rule() { super::$rule(&super::value_log()); })* }
        mod on_sled { $(#[test] fn $rule() { super::$rule(&super::sled()); })* }
        mod on_memory { $(#[test] fn $rule() { super::$rule(&super::memory()); })* }
        mod on_faultless { $(#[test] fn $rule() { super::$rule(&super::faultless()); })* }
    };
}

conformance! {
    get_finds_what_was_put
    later_commit_overrides
    delete_removes_rows_and_ignores_missing_keys
    keyspaces_are_isolated
    scan_is_ordered_and_half_open
    scan_stops_on_break
    empty_scan_visits_no_rows
    keys_of_any_bytes_are_kept
    empty_and_long_values_are_kept
    long_values_shrink_and_grow
    neighbours_are_written_between_rows
    get_many_returns_a_result_per_key
    pinned_view_is_stable
    pinned_view_keeps_long_values
    latest_view_never_mixes_commits
    sizes_follow_the_rows
    rows_survive_a_reopen
    many_rows_survive_a_reopen
    synced_commit_persists_deferred_commits
    empty_commit_is_allowed
    readers_run_concurrently_with_a_writer
}

fn put(keyspace: Keyspace, key: &[u8], value: &[u8]) -> Change {
    let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    Change { keyspace, key, value: Some(value) }
}

fn delete(keyspace: Keyspace, key: &[u8]) -> Change {
    Change { keyspace, key: Bytes::copy_from_slice(key), value: None }
}

fn commit(engine: &Arc<dyn Engine>, changes: &[Change]) {
    engine.commit(changes, Durability::Synced).unwrap();
}

fn get(engine: &Arc<dyn Engine>, keyspace: Keyspace, key: &[u8]) -> Option<Bytes> {
    engine.latest().unwrap().get(keyspace, key).unwrap()
}

fn rows(
    view: &dyn EngineView,
    keyspace: Keyspace,
    from: &[u8],
    to: Option<&[u8]>,
) -> Vec<(Bytes, Bytes)> {
    let mut rows = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    };
    view.scan(keyspace, from, to, &mut visit).unwrap();
    rows
}

fn keys(engine: &Arc<dyn Engine>, keyspace: Keyspace) -> Vec<Bytes> {
    let view = engine.latest().unwrap();
    rows(&*view, keyspace, &[], None).into_iter().map(|(key, _)| key).collect()
}

/// A committed row is found, and a missing one is not.
fn get_finds_what_was_put(fixture: &Fixture) {
    let engine = fixture.make();
    commit(&engine, &[put(Keyspace::Key, b"a", b"1")]);
    assert_eq!(get(&engine, Keyspace::Key, b"a").as_deref(), Some(&b"1"[..]));
    assert_eq!(get(&engine, Keyspace::Key, b"b"), None);
}

/// The last write wins.
fn later_commit_overrides(fixture: &Fixture) {
    let engine = fixture.make();
    commit(&engine, &[put(Keyspace::Meta, b"a", b"1")]);
    commit(&engine, &[put(Keyspace::Meta, b"a", b"2")]);
    assert_eq!(get(&engine, Keyspace::Meta, b"a").as_deref(), Some(&b"2"[..]));
}

/// A removed row is gone, and removing a missing row has no effect.
fn delete_removes_rows_and_ignores_missing_keys(fixture: &Fixture) {
    let engine = fixture.make();
    commit(&engine, &[put(Keyspace::Lease, b"a", b"1"), put(Keyspace::Lease, b"b", b"2")]);
    commit(&engine, &[delete(Keyspace::Lease, b"a"), delete(Keyspace::Lease, b"c")]);
    assert_eq!(keys(&engine, Keyspace::Lease), ["b"]);
}

/// The same key in two keyspaces is two rows, and a scan stays within its keyspace.
fn keyspaces_are_isolated(fixture: &Fixture) {
    let engine = fixture.make();
    let changes: Vec<_> =
        Keyspace::ALL.into_iter().map(|space| put(space, b"k", space.name().as_bytes())).collect();
    commit(&engine, &changes);
    for keyspace in Keyspace::ALL {
        let name = keyspace.name().as_bytes();
        assert_eq!(get(&engine, keyspace, b"k").as_deref(), Some(name));
        assert_eq!(keys(&engine, keyspace), ["k"]);
    }
}

/// A scan is in byte order, includes its start and excludes its end.
fn scan_is_ordered_and_half_open(fixture: &Fixture) {
    let engine = fixture.make();
    let changes: Vec<_> =
        ["a", "b", "ba", "c", "d"].map(|key| put(Keyspace::Key, key.as_bytes(), b"")).into();
    commit(&engine, &changes);
    let view = engine.latest().unwrap();
    let found = |from: &str, to: Option<&str>| -> Vec<Bytes> {
        let to = to.map(str::as_bytes);
        let rows = rows(&*view, Keyspace::Key, from.as_bytes(), to);
        rows.into_iter().map(|(key, _)| key).collect()
    };
    assert_eq!(found("", None), ["a", "b", "ba", "c", "d"]);
    assert_eq!(found("b", Some("c")), ["b", "ba"]);
    assert_eq!(found("bb", None), ["c", "d"]);
    assert_eq!(found("c", Some("b")), [""; 0]);
    assert_eq!(found("b", Some("b")), [""; 0]);
}

/// A visitor that breaks sees no more rows.
fn scan_stops_on_break(fixture: &Fixture) {
    let engine = fixture.make();
    let changes: Vec<_> = (0..10_u8).map(|number| put(Keyspace::Key, &[number], b"")).collect();
    commit(&engine, &changes);
    let mut n_visited = 0;
    let view = engine.latest().unwrap();
    let mut visit = |_: &[u8], _: &[u8]| {
        n_visited += 1;
        if n_visited == 3 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    view.scan(Keyspace::Key, &[], None, &mut visit).unwrap();
    assert_eq!(n_visited, 3);
}

/// A fresh engine has no rows in any keyspace.
fn empty_scan_visits_no_rows(fixture: &Fixture) {
    let engine = fixture.make();
    for keyspace in Keyspace::ALL {
        assert!(keys(&engine, keyspace).is_empty());
    }
}

/// Keys with `0x00` or `0xff` bytes, and keys that are prefixes of each other, stay distinct and ordered.
fn keys_of_any_bytes_are_kept(fixture: &Fixture) {
    let engine = fixture.make();
    let mut expected: Vec<Vec<u8>> =
        vec![vec![0], vec![0, 0], vec![0, 1], vec![255], vec![255, 255], vec![7; 300]];
    expected.sort();
    let changes: Vec<_> = expected.iter().map(|key| put(Keyspace::Key, key, b"x")).collect();
    commit(&engine, &changes);
    assert_eq!(keys(&engine, Keyspace::Key), expected);
    let engine = fixture.reopen(engine);
    assert_eq!(keys(&engine, Keyspace::Key), expected);
}

fn long_value(length: usize, salt: u8) -> Vec<u8> {
    (0..length).map(|position| (position % 251) as u8 ^ salt).collect()
}

const LENGTHS: [usize; 9] = [0, 1, 4095, 4096, 4097, 8192, 100_000, 1 << 20, (3 << 19) + 1];

/// Values from empty to larger than etcd's request limit round-trip exactly.
fn empty_and_long_values_are_kept(fixture: &Fixture) {
    let engine = fixture.make();
    let key = |length: usize| (length as u64).to_be_bytes();
    for length in LENGTHS {
        commit(&engine, &[put(Keyspace::Key, &key(length), &long_value(length, 0))]);
    }
    let engine = fixture.reopen(engine);
    for length in LENGTHS {
        let value = get(&engine, Keyspace::Key, &key(length)).unwrap();
        assert!(value == long_value(length, 0), "a value of {length} bytes changed");
    }
    assert_eq!(keys(&engine, Keyspace::Key).len(), LENGTHS.len());
    let blobs = fixture.path().join("blobs");
    let n_blobs = std::fs::read_dir(blobs).map_or(0, Iterator::count);
    assert_eq!(n_blobs, 0, "sled put a page into a file that it never syncs");
}

/// No part of an older, longer value remains in a newer one.
fn long_values_shrink_and_grow(fixture: &Fixture) {
    let engine = fixture.make();
    for (salt, length) in [50_000, 10, 9_000, 0, 50_001].into_iter().enumerate() {
        let value = long_value(length, salt as u8);
        commit(&engine, &[put(Keyspace::Key, b"k", &value)]);
        assert!(get(&engine, Keyspace::Key, b"k").unwrap() == value);
    }
    commit(&engine, &[delete(Keyspace::Key, b"k")]);
    assert_eq!(get(&engine, Keyspace::Key, b"k"), None);
    assert_eq!(engine.sizes().data, 0);
}

/// Runs of new rows before, between and after existing ones, including long values and removals, affect no other row.
fn neighbours_are_written_between_rows(fixture: &Fixture) {
    let engine = fixture.make();
    let row = |n: u8, length: usize| put(Keyspace::Key, &[n], &vec![n; length]);
    commit(&engine, &[row(40, 1), row(80, 70_000), row(120, 1), row(160, 1)]);
    let change = |n: u8| match n % 20 {
        0 if n != 80 => delete(Keyspace::Key, &[n]),
        7 => row(n, 70_000),
        _ => row(n, 300),
    };
    let mut changes: Vec<_> = (0..=255).filter(|n| *n != 120).map(change).collect();
    commit(&engine, &changes);
    let engine = fixture.reopen(engine);
    changes.push(row(120, 1));
    let view = engine.latest().unwrap();
    for Change { keyspace, key, value } in &changes {
        assert_eq!(view.get(*keyspace, key).unwrap(), *value, "key {key:?}");
    }
    let removals: Vec<_> = (0..=255).map(|n| delete(Keyspace::Key, &[n])).collect();
    commit(&engine, &removals);
    assert_eq!(engine.sizes().data, 0);
}

/// Each result has its key's position, whether the keys are sorted, unsorted, repeated or absent.
fn get_many_returns_a_result_per_key(fixture: &Fixture) {
    let engine = fixture.make();
    let key = |number: u32| number.to_be_bytes();
    let changes: Vec<_> =
        (0..300).map(|number| put(Keyspace::Key, &key(number * 2), &key(number))).collect();
    commit(&engine, &changes);
    let spread = (0..700).chain((0..700).rev().step_by(17)).chain([4, 4, 999]);
    let asked: Vec<_> = spread.map(key).collect();
    let slices: Vec<&[u8]> = asked.iter().map(|key| &key[..]).collect();
    let mut found = vec![None; asked.len()];
    let view = engine.latest().unwrap();
    view.get_many(Keyspace::Key, &slices, &mut |at, value| found[at] = Some(value)).unwrap();
    for (key, value) in slices.iter().zip(found) {
        assert_eq!(value, view.get(Keyspace::Key, key).unwrap(), "key {key:?}");
    }
}

/// A pinned view shows neither later puts, nor later removals, nor later values.
fn pinned_view_is_stable(fixture: &Fixture) {
    let engine = fixture.make();
    let key = |number: u32| number.to_be_bytes();
    let changes: Vec<_> =
        (0..1000).map(|number| put(Keyspace::Key, &key(number), b"old")).collect();
    commit(&engine, &changes);
    let view = engine.pin().unwrap();
    let before = rows(&*view, Keyspace::Key, &[], None);
    let changed: Vec<_> = (0..1500)
        .map(|number| match number % 3 {
            0 => delete(Keyspace::Key, &key(number)),
            _ => put(Keyspace::Key, &key(number), b"new"),
        })
        .collect();
    commit(&engine, &changed);
    commit(&engine, &changes[..10]);
    assert_eq!(rows(&*view, Keyspace::Key, &[], None), before);
    let part = rows(&*view, Keyspace::Key, &key(500), Some(&key(900)));
    assert_eq!(part, before[500..900]);
    assert_eq!(view.get(Keyspace::Key, &key(3)).unwrap().as_deref(), Some(&b"old"[..]));
    assert_eq!(view.get(Keyspace::Key, &key(1400)).unwrap(), None);
    drop(view);
    assert_eq!(get(&engine, Keyspace::Key, &key(1400)).as_deref(), Some(&b"new"[..]));
}

/// A pinned view still has a long value that was replaced or removed since.
fn pinned_view_keeps_long_values(fixture: &Fixture) {
    let engine = fixture.make();
    let value = long_value(20_000, 1);
    commit(&engine, &[put(Keyspace::Key, b"a", &value), put(Keyspace::Key, b"b", &value)]);
    let view = engine.pin().unwrap();
    commit(
        &engine,
        &[put(Keyspace::Key, b"a", &long_value(30_000, 2)), delete(Keyspace::Key, b"b")],
    );
    for key in [b"a", b"b"] {
        assert!(view.get(Keyspace::Key, key).unwrap().unwrap() == value);
    }
    let found = rows(&*view, Keyspace::Key, &[], None);
    assert!(found.len() == 2 && found.iter().all(|(_, found)| *found == value));
}

/// After a later commit, a scan of a view from `latest` either returns the rows from before that commit or fails.
fn latest_view_never_mixes_commits(fixture: &Fixture) {
    let engine = fixture.make();
    commit(&engine, &[put(Keyspace::Key, b"a", b"1"), put(Keyspace::Key, b"b", b"1")]);
    let view = engine.latest().unwrap();
    commit(&engine, &[put(Keyspace::Key, b"a", b"2"), put(Keyspace::Key, b"b", b"2")]);
    let mut values = Vec::new();
    let mut visit = |_: &[u8], value: &[u8]| {
        values.push(value.to_vec());
        ControlFlow::Continue(())
    };
    match view.scan(Keyspace::Key, &[], None, &mut visit) {
        Ok(()) => assert_eq!(values, [b"1", b"1"]),
        Err(EngineError::Moved) => assert!(values.is_empty()),
        Err(error) => panic!("{error}"),
    }
}

/// The data size equals the size of the live keys and values, after any overwrites and removals.
fn sizes_follow_the_rows(fixture: &Fixture) {
    let engine = fixture.make();
    assert_eq!(engine.sizes().data, 0);
    commit(&engine, &[put(Keyspace::Key, b"aa", &[0; 100]), put(Keyspace::Lease, b"b", b"xyz")]);
    assert_eq!(engine.sizes().data, 106);
    commit(&engine, &[put(Keyspace::Key, b"aa", &[0; 10_000])]);
    assert_eq!(engine.sizes().data, 10_006);
    commit(&engine, &[put(Keyspace::Key, b"aa", b"-"), delete(Keyspace::Lease, b"b")]);
    assert_eq!(engine.sizes().data, 3);
    let engine = fixture.reopen(engine);
    assert_eq!(engine.sizes().data, 3);
    assert!(engine.sizes().total >= 3);
}

/// Committed rows survive closing and reopening the engine.
fn rows_survive_a_reopen(fixture: &Fixture) {
    let engine = fixture.make();
    commit(&engine, &[put(Keyspace::Key, b"a", b"1"), put(Keyspace::Meta, b"m", b"2")]);
    commit(&engine, &[delete(Keyspace::Key, b"a")]);
    let engine = fixture.reopen(engine);
    assert_eq!(get(&engine, Keyspace::Key, b"a"), None);
    assert_eq!(get(&engine, Keyspace::Meta, b"m").as_deref(), Some(&b"2"[..]));
}

/// The same for more rows than fit into a few pages.
fn many_rows_survive_a_reopen(fixture: &Fixture) {
    let engine = fixture.make();
    let key = |number: u64| number.to_be_bytes();
    for round in 0..10 {
        let numbers = round * 500..(round + 1) * 500;
        let changes: Vec<_> =
            numbers.map(|number| put(Keyspace::Key, &key(number), &[7; 100])).collect();
        commit(&engine, &changes);
    }
    let engine = fixture.reopen(engine);
    let expected: Vec<_> = (0..5000).map(|number| key(number).to_vec()).collect();
    assert_eq!(keys(&engine, Keyspace::Key), expected);
}

/// Deferred commits become durable with the next synced one.
fn synced_commit_persists_deferred_commits(fixture: &Fixture) {
    let engine = fixture.make();
    engine.commit(&[put(Keyspace::Key, b"a", b"1")], Durability::Deferred).unwrap();
    assert_eq!(get(&engine, Keyspace::Key, b"a").as_deref(), Some(&b"1"[..]));
    commit(&engine, &[put(Keyspace::Key, b"b", b"2")]);
    let engine = fixture.reopen(engine);
    assert_eq!(keys(&engine, Keyspace::Key), ["a", "b"]);
}

/// An empty commit succeeds and changes nothing.
fn empty_commit_is_allowed(fixture: &Fixture) {
    let engine = fixture.make();
    commit(&engine, &[put(Keyspace::Key, b"a", b"1")]);
    commit(&engine, &[]);
    assert_eq!(keys(&engine, Keyspace::Key), ["a"]);
}

/// During commits, a pinned view always has the same rows, and a point read never misses a row.
fn readers_run_concurrently_with_a_writer(fixture: &Fixture) {
    let engine = fixture.make();
    let key = |number: u32| number.to_be_bytes();
    commit(&engine, &[put(Keyspace::Key, &key(0), &long_value(9_000, 0))]);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 1..60_u32 {
                let changes = [
                    put(Keyspace::Key, &key(0), &long_value(9_000, round as u8)),
                    put(Keyspace::Key, &key(round), b"row"),
                ];
                commit(&engine, &changes);
            }
        });
        while !writer.is_finished() {
            let value = get(&engine, Keyspace::Key, &key(0)).expect("the row is never removed");
            assert!(value == long_value(9_000, value[0]), "the read returned a mix of two values");
        }
    });
    assert_eq!(keys(&engine, Keyspace::Key).len(), 60);
}

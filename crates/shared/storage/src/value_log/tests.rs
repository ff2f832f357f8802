//! What the conformance suite is too small to reach: reuse and evacuation of blocks, also under views and power loss,
//! and damage to the value file.

use super::ValueLogEngine;
use super::extent::BLOCK_BYTES;
use crate::engine::{Change, Durability, Engine, EngineView};
use crate::redb_engine::{RedbEngine, RedbOptions};
use crate::{EngineError, Keyspace, ValueLayout, nonblocking};
use bytes::Bytes;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use quorate_etcd_files::disk::Disk;
use quorate_etcd_files::lossy_disk::{LossyDisk, PowerLoss};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;

const TABLES: &str = "/state/tables";
const VALUES: &str = "/state/values";
const OPTIONS: RedbOptions =
    RedbOptions { cache_bytes: 1 << 20, quick_repair_from: u64::MAX, syncs: true };

type Rows = BTreeMap<Bytes, Bytes>;

fn new_disk() -> LossyDisk {
    let disk = LossyDisk::default();
    disk.create_dir_all(Path::new("/state")).unwrap();
    RedbEngine::create(&disk, Path::new(TABLES), OPTIONS, ValueLayout::Log).unwrap();
    disk.create(Path::new(VALUES)).unwrap();
    ["/", "/state"].iter().for_each(|path| disk.sync_dir(Path::new(path)).unwrap());
    disk
}

fn open(disk: &LossyDisk) -> Result<ValueLogEngine, EngineError> {
    let tables = Box::new(RedbEngine::open(disk, Path::new(TABLES), OPTIONS)?);
    ValueLogEngine::open(tables, disk.open(Path::new(VALUES))?, "values".to_owned(), true)
}

fn file_len(disk: &LossyDisk) -> u64 {
    disk.open(Path::new(VALUES)).unwrap().len().unwrap()
}

fn rows_of(view: &dyn EngineView) -> Result<Rows, EngineError> {
    let mut rows = Rows::new();
    view.scan(Keyspace::Key, &[], None, &mut |key, value| {
        rows.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        ControlFlow::Continue(())
    })?;
    Ok(rows)
}

/// Writes like the key-value store: it appends new revisions, and deletes old ones at random.
struct Churn {
    random: TestRng,
    rows: Rows,
    revision: u64,
    /// The size of the values that survive each commit.
    live_bytes: usize,
    value_bytes_max: usize,
}

impl Churn {
    fn new(seed: u64, live_bytes: usize, value_bytes_max: usize) -> Churn {
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        Churn { random, rows: Rows::new(), revision: 0, live_bytes, value_bytes_max }
    }

    /// The next commit, which adds about `bytes`. `self.rows` reflects it immediately.
    fn next(&mut self, bytes: usize) -> Vec<Change> {
        let mut changes = BTreeMap::new();
        let mut keys: Vec<Bytes> = self.rows.keys().cloned().collect();
        let mut total = self.rows.values().map(Bytes::len).sum::<usize>() + bytes;
        while total > self.live_bytes && !keys.is_empty() {
            let key = keys.swap_remove(self.random.next_u32() as usize % keys.len());
            total -= self.rows.remove(&key).unwrap().len();
            changes.insert(key, None);
        }
        let mut added = 0;
        while added < bytes {
            self.revision += 1;
            let key = Bytes::from([&self.revision.to_be_bytes()[..], b"_", &[0; 8]].concat());
            let len = self.random.next_u32() as usize % self.value_bytes_max;
            let pattern = self.random.next_u64().to_be_bytes().repeat(len.div_ceil(8));
            let value = Bytes::from(pattern).slice(..len);
            added += len;
            self.rows.insert(key.clone(), value.clone());
            changes.insert(key, Some(value));
        }
        let change = |(key, value)| Change { keyspace: Keyspace::Key, key, value };
        changes.into_iter().map(change).collect()
    }

    fn commit(&mut self, engine: &ValueLogEngine, n_commits: usize) {
        for _ in 0..n_commits {
            engine.commit(&self.next(200_000), Durability::Synced).unwrap();
        }
    }
}

/// Random deletes leave survivors in every block, so the file would grow without limit if they were not moved.
#[test]
fn the_file_stays_below_twice_its_values() {
    const LIVE_BYTES: usize = 4 << 20;
    for value_bytes_max in [2_000, 12_000, 100_000] {
        let disk = new_disk();
        let engine = open(&disk).unwrap();
        let mut churn = Churn::new(1, LIVE_BYTES, value_bytes_max);
        churn.commit(&engine, 150);
        let file_len = file_len(&disk);
        assert!(file_len < 2 * LIVE_BYTES as u64, "{file_len} with values to {value_bytes_max}");
        let in_use: usize = churn.rows.iter().map(|(key, value)| key.len() + value.len()).sum();
        assert_eq!(engine.sizes().data, in_use as u64);
        drop(engine);
        assert!(rows_of(&*open(&disk).unwrap().pin().unwrap()).unwrap() == churn.rows);
    }
}

/// Each commit is padded to a page, which must not accumulate.
#[test]
fn tiny_commits_do_not_bloat_the_file() {
    let disk = new_disk();
    let engine = open(&disk).unwrap();
    let mut churn = Churn::new(2, usize::MAX, 100);
    for _ in 0..500 {
        engine.commit(&churn.next(1), Durability::Synced).unwrap();
    }
    assert!(file_len(&disk) <= 2 * BLOCK_BYTES, "{}", file_len(&disk));
    assert!(rows_of(&*engine.pin().unwrap()).unwrap() == churn.rows);
}

#[test]
fn blocks_are_not_reused_while_a_view_needs_them() {
    let disk = new_disk();
    let engine = open(&disk).unwrap();
    let mut churn = Churn::new(3, 1 << 20, 12_000);
    let mut views = Vec::new();
    for _ in 0..3 {
        churn.commit(&engine, 15);
        views.push((engine.pin().unwrap(), churn.rows.clone()));
    }
    // Release them out of order: the oldest must not depend on the others.
    while let Some((view, rows)) = views.pop() {
        churn.commit(&engine, 15);
        assert!(rows_of(&*view).unwrap() == rows);
    }
    let grown = file_len(&disk);
    churn.commit(&engine, 60);
    assert!(file_len(&disk) < grown + BLOCK_BYTES, "the blocks of released views are not reused");
}

/// The disk fails at a random operation while blocks are being reused, and loses a random part of what is unsynced.
/// Every value of the last synced commit must survive, unless a later commit survived whole.
#[test]
fn reusing_blocks_survives_power_loss() {
    for seed in 0..12 {
        let disk = new_disk();
        let mut churn = Churn::new(seed, 600_000, 20_000);
        for crash in 0..6 {
            let engine = open(&disk).unwrap();
            let mut allowed = vec![churn.rows.clone()];
            disk.fail_after(churn.random.next_u64() % 150);
            loop {
                let is_synced = !churn.random.next_u32().is_multiple_of(3);
                let durability = if is_synced { Durability::Synced } else { Durability::Deferred };
                let outcome = engine.commit(&churn.next(200_000), durability);
                allowed.push(churn.rows.clone());
                match outcome {
                    Ok(()) if is_synced => allowed = vec![churn.rows.clone()],
                    Ok(()) => {}
                    Err(_) => break,
                }
            }
            drop(engine);
            disk.power_loss(PowerLoss::RandomBlocks(seed * 10 + crash));
            let found = rows_of(&*open(&disk).unwrap().pin().unwrap());
            churn.rows =
                found.unwrap_or_else(|error| panic!("seed {seed}, crash {crash}: {error}"));
            assert!(allowed.contains(&churn.rows), "seed {seed}, crash {crash}");
        }
    }
}

/// A damaged value is never returned, affects no other row, and stays detectable after it has been moved.
#[test]
fn a_flipped_bit_fails_only_its_row() {
    let disk = new_disk();
    let engine = open(&disk).unwrap();
    let key = Bytes::from_static(b"\0");
    let damaged = Change { keyspace: Keyspace::Key, key, value: Some(vec![1; 100].into()) };
    engine.commit(std::slice::from_ref(&damaged), Durability::Synced).unwrap();
    disk.flip_bit(Path::new(VALUES), 50).unwrap();
    let mut churn = Churn::new(4, 1 << 20, 12_000);
    churn.commit(&engine, 40);
    let view = engine.pin().unwrap();
    let error = view.get(Keyspace::Key, &damaged.key).unwrap_err().to_string();
    assert!(error.contains("wrong checksum at offset"), "{error}");
    assert!(!error.contains("offset 0 "), "the row was not moved: {error}");
    assert!(view.get_many(Keyspace::Key, &[&damaged.key], &mut |_, _| panic!()).is_err());
    assert!(rows_of(&*view).is_err());
    for (key, value) in &churn.rows {
        assert_eq!(view.get(Keyspace::Key, key).unwrap().as_ref(), Some(value));
    }
}

#[test]
fn a_truncated_file_is_rejected() {
    let disk = new_disk();
    Churn::new(5, 1 << 20, 12_000).commit(&open(&disk).unwrap(), 3);
    disk.open(Path::new(VALUES)).unwrap().set_len(BLOCK_BYTES).unwrap();
    let error = open(&disk).err().unwrap().to_string();
    assert!(error.contains("values is truncated"), "{error}");
}

#[test]
fn a_damaged_index_is_rejected() {
    let disk = new_disk();
    Churn::new(6, 1 << 20, 12_000).commit(&open(&disk).unwrap(), 1);
    let tables = RedbEngine::open(&disk, Path::new(TABLES), OPTIONS).unwrap();
    let (key, leaf) = rows_of(&*tables.pin().unwrap()).unwrap().pop_first().unwrap();
    let mut leaf = leaf.to_vec();
    leaf[40] ^= 1;
    let change = Change { keyspace: Keyspace::Key, key, value: Some(leaf.into()) };
    tables.commit(&[change], Durability::Synced).unwrap();
    drop(tables);
    let error = open(&disk).err().unwrap().to_string();
    assert!(error.contains("index has a wrong checksum"), "{error}");
}

#[test]
fn a_nonblocking_read_does_not_wait_for_the_disk() {
    // This disk has no page cache.
    let engine = open(&new_disk()).unwrap();
    let mut churn = Churn::new(7, 1 << 20, 12_000);
    churn.commit(&engine, 1);
    let (view, (key, value)) = (engine.pin().unwrap(), churn.rows.pop_last().unwrap());
    assert!(nonblocking(|| view.get(Keyspace::Key, &key)).is_none());
    assert_eq!(view.get(Keyspace::Key, &key).unwrap(), Some(value));
}

//! Tests the log on a disk that loses unsynced data. Everything synced must survive.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_proto::{raftpb, walpb};

use super::*;
use crate::disk::Disk;
use crate::lossy_disk::{LossyDisk, PowerLoss};

const DIR: &str = "/data/member/wal";

/// A disk with the log's parent directory.
fn new_disk() -> LossyDisk {
    let disk = LossyDisk::default();
    disk.create_dir_all(Path::new("/data/member")).unwrap();
    for path in ["/data/member", "/data", "/"] {
        disk.sync_dir(Path::new(path)).unwrap();
    }
    disk
}

fn log(disk: &LossyDisk, options: Options) -> crate::Result<Writer> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Writer::create(disk, Path::new(DIR), walpb::Metadata::default(), options)
}

fn entry(index: u64, term: u64, size: usize) -> raftpb::Entry {
    let data = (size > 0).then(|| Bytes::from(vec![index as u8; size]));
    let (index, term) = (Some(index), Some(term));
    raftpb::Entry { r#type: Some(0), term, index, data, ..Default::default() }
}

fn commit(index: u64) -> raftpb::HardState {
    raftpb::HardState { term: Some(1), commit: Some(index), ..Default::default() }
}

/// Opens the log after a power loss and returns it with its entries.
fn reopen(disk: &LossyDisk, options: Options) -> (Writer, Replay, Vec<raftpb::Entry>) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let (writer, replay) = Writer::open(disk, Path::new(DIR), options).unwrap();
    let entries = writer.entry_reader().read_run(&replay.entries).unwrap();
    (writer, replay, entries)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// After each round of writes and a power loss, the log opens without reporting corruption. It
    /// contains all synced entries, and no entry that was never written. Each batch ends with a
    /// sync, optionally preceded by a hard state.
    #[test]
    fn synced_records_survive(
        seed: u64,
        prepare_ahead: bool,
        rounds in prop::collection::vec(
            prop::collection::vec((1..4u64, 0..3000usize, 0..6u8), 1..12), 1..4),
    ) {
        let options = Options { segment_bytes: 16 << 10, prepare_ahead };
        let disk = new_disk();
        let mut writer = log(&disk, options).unwrap();
        let mut present: Vec<raftpb::Entry> = Vec::new();
        for (term, round) in (1..).zip(rounds) {
            // The states that a crash may leave, oldest first. The first is the synced one.
            let mut states = vec![present.clone()];
            for (back, size, end) in round {
                if back == 3 {
                    present.pop();
                }
                let new = entry(present.len() as u64 + 1, term, size);
                writer.append_entry(&new);
                present.push(new);
                states.push(present.clone());
                if end >= 4 {
                    writer.append_hard_state(&commit(present.len() as u64));
                }
                writer.write().unwrap();
                if end >= 2 {
                    writer.sync().unwrap();
                    states.drain(..states.len() - 1);
                }
                if end % 2 == 1 && end >= 2 {
                    // An advanced commit index is not synced.
                    writer.append_hard_state(&commit(present.len() as u64));
                    writer.write().unwrap();
                }
            }
            disk.power_loss(PowerLoss::RandomBlocks(seed.wrapping_add(term)));
            drop(writer);
            let (opened, _, found) = reopen(&disk, options);
            prop_assert!(states.contains(&found), "{} entries of {}", found.len(), present.len());
            writer = opened;
            present = found;
        }
    }
}

/// A failed sync poisons the log, because the state on disk is unknown.
#[test]
fn a_failed_sync_poisons_the_writer() {
    let options = Options { segment_bytes: 1 << 20, prepare_ahead: false };
    let disk = new_disk();
    let mut writer = log(&disk, options).unwrap();
    writer.append_entry(&entry(1, 1, 10));
    writer.write().unwrap();
    disk.fail_after(0);
    assert!(matches!(writer.sync().unwrap_err(), crate::Error::Io { .. }));
    disk.heal();
    assert!(matches!(writer.sync().unwrap_err(), crate::Error::Poisoned { .. }));
    assert!(matches!(writer.write().unwrap_err(), crate::Error::Poisoned { .. }));
}

#[test]
fn a_full_disk_is_reported() {
    let options = Options { segment_bytes: 64 << 10, prepare_ahead: false };
    let disk = new_disk();
    let mut writer = log(&disk, options).unwrap();
    disk.set_capacity(70 << 10);
    let error = loop {
        writer.append_entry(&entry(1, 1, 4000));
        if let Err(error) = writer.write().and_then(|()| writer.sync()) {
            break error;
        }
    };
    assert!(error.is_disk_full(), "{error}");
    assert!(error.hint().unwrap().starts_with("Free space"));
}

/// If a crash interrupts creating a log, it can be created again.
#[test]
fn creating_a_log_is_atomic() {
    let options = Options { segment_bytes: 64 << 10, prepare_ahead: false };
    for operations in 0..20 {
        let disk = new_disk();
        disk.fail_after(operations);
        let created = log(&disk, options).is_ok();
        disk.heal();
        disk.power_loss(PowerLoss::All);
        if created {
            reopen(&disk, options);
        } else if !disk.exists(Path::new(DIR)) {
            log(&disk, options).unwrap();
            reopen(&disk, options);
        }
    }
}

/// A process is killed at each step of creating the log and its second segment. The next process sees names that
/// were never synced. What it syncs must survive a later power loss.
#[test]
fn a_kill_before_a_directory_sync_loses_no_later_record() {
    let options = Options { segment_bytes: 4 << 10, prepare_ahead: false };
    let append = |writer: &mut Writer, index, size| {
        writer.append_entry(&entry(index, 1, size));
        writer.write().and_then(|()| writer.sync())
    };
    for n_operations in 0.. {
        let disk = new_disk();
        disk.fail_after(n_operations);
        let first_run = log(&disk, options).and_then(|mut writer| append(&mut writer, 1, 5 << 10));
        disk.heal();
        if disk.exists(Path::new(DIR)) {
            let (mut writer, replay, _) = reopen(&disk, options);
            let index = replay.last_index() + 1;
            append(&mut writer, index, 10).unwrap();
            disk.power_loss(PowerLoss::All);
            let (_, replay, _) = reopen(&disk, options);
            assert_eq!(replay.last_index(), index, "killed after {n_operations} operations");
        }
        if first_run.is_ok() {
            break;
        }
    }
}

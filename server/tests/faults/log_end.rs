//! Starts a member whose WAL has lost its last record or gained an unknown one.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal::{EntryParts, Options, Reader, Replay, Writer};
use quorate_proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use quorate_proto::raftpb::HardState;
use testbed::{output, programs};

use super::bad_start::{SingleNode, put_by_json};

/// A single-node cluster, stopped after some writes.
fn stopped() -> SingleNode {
    let node = SingleNode::new();
    let mut process = node.running(&[]);
    for _ in 0..5 {
        put_by_json(node.client());
    }
    process.stop(Duration::from_secs(60)).unwrap();
    std::fs::remove_file(&process.log).unwrap();
    node
}

/// A stopped member whose WAL lacks the last applied entry.
fn without_last_entry() -> SingleNode {
    let node = stopped();
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let wal = node.data().join("member/wal");
    let mut reader = Reader::open(&disk, &wal).unwrap();
    let replay = Replay::read(&mut reader).unwrap();
    let from = u64::from(replay.entries.last().unwrap().position.offset);
    let path = &reader.segments().last().unwrap().path;
    let length = std::fs::metadata(path).unwrap().len();
    let file = disk.open(path).unwrap();
    file.set_len(from).unwrap();
    file.set_len(length).unwrap();
    node
}

/// `--force-new-cluster` would append its removals at applied indexes, where they would never be applied. It fails like any
/// other start, and the error says what to do.
#[test]
fn lost_last_entry() {
    let node = without_last_entry();
    let expected = ["has lost its tail", "quorate ctl snapshot export --skip-damaged"];
    node.assert_fails_cleanly(&["--force-new-cluster"], &expected);
    node.assert_fails_cleanly(&[], &expected);
}

/// Nobody knows how many acknowledged writes followed the lost entry.
#[test]
fn a_cut_log_is_exported_only_on_request() {
    let node = without_last_entry();
    let dir = tempfile::tempdir().unwrap();
    let run = |program: &Path, arguments: &str| {
        let arguments = arguments.replace("DATA", node.data().to_str().unwrap());
        output(Command::new(program).args(arguments.split(' ')).current_dir(&dir))
    };
    for (program, arguments) in [
        (programs::quorate(), "ctl snapshot export DATA saved.db"),
        (programs::quorate(), "ctl snapshot restore DATA/member/snap/db --data-dir new"),
        (programs::server(), "restore DATA/member/snap/db --data-dir new"),
    ] {
        let error = format!("{:#}", run(program, arguments).unwrap_err());
        assert!(error.contains("FILE --skip-damaged"), "{error}");
        assert_eq!(dir.path().read_dir().unwrap().count(), 0, "{arguments}");
    }
    run(programs::quorate(), "ctl snapshot export DATA saved.db --skip-damaged").unwrap();
    let restored = run(programs::server(), "restore saved.db --data-dir new").unwrap();
    assert!(restored.contains("at revision 6"), "{restored}");
}

/// A member stops at an entry type from a newer release. Skipping the entry would make its state diverge silently.
#[test]
fn entry_of_a_newer_release() {
    let node = stopped();
    let options = Options { prepare_ahead: false, ..Options::default() };
    let wal = node.data().join("member/wal");
    let (mut log, replay) = Writer::open(Arc::new(OsDisk), &wal, options).unwrap();
    let header = Some(RequestHeader { id: 777_777, ..RequestHeader::default() });
    let mut data = InternalRaftRequest { header, ..InternalRaftRequest::default() }.encode_to_vec();
    // Append an unknown protobuf field: number 1500, containing a nested message.
    data.extend(b"\xe2\x5d\x05\x0a\x03new");
    let (term, index) = (replay.hard_state.term(), replay.last_index() + 1);
    let leader_member_id = Some(replay.hard_state.vote());
    log.append(&EntryParts { term, index, data: &data, leader_member_id, ..Default::default() });
    log.append_hard_state(&HardState { commit: Some(index), ..replay.hard_state });
    log.write().unwrap();
    log.sync().unwrap();
    drop(log);
    node.assert_fails_cleanly(&[], &[&format!("entry {index} cannot be applied"), "newer release"]);
}

//! Checks that offline replay (`quorate_etcd_files::rescue`) and the server's state machine (`quorate_apply`) turn the
//! same random log into the same rows. `docs/adr/0011-offline-replay.md` explains why both exist.
//!
//! `REPLAY_SEEDS=100..5000` selects other seeds.

mod requests;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_apply::{Applier, Reply};
use quorate_etcd_files::datadir::{DataDir, Survivor, TailPolicy};
use quorate_etcd_files::disk::OsDisk;
use quorate_etcd_files::rescue::rescue;
use quorate_etcd_files::rows::meta;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_etcd_files::{decode_request, wal};
use quorate_proto::etcdserverpb::InternalRaftRequest;
use quorate_proto::{raftpb, walpb};
use quorate_raft::{CommittedEntry, CommittedPayload, Machine as _};
use quorate_state::auth::AuthStore;
use quorate_state::clock::SystemClock;
use quorate_state::cluster::ClusterState;
use quorate_storage::{AppliedMark, Backend, BackendOptions, EngineKind, Image, Keyspace};

use requests::Generator;

const SEEDS: Range<u64> = 0..40;
const ENTRIES: u64 = 600;

type Row = (Vec<u8>, Vec<u8>);

#[test]
fn offline_replay_matches_the_state_machine() {
    let seeds = std::env::var("REPLAY_SEEDS").map_or(SEEDS, |range| {
        let (first, end) = range.split_once("..").expect("REPLAY_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let (mut entries, mut rejected) = (0, 0);
    for seed in seeds {
        let counts = check(seed);
        (entries, rejected) = (entries + counts.0, rejected + counts.1);
    }
    println!("replayed {entries} entries, of which {rejected} were rejected");
    // If nearly all entries were rejected, or nearly none, equal rows would prove little.
    assert!((10..70).contains(&(rejected * 100 / entries)));
}

/// Applies a random log, saves the database part of the way through, and replays the rest offline. Returns the number
/// of entries that were replayed, and how many of them were rejected.
fn check(seed: u64) -> (u64, u64) {
    let temp = tempfile::tempdir().unwrap();
    let data_dir = DataDir::new(&temp.path().join("data"), None);
    fs::create_dir_all(data_dir.snap()).unwrap();
    let mut applier = open_applier(&temp.path().join("state"));
    let state = applier.state().clone();
    let mut generator = Generator::new(seed);
    let saved_at = 1 + generator.below(ENTRIES / 2);

    let (mut log, mut rejected) = (Vec::new(), BTreeSet::new());
    for index in 1..=ENTRIES {
        let request = generator.request(state.revision(), state.auth.view().revision());
        if !apply(&mut applier, index, &request) && index > saved_at {
            rejected.insert(index);
        }
        log.push(request);
        if index == saved_at {
            let image = Image::new(state.backend.view().unwrap()).unwrap();
            image.write(&mut File::create(data_dir.database()).unwrap()).unwrap();
        }
    }
    write_wal(&data_dir, &log);

    let target = temp.path().join("rescued");
    let survivor = Survivor::open(&data_dir).unwrap();
    let rescued = rescue(&survivor, TailPolicy::KeepTail, &target)
        .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    assert_eq!(rescued.entries, ENTRIES - saved_at, "seed {seed}");
    let offline: BTreeSet<u64> = rescued.refused.iter().map(|(index, _)| *index).collect();
    if let Some(&index) = offline.symmetric_difference(&rejected).next() {
        let side = if offline.contains(&index) { "offline replay" } else { "the state machine" };
        panic!("seed {seed}: only {side} rejects entry {index}: {:?}", log[index as usize - 1]);
    }
    assert_same_rows(seed, &state.backend, &target);
    assert_eq!(rescued.revision, state.revision(), "seed {seed}");
    state.backend.close().unwrap();
    (rescued.entries, rejected.len() as u64)
}

fn open_applier(path: &Path) -> Applier {
    let options = BackendOptions { engine: EngineKind::Memory, ..Default::default() };
    let backend = Backend::open(path, options).unwrap();
    let clock = SystemClock::shared();
    let auth = Arc::new(AuthStore::new(clock.clone(), Duration::from_secs(300)));
    // Without a receiver, compactions are scheduled but remove no rows, as in offline replay.
    let (compactions, _) = tokio::sync::mpsc::channel(1);
    Applier::open(backend, Arc::new(ClusterState::new(1, 1)), auth, clock, compactions).unwrap()
}

/// Returns false if the state machine rejects the request.
fn apply(applier: &mut Applier, index: u64, request: &InternalRaftRequest) -> bool {
    let request = decode_request(request.encode_to_vec().into()).unwrap();
    let entry = CommittedEntry {
        mark: AppliedMark { term: 1, index, leader_member_id: 1 },
        payload: CommittedPayload::Command(Box::new(request)),
        is_awaited: true,
    };
    let applied = applier.apply(&[entry]).unwrap();
    !matches!(applied[0].outcome, Err(_) | Ok(Reply::BadPasswordHash))
}

fn write_wal(data_dir: &DataDir, log: &[InternalRaftRequest]) {
    let metadata = walpb::Metadata { node_id: Some(1), cluster_id: Some(1) };
    let options = wal::Options { segment_bytes: 1 << 20, prepare_ahead: false };
    wal::Writer::create_with(Arc::new(OsDisk), &data_dir.wal(), metadata, options, |writer| {
        for (index, request) in (1..).zip(log) {
            let data = request.encode_to_vec();
            writer.append(&wal::EntryParts { term: 1, index, data: &data, ..Default::default() });
        }
        let (term, commit) = (Some(1), Some(ENTRIES));
        writer.append_hard_state(&raftpb::HardState { term, commit, ..Default::default() });
    })
    .unwrap();
}

fn assert_same_rows(seed: u64, backend: &Backend, snapshot: &Path) {
    let database = SnapshotFile::open(snapshot).unwrap().database().unwrap();
    for keyspace in Keyspace::ALL {
        let mut online = BTreeSet::new();
        let mut collect = |key: &[u8], value: &[u8]| {
            online.insert((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        backend.scan(keyspace, &[], None, &mut collect).unwrap();
        let mut offline = BTreeSet::new();
        if let Some(bucket) = database.bucket(keyspace.name()).unwrap() {
            let rows = bucket.rows().unwrap().map(Result::unwrap);
            offline.extend(rows.map(|(key, value)| (key.to_vec(), value.to_vec())));
        }
        // The other `meta` rows describe the member's storage and are not replicated.
        let is_replicated =
            |row: &&Row| keyspace != Keyspace::Meta || row.0 == meta::SCHEDULED_COMPACT;
        let only_online = online.difference(&offline).find(is_replicated);
        let only_offline = offline.difference(&online).find(is_replicated);
        assert_eq!((only_online, only_offline), (None, None), "seed {seed}, {keyspace:?}");
    }
}

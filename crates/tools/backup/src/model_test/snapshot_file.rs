//! The snapshot file that a replay writes has exactly the rows of the model cluster, compacted or not.

use std::path::Path;

use prost::Message;
use quorate_etcd_files::bbolt::write_file;
use quorate_etcd_files::rows::{bucket, lease_key};
use quorate_etcd_files::snapfile::{SnapshotFile, compact_revision};
use quorate_proto::mvccpb::{Event, KeyValue};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::cluster::{Data, FIRST_LEASED_KEY};
use crate::format::manifest::Manifest;
use crate::format::manifest::tests::sample;
use crate::resolve::Rows;
use crate::snapshot::History;

fn replay(source: &Path, events: &[&Event], quota_bytes: u64, target: &Path) {
    let base = Manifest { quota_bytes: Some(quota_bytes), ..sample("20261121T085857Z-7-0123abcd") };
    let mut rows = Rows::create(target.parent().expect("a directory")).expect("a file");
    rows.extend(events, &[]).expect("written");
    std::fs::copy(source, target).expect("a copy");
    rows.write(&base, target).expect("a database");
}

#[test]
fn a_replay_writes_the_rows_of_the_cluster() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [empty, base, result] = ["empty", "base", "result"].map(|name| directory.path().join(name));
    write_file(std::fs::File::create(&empty).expect("a file"), &empty, |_| Ok(()))
        .expect("a database");
    for seed in 0..20 {
        let (mut rng, mut data) = (StdRng::seed_from_u64(seed), Data::empty());
        while data.revision() < 30 {
            let first = FIRST_LEASED_KEY - rng.random_range(1..5);
            data.write(
                &(first..first + 2).map(|key| (key, rng.random::<bool>().then_some(key))).collect(),
            );
        }
        let (before, after): (Vec<_>, Vec<_>) =
            data.events().partition(|event| event.kv.as_ref().expect("a key").mod_revision <= 15);
        let is_compacted = seed % 2 == 0;
        replay(&empty, &before, u64::MAX, &base);
        replay(&base, &after, if is_compacted { 0 } else { u64::MAX }, &result);
        data.compact(if is_compacted { 29 } else { 0 });

        let file = SnapshotFile::open(&result).expect("a snapshot");
        file.check().expect("intact");
        let database = file.database().expect("a database");
        let open = |name| database.bucket(name).expect("readable").expect("a bucket");
        let rows = open(bucket::KEY)
            .rows()
            .expect("rows")
            .map(|row| KeyValue::decode(row.expect("a row").1).expect("a key"));
        let expected = Vec::from_iter(data.events().flat_map(|event| event.kv.clone()));
        let as_stored =
            |kv: KeyValue| if kv.version == 0 { KeyValue { mod_revision: 0, ..kv } } else { kv };
        assert_eq!(
            Vec::from_iter(rows),
            Vec::from_iter(expected.iter().cloned().map(as_stored)),
            "seed {seed}"
        );
        assert_eq!(compact_revision(&database).expect("readable"), data.compact_revision);
        let has_lease = open(bucket::LEASE).get(&lease_key(1)).expect("readable").is_some();
        assert!(has_lease || expected.iter().all(|kv| kv.lease == 0), "seed {seed}");
    }
}

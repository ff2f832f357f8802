//! `--delta-every` and point-in-time restore. Each result is compared key by key with a model, and by HashKV with the cluster, which also
//! covers history and leases.
//!
//! `QUORATE_MOMENTS_SEED` repeats a run.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::mvccpb::KeyValue;
use quorate_etcd_files::bbolt::Database;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::support::{QUORATE, Running, Stage, stored_keys, text};

/// The number of restores by revision, and also the number of restores by time.
const N_RESTORE_POINTS: usize = 50;

/// The number of writes while the agent records.
const WRITES: usize = 200;

/// The longest time until the agent sees a change, even on a busy host.
const SEEN_AFTER: Duration = Duration::from_secs(2);

/// All keys as of one revision.
type Keys = BTreeMap<Vec<u8>, KeyValue>;

/// What the cluster must hold, as of each revision.
struct Model {
    revisions: BTreeMap<i64, Keys>,
    /// The request time, response time and revision of each write.
    written: Vec<(Timestamp, Timestamp, i64)>,
}

impl Model {
    fn last(&self) -> i64 {
        *self.revisions.keys().next_back().expect("a revision")
    }

    /// One random change: a put, the deletion of a few keys, or both at once.
    async fn change(&mut self, client: &Client, lease: i64, random: &mut StdRng) {
        let revision = self.last() + 1;
        let mut keys = self.revisions[&self.last()].clone();
        let key = |n: u32| format!("k/{n:02}").into_bytes();
        let mut operations = Vec::new();
        // Keys put and keys deleted in one transaction have to be different ones.
        let half = random.random_range(0..2) * 20;
        if random.random_bool(0.8) {
            let (at, n) = (half + random.random_range(0..17), random.random_range(1..=3));
            for key in (at..at + n).map(key) {
                let value = random.random_range(0..u64::MAX).to_string().into_bytes();
                let lease = if random.random_bool(0.3) { lease } else { 0 };
                operations.push(pb::request_op::Request::RequestPut(pb::PutRequest {
                    key: key.clone().into(),
                    value: value.clone().into(),
                    lease,
                    ..pb::PutRequest::default()
                }));
                let before = keys.get(&key);
                let kv = KeyValue {
                    key: key.clone().into(),
                    value: value.into(),
                    create_revision: before.map_or(revision, |kv| kv.create_revision),
                    mod_revision: revision,
                    version: before.map_or(1, |kv| kv.version + 1),
                    lease,
                };
                keys.insert(key, kv);
            }
        }
        if operations.is_empty() || random.random_bool(0.2) {
            let at = 20 - half + random.random_range(0..17);
            let (from, to) = (key(at), key(at + 3));
            keys.retain(|key, _| !(&from..&to).contains(&key));
            operations.push(pb::request_op::Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: from.into(),
                range_end: to.into(),
                ..pb::DeleteRangeRequest::default()
            }));
        }
        let success = operations.into_iter().map(|o| pb::RequestOp { request: Some(o) }).collect();
        let began = Timestamp::now();
        let answer = client.kv().txn(pb::TxnRequest { success, ..Default::default() }).await;
        let now = answer.expect("a transaction").header.expect("a header").revision;
        // A no-op creates no revision.
        if keys != self.revisions[&self.last()] {
            assert_eq!(now, revision);
            self.revisions.insert(revision, keys);
            self.written.push((began, Timestamp::now(), revision));
        }
    }

    /// The revisions that a restore to `time` may correctly return.
    fn at(&self, time: Timestamp) -> std::ops::RangeInclusive<i64> {
        let seen = self.written.iter().take_while(|(_, ended, _)| *ended + SEEN_AFTER <= time);
        let begun = |at: &Timestamp| at.as_millisecond() <= time.as_millisecond();
        let asked = self.written.iter().take_while(|(began, _, _)| begun(began));
        let first = *self.revisions.keys().next().expect("a revision");
        let last = |(_, _, revision): &(Timestamp, Timestamp, i64)| *revision;
        seen.last().map_or(first, last)..=asked.last().map_or(first, last)
    }
}

/// The keys in a data directory, read from its rows.
pub fn keys_in(data_dir: &Path) -> Keys {
    let mut keys =
        stored_keys(&Database::open(&data_dir.join("member/snap/db")).expect("a database"));
    // A revision bump leaves a row without a key.
    keys.remove(&b""[..]);
    keys
}

/// Records random changes, then restores random points in time. An unrecorded target is rejected with the available range.
async fn restores_to_any_point_in_time(version: &str) {
    let seed = std::env::var("QUORATE_MOMENTS_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(rand::random::<u64>);
    println!("QUORATE_MOMENTS_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let Stage { client, store, agent, dir, .. } = &Stage::start(version, 1).await;
    let lease = client.lease().grant(600, 0).await.expect("a lease").id;
    let mut model = Model { revisions: BTreeMap::from([(1, Keys::new())]), written: Vec::new() };
    for _ in 0..20 {
        model.change(client, lease, &mut random).await;
    }
    let recorder = Running::recorder(agent, "300ms");
    store.wait_for_backups(1).await;
    let (first, from) = (model.last(), Timestamp::now());
    for _ in 0..WRITES {
        model.change(client, lease, &mut random).await;
        tokio::time::sleep(Duration::from_millis(random.random_range(0..60))).await;
    }
    let (last, until) = (model.last(), model.written.last().expect("a write").0);
    store.wait_recorded(last).await;
    drop(recorder);

    let restore = async |flag: &str, value: &str| {
        let data_dir = dir.path().join("restored");
        let path = text(&data_dir);
        let arguments =
            ["backup", "restore", "--bump-revision=0", "--output", "json", "--data-dir", path];
        let report = store.with(flag, value).run(&arguments).await.ok().json();
        let keys = keys_in(&data_dir);
        std::fs::remove_dir_all(&data_dir).expect("removed");
        (report["revision"].as_i64().expect("a revision"), report["hash_kv"].clone(), keys)
    };
    for _ in 0..N_RESTORE_POINTS {
        let wanted = random.random_range(first..=last);
        let (revision, hash, keys) = restore("--revision", &wanted.to_string()).await;
        assert_eq!((revision, &keys), (wanted, &model.revisions[&wanted]));
        assert_eq!(hash, client.maintenance().hash_kv(wanted).await.expect("a hash").hash);

        let wanted = random.random_range(from.as_millisecond()..until.as_millisecond());
        let wanted = Timestamp::from_millisecond(wanted).expect("a time");
        let (revision, hash, keys) = restore("--time", &wanted.to_string()).await;
        let meant = model.at(wanted);
        assert!(meant.contains(&revision), "{wanted} is {revision}, not {meant:?}");
        assert_eq!(keys, model.revisions[&revision]);
        assert_eq!(hash, client.maintenance().hash_kv(revision).await.expect("a hash").hash);
    }
    let later = (last + 1).to_string();
    let data_dir = dir.path().join("later");
    let arguments = ["backup", "restore", "--data-dir", text(&data_dir)];
    store.with("--revision", &later).run(&arguments).await.fails_with(4, &format!("up to {last}"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn quorate_restores_to_any_point_in_time() {
    restores_to_any_point_in_time(QUORATE).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn etcd_restores_to_any_point_in_time() {
    restores_to_any_point_in_time("3.7.4").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_etcd_restores_to_any_point_in_time() {
    restores_to_any_point_in_time("3.4.23").await;
}

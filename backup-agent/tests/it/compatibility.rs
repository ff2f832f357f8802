//! Backups written by released versions can still be listed, verified and restored.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_client::proto::mvccpb::KeyValue;
use tempfile::TempDir;

use crate::point_in_time::keys_in;
use crate::support::{Agent, temp_dir, text, unpack};

fn unpack_store(release: impl AsRef<Path>) -> (TempDir, Agent) {
    let release = testbed::repository().join("testing/released").join(release);
    let dir = unpack(&release.join("backup-store.tar.gz"));
    let store = Agent::with_directory(&dir.path().join("store"));
    (dir, store)
}

/// The keys that a restore to `revision` gives.
async fn keys_at(store: &Agent, revision: i64) -> BTreeMap<Vec<u8>, KeyValue> {
    let dir = temp_dir();
    let data_dir = dir.path().join("data");
    let restore = store.with("--data-dir", text(&data_dir));
    restore.backup(&["restore", "--revision", &revision.to_string()]).await.ok();
    keys_in(&data_dir)
}

/// Every backup of every release verifies, and the newest one restores.
#[tokio::test(flavor = "multi_thread")]
async fn stores_of_every_release_restore() {
    let releases = testbed::repository().join("testing/released");
    let mut opened = 0;
    for release in std::fs::read_dir(&releases).expect("the releases") {
        let (dir, store) = unpack_store(release.expect("a release").path());
        let listed = store.list().await;
        let backups = listed["backups"].as_array().or(listed.as_array()).expect("a list");
        assert!(!backups.is_empty(), "{listed}");
        for backup in backups {
            store.backup(&["verify", backup["id"].as_str().expect("an id")]).await.ok();
        }
        let data_dir = dir.path().join("new");
        let restore = store.with("--data-dir", text(&data_dir));
        let restore =
            restore.with("--name", "m1").with("--initial-cluster", "m1=http://127.0.0.1:2380");
        restore.backup(&["restore", "latest"]).await.ok();
        assert!(data_dir.join("member").is_dir());
        opened += 1;
    }
    assert!(opened >= 7, "{} lacks a release", releases.display());
}

/// The store of f015747 has a snapshot at revision 11 and deltas up to 31. Revision N put the key `/app/N-1`.
#[tokio::test(flavor = "multi_thread")]
async fn released_deltas_restore_to_a_revision() {
    let (dir, store) = unpack_store("f015747");
    for revision in [20, 31] {
        let data_dir = dir.path().join(revision.to_string());
        let restore = store.with("--data-dir", text(&data_dir));
        let restore = restore.with("--revision", &revision.to_string());
        let restored = restore.report(&["restore"]).await;
        assert_eq!(restored["state_revision"], revision);
        let keys = keys_in(&data_dir);
        assert_eq!(keys.len() as i64, revision - 1);
        assert_eq!(keys[format!("/app/{}", revision - 1).as_bytes()].mod_revision, revision);
    }
}

/// The store of 51b29e9 has 30 keys at revision 31. Revisions 32 to 56 overwrote `/app/1` to `/app/25`, and 57 deleted `/app/3`.
#[tokio::test(flavor = "multi_thread")]
async fn released_deltas_with_a_checkpoint_restore_to_a_revision() {
    let (_dir, store) = unpack_store("51b29e9");
    for (revision, n_keys, last_put) in [(39, 30, 39), (57, 29, 56)] {
        let keys = keys_at(&store, revision).await;
        assert_eq!(keys.len(), n_keys);
        assert_eq!(keys.values().map(|key| key.mod_revision).max(), Some(last_put));
        assert_eq!(keys[format!("/app/{}", last_put - 31).as_bytes()].mod_revision, last_put);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_store_keeps_its_pin_and_every_value() {
    assert_pin_and_values("70fe3ee6", "20261230T040435Z-31-f11e899f").await;
    assert_pin_and_values("00a373a2", "20270101T064117Z-31-6560067d").await;
    assert_pin_and_values("8f28fa7b", "20270103T092703Z-31-03983d40").await;
    assert_pin_and_values("114fa879", "20270105T031834Z-31-87bbb98c").await;
}

/// The store has a pinned backup at revision 31, in which `/app/N` is `before N` for N up to 30. Revisions 32 to 56
/// set `/app/1` to `/app/25` to `after N`, and 57 deleted `/app/3`.
async fn assert_pin_and_values(release: &str, pinned: &str) {
    let (_dir, store) = unpack_store(release);
    let listed = store.list().await;
    assert_eq!(listed["pinned"], serde_json::json!([pinned]));
    // Revision 39 is in the middle of a delta.
    for revision in [31_i64, 39, 57] {
        let keys = keys_at(&store, revision).await;

        let mut expected = BTreeMap::new();
        for n in (1..=30_i64).filter(|n| (*n, revision) != (3, 57)) {
            let is_overwritten = n <= 25 && 31 + n <= revision;
            let (word, modified) =
                if is_overwritten { ("after", 31 + n) } else { ("before", 1 + n) };
            expected.insert(format!("/app/{n}"), (format!("{word} {n}"), modified));
        }
        let string = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let found = keys.values().map(|kv| (string(&kv.key), (string(&kv.value), kv.mod_revision)));
        assert_eq!(found.collect::<BTreeMap<_, _>>(), expected, "{release}, revision {revision}");
    }
}

/// The README beside the store describes its history.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_with_many_unproved_timelines_opens_whole() {
    // The results must not depend on the age of the store.
    const FOREVER: &str = "36500d";
    let (_dir, store) = unpack_store("51b29e9/later-build");
    let backups = async || {
        store.backup(&["check", "--max-age", FOREVER, "--max-recording-age", FOREVER]).await.ok();
        let listed = store.list().await;
        listed["backups"].as_array().expect("backups").clone()
    };
    let all = backups().await;
    let unproved = all.iter().filter(|backup| backup["lineage"]["origin"]["cause"] == "unproved");
    assert_eq!((all.len(), unproved.count()), (13, 12));

    store.backup(&["prune", "--keep-last", "2", "--keep-deltas", FOREVER]).await.ok();
    let history =
        store.run(&["history", "/app/", "--since", "2026-12-01T00:00:00Z"]).await.ok().stdout;
    for round in 1..=12 {
        assert!(history.contains(&format!("/app/{round:02}")), "{history}");
    }
    for (revision, n_keys) in [(3, 2), (15, 8), (25, 13), (26, 13)] {
        let keys = keys_at(&store, revision).await;
        assert_eq!(keys.len(), n_keys);
        assert_eq!(keys.values().map(|key| key.mod_revision).max(), Some(revision));
    }

    store.backup(&["prune", "--keep-last", "2", "--keep-deltas", "1s"]).await.ok();
    let kept = backups().await;
    assert_eq!(kept.len(), 2);
    assert!(kept.iter().all(|backup| backup["snapshot"]["revision"].as_i64() >= Some(24)));
    store.backup(&["verify", "latest"]).await.ok();
}

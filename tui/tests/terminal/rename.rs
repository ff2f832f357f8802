//! A rename loses no key, although it is interrupted and another client writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use quorate_keyspace::restore::{Journal, NewPrefix, Plan, Safeguards, Transfer, execute};
use quorate_keyspace::{Progress, Selection};
use testbed::temporary::{Cluster, Setup};
use testbed::{Version, reference};

use crate::scene::{client, put};

const N_KEYS: usize = 40;

/// The keys at `revision`, or now if that is 0, and the cluster's revision.
async fn read(client: &Client, revision: i64) -> (BTreeMap<String, String>, i64) {
    let request =
        pb::RangeRequest { key: "/".into(), range_end: "0".into(), revision, ..Default::default() };
    let response = client.kv().range(request).await.expect("a range");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let keys = response.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect();
    (keys, response.header.expect("a header").revision)
}

/// A child that another test is starting shares the file's lock until it executes its program.
fn reopen(path: &Path) -> Journal {
    testbed::wait_for("the lock", || Ok(Journal::open(path)?)).expect("an undo file")
}

/// Resumes from the file again and again, and drops each attempt a little later. Returns the number of renamed keys.
async fn execute_with_interruptions(path: &Path, client: &Client) -> u64 {
    let safeguards = Safeguards::default();
    let mut limit = Duration::ZERO;
    loop {
        let mut journal = reopen(path);
        let run = Box::pin(execute(&mut journal, client, &safeguards, Progress::default(), drop));
        if let Ok(outcome) = tokio::time::timeout(limit, run).await {
            return outcome.expect("an outcome").written;
        }
        limit += Duration::from_millis(2);
    }
}

#[test]
fn a_rename_and_its_undo_lose_no_key() {
    // An odd limit would split a pair if batches were only halved.
    let flags = vec!["--max-txn-ops=7".to_owned()];
    let server = reference(Version::V3_7_4, "etcd");
    let cluster = Cluster::start_as(Setup { server, n_members: 1, flags });
    let directory = tempfile::tempdir().expect("a directory");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = client(&runtime, &cluster);
    runtime.block_on(Box::pin(async {
        for n in 0..N_KEYS {
            put(&client, format!("/old/{n}"), format!("value {n}")).await;
        }
        let (_, first_revision) = read(&client, 0).await;
        let rename = Transfer::Rename(NewPrefix { from: "/old/".into(), to: "/new/".into() });
        let selection = Selection::Prefix("/old/".into());
        let progress = Progress::default();
        let plan = Plan::transfer(&rename, &client, &selection, &std::env::temp_dir(), &progress)
            .await
            .expect("a plan");
        put(&client, "/old/1", "value 1, changed before the undo file").await;
        let path = directory.path().join("rename");
        drop(Journal::create(&path, &plan, &progress).await.expect("an undo file"));
        put(&client, "/old/2", "value 2, changed after it").await;
        put(&client, "/new/3", "theirs").await;
        assert_eq!(execute_with_interruptions(&path, &client).await, N_KEYS as u64 - 3);

        put(&client, "/old/4", "theirs").await;
        put(&client, "/new/5", "value 5, changed under its new name").await;
        let journal = reopen(&path);
        let plan =
            Plan::undo(journal, &client, &std::env::temp_dir(), &progress).await.expect("a plan");
        let path = directory.path().join("undo");
        drop(Journal::create(&path, &plan, &progress).await.expect("an undo file"));
        put(&client, "/old/6", "theirs").await;
        assert_eq!(execute_with_interruptions(&path, &client).await, N_KEYS as u64 - 6);

        let (keys, last_revision) = read(&client, 0).await;
        let new = Vec::from_iter(keys.keys().filter(|key| key.starts_with("/new/")));
        assert_eq!(new, ["/new/3", "/new/4", "/new/5", "/new/6"]);
        assert_eq!(keys.values().filter(|value| *value == "theirs").count(), 3);
        assert_eq!(keys.values().filter(|value| value.contains("changed")).count(), 3);
        for revision in first_revision..=last_revision {
            let (keys, _) = read(&client, revision).await;
            for n in 0..N_KEYS {
                let names = [format!("/old/{n}"), format!("/new/{n}")];
                let ours = names.iter().filter(|key| keys.get(*key).is_some_and(|v| v != "theirs"));
                assert_eq!(ours.count(), 1, "key {n} at revision {revision}: {keys:?}");
            }
        }
    }));
}

//! `status` names only what can be restored now, and recording starts however slow the first upload is.

use std::sync::Mutex;

use rustix::process::{Pid, Signal, kill_process};
use testbed::wait::{Polling, until};

use crate::support::{
    Agent, BUCKET, Cluster, FaultyS3Proxy, Inbox, Observed, ProxyFault, Running, Stage, StrictS3,
    YEARLY, compact, put, put_many, response, temp_dir, text, write_age_key,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_new_key_starts_with_a_new_backup() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let (mut keys, mut last) = (Vec::new(), 0);
    for n in 1..=2 {
        let file = dir.path().join(format!("key{n}"));
        let mut recorder =
            Running::recorder(&agent.with("--encrypt-to", &write_age_key(&file)), "100ms");
        store.wait_for_backups(n).await;
        last = put(client, "a", "1").await;
        store.wait_recorded(last).await;
        recorder.terminate();
        keys.push(store.with("--identity-file", text(&file)));
    }
    let status = async |agent: &Agent| agent.report(&["status"]).await;
    let (all, new) = (status(store).await, status(&keys[1]).await);
    assert_eq!(all["restorable"]["from"], 1);
    assert_eq!(all["keys"].as_array().map(Vec::len), Some(2));
    assert_eq!(new["restorable"]["from"], 2);
    assert_eq!(new["keys"].as_array().map(Vec::len), Some(1));
    keys[0].backup(&["status"]).await.fails(7).prints("nothing recent");
    keys[0].backup(&["check"]).await.fails_with(7, "has no key");
    let restore = ["backup", "restore", "--time", "now", "--output", "json", "--data-dir"];
    let data_dir = dir.path().join("new");
    let restore = [&restore[..], &[text(&data_dir)]].concat();
    keys[0].run(&restore).await.fails_with(7, "the backup for age1pq1");
    assert_eq!(keys[1].run(&restore).await.ok().json()["state_revision"], last);
    assert_eq!(store.backup(&["status"]).await.stdout.matches("Needs key").count(), 2);
}

/// The listing of a bucket with one archived backup. The second has its restore status.
static LISTINGS: Mutex<[String; 2]> = Mutex::new([String::new(), String::new()]);

fn archive(request: &str, _: u16) -> Option<String> {
    let listings = LISTINGS.lock().expect("the lock");
    let wants_status =
        request.to_ascii_lowercase().contains("x-amz-optional-object-attributes: restorestatus");
    let (status, body) = match request.lines().next()? {
        line if line.contains("list-type=2") => (200, listings[usize::from(wants_status)].as_str()),
        line if line.contains(".snapshot.db") => {
            (403, "<Error><Code>InvalidObjectState</Code></Error>")
        }
        _ => return None,
    };
    Some(response(status, body))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archived_backup_is_not_offered_until_it_is_retrieved() {
    let (cluster, server) = (Cluster::start("3.7.4", 1).await, StrictS3::start().await);
    let (proxy, dir) = (FaultyS3Proxy::start(&server.url).await, temp_dir());
    let store = Agent::with_s3_at(&proxy.url, "b");
    store.at(&cluster).backup(&["now"]).await.ok();
    let objects = server.client().list_objects_v2().bucket(BUCKET).send().await.expect("listed");
    let listing = |restore_status: &str| {
        let entries = objects.contents().iter().map(|object| {
            let (key, size) = (object.key().expect("a key"), object.size().expect("a size"));
            let class = if key.contains(".snapshot.") { "GLACIER" } else { "STANDARD" };
            format!("<Contents><Key>{key}</Key><Size>{size}</Size><StorageClass>{class}</StorageClass>{restore_status}</Contents>")
        });
        format!("<ListBucketResult>{}</ListBucketResult>", entries.collect::<String>())
    };
    *LISTINGS.lock().expect("the lock") = [listing(""), listing("")];
    proxy.set(ProxyFault::Rewrite(archive));
    let status = store.backup(&["status"]).await.fails(6);
    assert!(
        status.stdout.contains("nothing recent") && status.stderr.contains("archived (GLACIER)")
    );
    store.backup(&["list"]).await.ok().prints("archived");
    let fetched = store.backup(&["fetch", "latest", text(&dir.path().join("s.db"))]).await.fails(6);
    assert!(fetched.stderr.contains("restore-object"), "{}", fetched.stderr);

    let retrieved = "<RestoreStatus><IsRestoreInProgress>false</IsRestoreInProgress><RestoreExpiryDate>2999-01-01T00:00:00.000Z</RestoreExpiryDate></RestoreStatus>";
    LISTINGS.lock().expect("the lock")[1] = listing(retrieved);
    store.backup(&["status"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_denied_store_is_reported_although_one_is_enough() {
    let (cluster, server) = (Cluster::start("3.7.4", 1).await, StrictS3::start().await);
    let (proxy, dir) = (FaultyS3Proxy::start(&server.url).await, temp_dir());
    proxy.set(ProxyFault::Refuse("", 403, "AccessDenied"));
    let both = Agent::with_s3_at(&proxy.url, "b")
        .with("--store", text(dir.path()))
        .with("--stores-needed", "1");
    let (inbox, endpoints) = (Inbox::start().await, cluster.endpoints());
    let agent = inbox.attach(&both).with("--endpoints", &endpoints);
    agent.backup(&["now"]).await.ok();
    assert_eq!(inbox.events(), ["store_failed"]);
    let shown = both.backup(&["status"]).await.ok().stdout;
    assert!(shown.starts_with("WARNING") && shown.contains("AccessDenied"), "{shown}");
    let running = Observed::start(&agent, &[YEARLY[0], YEARLY[1], "--overdue-after", "2s"]);
    let n_alerts = || inbox.events().iter().filter(|event| *event == "store_failed").count();
    until("the agent's alert", Polling::secs(60), async || n_alerts() == 2).await;
    drop(running);
}

/// More changes than fit into memory are made and compacted while the store is frozen in the first upload.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn changes_during_a_slow_upload_are_recorded() {
    static FREEZE: Mutex<Option<Pid>> = Mutex::new(None);
    let (cluster, server) = (Cluster::start("3.7.4", 1).await, StrictS3::start().await);
    let (proxy, dir) = (FaultyS3Proxy::start(&server.url).await, temp_dir());
    let pid = Pid::from_raw(server.pid().cast_signed()).expect("a process ID");
    *FREEZE.lock().expect("the lock") = Some(pid);
    proxy.set(ProxyFault::Rewrite(|request, _| {
        if request.starts_with("PUT") && request.contains(".snapshot.db") {
            kill_process(FREEZE.lock().expect("the lock").take()?, Signal::STOP).expect("frozen");
        }
        None
    }));
    let (member, store) = (cluster.client().await, Agent::with_s3_at(&server.url, "b"));
    let agent = Agent::with_s3_at(&proxy.url, "b").at(&cluster);
    let _recorder = Running::recorder(&agent.with("--store-timeout", "600"), "200ms");
    until("the upload", Polling::secs(60), async || FREEZE.lock().expect("the lock").is_none())
        .await;
    let first = put_many(&member, "large", 20, 1_000_000).await;
    // The watch must have had time to deliver what is compacted.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    compact(&member, first).await;
    kill_process(pid, Signal::CONT).expect("resumed");

    let last = put(&member, "a", "1").await;
    store.wait_recorded(last).await;
    let listed = store.list().await;
    assert_eq!(listed["backups"].as_array().map(Vec::len), Some(1), "{listed}");
    let restore = ["backup", "restore", "--revision", &last.to_string(), "--output", "json"];
    let restored =
        store.with("--data-dir", text(&dir.path().join("new"))).run(&restore).await.ok().json();
    assert_eq!(restored["total_keys"], 21);
}

//! More than one `--store`.

use crate::support::{
    Agent, Cluster, FaultyS3Proxy, ProxyFault, Stage, StrictS3, flip_a_bit, temp_dir, text,
};

/// Every store gets every backup, and one failing store does not fail the run if `--stores-needed` is still met. `copy`
/// then brings that store up to date. A restore uses any intact copy, and each store has its own retention.
#[tokio::test(flavor = "multi_thread")]
async fn a_failing_store_does_not_block_the_others() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let dir = temp_dir();
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let near = format!("file://{}/near", dir.path().display());
    let far = format!("s3://backups/far?endpoint={}&keep-last=1", proxy.url);
    let agent = Agent::with_s3_at("http://127.0.0.1:1", "unused").without_store();
    let both = agent.with("--store", &format!("{near},{far}"));
    let take = both.at(&cluster);
    let ids = |listed: serde_json::Value| -> Vec<String> {
        let backups = listed["backups"].as_array().expect("backups").clone();
        backups.iter().map(|backup| backup["id"].as_str().expect("an id").to_owned()).collect()
    };
    let list = |store: &str| {
        let agent = agent.with("--store", store);
        async move { ids(agent.list().await) }
    };

    take.backup(&["now"]).await.ok();
    assert_eq!(list(&near).await, list(&far).await);
    proxy.set(ProxyFault::Refuse("PUT", 403, "AccessDenied"));
    take.backup(&["now"]).await.fails(6);
    take.backup(&["now", "--stores-needed", "1"]).await.ok();
    assert_eq!((list(&near).await.len(), list(&far).await.len()), (3, 1));
    proxy.set(ProxyFault::None);
    both.backup(&["copy"]).await.ok();
    assert_eq!(list(&near).await, list(&far).await);

    // The first store's copy is damaged in a way that the listing does not show, so the second store's is used.
    let newest = list(&near).await.pop().expect("a backup");
    let object = std::fs::read_dir(dir.path().join("near")).expect("a store");
    let cluster_dir = object.map(|entry| entry.expect("an entry").path()).next().expect("one");
    let object = cluster_dir.join(format!("{newest}.snapshot.db.zst"));
    flip_a_bit(&object);
    let data_dir = dir.path().join("data");
    let data_dir = text(&data_dir);
    both.backup(&["restore", "latest", "--data-dir", data_dir]).await.ok();

    both.backup(&["prune", "--keep-last", "2", "--yes"]).await.ok();
    assert_eq!((list(&near).await.len(), list(&far).await.len()), (2, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn needing_more_stores_than_are_named_is_a_warning() {
    let Stage { cluster, store, .. } = &Stage::start("3.7.4", 1).await;
    let agent = store.with("--stores-needed", "2");
    agent.at(cluster).backup(&["now"]).await.ok();
    let log = agent.backup(&["check"]).await.ok().stderr;
    assert!(log.contains("names only 1"), "{log}");
}

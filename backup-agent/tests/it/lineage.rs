//! The store follows a cluster through a restore, on any hosts, and tells apart two clusters with the same ID.

use testbed::wait::{Polling, until};

use crate::support::{Agent, Cluster, Inbox, Observed, YEARLY, put, put_many, temp_dir, text};

/// The second restore leaves no record in the store.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn status_follows_a_cluster_to_new_addresses() {
    let mut cluster = Cluster::start("3.7.4", 1).await;
    let dir = temp_dir();
    let store = Agent::with_directory(&dir.path().join("store"));
    put(&cluster.client().await, "a", "1").await;
    store.at(&cluster).backup(&["now"]).await.ok();
    for (port, is_recorded) in [(1, true), (2, false)] {
        cluster.kill(0);
        let (data_dir, file) = (dir.path().join(format!("data{port}")), dir.path().join("s.db"));
        let members = format!("default=http://127.0.0.1:{port}");
        let restore = store.with("--data-dir", text(&data_dir)).with("--initial-cluster", &members);
        if is_recorded {
            restore.backup(&["restore", "latest"]).await.ok();
        } else {
            store.backup(&["fetch", "latest", text(&file)]).await.ok();
            let restore = restore.with("--from-file", text(&file));
            restore.backup(&["restore", "--bump-revision=1000", "--mark-compacted"]).await.ok();
        }
        cluster = Cluster::boot("3.7.4", &data_dir, "default").await;
        put(&cluster.client().await, "b", "1").await;
        let backup = store.at(&cluster).back_up().await;
        let status = store.report(&["status"]).await;
        assert_eq!(status["last_backup"]["id"], backup["id"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_standby_of_another_cluster_with_the_same_id_raises_an_alarm() {
    let dir = temp_dir();
    let (mut clusters, inbox) = (Vec::new(), Inbox::start().await);
    let (store, file) = (Agent::with_directory(&dir.path().join("store")), dir.path().join("s.db"));
    Cluster::start("3.7.4", 1).await.save(&file);
    for name in ["first", "second"] {
        let data_dir = dir.path().join(name);
        store
            .backup(&["restore", "--from-file", text(&file), "--data-dir", text(&data_dir)])
            .await
            .ok();
        clusters.push(Cluster::boot("3.7.4", &data_dir, "default").await);
    }
    put_many(&clusters[1].client().await, "k", 20, 1).await;
    let start = |cluster: &Cluster| {
        let agent = inbox.attach(&store).at(cluster);
        Observed::start(&agent, &[YEARLY[0], YEARLY[1], "--lease-duration", "4s"])
    };
    let active = start(&clusters[0]);
    active.until_healthy("active").await;
    let same = start(&clusters[0]);
    same.until_healthy("standby").await;
    let other = start(&clusters[1]);
    let member = clusters[0].client().await;
    put(&member, "a", "1").await;

    let event = inbox.wait_for("backup_failed").await;
    assert!(event["message"].to_string().contains("another cluster with the same ID"), "{event}");
    until("an unhealthy standby", Polling::secs(10), async || other.status()["healthy"] == false)
        .await;
    assert!(other.status()["last_success_at"].is_null());
    assert_eq!((&same.status()["healthy"], inbox.events().len()), (&true.into(), 1));
}

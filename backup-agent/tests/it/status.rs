//! The answers of `status`: what would be lost, how far back the store goes, its size, and the drills.

use std::fs;
use std::path::Path;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::support::{Agent, Cluster, Stage, assert_shows, put_many, text};

/// The text of `status`, without its line breaks and its alignment.
async fn shown(agent: &Agent, flags: &[&str]) -> String {
    let printed = agent.backup(&[&["status"], flags].concat()).await.ok().stdout;
    Vec::from_iter(printed.split_whitespace()).join(" ")
}

fn size_of_files(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| size_of_files(&entry.expect("an entry").path())).sum(),
        Err(_) => fs::metadata(path).expect("a file").len(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_is_compared_with_the_cluster_or_says_that_it_is_not() {
    let Stage { cluster, client, store, agent, store_dir, .. } =
        &mut Stage::start("3.7.4", 1).await;
    let stored = put_many(client, "a", 5, 10).await;
    agent.back_up().await;
    let printed = shown(agent, &[]).await;
    assert_shows(&printed, &["Would lose nothing Can restore to", "Store size"]);
    assert!(!printed.contains("Timeline"), "{printed}");
    assert_shows(&shown(agent, &["-v"]).await, &["Timeline"]);

    let live = put_many(client, "b", 3, 10).await;
    assert_shows(&shown(agent, &[]).await, &["Would lose 3 revisions of the last"]);
    let report = agent.report(&["status"]).await;
    assert_eq!(report["would_lose"]["stored"]["revision"], stored);
    assert_eq!(report["would_lose"]["cluster_revision"], live);
    assert_eq!(report["size_bytes"], size_of_files(store_dir));
    assert_eq!(store.report(&["check"]).await["stored"], report["would_lose"]["stored"]);

    let unknown = "Would lose any writes of the last";
    assert_shows(&shown(store, &[]).await, &[unknown, "with the cluster: pass --endpoints)"]);
    let other = Cluster::start("3.7.4", 1).await;
    let id = ["--cluster-id", report["timeline"].as_str().expect("an ID")];
    assert_shows(&shown(&store.at(&other), &id).await, &[unknown, "another cluster responds"]);
    cluster.kill(0);
    assert_shows(&shown(agent, &[]).await, &["OK", unknown, "(not compared with the cluster: "]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_drills_of_a_quarter_outlast_a_recovery_and_the_backups_before_it() {
    let Stage { cluster, client, store, agent, store_dir, dir } =
        &mut Stage::start("3.7.4", 1).await;
    put_many(client, "a", 5, 10).await;
    let backup = agent.back_up().await;
    let old = store_dir.join(backup["cluster_id"].as_str().expect("an ID"));
    let drill = store.with_server("3.7.4");
    let mut days = Vec::new();
    for age in [100, 14, 7] {
        drill.backup(&["drill"]).await.ok();
        let at = Timestamp::now() - SignedDuration::from_hours(24 * age);
        let notes = fs::read(old.join("notes.json")).expect("notes");
        let mut notes: Value = serde_json::from_slice(&notes).expect("JSON");
        notes["proved"]["at"] = json!(at);
        fs::write(old.join("notes.json"), notes.to_string()).expect("written");
        days.push(at.strftime("%b %-d").to_string());
    }
    let quarter = format!("Drills passed on 2 of the last 92 days: {}, {} ", days[1], days[2]);
    assert_shows(&shown(store, &[]).await, &["Last drill passed 7d ago", &quarter]);
    assert_eq!(shown(store, &["-v"]).await.matches("Drill passed").count(), 3);

    cluster.kill(0);
    let data_dir = dir.path().join("data");
    store.backup(&["restore", "latest", "--data-dir", text(&data_dir)]).await.ok();
    let restored = Cluster::boot("3.7.4", &data_dir, "default").await;
    store.at(&restored).back_up().await;
    store.backup(&["prune", "--keep-last=1", "--yes"]).await.ok();
    fs::remove_dir_all(old).expect("removed");
    assert_shows(&shown(store, &[]).await, &["Last drill none since", &quarter]);
    assert_eq!(store.report(&["status"]).await["drills"][0]["id"], backup["id"]);
}

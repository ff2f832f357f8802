//! A healthy cluster raises no alarm, although compaction removes the evidence of its continuity.

use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;

use crate::rollbacks::put;
use crate::support::{Agent, Cluster, Running, client, put_many, text};

async fn compact(member: &Client, revision: i64) {
    let request = pb::CompactionRequest { revision, physical: true };
    member.kv().compact(request).await.expect("compacted");
}

/// Returns the timeline of the first backup that includes the revision.
async fn backed_up(store: &Agent, revision: i64) -> String {
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        let listed = store.run(&["list", "--output", "json"]).await.ok().json();
        let mut backups = listed["backups"].as_array().expect("backups").iter();
        if let Some(found) =
            backups.find(|it| it["snapshot"]["revision"].as_i64() >= Some(revision))
        {
            return found["cluster_id"].to_string();
        }
        assert!(Instant::now() < deadline, "{listed}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Each day has a few writes, a compaction and a backup. Most keys are leased, and vanish every other day.
#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_week_raises_no_alarm() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (store, alarms) =
        (Agent::with_directory(&dir.path().join("store")), dir.path().join("alarms"));
    let hook = format!("echo $QUORATE_NOTIFY_TEXT >> {}", text(&alarms));
    let agent = store.clone().with("--endpoints", &cluster.endpoints()).with("--on-failure", &hook);
    let member = client(&cluster.endpoints()).await;
    put_many(&member, "permanent", 12, 1).await;
    agent.run(&["backup", "now"]).await.ok();
    let mut running =
        Running::start(&agent, &["--schedule", "@every 2s", "--delta-every", "200ms"]);
    store.wait_recording().await;
    let timeline = backed_up(&store, put(&member, "a", "0").await).await;
    for day in 1..=7_i64 {
        if day % 2 == 1 {
            member.lease().grant(3600, day).await.expect("a lease");
            for n in 0..20 {
                let request = pb::PutRequest {
                    key: format!("event{n}").into(),
                    lease: day,
                    ..Default::default()
                };
                member.kv().put(request).await.expect("a put");
            }
        } else {
            member.lease().revoke(day - 1).await.expect("revoked");
        }
        let revision = put(&member, "a", "1").await;
        store.wait_recorded(revision).await;
        compact(&member, revision).await;
        assert_eq!(backed_up(&store, put(&member, "a", "2").await).await, timeline, "day {day}");
    }
    running.terminate();
    let listed = store.run(&["list", "--output", "json"]).await.ok().json();
    assert_eq!(listed["key_losses"], serde_json::json!([]));
    assert_eq!(std::fs::read_to_string(alarms).unwrap_or_default(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_past_is_readable_across_unknown_boundaries() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = Agent::with_directory(&dir.path().join("store"));
    let agent = store.clone().with("--endpoints", &cluster.endpoints());
    let member = client(&cluster.endpoints()).await;
    let first = put(&member, "/app/gone", "1").await.to_string();
    agent.run(&["backup", "now"]).await.ok();
    let delete = pb::DeleteRangeRequest { key: "/app/gone".into(), ..Default::default() };
    member.kv().delete(delete).await.expect("deleted");
    let mut last = 0;
    for _ in 0..3 {
        let mut recorder = Running::recorder(&agent, "200ms");
        store.wait_recorded(put(&member, "/app/a", "recorded").await).await;
        recorder.terminate();
        last = put(&member, "/app/a", "missed").await;
        compact(&member, last).await;
        let taken = agent.run(&["backup", "now", "--output", "json"]).await.ok();
        assert_eq!(taken.json()["lineage"]["origin"]["cause"], "unproved");
        assert!(!taken.stderr.contains("new timeline"), "{}", taken.stderr);
    }
    let history = store.run(&["history", "/app/", "--deletions"]).await.ok().stdout;
    assert!(
        history.contains("deleted  /app/gone") && history.contains("5-5, 7-7, 9-9"),
        "{history}"
    );
    let diff = store
        .run(&["diff", "/app/", "--revision", &first, "--to-revision", &last.to_string()])
        .await;
    assert!(diff.stdout.contains("/app/gone"), "{}", diff.stderr);
    store.run(&["fetch", "--revision", "4", text(&dir.path().join("s.db"))]).await.ok();
}

//! Strict and faulty S3 servers: every request is valid, and every wait has a timeout.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use quorate_backup::store::{S3Options, S3Store, SnapshotStore};

use crate::support::{
    Agent, BUCKET, Cluster, FaultyS3Proxy, Inbox, Observed, ProxyFault, StrictS3, put_many,
    response, s3_options, temp_dir, text,
};

/// A server as strict as AWS accepts small and large backups with every checksum mode, and returns them intact.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_strict_store_accepts_all_uploads() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let agent = Agent::with_s3_at(&server.url, "prod");
    let take = agent.at(&cluster);
    take.backup(&["now"]).await.ok();
    put_many(&cluster.client().await, "k", 40, 1_000_000).await;
    take.backup(&["now"]).await.ok();
    agent.backup(&["verify", "latest"]).await.ok();
    // Without compression, this is a multipart upload.
    let take = take.with("--compression", "none");
    for checksum in ["auto", "crc32c", "sha256", "none"] {
        take.with("--s3-checksum", checksum).backup(&["now"]).await.ok();
        agent.backup(&["verify", "latest"]).await.ok();
    }
    agent.backup(&["prune", "--keep-last", "1"]).await.ok();
}

/// Every command times out on a store that never responds, or that stalls in the middle of a response.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_unresponsive_store_times_out() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let agent = Agent::with_s3_at(&proxy.url, "b").with("--store-timeout", "2");
    let take = agent.at(&cluster);
    take.backup(&["now"]).await.ok();
    let target = temp_dir();
    let data_dir = target.path().join("data");
    let restore = ["backup", "restore", "latest", "--data-dir", text(&data_dir)];
    let commands: [&[&str]; 5] = [
        &["backup", "check"],
        &["backup", "list"],
        &["backup", "prune", "--keep-last", "1"],
        &["backup", "verify", "latest"],
        &restore,
    ];
    for fault in [ProxyFault::Hang, ProxyFault::SilentAfter(100)] {
        proxy.set(fault.clone());
        for command in commands {
            let began = Instant::now();
            agent.run(command).await.fails_with(6, "hint:");
            let waited = began.elapsed();
            assert!(waited < Duration::from_secs(10), "{fault:?} {command:?}: {waited:?}");
        }
        let output = take.backup(&["run", "--runs", "1"]).await;
        assert_eq!(output.code, 6, "{}", output.stderr);
    }
}

/// A download that is interrupted repeatedly resumes each time from where it stopped.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_broken_download_is_resumed() {
    let cluster = Cluster::start("3.7.4", 1).await;
    put_many(&cluster.client().await, "k", 5, 1_000_000).await;
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let agent = Agent::with_s3_at(&proxy.url, "b");
    let take = agent.at(&cluster);
    take.backup(&["now", "--compression", "none"]).await.ok();
    // The limit is larger than any listing or manifest in this test, so only the snapshot download is interrupted.
    proxy.set(ProxyFault::CutAfter(1_000_000));
    let output = agent.backup(&["verify", "latest"]).await.ok();
    assert!(
        output.stderr.matches("download interrupted, resuming").count() >= 4,
        "{}",
        output.stderr
    );
}

/// In a bucket without a prefix, all of the agent's unfinished uploads are aborted, across pages, and no others.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn only_our_unfinished_uploads_are_aborted() {
    const N_FOREIGN: usize = 1_010;
    let server = StrictS3::start().await;
    let other = server.client();
    let begin = |key: String| {
        let request = other.create_multipart_upload().bucket(BUCKET).key(key);
        async move { request.send().await.map(|_| ()) }
    };
    // Uploads are listed by key, so ours come after a full page of others.
    for first in (0..N_FOREIGN).step_by(50) {
        let keys = (first..N_FOREIGN.min(first + 50)).map(|n| format!("a-video-{n:04}.mp4"));
        try_join_all(keys.map(&begin)).await.expect("begun");
    }
    let ours = ["c1/20261121T085857Z-7-0123abcd", "c1/20261121T095857Z-8-0123abcd"];
    for id in ours {
        begin(format!("{id}.snapshot.db")).await.expect("begun");
    }
    let keys = temp_dir();
    let options =
        S3Options { region: Some("us-east-1".into()), ..s3_options(&server.url, keys.path()) };
    let store = S3Store::open(BUCKET, "", &options).await.expect("a store");
    let before = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1);
    assert_eq!(store.sweep_unfinished(before).await.expect("swept"), ours.len());
    assert_eq!(store.sweep_unfinished(before).await.expect("swept"), 0);
    let left = other.list_multipart_uploads().bucket(BUCKET).send().await.expect("listed");
    assert!(left.uploads().len() >= 1_000);
}

/// The first upload detects that the store rejects checksum headers. With an explicit checksum, the error suggests the flag.
#[tokio::test(flavor = "multi_thread")]
async fn missing_checksum_support_is_detected() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    proxy.set(ProxyFault::RefuseChecksums);
    let agent = Agent::with_s3_at(&proxy.url, "b");
    let take = agent.at(&cluster);
    let output = take.backup(&["now"]).await.ok();
    assert!(output.stderr.contains("--s3-checksum none"), "{}", output.stderr);
    assert_eq!(proxy.n_refused(), 1, "the result must be cached");
    agent.backup(&["verify", "latest"]).await.ok();
    let output = take.with("--s3-checksum", "crc32c").backup(&["now"]).await.fails(6);
    assert!(output.stderr.contains("hint: ") && output.stderr.contains("--s3-checksum none"));
}

/// Without delete permission the backup is stored, and both the status file and `check` report that pruning fails.
#[tokio::test(flavor = "multi_thread")]
async fn denied_deletions_are_reported() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let dir = temp_dir();
    let status_file = dir.path().join("status.json");
    let agent = Agent::with_s3_at(&proxy.url, "b");
    let run = agent
        .at(&cluster)
        .with("--schedule", "* * * * * *")
        .with("--keep-last", "1")
        .with("--status-file", text(&status_file));
    let status = || -> serde_json::Value {
        serde_json::from_slice(&std::fs::read(&status_file).expect("a status")).expect("JSON")
    };
    proxy.set(ProxyFault::Refuse("DELETE", 403, "AccessDenied"));
    run.backup(&["run", "--runs", "2"]).await.ok();
    let reported = status();
    assert!(
        reported["last_error"].as_str().expect("an error").contains("AccessDenied"),
        "{reported}"
    );
    assert!(reported["last_success_at"].is_string() && reported["n_failures"] == 0, "{reported}");
    agent.backup(&["check"]).await.fails_with(6, "pruning has been failing since");

    proxy.set(ProxyFault::None);
    run.backup(&["run", "--runs", "1"]).await.ok();
    assert!(status()["last_error"].is_null(), "{}", status());
    agent.backup(&["check"]).await.ok();

    let inbox = Inbox::start().await;
    let notifying = inbox.attach(&agent.at(&cluster));
    let running = Observed::start(&notifying, &["--schedule", "@every 2s", "--keep-last", "1"]);
    running.until_healthy("active").await;
    proxy.set(ProxyFault::Refuse("DELETE", 403, "AccessDenied"));
    running.until(|_| inbox.events() == ["check_failed"]).await;
}

/// Deletions fail until the agent gives up on one, and sends another kind of request.
#[tokio::test(flavor = "multi_thread")]
async fn a_prune_resumes_after_an_outage() {
    static HAS_BEGUN: AtomicBool = AtomicBool::new(false);
    static HAS_ENDED: AtomicBool = AtomicBool::new(false);
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let store = Agent::with_s3_at(&proxy.url, "b");
    for _ in 0..2 {
        store.at(&cluster).backup(&["now"]).await.ok();
    }
    proxy.set(ProxyFault::Rewrite(|request, _| {
        let is_delete = request.starts_with("DELETE");
        let has_begun = HAS_BEGUN.fetch_or(is_delete, Ordering::SeqCst);
        let has_ended = HAS_ENDED.fetch_or(has_begun && !is_delete, Ordering::SeqCst);
        (is_delete && !has_ended).then(|| response(503, ""))
    }));
    store.backup(&["prune", "--keep-last", "1"]).await.ok();
    assert!(proxy.n_refused() > 0);
    store.backup(&["check"]).await.ok();
}

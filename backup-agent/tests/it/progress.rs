//! Progress lines: on a terminal, and nowhere else.

use crate::support::{Agent, Cluster, StrictS3, put_many, temp_dir, text};

/// Backup, verify, copy and restore show progress with throughput and ETA, and clear it afterwards. Without a terminal they print only
/// plain lines.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn progress_bars_appear_only_on_a_terminal() {
    let cluster = Cluster::start("3.7.4", 1).await;
    put_many(&cluster.client().await, "k", 40, 1_000_000).await;
    let server = StrictS3::start().await;
    let dir = temp_dir();
    let agent = Agent::with_s3_at(&server.url, "b");
    let take = agent.at(&cluster).with("--compression", "none");
    let shown = take.on_terminal(&["backup", "now"], &[]).await.ok().stdout;
    for what in ["receiving the snapshot [", "checking every page and row", "uploading ["] {
        assert!(shown.contains(what), "{what}: {shown}");
    }
    assert!(shown.contains("MiB/s, ") && shown.contains(" left)"), "{shown}");
    let shown = agent.on_terminal(&["backup", "verify", "latest"], &[]).await.ok().stdout;
    assert!(shown.contains("downloading ["), "{shown}");
    // The progress bar is cleared, so the last line has only the result.
    let last = shown.trim_end().rsplit(['\r', '\n']).next().expect("a line");
    assert!(last.contains(" is intact: ") && !last.contains("checking"), "{last:?}");
    let data_dir = dir.path().join("data");
    let restore = agent.with("--data-dir", text(&data_dir));
    let shown = restore.on_terminal(&["backup", "restore", "latest"], &[]).await.ok().stdout;
    assert!(shown.contains("writing the data directory"), "{shown}");
    let there = format!("file://{}", dir.path().join("there").display());
    let shown =
        agent.with("--store", &there).on_terminal(&["backup", "copy"], &[]).await.ok().stdout;
    assert!(shown.contains("copying ["), "{shown}");

    let plain = take.backup(&["now"]).await.ok();
    assert!(!plain.stderr.contains('\r') && !plain.stderr.contains("uploading ["));
    assert!(!plain.stderr.contains('\u{1b}') && !plain.stdout.contains('\u{1b}'));
}

//! Reading the recorded changes: what it takes of the disk, and what a failed read reports.

use std::process::Output;

use crate::support::{Agent, Running, S3Server, Stage, compact, get_all, put_many, temp_dir, text};

async fn start() -> (Stage, S3Server) {
    let s3 = S3Server::start().await;
    let stage = Stage::start("3.7.4", 1).await.with_store(Agent::with_s3(&s3, "prod"));
    (Stage { client: stage.client.with_timeout(None), ..stage }, s3)
}

impl Stage {
    /// Records a restore window that starts with backup number `n_backups`, and has these writes to one key.
    async fn record_window(&self, n_backups: usize, prefix: &str, n_writes: usize, size: usize) {
        let mut recorder = Running::recorder(&self.agent, "1s");
        self.store.wait_for_backups(n_backups).await;
        for _ in 0..n_writes {
            put_many(&self.client, prefix, 1, size).await;
        }
        self.store.wait_recorded(get_all(&self.client).await.1).await;
        recorder.terminate();
    }

    async fn end_window(&self) {
        let revision = put_many(&self.client, "/other", 3, 1).await;
        compact(&self.client, revision).await;
    }

    /// Runs the agent with a spool on a disk that has 16 MB free, apart from the reserve.
    async fn on_small_disk(&self, arguments: &[&str]) -> Output {
        let disk = temp_dir();
        let agent = self.store.with("--spool-dir", text(disk.path()));
        let script = r#"mount -t tmpfs -o size=200000000 none "$0" && fallocate -l 120000000 "$0/member" && exec "$@""#;
        let unshare = ["unshare", "--mount", "sh", "-c", script, text(disk.path())];
        let command = agent.command_under(&unshare, arguments);
        tokio::process::Command::from(command).output().await.expect("the agent starts")
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_small_disk_suffices_for_the_list_and_keeps_its_reserve() {
    let (stage, _s3) = start().await;
    stage.record_window(1, "/app", 30, 1_000_000).await;
    let listed = stage.on_small_disk(&["history", "/app/"]).await;
    let lines = String::from_utf8_lossy(&listed.stdout);
    assert!(listed.status.success() && lines.contains("10 older events"), "{listed:?}");
    // Reading a value keeps the key's versions.
    let read = stage.on_small_disk(&["backup", "keys", "/app/"]).await;
    assert!(String::from_utf8_lossy(&read.stderr).contains("stopped, to leave"), "{read:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_unreadable_store_is_not_reported_as_having_no_changes() {
    let (stage, s3) = start().await;
    stage.record_window(1, "/app", 2, 1).await;
    let listed = stage.store.list().await;
    stage.end_window().await;
    stage.record_window(2, "/later", 1, 1).await;
    let history = ["history", "/app/"];
    stage.store.run(&history).await.ok().prints("changed  /app/00000");

    let rejected = stage.agent.with_variable("AWS_SECRET_ACCESS_KEY", "mistyped");
    let screen = rejected.on_terminal(&["restore-keys", "/app/"], &[]).await.fails(6).stdout;
    assert!(!screen.contains("has no deletion"), "{screen}");

    let object = listed["backups"][0]["snapshot"]["object"].as_str().expect("an object");
    let path = s3.object_path(&format!("prod/{object}"));
    let size = std::fs::read(&path).expect("the first backup").len();
    std::fs::write(&path, vec![0; size]).expect("a file");
    let failed = stage.store.run(&history).await.fails(3);
    assert!(!failed.stdout.contains("No changes"), "{}", failed.stdout);
    let (_, since) = failed.stderr.split_once("add --since ").expect("a hint");
    let later = stage.store.run(&["history", "/later/", "--since", since.trim()]).await.ok();
    assert!(later.stdout.contains("created  /later/00000"), "{}", later.stdout);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn damaged_deltas_are_not_reported_as_having_no_changes() {
    let (stage, s3) = start().await;
    stage.record_window(1, "/app", 2, 1).await;
    stage.end_window().await;
    let mut pending = vec![s3.object_path("prod")];
    while let Some(path) = pending.pop() {
        if let Ok(entries) = path.read_dir() {
            pending.extend(entries.map(|entry| entry.expect("an entry").path()));
        } else if text(&path).contains("/deltas/") {
            let size = std::fs::read(&path).expect("a delta").len();
            std::fs::write(&path, vec![0; size]).expect("a file");
        }
    }
    stage.store.run(&["history", "/app/"]).await.fails(3);
    stage.agent.on_terminal(&["restore-keys", "/app/"], &[]).await.fails(3);
}

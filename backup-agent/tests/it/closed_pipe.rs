//! A reader that goes away, as in `quorate backup now 2>&1 | head -1`, causes no panic and leaves no change half done.

use std::fs::File;
use std::process::Stdio;

use quorate_client::prefix_end;
use quorate_client::proto::etcdserverpb as pb;
use tempfile::TempDir;

use crate::support::{Agent, Cluster, Hook, client, get_all, put_many, server_binary, text};

const ETCD: &str = "3.7.4";
const N_KEYS: usize = 300;
/// As a shell shows a process that SIGPIPE has ended.
const EXIT_PIPE: i32 = 141;

/// A cluster with keys, and a directory for its store.
struct Stage {
    cluster: Cluster,
    store: Agent,
    /// `store` with the cluster's endpoints.
    agent: Agent,
    directory: TempDir,
}

impl Stage {
    async fn start() -> Self {
        let cluster = Cluster::start(ETCD, 1).await;
        put_many(&client(&cluster.endpoints()).await, "k", N_KEYS, 10).await;
        let directory = TempDir::new().expect("a directory");
        let store = Agent::with_directory(&directory.path().join("store"));
        let agent = store.clone().with("--endpoints", &cluster.endpoints());
        Self { cluster, store, agent, directory }
    }

    async fn n_backups(&self) -> usize {
        let listed = self.store.backup(&["list", "--output", "json"]).await.ok().json();
        listed["backups"].as_array().expect("backups").len()
    }

    async fn n_keys(&self) -> usize {
        let (keys, _) = get_all(&client(&self.cluster.endpoints()).await).await;
        keys.keys().filter(|key| key.starts_with(b"k/")).count()
    }
}

/// Every write to it fails, whenever it happens.
fn closed_pipe() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

/// Returns the exit code, and what `stderr` has captured.
async fn run(agent: &Agent, arguments: &[&str], stdout: Stdio, stderr: Stdio) -> (i32, String) {
    let mut command = agent.command(arguments);
    command.stdout(stdout).stderr(stderr);
    let output = tokio::task::spawn_blocking(move || command.output());
    let output = output.await.expect("a task").expect("the program starts");
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stderr).into_owned())
}

async fn run_unread(agent: &Agent, arguments: &[&str]) -> i32 {
    run(agent, arguments, closed_pipe(), closed_pipe()).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_and_a_restore_of_keys_run_to_their_end() {
    let stage = Stage::start().await;
    assert_eq!(run_unread(&stage.agent, &["backup", "now"]).await, 0);
    assert_eq!(stage.n_backups().await, 1);

    let range_end = prefix_end(b"k/");
    let deletion = pb::DeleteRangeRequest { key: "k/".into(), range_end, prev_kv: false };
    client(&stage.cluster.endpoints()).await.kv().delete(deletion).await.expect("deleted");
    let undo = stage.directory.path().join("undo");
    let restore =
        ["restore-keys", "k/", "--from-backup=latest", "--yes", "--undo-file", text(&undo)];
    assert_eq!(run_unread(&stage.agent, &restore).await, 0);
    assert_eq!(stage.n_keys().await, N_KEYS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_runs_to_its_end() {
    let mut stage = Stage::start().await;
    stage.cluster.kill(0);
    let hook = Hook::new(ETCD);
    let agent = stage
        .store
        .clone()
        .with("--from-data-dir", text(&stage.cluster.members[0].data_dir))
        .with("--data-dir", text(&stage.directory.path().join("new")))
        .with("--work-dir", text(&stage.directory.path().join("work")))
        .with("--server-binary", text(&server_binary(ETCD)))
        .with("--start-hook", &hook.command());
    std::fs::create_dir_all(stage.directory.path().join("store")).expect("a store");
    assert_eq!(run_unread(&agent, &["recover", "--yes"]).await, 0);
    assert_eq!(stage.n_keys().await, N_KEYS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_only_prints_ends_quietly() {
    let stage = Stage::start().await;
    stage.agent.run(&["backup", "now"]).await.ok();
    for line in ["backup list", "backup list --output=json", "backup keys k/", "backup status"] {
        let arguments = &Vec::from_iter(line.split(' '));
        let (code, stderr) = run(&stage.store, arguments, closed_pipe(), Stdio::piped()).await;
        assert_eq!(code, EXIT_PIPE, "{line}: {stderr}");
        assert!(!stderr.contains("error") && !stderr.contains("panic"), "{line}: {stderr}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_that_nobody_reads_keeps_its_exit_code() {
    let directory = TempDir::new().expect("a directory");
    let empty = Agent::with_directory(directory.path());
    let code = empty.backup(&["verify", "latest"]).await.code;
    assert_ne!(code, 0);
    assert_eq!(run_unread(&empty, &["backup", "verify", "latest"]).await, code);
}

/// A script that redirects the result to a file must notice that it is missing.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_fails_a_backup_only_after_it_is_stored() {
    let stage = Stage::start().await;
    let full = File::options().write(true).open("/dev/full").expect("the device");
    let (code, stderr) = run(&stage.agent, &["backup", "now"], full.into(), Stdio::piped()).await;
    assert_eq!(code, 1, "{stderr}");
    assert_eq!(stderr.matches("error: write to standard output").count(), 1, "{stderr}");
    assert_eq!(stage.n_backups().await, 1);
}

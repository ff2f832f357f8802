//! A reader that goes away, as in `quorate backup now 2>&1 | head -1`, causes no panic and leaves no change half done.

use std::fs::File;
use std::process::Stdio;

use crate::support::{
    Agent, Hook, RunOutput, Stage, delete_prefix, n_keys, put_many, temp_dir, text,
};

const ETCD: &str = "3.7.4";
const N_KEYS: usize = 300;
/// As a shell shows a process that SIGPIPE has ended.
const EXIT_PIPE: i32 = 141;

async fn start() -> Stage {
    let stage = Stage::start(ETCD, 1).await;
    put_many(&stage.client, "k", N_KEYS, 10).await;
    stage
}

/// Every write to it fails, whenever it happens.
fn closed_pipe() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

async fn run(agent: &Agent, arguments: &[&str], stdout: Stdio, stderr: Stdio) -> RunOutput {
    let mut command = agent.command(arguments);
    command.stdout(stdout).stderr(stderr);
    Agent::finish(command).await
}

async fn run_unread(agent: &Agent, arguments: &[&str]) -> i32 {
    run(agent, arguments, closed_pipe(), closed_pipe()).await.code
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_and_a_restore_of_keys_run_to_their_end() {
    let stage = start().await;
    assert_eq!(run_unread(&stage.agent, &["backup", "now"]).await, 0);
    assert_eq!(stage.store.n_backups().await, 1);

    delete_prefix(&stage.client, "k/").await;
    let undo = stage.path("undo");
    let restore =
        ["restore-keys", "k/", "--from-backup=latest", "--yes", "--undo-file", text(&undo)];
    assert_eq!(run_unread(&stage.agent, &restore).await, 0);
    assert_eq!(n_keys(&stage.cluster.client().await, "k/").await, N_KEYS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_runs_to_its_end() {
    let mut stage = start().await;
    stage.cluster.kill(0);
    let hook = Hook::new(ETCD);
    let agent = stage.recovery(&stage.store).with_server(ETCD).with_hook(&hook);
    std::fs::create_dir_all(&stage.store_dir).expect("a store");
    assert_eq!(run_unread(&agent, &["recover", "--yes"]).await, 0);
    assert_eq!(n_keys(&stage.cluster.client().await, "k/").await, N_KEYS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_only_prints_ends_quietly() {
    let stage = start().await;
    stage.agent.backup(&["now"]).await.ok();
    for line in ["backup list", "backup list --output=json", "backup keys k/", "backup status"] {
        let arguments = &Vec::from_iter(line.split(' '));
        let RunOutput { code, stderr, .. } =
            run(&stage.store, arguments, closed_pipe(), Stdio::piped()).await;
        assert_eq!(code, EXIT_PIPE, "{line}: {stderr}");
        assert!(!stderr.contains("error") && !stderr.contains("panic"), "{line}: {stderr}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_that_nobody_reads_keeps_its_exit_code() {
    let directory = temp_dir();
    let empty = Agent::with_directory(directory.path());
    let code = empty.backup(&["verify", "latest"]).await.code;
    assert_ne!(code, 0);
    assert_eq!(run_unread(&empty, &["backup", "verify", "latest"]).await, code);
}

/// A script that redirects the result to a file must notice that it is missing.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_fails_a_backup_only_after_it_is_stored() {
    let stage = start().await;
    let full = File::options().write(true).open("/dev/full").expect("the device");
    let RunOutput { code, stderr, .. } =
        run(&stage.agent, &["backup", "now"], full.into(), Stdio::piped()).await;
    assert_eq!(code, 1, "{stderr}");
    assert_eq!(stderr.matches("error: write to standard output").count(), 1, "{stderr}");
    assert_eq!(stage.store.n_backups().await, 1);
}

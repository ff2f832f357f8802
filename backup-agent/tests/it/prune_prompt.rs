//! `prune` honours the pins that are set while it waits for confirmation.

use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use testbed::programs;

use crate::support::{Running, Stage, put_many, text};

/// Runs `prune` on a terminal, calls `at_prompt`, and confirms. Returns the screen.
fn prune_on_terminal(store: &Path, at_prompt: impl FnOnce()) -> String {
    let (quorate, store) = (text(programs::quorate()), text(store));
    let line =
        format!("exec {quorate} backup prune --keep-last 1 --keep-deltas 1ms --store {store}");
    let mut script = Command::new("timeout");
    script.args(["120", "script", "--quiet", "--return", "--command", &line, "/dev/null"]);
    script.env("PATH", programs::path());
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("runs");
    let mut keyboard = child.stdin.take().expect("an input");
    let (mut screen, mut shown) = (child.stdout.take().expect("an output"), Vec::new());
    while !shown.ends_with(b"to cancel: ") {
        let mut byte = [0];
        assert!(screen.read_exact(&mut byte).is_ok(), "{}", String::from_utf8_lossy(&shown));
        shown.extend(byte);
    }
    at_prompt();
    writeln!(keyboard, "delete").expect("typed");
    screen.read_to_end(&mut shown).expect("read");
    let shown = String::from_utf8_lossy(&shown).into_owned();
    assert!(child.wait().expect("ends").success(), "{shown}");
    shown
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_loss_pin_keeps_its_deltas() {
    let Stage { client, store, agent, store_dir, .. } = &Stage::start("3.7.4", 1).await;
    let first = agent.back_up().await;
    let mut recorder = Running::recorder(agent, "100ms");
    store.wait_recording().await;
    let last = put_many(client, "k", 5, 1).await;
    store.wait_recorded(last).await;
    recorder.terminate();
    for _ in 0..2 {
        agent.backup(&["now"]).await.ok();
    }
    let timeline = store_dir.join(first["cluster_id"].as_str().expect("an ID"));
    let pin = timeline.join(format!("{}.key-loss.pin", first["id"].as_str().expect("an ID")));
    let n_deltas = || timeline.join("deltas").read_dir().map_or(0, Iterator::count);

    let shown = prune_on_terminal(store_dir, || std::fs::write(&pin, "{}\n").expect("written"));
    assert!(shown.contains("objects with changes"), "{shown}");
    let between = (last - 1).to_string();
    store.backup(&["get", "k/00003", "--revision", &between]).await.ok();

    std::fs::remove_file(&pin).expect("removed");
    agent.backup(&["now"]).await.ok();
    assert_ne!(n_deltas(), 0);
    prune_on_terminal(store_dir, || {});
    assert_eq!(n_deltas(), 0);
}

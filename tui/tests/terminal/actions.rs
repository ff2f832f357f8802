//! Runs palette actions in a real terminal, on Quorate and three etcd releases. Each must leave a working cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use testbed::temporary::{Cluster, Setup};
use testbed::{Version, free_url, programs, reference, thorough};

use crate::start_in;
use crate::tmux::Terminal;

/// The servers for an action whose plan the incident catalogue runs on the newer etcd releases.
fn oldest_etcd_and_quorate() -> [PathBuf; 2] {
    [reference(Version::V3_4_23, "etcd"), programs::server().to_owned()]
}

/// The servers that the dashboard supports.
pub fn servers() -> Vec<PathBuf> {
    let all = [Version::V3_4_23, Version::V3_5_1, Version::V3_7_4];
    let etcd = thorough(&all[..1], &all);
    etcd.iter()
        .copied()
        .map(|version| reference(version, "etcd"))
        .chain([programs::server().to_owned()])
        .collect()
}

pub fn open(cluster: &Cluster, home: &Path) -> Terminal {
    let terminal = Terminal::open(120, 44);
    start_in(&terminal, home, &format!("--write --endpoints {}", cluster.endpoints().join(",")));
    terminal.wait_for("WRITE");
    terminal
}

/// The number of finished steps, from the title of the progress dialog.
fn steps_done(screen: &str) -> Option<usize> {
    screen.lines().find_map(|line| line.split_once(" steps, ")?.0.rsplit(' ').nth(2)?.parse().ok())
}

/// Waits until the action in the dialog has succeeded. Its effect can show earlier, while `q` still asks for
/// confirmation. The time limit applies to each step.
pub fn wait_for_end(terminal: &Terminal) {
    let mut n_done = None;
    loop {
        let screen = terminal.wait_until("the next step or the end of the action", |screen| {
            screen.contains("│ done") || steps_done(screen) > n_done
        });
        if screen.contains("│ done") {
            return;
        }
        n_done = steps_done(&screen);
    }
}

pub fn quit(terminal: &Terminal) {
    terminal.press("Escape");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// Confirms a plan with `y`, and waits until its action has started.
pub fn confirm(terminal: &Terminal) {
    answer_plan(terminal, "y confirm", |_| "y".to_owned());
}

/// Confirms a plan with the cluster name that it asks for, and waits until its action has started.
pub fn type_the_name(terminal: &Terminal) {
    answer_plan(terminal, " to confirm: ", |screen| {
        let (before, _) = screen.split_once(" to confirm: ").expect("the prompt is on the screen");
        // One write with the Enter, so that the dashboard reads the whole answer at once.
        format!("{}\r", before.rsplit(' ').next().unwrap_or_default())
    });
}

/// Types `answer` at a plan's prompt. Any snapshot can change the plan between the prompt and the answer. The dashboard
/// then rejects the answer in its status line, and only in that case is the answer repeated.
fn answer_plan(terminal: &Terminal, prompt: &str, answer: impl Fn(&str) -> String) {
    let is_rejected = |screen: &str| {
        screen.lines().any(|line| {
            line.starts_with(" the plan just changed") || line.starts_with(" BLOCKED: ")
        })
    };
    let has_started = |screen: &str| steps_done(screen).is_some() && !screen.contains("[ Cancel ]");
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let screen = terminal.wait_until(&format!("{prompt:?}"), |screen| {
            screen.contains(prompt) && !is_rejected(screen)
        });
        terminal.type_text(&answer(&screen));
        let screen = terminal.wait_until("the start of the action", |screen| {
            has_started(screen) || is_rejected(screen)
        });
        if has_started(&screen) {
            return;
        }
        assert!(Instant::now() < deadline, "the plan keeps changing:\n{screen}");
        // Any key clears the status line, so that this rejection is not mistaken for the next one.
        terminal.press("Up");
    }
}

async fn put(
    client: &Client,
    key: &str,
    value: Vec<u8>,
) -> Result<(), quorate_client::ClientError> {
    let request = pb::PutRequest {
        key: key.to_owned().into_bytes().into(),
        value: value.into(),
        ..Default::default()
    };
    client.kv().put(request).await.map(drop)
}

/// Whether the row of n1 or n2 shows this role.
fn has_survivor(screen: &str, role: &str) -> bool {
    let words: Vec<&str> = screen.split_whitespace().collect();
    words.windows(2).any(|pair| matches!(pair[0], "n1" | "n2") && pair[1] == role)
}

/// A dead member is removed, and its replacement is added, started when the dashboard asks, and promoted.
#[test]
#[ignore = "long"]
fn a_dead_member_is_replaced() {
    for server in oldest_etcd_and_quorate() {
        let setup = Setup { server: server.clone(), n_members: 3, flags: vec![] };
        let mut cluster = Cluster::start_as(setup);
        let home = tempfile::tempdir().expect("a directory");
        let terminal = open(&cluster, home.path());
        terminal.wait_for("3 of 3 alive");
        cluster.kill(2);
        terminal.wait_for("n3 is dead");
        // If n3 was the leader, the election changes the plan's checks, which clears a partly typed name.
        terminal.wait_until("a leader and a follower among the survivors", |screen| {
            has_survivor(screen, "leader") && has_survivor(screen, "follower")
        });
        let peer = free_url();
        terminal.type_line(&format!(":member-replace n3 n4 {peer}"));
        type_the_name(&terminal);
        terminal.wait_for("needs you");
        terminal.press("c");
        let line = terminal.copied("--initial-cluster=");
        let (_, initial) =
            line.split_once("--initial-cluster=").expect("the start command is on the screen");
        let initial = initial.split([' ', '\'']).next().unwrap_or_default().to_owned();
        cluster.join(&server, "n4", &peer, &initial);
        wait_for_end(&terminal);
        terminal.wait_for("5 of 5 steps");
        terminal.press("Escape");
        terminal.wait_for("3 of 3 alive, can lose 1");
        quit(&terminal);
    }
}

/// With the quota mostly filled by history, the plan reclaims the space, disarms the alarm and verifies writes.
#[test]
#[ignore = "long"]
fn writes_are_allowed_again() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    for server in oldest_etcd_and_quorate() {
        let mut flags = vec!["--quota-backend-bytes=16777216".to_owned()];
        if server == programs::server() {
            // Otherwise Quorate would disarm the alarm automatically.
            flags.push("--nospace-disarm-after=0s".into());
        }
        let cluster = Cluster::start_as(Setup { server, n_members: 3, flags });
        let config = Config::new(cluster.endpoints());
        let client = runtime.block_on(Client::connect(config)).expect("a client");
        let is_full = runtime.block_on(async {
            for number in 0..600_u32 {
                let value = number.to_le_bytes().repeat(25_000);
                if let Err(error) = put(&client, "/same", value).await {
                    return error.message().contains("space exceeded");
                }
            }
            false
        });
        assert!(is_full, "the quota was never reached");
        let home = tempfile::tempdir().expect("a directory");
        let terminal = open(&cluster, home.path());
        terminal.wait_for_all(&["NOSPACE", " of 3 alive"]);
        terminal.type_line(":disarm");
        confirm(&terminal);
        wait_for_end(&terminal);
        terminal.wait_for("re-enable writes: done");
        runtime.block_on(put(&client, "/after", b"works".to_vec())).expect("writes work again");
        quit(&terminal);
    }
}

/// Writes continue during a rolling defragmentation. None fails, except during etcd's leadership transfer.
#[test]
fn writes_continue_during_defragmentation() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    for server in servers() {
        let is_etcd = server != programs::server();
        let cluster = Cluster::start_as(Setup { server, n_members: 3, flags: vec![] });
        let config = Config::new(cluster.endpoints());
        let client = runtime.block_on(Client::connect(config)).expect("a client");
        let (is_over, n_written) =
            (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let load = {
            let (is_over, n_written) = (Arc::clone(&is_over), Arc::clone(&n_written));
            runtime.spawn(async move {
                let mut errors = Vec::new();
                while !is_over.load(Ordering::SeqCst) {
                    match put(&client, "/load", vec![7; 1000]).await {
                        Ok(_) => _ = n_written.fetch_add(1, Ordering::SeqCst),
                        Err(error) => {
                            errors.push(error);
                            tokio::time::sleep(Duration::from_millis(100)).await;
                        }
                    }
                }
                errors
            })
        };
        let home = tempfile::tempdir().expect("a directory");
        let terminal = open(&cluster, home.path());
        // Until a member's metrics have arrived, its FSYNC is unknown, and the plan takes it for etcd.
        terminal.wait_until("every member's metrics", |screen| {
            let rows =
                screen.lines().filter(|row| row.contains("leader") || row.contains("follower"));
            rows.filter(|row| !row.contains('–')).count() == 3
        });
        terminal.type_line(":defrag");
        terminal.wait_for("y confirm");
        let before = n_written.load(Ordering::SeqCst);
        confirm(&terminal);
        wait_for_end(&terminal);
        terminal.wait_for(if is_etcd { "4 of 4 steps" } else { "3 of 3 steps" });
        is_over.store(true, Ordering::SeqCst);
        let mut errors = runtime.block_on(load).expect("the load ends");
        // During a leadership transfer, etcd rejects proposals, and silently drops the one that a follower has just forwarded.
        errors.retain(|error| !(is_etcd && error.to_string().contains("proposal dropped")));
        assert!(errors.len() <= usize::from(is_etcd), "{errors:?}");
        assert!(n_written.load(Ordering::SeqCst) > before, "no write succeeded during the action");
        quit(&terminal);
    }
}

/// The members that do not respond from here may have a quorum, and newer writes.
#[test]
fn a_snapshot_without_a_leader_needs_the_members_name() {
    let mut cluster = Cluster::start(3);
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    terminal.wait_for("3 of 3 alive");
    cluster.kill(1);
    cluster.kill(2);
    terminal.wait_for_all(&["no quorum", "no leader"]);
    terminal.type_line(":snapshot saved.db");
    terminal.wait_for_all(&["BLOCKED", "n1 may lack recent writes"]);
    terminal.press("Escape");
    terminal.wait_until("the plan to close", |screen| !screen.contains("Plan:"));
    terminal.type_line(":snapshot saved.db n1");
    confirm(&terminal);
    wait_for_end(&terminal);
    assert!(home.path().join("saved.db").exists());
}

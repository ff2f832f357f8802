//! Runs palette actions in a real terminal, on Quorate and three etcd releases. Each must leave a working cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use testbed::{Version, reference, thorough};

use crate::cluster::{Cluster, Setup, free_port};
use crate::tmux::Terminal;
use crate::{quorate_server, start_in};

/// The servers that the dashboard supports.
pub fn servers() -> Vec<PathBuf> {
    let all = [Version::V3_4_23, Version::V3_5_1, Version::V3_7_4];
    let etcd = thorough(&all[..1], &all);
    etcd.iter()
        .copied()
        .map(|version| reference(version, "etcd"))
        .chain([quorate_server()])
        .collect()
}

pub fn open(cluster: &Cluster, home: &Path) -> Terminal {
    let terminal = Terminal::open(120, 44);
    start_in(&terminal, home, &format!("--write --endpoints {}", cluster.endpoints().join(",")));
    terminal.wait_for("WRITE");
    terminal
}

/// Waits until the action in the dialog has ended. Its effect can show earlier, while `q` still asks for confirmation.
pub fn wait_for_end(terminal: &Terminal) {
    terminal.wait_for("│ done");
}

pub fn quit(terminal: &Terminal) {
    terminal.press("Escape");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// Types the cluster name that a plan asks for.
pub fn type_the_name(terminal: &Terminal) {
    let screen = terminal.wait_for(" to confirm: ");
    let (before, _) = screen.split_once(" to confirm: ").expect("the prompt is on the screen");
    let name = before.rsplit(' ').next().unwrap_or_default().to_owned();
    terminal.type_line(&name);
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
fn a_dead_member_is_replaced() {
    for server in servers() {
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
        let peer = format!("http://127.0.0.1:{}", free_port());
        terminal.type_line(&format!(":member-replace n3 n4 {peer}"));
        type_the_name(&terminal);
        terminal.wait_for("needs you");
        terminal.press("c");
        let line = terminal.copied("--initial-cluster=");
        let (_, initial) =
            line.split_once("--initial-cluster=").expect("the start command is on the screen");
        let initial = initial.split([' ', '\'']).next().unwrap_or_default().to_owned();
        cluster.join(&server, "n4", &peer, &initial);
        terminal.wait_for("5 of 5 steps");
        wait_for_end(&terminal);
        terminal.press("Escape");
        terminal.wait_for("3 of 3 alive, can lose 1");
        quit(&terminal);
    }
}

/// With the quota mostly filled by history, the plan reclaims the space, disarms the alarm and verifies writes.
#[test]
fn writes_are_allowed_again() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    for server in servers() {
        let mut flags = vec!["--quota-backend-bytes=16777216".to_owned()];
        if server == quorate_server() {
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
        terminal.wait_for("NOSPACE");
        terminal.type_line(":disarm");
        terminal.wait_for("y confirm");
        terminal.press("y");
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
        let is_etcd = server != quorate_server();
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
                            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                        }
                    }
                }
                errors
            })
        };
        let home = tempfile::tempdir().expect("a directory");
        let terminal = open(&cluster, home.path());
        terminal.wait_for("3 of 3 alive");
        terminal.type_line(":defrag");
        terminal.wait_for("y confirm");
        let before = n_written.load(Ordering::SeqCst);
        // The load can change a check's verdict. The dialog then ignores `y` briefly, so that the operator reads it again.
        terminal.wait_until("the confirmed plan", |screen| {
            let is_asking = screen.contains("[ Cancel ]");
            if is_asking {
                terminal.press("y");
                std::thread::sleep(std::time::Duration::from_secs(1));
            }
            !is_asking
        });
        terminal.wait_for(if is_etcd { "4 of 4 steps" } else { "3 of 3 steps" });
        wait_for_end(&terminal);
        is_over.store(true, Ordering::SeqCst);
        let mut errors = runtime.block_on(load).expect("the load ends");
        // During a leadership transfer, etcd rejects proposals, and silently drops the one that a follower has just forwarded.
        errors.retain(|error| !(is_etcd && error.to_string().contains("proposal dropped")));
        assert!(errors.len() <= usize::from(is_etcd), "{errors:?}");
        assert!(n_written.load(Ordering::SeqCst) > before, "no write succeeded during the action");
        quit(&terminal);
    }
}

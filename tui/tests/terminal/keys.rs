//! Tests changing keys and undoing changes from the dashboard, watches, and the report of an interrupted action.

use std::net::TcpListener;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use testbed::temporary::{Cluster, Setup};
use testbed::{Version, programs, reference};
use unicode_width::UnicodeWidthStr;

use crate::actions::{confirm, open, quit};
use crate::start_in;
use crate::tmux::Terminal;

/// Runs `etcdctl` and returns its output.
pub fn etcdctl(endpoint: &str, words: &[&str]) -> String {
    let mut command = std::process::Command::new(reference(Version::V3_7_4, "etcdctl"));
    let output = command.args(["--endpoints", endpoint]).args(words).output();
    String::from_utf8(output.expect("etcdctl runs").stdout).expect("text")
}

/// Types a command and confirms its plan with `y`.
fn make(terminal: &Terminal, line: &str) {
    terminal.type_line(line);
    confirm(terminal);
    terminal.wait_for("undo this change");
}

/// A put or delete can be undone from its result dialog, through a normal plan, unless the key has changed since.
#[test]
#[ignore = "long"]
fn key_change_is_undone() {
    for server in [reference(Version::V3_7_4, "etcd"), programs::server().to_owned()] {
        let cluster = Cluster::start_as(Setup { server, n_members: 1, flags: vec![] });
        let endpoint = cluster.endpoint(0);
        let read = || etcdctl(&endpoint, &["get", "--print-value-only", "/limit"]);
        etcdctl(&endpoint, &["put", "/limit", "100"]);
        let home = tempfile::tempdir().expect("a directory");
        let terminal = open(&cluster, home.path());
        terminal.wait_for("1 of 1 alive");
        make(&terminal, ":put /limit 200");
        assert_eq!(read(), "200\n");
        terminal.press("a");
        terminal.wait_for("Plan: write /limit, 3 bytes");
        confirm(&terminal);
        terminal.wait_for("undo this change");
        assert_eq!(read(), "100\n");
        terminal.press("Escape");
        make(&terminal, ":del /limit");
        assert_eq!(read(), "");
        terminal.press("Escape");
        // The command also works after the dialog is closed.
        terminal.type_line(":put-back");
        terminal.wait_for("Plan: create /limit, 3 bytes");
        confirm(&terminal);
        terminal.wait_for("undo this change");
        assert_eq!(read(), "100\n");
        terminal.press("Escape");
        make(&terminal, ":put /limit 300");
        etcdctl(&endpoint, &["put", "/limit", "somebody's"]);
        terminal.press("a");
        terminal.wait_for("Plan: write /limit");
        confirm(&terminal);
        terminal.wait_for("another client changed the data since");
        assert_eq!(read(), "somebody's\n");
        quit(&terminal);
    }
}

/// A key that another client deleted or overwrote can be found on the key screen and restored from its menu.
#[test]
#[ignore = "long"]
fn other_clients_changes_are_restored() {
    for server in [reference(Version::V3_7_4, "etcd"), programs::server().to_owned()] {
        let cluster = Cluster::start_as(Setup { server, n_members: 1, flags: vec![] });
        let endpoint = cluster.endpoint(0);
        let read = || etcdctl(&endpoint, &["get", "--print-value-only", "/host"]);
        let fill = || (0..20).for_each(|_| drop(etcdctl(&endpoint, &["put", "/other", "x"])));
        etcdctl(&endpoint, &["put", "/host", "first"]);
        etcdctl(&endpoint, &["put", "/host", "second"]);
        fill();
        etcdctl(&endpoint, &["del", "/host"]);
        fill();
        let home = tempfile::tempdir().expect("a directory");
        let terminal = open(&cluster, home.path());
        terminal.wait_for("1 of 1 alive");
        terminal.type_line(":key /host");
        terminal.wait_for("DELETED at revision 24");
        terminal.press("a");
        terminal.wait_for("restore this value (revision 3)");
        terminal.press("Enter");
        terminal.wait_for("Plan: create /host, 6 bytes");
        confirm(&terminal);
        terminal.wait_for("undo this change");
        assert_eq!(read(), "second\n");
        terminal.press("Escape");
        etcdctl(&endpoint, &["put", "/host", "wrong"]);
        terminal.press("r");
        terminal.wait_for("wrong");
        terminal.press("[");
        terminal.wait_for("second");
        terminal.press("a");
        terminal.wait_for("restore this value");
        terminal.press("Enter");
        terminal.wait_for("Plan: write /host, 6 bytes");
        confirm(&terminal);
        terminal.wait_for("undo this change");
        assert_eq!(read(), "second\n");
        quit(&terminal);
    }
}

/// When a watch's member hangs, the watch moves to another member without missing a change.
#[test]
#[ignore = "long"]
fn watch_fails_over_from_a_hung_member() {
    let cluster = Cluster::start(3);
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    terminal.wait_for("3 of 3 alive");
    terminal.type_line(":watch /app/");
    terminal.wait_for("no changes since");
    for silent in 0..3 {
        cluster.pause(silent);
        let key = format!("/app/without-{silent}");
        let other = cluster.endpoint((silent + 1) % 3);
        terminal.wait_until("the change", |screen| {
            etcdctl(&other, &["--command-timeout=2s", "put", &key, "x"]);
            screen.contains(&key)
        });
        cluster.resume(silent);
        terminal.wait_for("3 of 3 alive");
    }
    quit(&terminal);
}

/// An edited value becomes a plan with a diff, without the newline that editors append. The draft is kept until it is stored.
#[test]
fn a_value_is_edited() {
    let cluster = Cluster::start(1);
    let endpoint = cluster.endpoint(0);
    let value = r#"{"limit": 100, "note": "don't"}"#;
    etcdctl(&endpoint, &["put", "/config", value]);
    let home = tempfile::tempdir().expect("a directory");
    // This editor replaces the file, as many do.
    let editor = home.path().join("my editor");
    let script = "#!/bin/sh\nsed -i -e s/100/250/ -e s/250,/250,,/ -e s/,,,/,/ -e '$a\\' \"$2\"\n";
    std::fs::write(&editor, script).expect("the editor");
    let terminal = open(&cluster, home.path());
    quit(&terminal);
    terminal.type_line(&format!("export EDITOR=\"sh '{}' --wait\"", editor.display()));
    terminal.type_line(&format!("export XDG_RUNTIME_DIR={}", home.path().display()));
    start_in(&terminal, home.path(), &format!("--endpoints {endpoint}"));
    terminal.wait_for("1 of 1 alive");
    terminal.type_line(":edit /config");
    terminal.wait_for("read-only: type :write to enable actions");
    terminal.type_line(":write");
    terminal.wait_for("WRITE");
    terminal.type_line(":edit /config");
    terminal.wait_for("no longer valid JSON: line 2");
    terminal.press("Escape");
    // The editor reopens the draft and fixes it.
    terminal.type_line(":edit /config");
    terminal.wait_for("continue with the draft");
    terminal.press("Enter");
    let diff = [r#"-   "limit": 100,"#, r#"+   "limit": 250,"#];
    terminal.wait_for_all(&["Plan: write /config, 31 bytes", "CHANGES", diff[0], diff[1]]);
    confirm(&terminal);
    terminal.wait_for("undo this change");
    let stored = etcdctl(&endpoint, &["get", "--print-value-only", "/config"]);
    assert_eq!(stored, format!("{}\n", value.replace("100", "250")));
    quit(&terminal);
    let left = std::fs::read_dir(home.path()).expect("the temporary directory");
    let is_ours = |name: &str| name.starts_with("quorate-edit-");
    let left = left.flatten().filter(|file| is_ours(&file.file_name().to_string_lossy()));
    assert_eq!(left.count(), 0, "temporary edit files must be removed");
}

/// For a key that was deleted twice, the latest value is restored, however briefly it existed. If its lease has
/// expired, it is restored without one.
#[test]
fn latest_deleted_value_is_restored() {
    for server in [reference(Version::V3_7_4, "etcd"), programs::server().to_owned()] {
        let cluster = Cluster::start_as(Setup { server, n_members: 1, flags: vec![] });
        let endpoint = cluster.endpoint(0);
        let others = |n| (0..n).for_each(|_| drop(etcdctl(&endpoint, &["put", "/other", "x"])));
        etcdctl(&endpoint, &["put", "/twice", "old"]);
        others(20);
        etcdctl(&endpoint, &["del", "/twice"]);
        others(3);
        let granted = etcdctl(&endpoint, &["lease", "grant", "600"]);
        let lease = granted.split_whitespace().nth(1).expect("the lease ID").to_owned();
        etcdctl(&endpoint, &["put", "/twice", "newer", "--lease", &lease]);
        etcdctl(&endpoint, &["lease", "revoke", &lease]);
        others(12);
        let home = tempfile::tempdir().expect("a directory");
        let terminal = open(&cluster, home.path());
        terminal.wait_for("1 of 1 alive");
        terminal.type_line(":key /twice");
        let screen = terminal.wait_for_all(&["last value:", "newer"]);
        assert!(!screen.contains("or later"), "{screen}");
        let revision = etcdctl(&endpoint, &["get", "/twice", "-w", "fields"]);
        assert!(!revision.contains("\"Value\""), "{revision}");
        terminal.press("a");
        terminal.wait_for("restore this value");
        terminal.press("Enter");
        terminal.wait_for("Plan: create /twice, 5 bytes");
        terminal.wait_for("has expired: the key is restored without a lease");
        confirm(&terminal);
        terminal.wait_for("undo this change");
        assert_eq!(etcdctl(&endpoint, &["get", "--print-value-only", "/twice"]), "newer\n");
        terminal.press("Escape");
        quit(&terminal);
    }
}

/// Changes made while another screen is open appear when the operator returns to the watch.
#[test]
fn background_watch_misses_no_events() {
    let cluster = Cluster::start(1);
    let endpoint = cluster.endpoint(0);
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    terminal.wait_for("1 of 1 alive");
    terminal.type_line(":watch /");
    terminal.wait_for("0 changes seen");
    terminal.press("1");
    terminal.wait_for("MEMBER");
    etcdctl(&endpoint, &["put", "/meanwhile", "x"]);
    terminal.type_line(":watch /");
    terminal.wait_for("/meanwhile");
    quit(&terminal);
}

/// Most keys were last written before the latest compaction.
#[test]
fn a_deleted_key_that_is_older_than_the_compaction_is_restored() {
    let (cluster, home) = (Cluster::start(1), tempfile::tempdir().expect("a directory"));
    for line in ["put /old kept", "put /other 1", "put /other 2", "compact 4", "del /old"] {
        etcdctl(&cluster.endpoint(0), &Vec::from_iter(line.split(' ')));
    }
    let terminal = open(&cluster, home.path());
    terminal.wait_for("healthy");
    terminal.type_line(":key /old");
    terminal.wait_for("DELETED");
    make(&terminal, "a");
    assert_eq!(etcdctl(&cluster.endpoint(0), &["get", "--print-value-only", "/old"]), "kept\n");
}

/// The dashboard is killed or quit while an action waits between steps. Later starts report the finished and remaining
/// steps until the finding is dismissed.
#[test]
#[ignore = "long"]
fn interrupted_action_is_reported() {
    for is_killed in [true, false] {
        interrupt_action(is_killed);
    }
}

fn interrupt_action(is_killed: bool) {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    terminal.wait_for("1 of 1 alive");
    // Hold the port so that no other test gets it, because the cluster will connect to it.
    let peer = TcpListener::bind("127.0.0.1:0").expect("a port");
    let peer_url = format!("http://{}", peer.local_addr().expect("bound port"));
    terminal.type_line(&format!(":member-add n2 {peer_url}"));
    confirm(&terminal);
    terminal.wait_for("needs you");
    if is_killed {
        let child = terminal.child();
        let pid = Pid::from_raw(child).expect("a process id");
        kill_process(pid, Signal::KILL).expect("the process can be signalled");
        let process = format!("/proc/{child}");
        terminal.wait_until("the dashboard's exit", |_| !Path::new(&process).exists());
    } else {
        terminal.press("Escape");
        terminal.press("q");
        terminal.press("s");
        terminal.wait_for("ended-with=0");
    }
    drop(terminal);
    let terminal = Terminal::open(140, 44);
    let arguments = format!("--endpoints {}", cluster.endpoint(0));
    start_in(&terminal, home.path(), &arguments);
    terminal.wait_for("interrupted after 1 of 4 steps");
    terminal.press("2");
    terminal.press("/");
    terminal.type_line("interrupted");
    terminal.wait_for_all(&["done: add a learner", "remaining step 2: ", "remaining step 4: "]);
    terminal.type_line(":act forget");
    // The finding is on display, so it stays until another is selected.
    terminal.wait_for("resolved at");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    start_in(&terminal, home.path(), &arguments);
    let screen = terminal.wait_for("1 of 1 alive");
    assert!(!screen.contains("interrupted after"), "{screen}");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// A value that is too large to format between two frames appears, and Chinese text keeps its columns.
#[test]
fn a_large_chinese_value_is_shown() {
    let cluster = Cluster::start(1);
    etcdctl(
        &cluster.endpoint(0),
        &["put", "/城市", &("名称: 北京\n".repeat(5_000) + "名称: 上海")],
    );
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    terminal.wait_for("1 of 1 alive");
    terminal.type_line(":key /城市");
    terminal.wait_for("名称: 北京");
    terminal.press("G");
    terminal.wait_until("the last row, with its border in the last column", |screen| {
        let width = screen.lines().nth(1).map(UnicodeWidthStr::width);
        screen
            .lines()
            .find(|row| row.contains("名称: 上海"))
            .is_some_and(|row| Some(row.width()) == width)
    });
    quit(&terminal);
}

/// Large values that follow many small ones are counted in full, and the operator can descend to them.
#[test]
fn space_is_exact_and_can_be_navigated() {
    let server = reference(Version::V3_7_4, "etcd");
    let cluster = Cluster::start_as(Setup { server, n_members: 1, flags: vec![] });
    let endpoint = cluster.endpoint(0);
    for n in 0..25 {
        etcdctl(&endpoint, &["put", &format!("/registry/configmaps/default/c{n}"), "x"]);
    }
    for n in 0..4 {
        let key = format!("/registry/configmaps/shop/big{n}");
        etcdctl(&endpoint, &["put", &key, &"x".repeat((100 << 10) + n)]);
    }
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    terminal.wait_for("1 of 1 alive");
    for key in ["4", "Tab", "Enter"] {
        terminal.press(key);
    }
    terminal.wait_for("/registry/configmaps/   401 KiB in 29 keys");
    terminal.press("Enter");
    terminal.wait_for_all(&["/registry/configmaps/shop/   400 KiB in 4 keys", "big3", "100 KiB"]);
    terminal.press("Left");
    terminal.wait_for("[largest keys]");
    terminal.press("G");
    terminal.press("Up");
    terminal.press("Enter");
    terminal.wait_for("│ largest keys");
    quit(&terminal);
}

#[test]
#[ignore = "long"]
fn keys_of_a_lease_are_counted_even_if_not_loaded() {
    let cluster = Cluster::start(1);
    let endpoint = cluster.endpoint(0);
    let granted = etcdctl(&endpoint, &["lease", "grant", "600"]);
    let lease = granted.split_whitespace().nth(1).expect("the lease ID");
    for n in 0..103 {
        etcdctl(&endpoint, &["put", &format!("/k{n:x}"), "v", "--lease", lease]);
    }
    let home = tempfile::tempdir().expect("a directory");
    let terminal = open(&cluster, home.path());
    terminal.wait_for("1 of 1 alive");
    terminal.press("6");
    terminal.wait_for_all(&["FIRST KEY", " 103 "]);
    terminal.press("Enter");
    terminal.wait_for("3 more not loaded");
}

//! Tests changing keys and undoing changes from the dashboard, watches, and the report of an interrupted action.

use std::net::TcpListener;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use testbed::temporary::Cluster;
use testbed::{Version, reference};
use unicode_width::UnicodeWidthStr;

use crate::actions::{confirm, quit};
use crate::scene::{Scene, both_servers, etcdctl, one_member};
use crate::tmux::Terminal;

/// Types a command and confirms its plan with `y`.
fn make(terminal: &Terminal, line: &str) {
    terminal.type_line(line);
    complete(terminal);
}

/// Confirms the open plan, and waits until its change can be undone.
fn complete(terminal: &Terminal) {
    confirm(terminal);
    terminal.wait_for("undo this change");
}

/// A put or delete can be undone from its result dialog, through a normal plan, unless the key has changed since.
#[test]
#[ignore = "long"]
fn key_change_is_undone() {
    for server in both_servers() {
        let scene = Scene::open(one_member(&server));
        let read = || scene.value("/limit");
        scene.etcdctl("put /limit 100");
        make(&scene, ":put /limit 200");
        assert_eq!(read(), "200\n");
        scene.press_for("a", "Plan: write /limit, 3 bytes");
        complete(&scene);
        assert_eq!(read(), "100\n");
        scene.press("Escape");
        make(&scene, ":del /limit");
        assert_eq!(read(), "");
        scene.press("Escape");
        // The command also works after the dialog is closed.
        scene.enter(":put-back", "Plan: create /limit, 3 bytes");
        complete(&scene);
        assert_eq!(read(), "100\n");
        scene.press("Escape");
        make(&scene, ":put /limit 300");
        scene.etcdctl("put /limit somebody's");
        scene.press_for("a", "Plan: write /limit");
        confirm(&scene);
        scene.wait_for("another client changed the data since");
        assert_eq!(read(), "somebody's\n");
        quit(&scene);
    }
}

/// A key that another client deleted or overwrote can be found on the key screen and restored from its menu.
#[test]
#[ignore = "long"]
fn other_clients_changes_are_restored() {
    for server in both_servers() {
        let scene = Scene::open(one_member(&server));
        let read = || scene.value("/host");
        let fill = || (0..20).for_each(|_| drop(scene.etcdctl("put /other x")));
        scene.etcdctl("put /host first");
        scene.etcdctl("put /host second");
        fill();
        scene.etcdctl("del /host");
        fill();
        scene.enter(":key /host", "DELETED at revision 24");
        scene.press_for("a", "restore this value (revision 3)");
        scene.press_for("Enter", "Plan: create /host, 6 bytes");
        complete(&scene);
        assert_eq!(read(), "second\n");
        scene.press("Escape");
        scene.etcdctl("put /host wrong");
        scene.press_for("r", "wrong");
        scene.press_for("[", "second");
        scene.press_for("a", "restore this value");
        scene.press_for("Enter", "Plan: write /host, 6 bytes");
        complete(&scene);
        assert_eq!(read(), "second\n");
        quit(&scene);
    }
}

/// When a watch's member hangs, the watch moves to another member without missing a change.
#[test]
#[ignore = "long"]
fn watch_fails_over_from_a_hung_member() {
    let scene = Scene::open(Cluster::start(3));
    scene.enter(":watch /app/", "no changes since");
    for silent in 0..3 {
        scene.cluster.pause(silent);
        let key = format!("/app/without-{silent}");
        let other = scene.cluster.endpoint((silent + 1) % 3);
        scene.wait_until("the change", |screen| {
            etcdctl(&other, &["--command-timeout=2s", "put", &key, "x"]);
            screen.contains(&key)
        });
        scene.cluster.resume(silent);
        scene.wait_for("3 of 3 alive");
    }
    quit(&scene);
}

/// An edited value becomes a plan with a diff, without the newline that editors append. The draft is kept until it is stored.
#[test]
fn a_value_is_edited() {
    let scene = Scene::new(Cluster::start(1), 120, 44);
    let value = r#"{"limit": 100, "note": "don't"}"#;
    scene.put_all([("/config", value)]);
    // This editor replaces the file, as many do.
    let script = "#!/bin/sh\nsed -i -e s/100/250/ -e s/250,/250,,/ -e s/,,,/,/ -e '$a\\' \"$2\"\n";
    let editor = scene.write("my editor", script);
    scene.type_line(&format!("export EDITOR=\"sh '{}' --wait\"", editor.display()));
    scene.type_line(&format!("export XDG_RUNTIME_DIR={}", scene.home().display()));
    scene.connect("");
    scene.enter(":edit /config", "read-only: type :write to enable actions");
    scene.enter(":write", "WRITE");
    scene.enter(":edit /config", "no longer valid JSON: line 2");
    scene.press("Escape");
    // The editor reopens the draft and fixes it.
    scene.enter(":edit /config", "continue with the draft");
    scene.press("Enter");
    let diff = [r#"-   "limit": 100,"#, r#"+   "limit": 250,"#];
    scene.wait_for_all(&["Plan: write /config, 31 bytes", "CHANGES", diff[0], diff[1]]);
    complete(&scene);
    let stored = scene.value("/config");
    assert_eq!(stored, format!("{}\n", value.replace("100", "250")));
    quit(&scene);
    let left = std::fs::read_dir(scene.home()).expect("the temporary directory");
    let is_ours = |name: &str| name.starts_with("quorate-edit-");
    let left = left.flatten().filter(|file| is_ours(&file.file_name().to_string_lossy()));
    assert_eq!(left.count(), 0, "temporary edit files must be removed");
}

/// For a key that was deleted twice, the latest value is restored, however briefly it existed. If its lease has
/// expired, it is restored without one.
#[test]
fn latest_deleted_value_is_restored() {
    for server in both_servers() {
        let scene = Scene::open(one_member(&server));
        let others = |n| (0..n).for_each(|_| drop(scene.etcdctl("put /other x")));
        scene.etcdctl("put /twice old");
        others(20);
        scene.etcdctl("del /twice");
        others(3);
        let lease = scene.grant_lease();
        scene.etcdctl(&format!("put /twice newer --lease {lease}"));
        scene.etcdctl(&format!("lease revoke {lease}"));
        others(12);
        scene.type_line(":key /twice");
        let screen = scene.wait_for_all(&["last value:", "newer"]);
        assert!(!screen.contains("or later"), "{screen}");
        let revision = scene.etcdctl("get /twice -w fields");
        assert!(!revision.contains("\"Value\""), "{revision}");
        scene.press_for("a", "restore this value");
        scene.press_for("Enter", "Plan: create /twice, 5 bytes");
        scene.wait_for("has expired: the key is restored without a lease");
        complete(&scene);
        assert_eq!(scene.value("/twice"), "newer\n");
        scene.press("Escape");
        quit(&scene);
    }
}

/// Changes made while another screen is open appear when the operator returns to the watch.
#[test]
fn background_watch_misses_no_events() {
    let scene = Scene::open(Cluster::start(1));
    scene.enter(":watch /", "0 changes seen");
    scene.press_for("1", "MEMBER");
    scene.etcdctl("put /meanwhile x");
    scene.enter(":watch /", "/meanwhile");
    quit(&scene);
}

/// Most keys were last written before the latest compaction.
#[test]
fn a_deleted_key_that_is_older_than_the_compaction_is_restored() {
    let scene = Scene::open(Cluster::start(1));
    for line in ["put /old kept", "put /other 1", "put /other 2", "compact 4", "del /old"] {
        scene.etcdctl(line);
    }
    scene.wait_for("healthy");
    scene.enter(":key /old", "DELETED");
    make(&scene, "a");
    assert_eq!(scene.value("/old"), "kept\n");
}

/// This release has the dashboard watch all keys, which the user may not.
#[test]
fn a_history_that_cannot_be_read_is_not_reported_as_empty() {
    let scene = Scene::new(one_member(&reference(Version::V3_4_23, "etcd")), 160, 44);
    for line in [
        "put /app/a x",
        "user add root:a",
        "user grant-role root root",
        "role add app",
        "role grant-permission app read /app/ --prefix",
        "user add ana:b",
        "user grant-role ana app",
        "auth enable",
    ] {
        scene.etcdctl(line);
    }
    let password = scene.write("password", "b");
    scene.connect(&format!("--user ana --password-file {}", password.display()));
    scene.enter(":key /app/gone", "its history could not be read");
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
    let mut scene = Scene::open(Cluster::start(1));
    // Hold the port so that no other test gets it, because the cluster will connect to it.
    let peer = TcpListener::bind("127.0.0.1:0").expect("a port");
    let peer_url = format!("http://{}", peer.local_addr().expect("bound port"));
    scene.type_line(&format!(":member-add n2 {peer_url}"));
    confirm(&scene);
    scene.wait_for("needs you");
    if is_killed {
        let child = scene.child();
        let pid = Pid::from_raw(child).expect("a process id");
        kill_process(pid, Signal::KILL).expect("the process can be signalled");
        let process = format!("/proc/{child}");
        scene.wait_until("the dashboard's exit", |_| !Path::new(&process).exists());
    } else {
        scene.press_for("Escape q s", "ended-with=0");
    }
    scene.terminal = Terminal::open(140, 44);
    let arguments = format!("--endpoints {}", scene.cluster.endpoint(0));
    scene.start(&arguments);
    scene.wait_for("interrupted after 1 of 4 steps");
    scene.press("2");
    scene.press("/");
    scene.type_line("interrupted");
    scene.wait_for_all(&["done: add a learner", "remaining step 2: ", "remaining step 4: "]);
    scene.type_line(":act forget");
    // The finding is on display, so it stays until another is selected.
    scene.wait_for("resolved at");
    scene.press_for("q", "ended-with=0");
    scene.start(&arguments);
    let screen = scene.wait_for("1 of 1 alive");
    assert!(!screen.contains("interrupted after"), "{screen}");
    scene.press_for("q", "ended-with=0");
}

/// A value that is too large to format between two frames appears, and Chinese text keeps its columns.
#[test]
fn a_large_chinese_value_is_shown() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all([("/城市", "名称: 北京\n".repeat(5_000) + "名称: 上海")]);
    scene.enter(":key /城市", "名称: 北京");
    scene.press("G");
    scene.wait_until("the last row, with its border in the last column", |screen| {
        let width = screen.lines().nth(1).map(UnicodeWidthStr::width);
        screen
            .lines()
            .find(|row| row.contains("名称: 上海"))
            .is_some_and(|row| Some(row.width()) == width)
    });
    quit(&scene);
}

/// Large values that follow many small ones are counted in full, and the operator can descend to them.
#[test]
fn space_is_exact_and_can_be_navigated() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all((0..25).map(|n| (format!("/registry/configmaps/default/c{n}"), "x")));
    let big = |n: usize| (format!("/registry/configmaps/shop/big{n}"), "x".repeat((100 << 10) + n));
    scene.put_all((0..4).map(big));
    scene.press_for("4 Tab Enter", "/registry/configmaps/   401 KiB in 29 keys");
    scene.press("Enter");
    scene.wait_for_all(&["/registry/configmaps/shop/   400 KiB in 4 keys", "big3", "100 KiB"]);
    scene.press_for("Left", "[largest keys]");
    scene.press_for("G Up Enter", "│ largest keys");
    quit(&scene);
}

#[test]
#[ignore = "long"]
fn keys_of_a_lease_are_counted_even_if_not_loaded() {
    let scene = Scene::open(Cluster::start(1));
    let lease = scene.grant_lease();
    for n in 0..103 {
        scene.etcdctl(&format!("put /k{n:x} v --lease {lease}"));
    }
    scene.press("6");
    scene.wait_for_all(&["FIRST KEY", " 103 "]);
    scene.press_for("Enter", "3 more not loaded");
}

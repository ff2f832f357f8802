//! Browses files without a cluster, and restores keys from a store that the real backup agent writes.

use std::path::Path;
use std::process::Command;

use jiff::Timestamp;
use testbed::temporary::Cluster;
use testbed::wait::{Polling, block_until};
use testbed::{Process, programs};

use crate::actions::{confirm, type_the_name};
use crate::scene::{Scene, both_servers, etcdctl, one_member};

const POLLING: Polling = Polling::secs(60).every_ms(100);

/// A one-member cluster, and a terminal whose temporary directory and host files are private to the test.
fn private_scene(server: &Path) -> Scene {
    let scene = Scene::new(one_member(server), 120, 44);
    std::fs::create_dir(scene.path("tmp")).expect("a directory");
    scene
        .type_line(&format!("export TMPDIR={0}/tmp QUORATE_HOST_ROOT={0}", scene.home().display()));
    scene
}

impl Scene {
    fn store(&self) -> String {
        format!("file://{}", self.path("store").display())
    }

    fn agent_arguments(&self, line: &str) -> Vec<String> {
        format!("backup {line} --store {}", self.store()).split(' ').map(str::to_owned).collect()
    }

    fn agent(&self, line: &str) -> String {
        let mut command = Command::new(programs::quorate());
        let output = command.args(self.agent_arguments(line)).output().expect("the agent runs");
        String::from_utf8(output.stdout).expect("text")
    }

    fn n_temporary_files(&self) -> usize {
        std::fs::read_dir(self.path("tmp")).expect("a directory").count()
    }

    /// Confirms the open plan with `y`, and waits for a text.
    fn confirm(&self, expected: &str) {
        confirm(self);
        self.wait_for(expected);
    }
}

#[test]
fn a_snapshot_and_a_stopped_member_are_browsed() {
    for server in both_servers() {
        let mut scene = private_scene(&server);
        for line in
            ["put /app/a one", "put /app/a two", "put /app/b/c x", "put /gone last", "del /gone"]
        {
            scene.etcdctl(line);
        }
        let (snapshot, member) = (scene.path("etcd.db"), scene.cluster.dir().join("n1"));
        scene.etcdctl(&format!("snapshot save {}", snapshot.display()));
        assert!(open_error(&scene, &member).contains("a running server has"));
        scene.cluster.stop(0);
        browse(&scene, &snapshot);
        browse(&scene, &member);
        let mut bytes = std::fs::read(&snapshot).expect("a snapshot");
        *bytes.last_mut().expect("a checksum") ^= 1;
        std::fs::write(&snapshot, bytes).expect("a writable file");
        assert!(open_error(&scene, &snapshot).contains("Use another snapshot"));
        std::fs::write(&snapshot, [0x1f, 0x8b, 8, 0]).expect("a writable file");
        assert!(open_error(&scene, &snapshot).contains("the file is compressed"));
    }
}

fn start_on(scene: &Scene, path: &Path) {
    scene.type_line("clear");
    scene.wait_until("an empty screen", |screen| !screen.contains("ended-with"));
    scene.start(&format!("--open {}", path.display()));
}

fn open_error(scene: &Scene, path: &Path) -> String {
    start_on(scene, path);
    scene.wait_for("ended-with=1").replace('\n', "")
}

fn browse(scene: &Scene, path: &Path) {
    let settings = scene.line_settings();
    start_on(scene, path);
    scene.wait_for_all(&["all keys   2 keys", "READ-ONLY FILE, no cluster · revision 6"]);
    assert_eq!(scene.n_temporary_files(), 0, "a killed dashboard would leave data behind");
    scene.press_for("Enter", "▸ b/");
    scene.press_for("j Enter", "VALUE at revision 3");
    scene.press("Tab");
    scene.wait_for_all(&["- one", "+ two"]);
    scene.type_line(":key /gone");
    scene.wait_for_all(&["DELETED at revision 6", "last"]);
    scene.enter(":put /app/a three", "this is a read-only file");
    scene.type_text(":key /app/b/\t");
    scene.wait_for(":key /app/b/c");
    scene.press_for("Enter", "VALUE at revision 4");
    scene.press_for("4 / c Enter", "1 found among 2 keys");
    scene.press_for("Tab Enter", "18 B in 2 keys");
    scene.press_for("q", "ended-with=0");
    scene.assert_clean(&settings);
}

/// Starts the agent, and deletes `/app/users/` after writes that only its deltas hold. Returns a time just before the
/// deletion.
fn record_a_mistake(scene: &Scene) -> (Process, Timestamp) {
    let endpoints = format!("--endpoints {}", scene.cluster.endpoint(0));
    let arguments =
        scene.agent_arguments(&format!("run --schedule @yearly --delta-every 1s {endpoints}"));
    let program = programs::quorate();
    let mut agent = Process::new("agent", scene.home(), program, &arguments);
    scene.etcdctl("put /app/config old");
    agent.start().expect("the agent starts");
    block_until("a backup", POLLING, || scene.agent("keys").contains("/app/config"));
    for user in ["a", "b", "c"] {
        scene.etcdctl(&format!("put /app/users/{user} {user}1"));
    }
    block_until("the users", POLLING, || scene.agent("keys").contains("/app/users/c"));
    let before = Timestamp::now();
    scene.etcdctl("del --prefix /app/users/");
    scene.etcdctl("put /app/config new");
    block_until("the mistake", POLLING, || scene.agent("get /app/config") == "new\n");
    (agent, before)
}

#[test]
#[ignore = "long"]
fn a_deleted_prefix_is_restored_beside_a_concurrent_writer() {
    for server in both_servers() {
        let scene = private_scene(&server);
        let (_agent, before) = record_a_mistake(&scene);
        scene.agent(&format!("drill --server-binary {}", server.display()));
        scene.connect("");
        scene.type_line(&format!(":backups {}", scene.store()));
        scene.wait_for_all(&["any time", "current", "drilled"]);
        // The start of the window is the full backup, which has no users yet.
        scene.press_for("Enter", "Pick a time");
        scene.press_for("g Enter", "all keys   1 key");
        scene.type_line(&format!("t{before}"));
        scene.wait_for_all(&["all keys   4 keys", "PAST, not live", "revision 5"]);
        assert_eq!(scene.n_temporary_files(), 0);
        scene.press_for("w", "3 deleted, 1 changed, 0 added");
        scene.press_for("Enter j Enter", "- old");
        scene.wait_for_all(&["- old", "+ new"]);
        scene.press_for("Escape", "CHANGES SINCE THEN");
        scene.press_for("g Space Space a", "1 prefix and 1 key");
        scene.press("Enter");
        scene.wait_for_all(&[
            "read-only: type :write",
            "Creates 3 keys",
            "Skips 1 key with another",
        ]);
        scene.press_for("y", "read-only");
        scene.enter(":write", "y confirm");
        assert_eq!(scene.keys("/app/"), "/app/config new");
        scene.etcdctl("put /app/users/b theirs");
        scene.confirm("wrote 2 of 3 keys");
        // Until the undo is offered, `a` stops the action instead.
        scene.wait_for_all(&[
            "another client has changed meanwhile: /app/users/b",
            "undo this change",
        ]);
        assert_eq!(
            scene.keys("/app/"),
            "/app/config new /app/users/a a1 /app/users/b theirs /app/users/c c1"
        );
        scene.press_for("a", "DELETES 2 keys: /app/users/a, /app/users/c");
        type_the_name(&scene);
        scene.wait_for("wrote 2 keys");
        assert_eq!(scene.keys("/app/"), "/app/config new /app/users/b theirs");
        let audit = std::fs::read_to_string(scene.path(".local/state/quorate/audit.jsonl"));
        assert_eq!(audit.expect("an audit log").lines().count(), 4);
        run_the_plans_command(&scene);
    }
}

/// The command that a plan shows does the same as the plan. It also must not overwrite the concurrent writer.
fn run_the_plans_command(scene: &Scene) {
    scene.enter(":restore-keys /app/users/", "Creates 2 keys");
    scene.press("c");
    let command = scene.copied("restore-keys /app/users/");
    let binaries = programs::dir();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &format!("{} --yes", command.trim())]).env("PATH", binaries);
    let output = shell.current_dir(scene.home()).output().expect("a shell");
    assert!(output.status.success(), "{command}: {output:?}");
    assert_eq!(
        scene.keys("/app/"),
        "/app/config new /app/users/a a1 /app/users/b theirs /app/users/c c1"
    );
}

#[test]
fn a_stopped_restore_is_resumed() {
    let scene = private_scene(programs::server());
    scene.etcdctl("put /app/a one");
    scene.etcdctl(&format!("snapshot save {}", scene.path("etcd.db").display()));
    scene.etcdctl("del /app/a");
    scene.connect("--write");
    scene.enter(":open --from-file etcd.db", "all keys   1 key");
    // Poll rarely, so that the plan's checks do not notice the pause.
    scene.press_for("< < < < < <", "every 30 s");
    scene.enter(":restore-keys /app/ --undo-file my.undo", "y confirm");
    scene.cluster.pause(0);
    scene.confirm("writing");
    scene.press_for("a", "stopped with 1 key to go");
    scene.cluster.resume(0);
    assert_eq!(scene.keys("/app/"), "");
    for line in ["put /other 1", "put /other 2", "compact 5"] {
        scene.etcdctl(line);
    }
    scene.type_line(":restore-keys --resume my.undo");
    scene.wait_for_all(&["Plan: resume a restore", "warning  the history has been compacted"]);
    type_the_name(&scene);
    scene.wait_for("wrote 1 key");
    assert_eq!(scene.keys("/app/"), "/app/a one");
}

#[test]
fn a_member_of_another_cluster_is_not_restored_from() {
    let scene = private_scene(programs::server());
    let mut other = Cluster::start(1);
    etcdctl(&other.endpoint(0), &["put", "/app/a", "staging"]);
    other.stop(0);
    scene.connect("--write");
    let open = format!(":open --from-data-dir {}", other.dir().join("n1").display());
    scene.enter(&open, "this state is of another cluster");
    scene.enter(":restore-keys /app/", "BLOCKED: the source is of another cluster");
    scene.press_for("y Escape", "past keys");
    scene.enter(":restore-keys /app/ --allow-other-cluster", "y confirm");
    assert_eq!(scene.keys("/app/"), "");
    scene.confirm("wrote 1 key");
    assert_eq!(scene.keys("/app/"), "/app/a staging");
}

#[test]
fn a_terminating_namespace_is_reported() {
    let scene = private_scene(programs::server());
    let namespace = |name: &str, more: &str| {
        let object = format!(
            r#"{{"apiVersion":"v1","kind":"Namespace","metadata":{{"name":"{name}"{more}}}}}"#
        );
        scene.etcdctl(&format!("put /registry/namespaces/{name} {object}"));
    };
    namespace("active", "");
    namespace("shop", r#","deletionTimestamp":"2026-12-18T03:04:11Z""#);
    scene.etcdctl(&format!("snapshot save {}", scene.path("etcd.db").display()));
    scene.etcdctl("del --prefix /registry/");
    scene.connect("--write");
    scene.enter(":open --from-file etcd.db", "all keys   2 keys");
    scene.type_line(":restore-keys /registry/");
    scene.wait_for_all(&["Creates 2 keys", "namespace shop is terminating in this state"]);
}

#[test]
fn owned_objects_need_a_restart_of_the_controllers() {
    let scene = private_scene(programs::server());
    let owned = r#","ownerReferences":[{"apiVersion":"a.io/v1","kind":"Widget","uid":"a"}]"#;
    for (name, more) in [("a", ""), ("b", owned)] {
        let object = format!(
            r#"{{"apiVersion":"a.io/v1","kind":"Widget","metadata":{{"uid":"{name}"{more}}}}}"#
        );
        scene.etcdctl(&format!("put /k8s/a.io/widgets/{name} {object}"));
    }
    scene.etcdctl(&format!("snapshot save {}", scene.path("etcd.db").display()));
    scene.etcdctl("del --prefix /k8s/");
    scene.etcdctl("put /k8s/namespaces/kube-system x");
    scene.connect("--write");
    scene.enter(":open --from-file etcd.db", "all keys   2 keys");
    scene.enter(":restore-keys /k8s/a.io/", "BLOCKED: kube-controller-manager must be restarted");
    scene.press_for("y Escape", "past keys");
    scene.enter(":restore-keys /k8s/a.io/ --controllers-restarted --watch-seconds 1", "y confirm");
    scene.confirm("wrote 2 keys");
}

/// A store that accepts connections and never responds.
#[test]
fn a_missing_or_hung_store_blocks_nothing() {
    let scene = private_scene(programs::server());
    let store = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = store.local_addr().expect("an address");
    scene.type_line(
        "export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_EC2_METADATA_DISABLED=true",
    );
    scene.connect("");
    scene.press("b");
    scene.wait_for_all(&["no backup store is configured", ":backups s3://"]);
    scene.enter(
        &format!(":backups s3://bucket/etcd?endpoint=http://{address}"),
        "listing the store",
    );
    let pid = scene.child();
    let n_readers = || {
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("it runs").flatten();
        let names =
            threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
        names.filter(|name| name.trim() == "backup-reader").count()
    };
    block_until("the reader", POLLING, || n_readers() == 1);
    scene.press_for("Escape", "MEMBERS");
    block_until("the reader to stop", POLLING, || n_readers() == 0);
    for (key, afterwards) in [("Escape", "? help"), ("q", "ended-with=0")] {
        scene.enter("t5 minutes ago", "reading the store");
        block_until("the download", POLLING, || scene.n_temporary_files() == 1);
        scene.press_for(key, afterwards);
        block_until("its removal", POLLING, || scene.n_temporary_files() == 0);
    }
}

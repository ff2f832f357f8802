//! Exports, imports, copies, renames and deletes keys in the dashboard, and compares the results with real `etcdctl`.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use testbed::programs;
use testbed::temporary::Cluster;
use testbed::wait::{Polling, block_until, require};

use crate::actions::{confirm, type_the_name};
use crate::scene::Scene;
use crate::tmux::Terminal;

fn json(scene: &Scene, prefix: &str) -> String {
    scene.etcdctl(&format!("get --prefix {prefix} -w json"))
}

/// The keys and values in the output of `etcdctl get -w json`.
pub fn contents(json: &str) -> Vec<(Value, Value)> {
    let document: Value = serde_json::from_str(json).expect("JSON");
    let pairs = document["kvs"].as_array().into_iter().flatten();
    pairs.map(|kv| (kv["key"].clone(), kv["value"].clone())).collect()
}

fn files(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).expect("a directory").flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    named.map(|entry| entry.path()).collect()
}

fn restore(scene: &Scene, file: &Path, words: &[&str]) -> Output {
    let mut command = Command::new(programs::quorate());
    command.args(["restore-keys", "--yes", "--endpoints", &scene.cluster.endpoint(0)]).args(words);
    command.arg("--from-file").arg(file).current_dir(file.parent().expect("a directory"));
    command.output().expect("the agent runs")
}

fn undo(terminal: &Terminal, title: &str) {
    terminal.wait_for("undo this change");
    terminal.press_for("a", title);
    type_the_name(terminal);
    terminal.wait_for("│ done");
    terminal.press_for("Escape", "? help");
}

#[test]
fn an_export_equals_that_of_etcdctl_and_imports_into_another_cluster() {
    let source = Scene::open(Cluster::start(1));
    // In descending order, so that the order of the revisions is not that of the keys.
    source.put_all((0..300).rev().map(|n| (format!("/app/u{n:03}"), format!("value {n}"))));
    let binary = (b"/app/\xff\x00\n".to_vec(), Vec::from_iter(0..=255));
    source.put_all([binary, ("/app/empty".into(), Vec::new()), ("/b".into(), "x".into())]);
    source.enter(":keys /app/", "u001");
    source.enter(":export", "saved 302 keys to quorate-keys-");
    let [file] = &files(source.home(), "quorate-keys-")[..] else { panic!("not one file") };
    let expected = json(&source, "/app/");
    assert_eq!(std::fs::read_to_string(file).expect("an export"), expected);

    let target = Scene::open(Cluster::start(1));
    target.type_line(&format!(":import {}", file.display()));
    target.wait_for_all(&["Plan: import all keys", "Creates 302 keys"]);
    type_the_name(&target);
    target.wait_for("wrote 302 keys");
    assert_eq!(contents(&json(&target, "/")), contents(&expected));
    undo(&target, "Plan: undo");
    assert_eq!(target.keys("/"), "");

    // As PowerShell saves the output of etcdctl.
    let utf16 = format!("\u{feff}{expected}");
    let bytes = Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes));
    let output = restore(&target, &target.write("etcdctl.json", bytes), &["--all-keys"]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(contents(&json(&target, "/")), contents(&expected));
}

#[test]
fn a_faulty_file_imports_nothing_and_the_error_names_the_cause() {
    let scene = Scene::new(Cluster::start(1), 120, 44);
    for (rest, cause) in [
        (r#"{"key":"L2I="#, "truncated"),
        (r#"{"key":"L2E="}]}"#, "/a occurs twice"),
        (r#"{"key":"L2I=","value":"plain text"}]}"#, "the value of /b is not base64"),
        (r#"{"key":"L2I=","Value":"MQ=="}]}"#, "unknown field `Value`"),
        (r#"{"value":"MQ=="}]}"#, "has no key"),
        (r#"{"key":"L2I="}]}{"kvs":[]}"#, "trailing characters"),
    ] {
        let content = format!(r#"{{"kvs":[{{"key":"L2E=","value":"MQ=="}},{rest}"#);
        let output = restore(&scene, &scene.write("keys.json", content), &["--all-keys"]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(cause), "{rest}: {error}");
        assert_eq!(scene.keys("/"), "");
    }
}

/// Binary keys and live leases come back. A key that was recreated, or whose lease has expired, is skipped.
#[test]
fn the_file_of_a_deletion_is_restored_without_further_flags() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all([(&b"/d/\0\xff"[..], &b"\xfe\0"[..]), (&b"/d/again"[..], &b"old"[..])]);
    let [live, expired] = ["/d/live", "/d/expired"].map(|key| {
        let lease = scene.grant_lease();
        scene.etcdctl(&format!("put {key} x --lease {lease}"));
        lease
    });
    let before = contents(&json(&scene, "/d/"));
    scene.enter(":del /d/ --prefix", "restore-keys");
    type_the_name(&scene);
    block_until("the deletion", Polling::secs(30), || {
        require(contents(&json(&scene, "/d/")).is_empty(), "keys remain")
    });
    scene.etcdctl(&format!("lease revoke {expired}"));
    scene.etcdctl("put /d/again new");

    let file = &files(scene.home(), "deleted-")[0];
    let output = restore(&scene, file, &[]);
    assert!(output.status.success(), "{output:?}");
    let after = contents(&json(&scene, "/d/"));
    assert_eq!((after.len(), &after[0], &after[2]), (3, &before[0], &before[3]));
    assert_eq!(scene.value("/d/again").trim(), "new");
    assert!(scene.etcdctl(&format!("lease timetolive {live} --keys")).contains("/d/live"));
    assert!(restore(&scene, file, &["--leases", "detach"]).status.success());
    assert_eq!(contents(&json(&scene, "/d/expired")).len(), 1);
}

/// The lines are as 0.4.0 saves them.
#[test]
fn a_truncated_file_of_a_deletion_restores_nothing() {
    let scene = Scene::new(Cluster::start(1), 120, 44);
    let lines = r#"{"create_revision":2,"key":"L2E=","lease":0,"mod_revision":2,"value":"MQ==","version":1}
{"create_revision":3,"key":"L2I=","lease":0,"mod_revision":4,"value":"Mg==","version":2}
"#;
    let file = scene.write("deleted-1.json", &lines[..lines.len() - 9]);
    let output = restore(&scene, &file, &[]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("truncated"), "{output:?}");
    assert_eq!(scene.keys("/"), "");
    std::fs::write(&file, lines).expect("a file");
    assert!(!restore(&scene, &file, &[""]).status.success(), "an empty prefix is a mistake");
    assert!(restore(&scene, &file, &[]).status.success());
    assert_eq!(scene.keys("/"), "/a 1 /b 2");
}

#[test]
fn hidden_values_are_exported_only_on_request() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all([("/a", "1"), ("/registry/secrets/a/b", "2")]);
    scene.enter(":export /", "nothing was exported, because the value of");
    assert!(files(scene.home(), "quorate-keys-").is_empty());
    for (flags, message) in [
        ("--skip-secrets --file one", "saved 1 key, without 1 hidden"),
        ("--reveal --file one", "it exists already"),
        ("--reveal --file two", "saved 2 keys"),
    ] {
        scene.enter(&format!(":export / {flags}"), message);
    }
    let read = |name| std::fs::read_to_string(scene.path(name)).expect("an export");
    assert_eq!(contents(&read("one")), contents(&json(&scene, "/a")));
    assert_eq!(contents(&read("two")), contents(&json(&scene, "/")));
}

#[test]
fn marked_keys_are_deleted_copied_and_renamed_with_an_undo() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all([("/app/a", "1"), ("/app/b/x", "2"), ("/app/b/y", "3"), ("/app/c", "4")]);
    let before = scene.keys("/");
    scene.type_line(":keys /app/");
    for (line, verb, after) in [
        (":del --marked", "delete", "/app/c 4".to_owned()),
        (":copy /new/", "copy", format!("{before} /new/a 1 /new/b/x 2 /new/b/y 3")),
        (":rename /new/", "rename", "/app/c 4 /new/a 1 /new/b/x 2 /new/b/y 3".to_owned()),
    ] {
        scene.wait_for_all(&["4 keys", " b/"]);
        scene.press_for("g Space Space", "2 marked");
        scene.enter(line, &format!("then {verb} 3 keys"));
        if verb == "copy" {
            confirm(&scene)
        } else {
            type_the_name(&scene)
        }
        scene.wait_for("│ done");
        assert_eq!(scene.keys("/"), after);
        undo(&scene, &format!("Plan: undo a {verb}"));
        assert_eq!(scene.keys("/"), before);
    }
}

#[test]
fn kubernetes_objects_and_taken_names_are_refused() {
    let scene = Scene::open(Cluster::start(1));
    let custom = r#"{"apiVersion":"a/v1","kind":"B","metadata":{"name":"c","uid":"1"}}"#;
    let namespace = ("/registry/namespaces/kube-system", "k8s\0");
    scene.put_all([namespace, ("/k/c", custom), ("/a", "1"), ("/b", "2")]);
    let before = scene.keys("/");
    for (line, reason) in [
        (":rename /registry/ /x/ --prefix", "kube-system belongs to Kubernetes"),
        (":rename /k/c /k/d", "/k/c belongs to Kubernetes"),
        (":copy /a /registry/pods/", "/registry/pods/a belongs to Kubernetes"),
        (":rename /a /b", "Skips 1 key whose new name is taken"),
    ] {
        scene.enter(line, reason);
    }
    assert_eq!(scene.keys("/"), before);
}

#[test]
fn a_key_file_cannot_erase_what_it_lacks() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all([("/app/a", "1"), ("/app/b", "2"), ("/other", "3")]);
    let names = scene.write("names.json", scene.etcdctl("get --prefix /app/ --keys-only -w json"));
    let whole = scene.write("whole.json", json(&scene, "/app/"));
    scene.put_all([("/app/new", "4")]);
    let before = scene.keys("/");
    for (file, flag, cause) in [
        (&names, "--overwrite", "would erase the value of /app/a, /app/b"),
        (&whole, "--delete-extra", "would also delete /other"),
    ] {
        let output = restore(&scene, file, &["--all-keys", flag]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(cause), "{output:?}");
    }
    scene.type_line(":import names.json");
    assert!(!scene.wait_for("whose value the file lacks").contains("--overwrite"));
    scene.type_line(":import names.json --overwrite");
    scene.wait_for("BLOCKED: all values in the file are empty");
    scene.enter(":import whole.json", "BLOCKED: the file came from this cluster");
    assert_eq!(scene.keys("/"), before);
    assert!(restore(&scene, &whole, &["/app/", "--delete-extra"]).status.success());
    assert_eq!(scene.keys("/"), "/app/a 1 /app/b 2 /other 3");
}

#[test]
fn a_plan_lists_every_mark_and_says_why_it_is_empty() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all((0..25).map(|n| (format!("/registry/a/{n}"), "1")));
    scene.put_all([("/registry/b", "1"), ("/x", "1"), ("/y", "2")]);
    scene.enter(":export /nope/", "no key matches /nope/*");
    assert!(files(scene.home(), "quorate-keys-").is_empty());
    scene.type_line(":keys /registry/");
    scene.wait_for_all(&["26 keys", " a/"]);
    scene.press_for("g Space Space", "2 marked");
    scene.type_line(":del --marked");
    let marks = "DELETES 26 keys: /registry/a/* (25 keys), /registry/b (1 key)";
    scene.wait_for_all(&[marks, "Kubernetes' objects", "is not deleted"]);
    scene.press("Escape");
    for (line, cause) in [
        (":rename /nope /z", "no such key: /nope"),
        (":rename /registry/a/ /z/a", "/registry/a/ is a prefix, not a key: add --prefix"),
        (":rename /x /y", "the new name is taken by 1 key: /y"),
    ] {
        scene.enter(line, &format!("BLOCKED: {cause}"));
    }
}

#[test]
fn a_rename_and_its_undo_report_the_keys_that_they_left() {
    let scene = Scene::open(Cluster::start(1));
    scene.put_all([("/old/a", "1"), ("/old/b", "2"), ("/old/c", "3"), ("/new/c", "theirs")]);
    scene.enter(":rename /old/ /new/ --prefix", "then rename 2 keys");
    scene.put_all([("/old/late", "4")]);
    type_the_name(&scene);
    let left = "left 2 keys under the old name: /old/c, /old/late";
    scene.wait_for_all(&[left, "the plan skipped 1 key", "repeat the rename", "not every key"]);
    scene.put_all([("/new/a", "changed")]);
    scene.press_for("a", "Plan: undo a rename");
    type_the_name(&scene);
    scene.wait_for_all(&["left 1 key under the name from the rename: /new/a", "not every key"]);
}

/// The small values make the pages long, and the large ones then come without warning.
#[test]
#[ignore = "long"]
fn an_export_of_large_values_needs_little_memory() {
    let scene = Scene::new(Cluster::start(1), 120, 44);
    scene.put_all((0..520).map(|n| (format!("/a/{n:03}"), "small")));
    scene.put_all((0..200).map(|n| (format!("/b/{n:03}"), vec![7; 1 << 20])));
    scene.connect("--write");
    let peak_mib = || scene.peak_kib() / 1024;
    let before = peak_mib();
    scene.type_line(":export /");
    let mut screen = scene.wait_for("of 720 keys");
    // The time limit applies to each change of the screen.
    while !screen.contains("saved 720 keys") {
        assert!(!screen.contains("nothing was exported"), "{screen}");
        screen = scene.wait_until("progress", |now| now != screen);
    }
    let growth = peak_mib() - before;
    println!("the peak grew by {growth} MiB");
    assert!(growth < 80);
}

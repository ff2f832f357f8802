//! Exports, imports, copies, renames and deletes keys in the dashboard, and compares the results with real `etcdctl`.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config};
use serde_json::Value;
use testbed::temporary::{Cluster, Setup};
use testbed::wait::{Polling, block_until, require};
use testbed::{Version, programs, reference};

use crate::actions::{confirm, open, type_the_name};
use crate::keys::etcdctl;
use crate::tmux::Terminal;

pub fn etcd(flags: &[&str]) -> Cluster {
    let server = reference(Version::V3_7_4, "etcd");
    let flags = flags.iter().map(|flag| (*flag).into()).collect();
    Cluster::start_as(Setup { server, n_members: 1, flags })
}

pub fn put_all<K: Into<Vec<u8>>, V: Into<Vec<u8>>>(
    cluster: &Cluster,
    pairs: impl IntoIterator<Item = (K, V)>,
) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::connect(Config::new(cluster.endpoints())).await.expect("a client");
        for (key, value) in pairs {
            let request = pb::PutRequest {
                key: key.into().into(),
                value: value.into().into(),
                ..Default::default()
            };
            client.kv().put(request).await.expect("a put");
        }
    });
}

fn json(cluster: &Cluster, prefix: &str) -> String {
    etcdctl(&cluster.endpoint(0), &["get", "--prefix", prefix, "-w", "json"])
}

/// The keys and values in the output of `etcdctl get -w json`.
pub fn contents(json: &str) -> Vec<(Value, Value)> {
    let document: Value = serde_json::from_str(json).expect("JSON");
    let pairs = document["kvs"].as_array().into_iter().flatten();
    pairs.map(|kv| (kv["key"].clone(), kv["value"].clone())).collect()
}

fn all_keys(cluster: &Cluster) -> String {
    etcdctl(&cluster.endpoint(0), &["get", "--prefix", "/"]).trim().replace('\n', " ")
}

fn files(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).expect("a directory").flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    named.map(|entry| entry.path()).collect()
}

fn import(cluster: &Cluster, file: &Path) -> Output {
    restore(cluster, file, &["--all-keys"])
}

fn restore(cluster: &Cluster, file: &Path, words: &[&str]) -> Output {
    let mut command = Command::new(programs::quorate());
    command.args(["restore-keys", "--yes", "--endpoints", &cluster.endpoint(0)]).args(words);
    command.arg("--from-file").arg(file).current_dir(file.parent().expect("a directory"));
    command.output().expect("the agent runs")
}

fn undo(terminal: &Terminal, title: &str) {
    terminal.wait_for("undo this change");
    terminal.press("a");
    terminal.wait_for(title);
    type_the_name(terminal);
    terminal.wait_for("│ done");
    terminal.press("Escape");
    terminal.wait_for("? help");
}

#[test]
fn an_export_equals_that_of_etcdctl_and_imports_into_another_cluster() {
    let source = etcd(&[]);
    let home = tempfile::tempdir().expect("a directory");
    // In descending order, so that the order of the revisions is not that of the keys.
    put_all(&source, (0..300).rev().map(|n| (format!("/app/u{n:03}"), format!("value {n}"))));
    let binary = (b"/app/\xff\x00\n".to_vec(), Vec::from_iter(0..=255));
    put_all(&source, [binary, ("/app/empty".into(), Vec::new()), ("/b".into(), "x".into())]);
    let terminal = open(&source, home.path());
    terminal.type_line(":keys /app/");
    terminal.wait_for("u001");
    terminal.type_line(":export");
    terminal.wait_for("saved 302 keys to quorate-keys-");
    let [file] = &files(home.path(), "quorate-keys-")[..] else { panic!("not one file") };
    let expected = json(&source, "/app/");
    assert_eq!(std::fs::read_to_string(file).expect("an export"), expected);

    let target = Cluster::start(1);
    let terminal = open(&target, home.path());
    terminal.type_line(&format!(":import {}", file.display()));
    terminal.wait_for_all(&["Plan: import all keys", "Creates 302 keys"]);
    type_the_name(&terminal);
    terminal.wait_for("wrote 302 keys");
    assert_eq!(contents(&json(&target, "/")), contents(&expected));
    undo(&terminal, "Plan: undo");
    assert_eq!(all_keys(&target), "");

    // As PowerShell saves the output of etcdctl.
    let utf16 = format!("\u{feff}{expected}");
    let file = home.path().join("etcdctl.json");
    let bytes = Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes));
    std::fs::write(&file, bytes).expect("a file");
    let output = import(&target, &file);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(contents(&json(&target, "/")), contents(&expected));
}

#[test]
fn a_faulty_file_imports_nothing_and_the_error_names_the_cause() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("keys.json");
    for (rest, cause) in [
        (r#"{"key":"L2I="#, "truncated"),
        (r#"{"key":"L2E="}]}"#, "/a occurs twice"),
        (r#"{"key":"L2I=","value":"plain text"}]}"#, "the value of /b is not base64"),
        (r#"{"key":"L2I=","Value":"MQ=="}]}"#, "unknown field `Value`"),
        (r#"{"value":"MQ=="}]}"#, "has no key"),
        (r#"{"key":"L2I="}]}{"kvs":[]}"#, "trailing characters"),
    ] {
        std::fs::write(&file, format!(r#"{{"kvs":[{{"key":"L2E=","value":"MQ=="}},{rest}"#))
            .expect("a file");
        let output = import(&cluster, &file);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(cause), "{rest}: {error}");
        assert_eq!(all_keys(&cluster), "");
    }
}

/// Binary keys and live leases come back. A key that was recreated, or whose lease has expired, is skipped.
#[test]
fn the_file_of_a_deletion_is_restored_without_further_flags() {
    let cluster = Cluster::start(1);
    let endpoint = cluster.endpoint(0);
    let home = tempfile::tempdir().expect("a directory");
    put_all(&cluster, [(&b"/d/\0\xff"[..], &b"\xfe\0"[..]), (&b"/d/again"[..], &b"old"[..])]);
    let [live, expired] = ["/d/live", "/d/expired"].map(|key| {
        let granted = etcdctl(&endpoint, &["lease", "grant", "600"]);
        let lease = granted.split_whitespace().nth(1).expect("an ID").to_owned();
        etcdctl(&endpoint, &["put", key, "x", "--lease", &lease]);
        lease
    });
    let before = contents(&json(&cluster, "/d/"));
    let terminal = open(&cluster, home.path());
    terminal.type_line(":del /d/ --prefix");
    terminal.wait_for("restore-keys");
    type_the_name(&terminal);
    block_until("the deletion", Polling::secs(30), || {
        require(contents(&json(&cluster, "/d/")).is_empty(), "keys remain")
    });
    etcdctl(&endpoint, &["lease", "revoke", &expired]);
    etcdctl(&endpoint, &["put", "/d/again", "new"]);

    let file = &files(home.path(), "deleted-")[0];
    let output = restore(&cluster, file, &[]);
    assert!(output.status.success(), "{output:?}");
    let after = contents(&json(&cluster, "/d/"));
    assert_eq!((after.len(), &after[0], &after[2]), (3, &before[0], &before[3]));
    assert_eq!(etcdctl(&endpoint, &["get", "/d/again", "--print-value-only"]).trim(), "new");
    assert!(etcdctl(&endpoint, &["lease", "timetolive", &live, "--keys"]).contains("/d/live"));
    assert!(restore(&cluster, file, &["--leases", "detach"]).status.success());
    assert_eq!(contents(&json(&cluster, "/d/expired")).len(), 1);
}

/// The lines are as 0.4.0 saves them.
#[test]
fn a_truncated_file_of_a_deletion_restores_nothing() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("deleted-1.json");
    let lines = r#"{"create_revision":2,"key":"L2E=","lease":0,"mod_revision":2,"value":"MQ==","version":1}
{"create_revision":3,"key":"L2I=","lease":0,"mod_revision":4,"value":"Mg==","version":2}
"#;
    std::fs::write(&file, &lines[..lines.len() - 9]).expect("a file");
    let output = restore(&cluster, &file, &[]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("truncated"), "{output:?}");
    assert_eq!(all_keys(&cluster), "");
    std::fs::write(&file, lines).expect("a file");
    assert!(!restore(&cluster, &file, &[""]).status.success(), "an empty prefix is a mistake");
    assert!(restore(&cluster, &file, &[]).status.success());
    assert_eq!(all_keys(&cluster), "/a 1 /b 2");
}

#[test]
fn hidden_values_are_exported_only_on_request() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    put_all(&cluster, [("/a", "1"), ("/registry/secrets/a/b", "2")]);
    let terminal = open(&cluster, home.path());
    terminal.type_line(":export /");
    terminal.wait_for("nothing was exported, because the value of");
    assert!(files(home.path(), "quorate-keys-").is_empty());
    for (flags, message) in [
        ("--skip-secrets --file one", "saved 1 key, without 1 hidden"),
        ("--reveal --file one", "it exists already"),
        ("--reveal --file two", "saved 2 keys"),
    ] {
        terminal.type_line(&format!(":export / {flags}"));
        terminal.wait_for(message);
    }
    let read = |name| std::fs::read_to_string(home.path().join(name)).expect("an export");
    assert_eq!(contents(&read("one")), contents(&json(&cluster, "/a")));
    assert_eq!(contents(&read("two")), contents(&json(&cluster, "/")));
}

#[test]
fn marked_keys_are_deleted_copied_and_renamed_with_an_undo() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    put_all(&cluster, [("/app/a", "1"), ("/app/b/x", "2"), ("/app/b/y", "3"), ("/app/c", "4")]);
    let before = all_keys(&cluster);
    let terminal = open(&cluster, home.path());
    terminal.type_line(":keys /app/");
    for (line, verb, after) in [
        (":del --marked", "delete", "/app/c 4".to_owned()),
        (":copy /new/", "copy", format!("{before} /new/a 1 /new/b/x 2 /new/b/y 3")),
        (":rename /new/", "rename", "/app/c 4 /new/a 1 /new/b/x 2 /new/b/y 3".to_owned()),
    ] {
        terminal.wait_for_all(&["4 keys", " b/"]);
        ["g", "Space", "Space"].iter().for_each(|key| terminal.press(key));
        terminal.wait_for("2 marked");
        terminal.type_line(line);
        terminal.wait_for(&format!("then {verb} 3 keys"));
        if verb == "copy" {
            confirm(&terminal)
        } else {
            type_the_name(&terminal)
        }
        terminal.wait_for("│ done");
        assert_eq!(all_keys(&cluster), after);
        undo(&terminal, &format!("Plan: undo a {verb}"));
        assert_eq!(all_keys(&cluster), before);
    }
}

#[test]
fn kubernetes_objects_and_taken_names_are_refused() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    let custom = r#"{"apiVersion":"a/v1","kind":"B","metadata":{"name":"c","uid":"1"}}"#;
    let namespace = ("/registry/namespaces/kube-system", "k8s\0");
    put_all(&cluster, [namespace, ("/k/c", custom), ("/a", "1"), ("/b", "2")]);
    let before = all_keys(&cluster);
    let terminal = open(&cluster, home.path());
    for (line, reason) in [
        (":rename /registry/ /x/ --prefix", "kube-system belongs to Kubernetes"),
        (":rename /k/c /k/d", "/k/c belongs to Kubernetes"),
        (":copy /a /registry/pods/", "/registry/pods/a belongs to Kubernetes"),
        (":rename /a /b", "Skips 1 key whose new name is taken"),
    ] {
        terminal.type_line(line);
        terminal.wait_for(reason);
    }
    assert_eq!(all_keys(&cluster), before);
}

#[test]
fn a_key_file_cannot_erase_what_it_lacks() {
    let cluster = etcd(&[]);
    let home = tempfile::tempdir().expect("a directory");
    put_all(&cluster, [("/app/a", "1"), ("/app/b", "2"), ("/other", "3")]);
    let names = home.path().join("names.json");
    let get = ["get", "--prefix", "/app/", "--keys-only", "-w", "json"];
    std::fs::write(&names, etcdctl(&cluster.endpoint(0), &get)).expect("a file");
    let whole = home.path().join("whole.json");
    std::fs::write(&whole, json(&cluster, "/app/")).expect("a file");
    put_all(&cluster, [("/app/new", "4")]);
    let before = all_keys(&cluster);
    for (file, flag, cause) in [
        (&names, "--overwrite", "would erase the value of /app/a, /app/b"),
        (&whole, "--delete-extra", "would also delete /other"),
    ] {
        let output = restore(&cluster, file, &["--all-keys", flag]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(cause), "{output:?}");
    }
    let terminal = open(&cluster, home.path());
    terminal.type_line(":import names.json");
    assert!(!terminal.wait_for("whose value the file lacks").contains("--overwrite"));
    terminal.type_line(":import names.json --overwrite");
    terminal.wait_for("BLOCKED: all values in the file are empty");
    terminal.type_line(":import whole.json");
    terminal.wait_for("BLOCKED: the file came from this cluster");
    assert_eq!(all_keys(&cluster), before);
    assert!(restore(&cluster, &whole, &["/app/", "--delete-extra"]).status.success());
    assert_eq!(all_keys(&cluster), "/app/a 1 /app/b 2 /other 3");
}

#[test]
fn a_plan_lists_every_mark_and_says_why_it_is_empty() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    put_all(&cluster, (0..25).map(|n| (format!("/registry/a/{n}"), "1")));
    put_all(&cluster, [("/registry/b", "1"), ("/x", "1"), ("/y", "2")]);
    let terminal = open(&cluster, home.path());
    terminal.type_line(":export /nope/");
    terminal.wait_for("no key matches /nope/*");
    assert!(files(home.path(), "quorate-keys-").is_empty());
    terminal.type_line(":keys /registry/");
    terminal.wait_for_all(&["26 keys", " a/"]);
    ["g", "Space", "Space"].iter().for_each(|key| terminal.press(key));
    terminal.wait_for("2 marked");
    terminal.type_line(":del --marked");
    let marks = "DELETES 26 keys: /registry/a/* (25 keys), /registry/b (1 key)";
    terminal.wait_for_all(&[marks, "Kubernetes' objects", "is not deleted"]);
    terminal.press("Escape");
    for (line, cause) in [
        (":rename /nope /z", "no such key: /nope"),
        (":rename /registry/a/ /z/a", "/registry/a/ is a prefix, not a key: add --prefix"),
        (":rename /x /y", "the new name is taken by 1 key: /y"),
    ] {
        terminal.type_line(line);
        terminal.wait_for(&format!("BLOCKED: {cause}"));
    }
}

#[test]
fn a_rename_and_its_undo_report_the_keys_that_they_left() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    put_all(&cluster, [("/old/a", "1"), ("/old/b", "2"), ("/old/c", "3"), ("/new/c", "theirs")]);
    let terminal = open(&cluster, home.path());
    terminal.type_line(":rename /old/ /new/ --prefix");
    terminal.wait_for("then rename 2 keys");
    put_all(&cluster, [("/old/late", "4")]);
    type_the_name(&terminal);
    let left = "left 2 keys under the old name: /old/c, /old/late";
    terminal.wait_for_all(&[left, "the plan skipped 1 key", "repeat the rename", "not every key"]);
    put_all(&cluster, [("/new/a", "changed")]);
    terminal.press("a");
    terminal.wait_for("Plan: undo a rename");
    type_the_name(&terminal);
    terminal.wait_for_all(&["left 1 key under the name from the rename: /new/a", "not every key"]);
}

/// The small values make the pages long, and the large ones then come without warning.
#[test]
#[ignore = "long"]
fn an_export_of_large_values_needs_little_memory() {
    let cluster = etcd(&[]);
    let home = tempfile::tempdir().expect("a directory");
    put_all(&cluster, (0..520).map(|n| (format!("/a/{n:03}"), "small")));
    put_all(&cluster, (0..200).map(|n| (format!("/b/{n:03}"), vec![7; 1 << 20])));
    let terminal = open(&cluster, home.path());
    let peak_mib = || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", terminal.child()));
        let status = status.expect("the dashboard runs");
        let kib = status.split_once("VmHWM:").and_then(|(_, rest)| rest.split_whitespace().next());
        kib.expect("a peak").parse::<u64>().expect("a number") / 1024
    };
    let before = peak_mib();
    terminal.type_line(":export /");
    let mut screen = terminal.wait_for("of 720 keys");
    // The time limit applies to each change of the screen.
    while !screen.contains("saved 720 keys") {
        assert!(!screen.contains("nothing was exported"), "{screen}");
        screen = terminal.wait_until("progress", |now| now != screen);
    }
    let growth = peak_mib() - before;
    println!("the peak grew by {growth} MiB");
    assert!(growth < 80);
}

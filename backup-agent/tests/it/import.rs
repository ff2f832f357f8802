//! `import`, `--from-file`, `pin` and `unpin`, with files that real etcd and its tools wrote.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use testbed::programs;

use crate::support::{Agent, Cluster, Hook, Stage, get_all, put_many, temp_dir, text, tool};

const VERSION: &str = "3.5.1";

/// Runs a shell command with `quorate` in its `PATH`, and returns standard output.
pub fn shell(directory: &Path, line: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-ec", line]).env("PATH", programs::path()).current_dir(directory);
    testbed::output(&mut shell).expect("the command succeeds")
}

fn save(cluster: &Cluster, directory: &Path, name: &str) -> PathBuf {
    let (etcdctl, endpoint) = (tool(VERSION, "etcdctl"), &cluster.members[0].client_url);
    shell(directory, &format!("{} --endpoints {endpoint} snapshot save '{name}'", text(&etcdctl)));
    directory.join(name)
}

/// A zip archive as k3s writes it: the sizes and the CRC follow the data.
fn zip(content: &[u8], is_zip64: bool) -> Vec<u8> {
    let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut encoder, content).expect("written");
    let (data, mut crc) = (encoder.finish().expect("compressed"), flate2::Crc::new());
    crc.update(content);
    let (crc, packed, size) = (u64::from(crc.sum()), data.len() as u64, content.len() as u64);
    let fields = |fields: &[(u64, usize)]| -> Vec<u8> {
        fields.iter().flat_map(|(value, n)| value.to_le_bytes()[..*n].to_vec()).collect()
    };
    let local = fields(&[(20, 2), (8, 2), (8, 2), (0, 8), (0, 8), (1, 2), (0, 2)]);
    let descriptor = fields(&[(crc, 4), (packed, 4), (size, 4)]);
    let body = [&b"PK\x03\x04"[..], &local, b"s", &data, b"PK\x07\x08", &descriptor].concat();
    let short = |value| if is_zip64 { 0xffff_ffff } else { value };
    let extra = if is_zip64 { fields(&[(1, 2), (16, 2), (size, 8), (packed, 8)]) } else { vec![] };
    let head = fields(&[(20, 4), (8, 2), (8, 2), (0, 4), (crc, 4), (short(packed), 4)]);
    let rest = fields(&[(short(size), 4), (1, 2), (extra.len() as u64, 2), (0, 6), (0, 8)]);
    let entry = [&b"PK\x01\x02"[..], &head, &rest, b"s", &extra].concat();
    let (at, length) = (body.len() as u64, entry.len() as u64);
    let record = fields(&[(44, 8), (45, 4), (0, 8), (1, 8), (1, 8), (length, 8), (at, 8)]);
    let locator = fields(&[(0, 4), (at + length, 8), (1, 4)]);
    let zip64 = [&b"PK\x06\x06"[..], &record, b"PK\x06\x07", &locator].concat();
    let end = fields(&[(0, 4), (1, 2), (1, 2), (length, 4), (short(at), 4), (0, 2)]);
    [&body[..], &entry, if is_zip64 { &zip64[..] } else { &[] }, b"PK\x05\x06", &end].concat()
}

async fn import(store: &Agent, file: &Path) -> Value {
    store.report(&["import", text(file)]).await["imported"][0].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_recognised_verified_dated_and_imported_once() {
    let mut cluster = Cluster::start(VERSION, 1).await;
    let revision = put_many(&cluster.client().await, "k", 5, 10).await;
    let directory = temp_dir();
    let path = |name: &str| directory.path().join(name);
    let store = Agent::with_directory(&path("store"));
    let bytes = std::fs::read(save(&cluster, directory.path(), "plain")).expect("read");
    let k3s = path("etcd-snapshot-cp-1-1700000000.zip");
    std::fs::write(&k3s, zip(&bytes, false)).expect("written");
    std::fs::write(path("zip64"), zip(&bytes, true)).expect("written");
    shell(directory.path(), "gzip < plain > misnamed.zip");

    let first = import(&store, &k3s).await;
    assert_eq!((&first["revision"], &first["total_keys"]), (&json!(revision), &json!(5)));
    assert_eq!(first["taken_at"], "2023-11-14T22:13:20Z");
    for name in ["plain", "zip64", "misnamed.zip"] {
        let again = import(&store, &path(name)).await;
        assert_eq!((&again["id"], &again["is_new"]), (&first["id"], &json!(false)), "{name}");
    }
    store.backup(&["fetch", "latest", text(&path("fetched"))]).await.ok();
    assert!(std::fs::read(path("fetched")).expect("read") == bytes);
    store.backup(&["check", "--max-age", "100000h"]).await.fails(9);

    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    let zipped = zip(&bytes, false);
    let bad = [&flipped[..], &bytes[..9000], &bytes[..8192], &zipped[..200], b"hello", b""];
    for content in bad {
        std::fs::write(path("bad"), content).expect("written");
        let run_output = store.backup(&["import", text(&path("bad")), text(&k3s)]).await.fails(3);
        assert!(run_output.stdout.contains("already imported"), "{}", run_output.stdout);
    }

    let database = cluster.members[0].data_dir.join("member/snap/db");
    store.backup(&["import", text(&database)]).await.fails(7);
    // Saving the snapshot committed the database, so the stopped member's file has every key.
    cluster.kill(0);
    shell(
        directory.path(),
        &format!("cp {} db; touch -d 2024-01-01T00:00:00Z db", text(&database)),
    );
    let bare = import(&store, &path("db")).await;
    assert_eq!(bare["taken_at"], "2024-01-01T00:00:00Z");
    assert_eq!(bare["total_keys"], 5);
    let id = bare["id"].as_str().expect("an ID");
    let restored = store.report(&["restore", id, "--data-dir", text(&path("data"))]).await;
    for warnings in [&bare["warnings"], &restored["warnings"]] {
        assert!(warnings.to_string().contains("write-ahead log"), "{warnings}");
    }
    let recover = store.recovering_into(directory.path()).with("--from-backup", id);
    let done = recover.run(&["recover", "--yes", "--output", "json"]).await.ok().json();
    assert!(done["report"]["lost"].to_string().contains("write-ahead log"), "{done}");
    // Modification times cannot order the imported files, so `latest` is rejected.
    store.backup(&["verify", "latest"]).await.fails(7);
}

#[tokio::test(flavor = "multi_thread")]
async fn imports_are_kept_separate_from_a_real_cluster() {
    let Stage { cluster, client, store, agent, dir, .. } = &Stage::start(VERSION, 1).await;
    let mut ids = Vec::new();
    for name in ["on-demand-m1-1700000000", "on-demand-m1-1700000100"] {
        put_many(client, name, 2, 10).await;
        ids.push(import(store, &save(cluster, dir.path(), name)).await["id"].clone());
    }
    assert_eq!(store.report(&["verify", "latest"]).await["id"], ids[1]);
    let out = dir.path().join("out");
    store.backup(&["fetch", "--revision", "3", text(&out)]).await.fails(7);
    let refused =
        store.backup(&["fetch", "--time", "2024-01-01T00:00:00Z", text(&out)]).await.fails(7);
    let advice = refused.stderr.split('`').nth(1).expect("a command");
    assert!(shell(dir.path(), advice).contains(ids[0].as_str().expect("an ID")));

    // Import a file with a higher revision but an older date. Either its date is wrong, or the
    // cluster was rolled back.
    put_many(client, "third", 2, 10).await;
    let third = save(cluster, dir.path(), "third");
    store.backup(&["import", text(&third), "--taken-at", "2999-01-01T00:00:00Z"]).await.fails(2);
    store.backup(&["import", text(&third), "--taken-at", "2021-01-01T00:00:00Z"]).await.ok();
    store.backup(&["import", text(&third), "--taken-at", "2021-01-01T00:00:00Z"]).await.ok();
    store.backup(&["import", text(&third), "--taken-at", "2022-01-01T00:00:00Z"]).await.fails(7);
    store.backup(&["verify", "latest"]).await.fails(7);

    let real = agent.back_up().await;
    assert_eq!(real["lineage"]["origin"]["cause"], "first_backup");
    put_many(client, "newest", 2, 10).await;
    import(store, &save(cluster, dir.path(), "newest")).await;
    assert_eq!(store.report(&["verify", "latest"]).await["id"], real["id"]);

    let n_imported = async || {
        let listed = store.report(&["list", "--cluster-id", "imported"]).await;
        listed["backups"].as_array().expect("backups").len()
    };
    store.backup(&["prune", "--keep-last", "1"]).await.ok();
    assert_eq!(n_imported().await, 4);
    store.backup(&["unpin", ids[0].as_str().expect("an ID")]).await.ok();
    agent
        .backup(&["run", "--schedule", "* * * * * *", "--runs", "1", "--keep-last", "1"])
        .await
        .ok();
    assert_eq!(n_imported().await, 4);
    store.backup(&["prune", "--keep-last", "1"]).await.ok();
    assert_eq!(n_imported().await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_verified_drilled_restored_and_recovered_without_a_store() {
    let mut cluster = Cluster::start(VERSION, 1).await;
    put_many(&cluster.client().await, "k", 5, 10).await;
    let (before, revision) = get_all(&cluster.client().await).await;
    let directory = temp_dir();
    let path = |name: &str| directory.path().join(name);
    save(&cluster, directory.path(), "my snapshot");
    shell(directory.path(), "gzip 'my snapshot'");
    let agent = Agent::default().with("--from-file", text(&path("my snapshot.gz")));
    Agent::default().backup(&["verify", "latest"]).await.fails(2);
    agent.backup(&["verify", "latest"]).await.fails(2);

    let verified = agent.report(&["verify"]).await;
    assert_eq!(verified["revision"], revision);
    let drilled = agent.with_server(VERSION).report(&["drill"]).await;
    assert_eq!(drilled["hash_kv"], verified["hash_kv"]);

    let two = "a=http://127.0.0.1:1,b=http://127.0.0.1:2";
    let restore = agent.with("--initial-cluster", two).with("--name", "a");
    let restored = restore.report(&["restore", "--data-dir", text(&path("a"))]).await;
    shell(directory.path(), "touch -d 2024-01-01 'my snapshot.gz'");
    let command = restored["other_members"][0]["command"].as_str().expect("a command");
    let printed = shell(Path::new("/"), command);
    assert!(printed.contains(restored["cluster_id"].as_str().expect("an ID")), "{printed}");

    let in_work_dir = Agent::default().with("--work-dir", text(&path("work")));
    let recover = agent.recovering_into(directory.path());
    recover.run(&["recover", "--yes"]).await.fails_with(7, "old members are still running: m1");
    cluster.kill(0);
    // This release of etcd keeps no client URLs in its database.
    let offline = recover.run(&["recover", "--yes"]).await.ok().stdout;
    assert!(offline.contains("again with:\n       --client-urls m1=URL"), "{offline}");
    std::fs::remove_file(path("my snapshot.gz")).expect("removed");
    let hook = Hook::new(VERSION);
    let resume = in_work_dir.with_hook(&hook).with("--wait", "60");
    let resume = resume.with("--client-urls", &format!("m1={}", cluster.endpoints()));
    cluster.restart(0).await;
    resume.run(&["recover", "--yes"]).await.fails_with(7, "runs on its old data");
    cluster.kill(0);
    resume.run(&["recover", "--yes"]).await.ok();
    assert_eq!(get_all(&cluster.client().await).await.0, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn pins_outlast_retention_and_the_printed_unpin_ends_a_key_loss_alert() {
    let Stage { cluster, client, store, agent, dir, .. } = &Stage::start(VERSION, 1).await;
    put_many(client, "k", 12, 10).await;
    let first = agent.back_up().await["id"].clone();
    let unknown = "20200101T000000Z-1-00000000";
    store.backup(&["pin", "latest", unknown]).await.fails(4);
    store.backup(&["unpin", unknown]).await.fails(4);
    assert_eq!(store.list().await["pinned"], json!([]));
    store.backup(&["pin", "latest"]).await.ok();
    put_many(client, "more", 1, 10).await;
    agent.backup(&["now"]).await.ok();
    assert_eq!(store.report(&["prune", "--keep-last", "1"]).await["done"]["n_backups"], 0);
    assert_eq!(store.list().await["pinned"], json!([first]));

    let etcdctl = tool(VERSION, "etcdctl");
    let delete = format!("{} --endpoints {} del --prefix k", text(&etcdctl), cluster.endpoints());
    shell(dir.path(), &delete);
    agent.backup(&["now"]).await.ok();
    let alert = store.backup(&["check"]).await.fails(3).stderr;
    shell(dir.path(), alert.split('`').nth_back(1).expect("a command"));
    store.backup(&["check"]).await.ok();
    assert_eq!(store.report(&["prune", "--keep-last", "1"]).await["done"]["n_backups"], 2);
}

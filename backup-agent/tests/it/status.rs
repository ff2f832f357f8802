//! The answers of `status`: what would be lost, how far back the store goes, its size, and the drills.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::support::{
    Agent, Cluster, Running, S3Server, Stage, assert_shows, put_many, temp_dir, text,
};

const NOBODY: u32 = 65_534;

/// The text of `status`, without its line breaks and its alignment.
async fn shown(agent: &Agent, flags: &[&str]) -> String {
    let printed = agent.backup(&[&["status"], flags].concat()).await.ok().stdout;
    Vec::from_iter(printed.split_whitespace()).join(" ")
}

fn size_of_files(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| size_of_files(&entry.expect("an entry").path())).sum(),
        Err(_) => fs::metadata(path).expect("a file").len(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_is_compared_with_the_cluster_or_says_that_it_is_not() {
    let Stage { cluster, client, store, agent, store_dir, .. } =
        &mut Stage::start("3.7.4", 1).await;
    let stored = put_many(client, "a", 5, 10).await;
    agent.back_up().await;
    let printed = shown(agent, &[]).await;
    assert_shows(&printed, &["Would lose nothing Can restore to", "Store size"]);
    assert!(!printed.contains("Timeline"), "{printed}");
    assert_shows(&shown(agent, &["-v"]).await, &["Timeline"]);

    let live = put_many(client, "b", 3, 10).await;
    assert_shows(&shown(agent, &[]).await, &["Would lose 3 revisions of the last"]);
    let report = agent.report(&["status"]).await;
    assert_eq!(report["would_lose"]["stored"]["revision"], stored);
    assert_eq!(report["would_lose"]["cluster_revision"], live);
    assert_eq!(report["size_bytes"], size_of_files(store_dir));
    assert_eq!(store.report(&["check"]).await["stored"], report["would_lose"]["stored"]);

    let unknown = "Would lose any writes of the last";
    assert_shows(&shown(store, &[]).await, &[unknown, "with the cluster: pass --endpoints)"]);
    let other = Cluster::start("3.7.4", 1).await;
    let id = ["--cluster-id", report["timeline"].as_str().expect("an ID")];
    assert_shows(&shown(&store.at(&other), &id).await, &[unknown, "another cluster responds"]);
    cluster.kill(0);
    assert_shows(&shown(agent, &[]).await, &["OK", unknown, "(not compared with the cluster: "]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_drills_of_a_quarter_outlast_a_recovery_and_the_backups_before_it() {
    let Stage { cluster, client, store, agent, store_dir, dir } =
        &mut Stage::start("3.7.4", 1).await;
    put_many(client, "a", 5, 10).await;
    let backup = agent.back_up().await;
    let old = store_dir.join(backup["cluster_id"].as_str().expect("an ID"));
    let drill = store.with_server("3.7.4");
    let mut days = Vec::new();
    for age in [100, 14, 7] {
        drill.backup(&["drill"]).await.ok();
        let at = Timestamp::now() - SignedDuration::from_hours(24 * age);
        let notes = fs::read(old.join("notes.json")).expect("notes");
        let mut notes: Value = serde_json::from_slice(&notes).expect("JSON");
        notes["proved"]["at"] = json!(at);
        fs::write(old.join("notes.json"), notes.to_string()).expect("written");
        days.push(at.strftime("%b %-d").to_string());
    }
    let quarter = format!("Drills passed on 2 of the last 92 days: {}, {} ", days[1], days[2]);
    assert_shows(&shown(store, &[]).await, &["Last drill passed 7d ago", &quarter]);
    assert_eq!(shown(store, &["-v"]).await.matches("Drill passed").count(), 3);

    cluster.kill(0);
    let data_dir = dir.path().join("data");
    store.backup(&["restore", "latest", "--data-dir", text(&data_dir)]).await.ok();
    let restored = Cluster::boot("3.7.4", &data_dir, "default").await;
    store.at(&restored).back_up().await;
    store.backup(&["prune", "--keep-last=1", "--yes"]).await.ok();
    fs::remove_dir_all(old).expect("removed");
    assert_shows(&shown(store, &[]).await, &["Last drill none since", &quarter]);
    assert_eq!(store.report(&["status"]).await["drills"][0]["id"], backup["id"]);
}

/// A second `setup` stops the agent, and takes a backup before the new one records.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_during_a_restart_of_the_agent_leaves_no_gap() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let first = put_many(client, "a", 5, 10).await;
    let mut recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    store.wait_recorded(put_many(client, "b", 20, 10).await).await;
    recorder.terminate();
    let before = store.report(&["status"]).await;

    let unwatched = put_many(client, "c", 5, 10).await;
    put_many(client, "d", 30, 10).await;
    agent.back_up().await;
    let _recorder = Running::recorder(agent, "200ms");
    let last = put_many(client, "e", 5, 10).await;
    store.wait_recorded(last).await;

    let after = store.report(&["status"]).await;
    assert_eq!(after["restorable"]["from"], first);
    assert_eq!(after["restorable"]["to"], last);
    assert!(before["any_time"]["since"].is_string(), "{before:#}");
    assert_eq!(after["any_time"]["since"], before["any_time"]["since"]);
    assert_shows(&shown(agent, &[]).await, &["Would lose nothing Can restore to any time from"]);
    for revision in [unwatched, last] {
        let data_dir = dir.path().join(revision.to_string());
        let restore = store.with("--data-dir", text(&data_dir));
        let restore = restore.with("--revision", &revision.to_string());
        let restored = restore.report(&["restore", "--bump-revision=0"]).await;
        let hash = client.maintenance().hash_kv(revision).await.expect("a hash").hash;
        assert_eq!(restored["hash_kv"], hash, "revision {revision}");
    }
}

/// Root can read everything, so a test that runs as root runs the commands as `nobody`.
#[tokio::test(flavor = "multi_thread")]
async fn a_user_who_cannot_read_the_services_files_is_sent_to_sudo() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let s3 = S3Server::start().await;
    let host = temp_dir();
    let path = |name: &str| host.path().join(name);
    let set_mode = |name: &str, mode| {
        fs::set_permissions(path(name), PermissionsExt::from_mode(mode)).expect("a mode");
    };
    let backup = Agent::with_directory(&path("store")).at(&cluster).back_up().await;
    let timeline = format!("store/{}", backup["cluster_id"].as_str().expect("an ID"));
    let settings = "etc/default/quorate-backup-agent";
    fs::create_dir_all(path("etc/default")).expect("a directory");
    fs::create_dir(path("etc/quorate")).expect("a directory");
    fs::write(path(settings), "").expect("written");
    let user = Agent::default()
        .with_variable("QUORATE_HOST_ROOT", text(host.path()))
        .with_variable("HOME", "/nonexistent")
        .with_variable("AWS_EC2_METADATA_DISABLED", "true");
    let directory = format!("QUORATE_BACKUP_STORE={}\n", text(&path("store")));
    let bucket =
        format!("QUORATE_BACKUP_STORE=s3://backups/prod\nQUORATE_BACKUP_S3_ENDPOINT={}\n", s3.url);
    for (store, closed, verdict) in [
        (&directory, "store", "UNKNOWN"),
        (&directory, timeline.as_str(), "UNKNOWN"),
        (&bucket, "etc/quorate", "UNKNOWN"),
        (&directory, settings, ""),
    ] {
        for open in ["", "etc", "etc/default", "etc/quorate", "store", settings, timeline.as_str()]
        {
            set_mode(open, 0o755);
        }
        fs::write(path(settings), store).expect("written");
        set_mode(closed, 0);
        for (name, first_word) in [("status", verdict), ("check", "")] {
            let mut command = user.command(&["backup", name]);
            if rustix::process::geteuid().is_root() {
                command.uid(NOBODY).gid(NOBODY);
            }
            let run = Agent::finish(command).await;
            assert_shows(&run.stderr, &["Run this with sudo."]);
            assert_eq!(run.stdout.split(' ').next(), Some(first_word), "{closed}");
            assert_ne!(run.code, 0);
        }
    }
}

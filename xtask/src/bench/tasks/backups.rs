//! The tasks on a store: a backup, a restore, `backup get` and `prune`.

use std::fs::{self, File};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::Member;

use super::catalogue::Side;
use super::client::Load;
use super::deltas::{Backup, MANIFEST_SUFFIX};
use super::report::Measurement;
use super::scene::Scene;

/// Shell commands. A restore creates the directory `data`.
pub struct Tool {
    pub backup: &'static str,
    pub restore: &'static str,
}

pub const AGENT: Tool = Tool {
    backup: "quorate backup now $STORE --spool-dir . $CLUSTER",
    restore: "quorate backup restore latest $STORE --data-dir data",
};
/// The cron script that the agent replaces.
pub const SCRIPT: Tool = Tool {
    backup: "etcdctl --endpoints $FOLLOWER snapshot save db
        zstd -q --rm db; $CURL --upload-file db.zst $BUCKET/db.zst; rm db.zst",
    restore: "$CURL --remote-name $BUCKET/db.zst; zstd -dq --rm db.zst
        etcdutl snapshot restore db --data-dir data; rm db",
};

pub fn warm(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    for member in &scene.cluster.members {
        std::io::copy(&mut File::open(member.database())?, &mut File::create("/dev/null")?)?;
    }
    back_up(scene, side)
}

pub fn cold(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    scene
        .cluster
        .members
        .iter()
        .try_for_each(Member::evict_database)
        .context("cannot evict the page cache")?;
    let before = bytes_from_disk(scene)?;
    let measurement = back_up(scene, side)?;
    let read = bytes_from_disk(scene)? - before;
    let size = scene.client.status()?.db_size.unsigned_abs();
    ensure!(read > size / 2, "the cache was warm: the members read {read} of {size} bytes");
    Ok(measurement)
}

fn back_up(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    scene.store.clear()?;
    if side == Side::Peer {
        let measurement = scene.time(Load::Busy, SCRIPT.backup)?;
        scene.shell.run(SCRIPT.restore)?;
        check_restored(scene, 0)?;
        return Ok(measurement);
    }
    let measurement = scene.time(Load::Busy, AGENT.backup)?;
    check_backup(scene)?;
    Ok(measurement)
}

/// The newest backup must have all of the cluster's keys, and another member's confirmation.
pub fn check_backup(scene: &Scene<'_>) -> Result<()> {
    let backup = Backup::newest(&scene.store)?;
    let found = &backup.manifest()["snapshot"]["total_keys"];
    let expected = scene.client.count("/")?;
    ensure!(*found == expected, "the backup has {found} of {expected} keys");
    let verdict = &backup.manifest()["proof"]["verdict"];
    ensure!(verdict == "confirmed", "the backup is {verdict}");
    Ok(())
}

fn bytes_from_disk(scene: &Scene<'_>) -> Result<u64> {
    let read = |member: &Member| {
        let io = fs::read_to_string(format!("/proc/{}/io", member.process.pid()?))?;
        let bytes = io.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        Ok(bytes.context("no read_bytes")?.parse::<u64>()?)
    };
    scene.cluster.members.iter().map(read).sum()
}

pub fn restore(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    let recording = &scene.recording;
    let (state, n_added) = match side {
        Side::Quorate => (recording.last_state(), recording.n_added_keys()),
        Side::Peer => (Backup::newest(&scene.store)?.id().to_owned(), 0),
    };
    let measurement = scene.time(Load::Idle, &AGENT.restore.replace("latest", &state))?;
    // The agent bumps the revision, and etcdutl counts the row that marks the bump as a key.
    check_restored(scene, n_added + 1)?;
    Ok(measurement)
}

pub fn restore_beside_script(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    if side == Side::Quorate {
        return restore(scene, side);
    }
    let measurement = scene.time(Load::Idle, SCRIPT.restore)?;
    check_restored(scene, 0)?;
    Ok(measurement)
}

/// Counts the restored keys with etcdutl, and removes them.
fn check_restored(scene: &Scene<'_>, n_added: u64) -> Result<()> {
    let status = "etcdutl snapshot status data/member/snap/db -w json 2>/dev/null";
    let status: Value = serde_json::from_str(&scene.shell.output(status)?)?;
    let found = &status["totalKey"];
    let expected = scene.client.count("/")? + n_added;
    ensure!(*found == expected, "the restored database has {found} of {expected} keys");
    Ok(fs::remove_dir_all(scene.shell.path("data"))?)
}

pub fn get(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    let recording = &scene.recording;
    let (state, (key, value)) = match side {
        Side::Quorate => (recording.last_state(), recording.newest.clone()),
        Side::Peer => (
            format!("--from-backup {}", Backup::newest(&scene.store)?.id()),
            scene.bench.data.pair(scene.keys, 0),
        ),
    };
    let command = format!("quorate backup get {key} {state} --raw $STORE >out");
    let measurement = scene.time(Load::Idle, &command)?;
    ensure!(fs::read_to_string(scene.shell.path("out"))? == value, "{key} has another value");
    Ok(measurement)
}

/// Deletes all backups but the newest.
pub fn prune(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    scene.is_spent.set(true);
    let newest = Backup::newest(&scene.store)?;
    let expired = || -> Result<Vec<String>> {
        let mut names = Vec::new();
        for file in
            [scene.store.objects(MANIFEST_SUFFIX)?, scene.store.objects(".db.zst")?].concat()
        {
            names.push(file.strip_prefix(scene.store.bucket())?.display().to_string());
        }
        names.retain(|name| !name.contains(newest.id()));
        Ok(names)
    };
    let command = match side {
        Side::Quorate => "quorate backup prune --keep-last 1 --yes $STORE",
        Side::Peer => {
            fs::write(scene.shell.path("expired"), expired()?.join("\n"))?;
            "sed s,^,$BUCKET/, expired | xargs $CURL -X DELETE --parallel --parallel-immediate --parallel-max 16"
        }
    };
    let measurement = scene.time(Load::Idle, command)?;
    let left = expired()?;
    ensure!(left.is_empty(), "{} expired objects are left", left.len());
    ensure!(Backup::newest(&scene.store)?.id() == newest.id(), "the newest backup is gone");
    Ok(measurement)
}

//! The data of each kind of scene. The numbers are those of the usual size.

use std::fs;

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};

use super::backups::{AGENT, SCRIPT};
use super::client::{Client, put, transactions};
use super::data::Keys;
use super::deltas::{Backup, Recording};
use super::options::Size;
use super::scans::GET;
use super::scene::{Bench, Scene};

const SMALL_KEYS: u64 = 100_000;
const OBJECTS: u64 = 20_000;
/// They make a database of 100 MiB.
const BACKED_UP_OBJECTS: u64 = 25_000;
/// A small deletion has this many keys at every size.
const USERS: u64 = 30;
const REVISIONS: u64 = 30_000;
const PUTS_PER_BUSY_HOUR: u64 = 72_000;
const PUTS_PER_QUIET_HOUR: u64 = 7_200;
const BACKUPS: u64 = 200;
/// The name of the file that the import reads.
pub const KEY_FILE: &str = "keys.json";

/// A cluster has one member, unless stated otherwise.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    SmallKeys,
    /// An empty cluster, and another one's small keys in a file.
    KeyFile,
    /// One request has deleted the small keys.
    DeletedKeys,
    DeletedObjects,
    /// A small deletion, after many puts of other keys.
    ManyRevisions,
    /// A small deletion in the cluster. The store has the day before it.
    DayOfDeltas,
    /// The store has a backup with an hour of deltas, and the script's backup of the same state.
    HourOfDeltas,
    /// The store has hourly backups of a small database.
    ManyBackups,
    /// Three members with objects, after a compaction.
    Objects,
    /// Three members with few keys, and a small deletion.
    ThreeMembers,
}

impl Setup {
    pub fn prepare<'a>(self, bench: &'a Bench<'a>) -> Result<Scene<'a>> {
        let size = bench.size;
        let (members, keys, n_keys) = match self {
            Self::SmallKeys | Self::KeyFile | Self::DeletedKeys => {
                (1, Keys::Small, size.scale(SMALL_KEYS))
            }
            Self::DeletedObjects => (1, Keys::Objects, size.scale(OBJECTS)),
            Self::ManyRevisions | Self::DayOfDeltas | Self::ManyBackups => (1, Keys::Users, USERS),
            Self::HourOfDeltas => (1, Keys::Objects, size.scale(BACKED_UP_OBJECTS)),
            Self::Objects => (3, Keys::Objects, size.scale(BACKED_UP_OBJECTS)),
            Self::ThreeMembers => (3, Keys::Users, USERS),
        };
        let mut scene = Scene::start(bench, self, members, keys, n_keys)?;
        if self != Self::KeyFile {
            scene.fill(scene.pairs())?;
        }
        match self {
            Self::SmallKeys => {}
            Self::KeyFile => link_key_file(&scene)?,
            Self::DeletedKeys | Self::DeletedObjects => {
                compact(&mut scene)?;
                delete(&mut scene)?;
            }
            Self::ManyRevisions => {
                let pair = |n| (format!("/other/{}", n % 500), bench.data.slice(n, 1_000).into());
                let puts = (0..size.scale(REVISIONS)).map(pair).map(put);
                scene.client.commit(transactions(puts, 1), 64)?;
                delete(&mut scene)?;
            }
            Self::DayOfDeltas => {
                scene.fill(bench.data.pairs(Keys::Objects, size.scale(OBJECTS)))?;
                record(&mut scene, 24, size.scale(PUTS_PER_QUIET_HOUR))?;
                skip_recorded_revisions(&mut scene)?;
                compact(&mut scene)?;
                delete(&mut scene)?;
            }
            Self::HourOfDeltas => {
                scene.shell.run(SCRIPT.backup)?;
                record(&mut scene, 1, size.scale(PUTS_PER_BUSY_HOUR).min(PUTS_PER_BUSY_HOUR))?;
            }
            Self::ManyBackups => back_up_hourly(&scene, size)?,
            Self::Objects => compact(&mut scene)?,
            Self::ThreeMembers => {
                scene.fill(bench.data.pairs(Keys::Small, size.scale(SMALL_KEYS / 100)))?;
                compact(&mut scene)?;
                delete(&mut scene)?;
            }
        }
        Ok(scene)
    }
}

fn compact(scene: &mut Scene<'_>) -> Result<()> {
    // Otherwise the last puts would stay in the history.
    scene.client.touch()?;
    scene.client.compact()?;
    scene.history_start = scene.client.revision()?;
    Ok(())
}

fn delete(scene: &mut Scene<'_>) -> Result<()> {
    scene.client.touch()?;
    scene.client.delete_prefix(scene.keys.prefix())?;
    scene.deleted_at = scene.client.revision()?;
    Ok(())
}

/// Exports the keys once for all rounds.
fn link_key_file(scene: &Scene<'_>) -> Result<()> {
    let file = scene.bench.dir.path().join(KEY_FILE);
    if !file.exists() {
        let source = Setup::SmallKeys.prepare(scene.bench)?;
        source.shell.run(&format!("{GET} {} -w json >{KEY_FILE}", Keys::Small.prefix()))?;
        fs::rename(source.shell.path(KEY_FILE), &file)?;
    }
    Ok(fs::hard_link(file, scene.shell.path(KEY_FILE))?)
}

fn record(scene: &mut Scene<'_>, hours: i64, puts_per_hour: u64) -> Result<()> {
    scene.shell.run(AGENT.backup)?;
    scene.recording = Recording::write(&scene.store, scene.bench.data, hours, puts_per_hour)?;
    Ok(())
}

/// The cluster's history must begin where the store's ends. The same name, URL and token give the same cluster ID.
fn skip_recorded_revisions(scene: &mut Scene<'_>) -> Result<()> {
    let bump = scene.recording.last_revision - scene.client.revision()?;
    scene.shell.run("etcdctl $CLUSTER snapshot save db")?;
    let member = &mut scene.cluster.members[0];
    member.process.kill()?;
    fs::remove_dir_all(&member.data_dir)?;
    let name = &member.name;
    let url = &member.peer_url;
    let dir = member.data_dir.display();
    scene.shell.run(&format!(
        "etcdutl snapshot restore db --data-dir '{dir}' --bump-revision {bump} --mark-compacted --name {name} \
         --initial-cluster {name}={url} --initial-advertise-peer-urls {url} --initial-cluster-token quorate-xtask; rm db"
    ))?;
    member.process.start_and_wait(scene.bench.limit)?;
    scene.client = Client::connect(&member.client_url, scene.bench.limit)?;
    Ok(())
}

fn back_up_hourly(scene: &Scene<'_>, size: Size) -> Result<()> {
    scene.shell.run(AGENT.backup)?;
    let now = Timestamp::now();
    let ages = (1..=size.scale(BACKUPS).cast_signed()).rev().map(SignedDuration::from_hours);
    Backup::newest(&scene.store)?.backdate(&Vec::from_iter(ages.map(|age| now - age)))
}

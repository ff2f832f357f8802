//! Gives a store a past. It backdates a real backup, and writes the deltas that the agent would have recorded since.
//!
//! Recording them would take as long as they cover. The formats are those of `crates/tools/backup/src/format`.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use jiff::{SignedDuration, Timestamp};
use prost::Message;
use quorate_proto::mvccpb::{Event, KeyValue, event::EventType};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::data::{Data, Keys, Pair};
use super::store::Store;
use crate::repo;

pub const MANIFEST_SUFFIX: &str = ".manifest.json";
/// The deltas create this key, and delete it at the end of their first hour.
pub const OLD_KEY: &str = "/users/old";
/// The same in their last hour.
pub const RECENT_KEY: &str = "/users/recent";
const DELTA_EVERY: SignedDuration = SignedDuration::from_secs(10);
const DELTAS_PER_HOUR: u64 = 360;
const MERGED_BYTES_MAX: usize = 16 << 20;
/// Two of three puts renew a node's lease, and the others change an object.
const LEASES: u64 = 100;
const LEASE_BYTES: usize = 500;
const OBJECTS: u64 = 2_000;

pub struct Backup {
    /// The directory of its timeline.
    dir: PathBuf,
    envelope: Value,
}

impl Backup {
    pub fn newest(store: &Store) -> Result<Self> {
        let file = store.objects(MANIFEST_SUFFIX)?.pop().context("the store has no backup")?;
        let envelope = serde_json::from_slice(&fs::read(&file)?)?;
        Ok(Self { dir: file.with_file_name(""), envelope })
    }

    pub fn manifest(&self) -> &Value {
        &self.envelope["manifest"]
    }

    pub fn id(&self) -> &str {
        self.manifest()["id"].as_str().unwrap_or_default()
    }

    /// Replaces the backup with one for each of the times, which must ascend.
    pub fn backdate(self, times: &[Timestamp]) -> Result<()> {
        let object = self.manifest()["snapshot"]["object"].as_str().context("no snapshot")?;
        let snapshot = |object: &str| self.dir.join("..").join(object);
        let (_, id_suffix) = self.id().split_once('-').context("the ID has no time")?;
        for time in times {
            let id = format!("{}-{id_suffix}", time.strftime("%Y%m%dT%H%M%SZ"));
            let copy = object.replace(self.id(), &id);
            fs::hard_link(snapshot(object), snapshot(&copy))?;
            let mut manifest = self.manifest().clone();
            manifest["id"] = id.clone().into();
            manifest["snapshot"]["object"] = copy.into();
            manifest["started_at"] = time.to_string().into();
            manifest["finished_at"] = time.to_string().into();
            manifest["lineage"]["captured_at"] = time.to_string().into();
            manifest["lineage"]["origin"]["began_at"] = times[0].to_string().into();
            let mut envelope = self.envelope.clone();
            envelope["sha256"] = hex::encode(Sha256::digest(manifest.to_string())).into();
            envelope["manifest"] = manifest;
            fs::write(self.dir.join(id + MANIFEST_SUFFIX), envelope.to_string())?;
        }
        fs::remove_file(snapshot(object))?;
        Ok(fs::remove_file(self.dir.join(format!("{}{MANIFEST_SUFFIX}", self.id())))?)
    }
}

#[derive(Clone, PartialEq, Message)]
struct Delta {
    #[prost(int64, tag = "1")]
    after: i64,
    #[prost(message, repeated, tag = "2")]
    batches: Vec<Batch>,
}

#[derive(Clone, PartialEq, Message)]
struct Batch {
    #[prost(int64, tag = "1")]
    at_ms: i64,
    #[prost(message, repeated, tag = "2")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
struct Merged {
    #[prost(bytes = "vec", repeated, tag = "1")]
    parts: Vec<Vec<u8>>,
}

/// What an object's name says about its deltas.
#[derive(Clone, Copy)]
struct Span {
    after: i64,
    last: i64,
    until_ms: i64,
}

/// The changes after a backup.
#[derive(Default)]
pub struct Recording {
    pub last_revision: i64,
    /// The last put.
    pub newest: Pair,
    /// The creation revision and the version of each key that the backup lacks.
    added: HashMap<String, (i64, i64)>,
}

impl Recording {
    /// Moves the store's only backup `hours` into the past, and fills them with deltas. Like the agent, it merges all
    /// but those of the last hour.
    pub fn write(store: &Store, data: &Data, hours: i64, puts_per_hour: u64) -> Result<Self> {
        let backup = Backup::newest(store)?;
        let revision = backup.manifest()["snapshot"]["revision"].as_i64().context("no revision")?;
        let dir = backup.dir.join("deltas");
        let mut time = Timestamp::now() - SignedDuration::from_hours(hours) - DELTA_EVERY;
        backup.backdate(&[time])?;
        fs::create_dir_all(&dir)?;
        let mut recording = Self { last_revision: revision, ..Self::default() };
        for hour in 1..=hours {
            let marker =
                if hour == hours { Some(RECENT_KEY) } else { (hour == 1).then_some(OLD_KEY) };
            let scratch = tempfile::tempdir()?;
            let mut spans = Vec::new();
            for n in 0..DELTAS_PER_HOUR {
                time += DELTA_EVERY;
                let after = recording.last_revision;
                let mut events = Vec::new();
                events.extend(marker.filter(|_| n == 0).map(|key| recording.put(key, "")));
                events.extend(
                    (0..puts_per_hour.div_ceil(DELTAS_PER_HOUR)).map(|_| recording.churn(data)),
                );
                events.extend(
                    marker.filter(|_| n + 1 == DELTAS_PER_HOUR).map(|key| recording.delete(key)),
                );
                let at_ms = time.as_millisecond();
                let delta = Delta { after, batches: vec![Batch { at_ms, events }] };
                fs::write(scratch.path().join(after.to_string()), delta.encode_to_vec())?;
                spans.push(Span { after, last: recording.last_revision, until_ms: at_ms });
            }
            repo::output(Command::new("zstd").arg("-qr").arg(scratch.path()))?;
            let read = |span: Span| {
                Ok((span, fs::read(scratch.path().join(format!("{}.zst", span.after)))?))
            };
            let deltas = spans.into_iter().map(read).collect::<Result<Vec<_>>>()?;
            if hour == hours {
                deltas.iter().try_for_each(|(span, bytes)| write_object(&dir, *span, bytes, ""))?;
            } else {
                write_merged(&dir, &deltas)?;
            }
        }
        Ok(recording)
    }

    /// The flag that selects the state after the last delta.
    pub fn last_state(&self) -> String {
        format!("--revision {}", self.last_revision)
    }

    pub fn n_added_keys(&self) -> u64 {
        self.added.len() as u64
    }

    fn churn(&mut self, data: &Data) -> Event {
        let n = self.last_revision.unsigned_abs();
        let (key, value) = if n.is_multiple_of(3) {
            let key = format!("/registry/example.com/gadgets/default/web-{}", n / 3 % OBJECTS);
            (key, data.pair(Keys::Objects, n).1)
        } else {
            let key = format!("/registry/leases/kube-node-lease/node-{}", n % LEASES);
            (key, data.slice(n, LEASE_BYTES).to_owned())
        };
        let event = self.put(&key, &value);
        self.newest = (key, value);
        event
    }

    fn put(&mut self, key: &str, value: &str) -> Event {
        self.last_revision += 1;
        let (created, version) =
            self.added.entry(key.to_owned()).or_insert((self.last_revision, 0));
        *version += 1;
        let kv = KeyValue {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            create_revision: *created,
            mod_revision: self.last_revision,
            version: *version,
            lease: 0,
        };
        Event { kv: Some(kv), ..Event::default() }
    }

    fn delete(&mut self, key: &str) -> Event {
        self.last_revision += 1;
        self.added.remove(key);
        let key = key.to_owned().into();
        let kv = KeyValue { key, mod_revision: self.last_revision, ..KeyValue::default() };
        Event { r#type: EventType::Delete.into(), kv: Some(kv), prev_kv: None }
    }
}

fn write_merged(dir: &Path, deltas: &[(Span, Vec<u8>)]) -> Result<()> {
    let largest = deltas.iter().map(|(_, bytes)| bytes.len()).max().unwrap_or(1);
    for group in deltas.chunks((MERGED_BYTES_MAX / largest).max(1)) {
        let span = Span { after: group[0].0.after, ..group[group.len() - 1].0 };
        let parts = group.iter().map(|(_, bytes)| bytes.clone()).collect();
        write_object(dir, span, &Merged { parts }.encode_to_vec(), ".joined")?;
    }
    Ok(())
}

fn write_object(dir: &Path, span: Span, bytes: &[u8], suffix: &str) -> Result<()> {
    let Span { after, last, until_ms } = span;
    let hash = hex::encode(&Sha256::digest(bytes)[..8]);
    let name = format!("{after:019}-{last:019}-{until_ms:015}-{hash}.delta.zst{suffix}");
    Ok(fs::write(dir.join(name), bytes)?)
}

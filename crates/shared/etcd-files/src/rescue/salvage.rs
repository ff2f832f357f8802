//! Opens a member whose files may be damaged, and exports whatever can be recovered.
//!
//! A bbolt file has two *versions*, one for each of its last two transactions. The salvage uses the
//! newest version, the previous one or an empty database, whichever the log can first bring up to
//! date without loss. Otherwise it uses the readable rows, and `fill` repairs what it can.
//!
//! A log that does not provably continue the database is left out, and reported as a mismatch.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use bytes::Bytes;
use prost::Message;
use quorate_proto::mvccpb;

use super::continuity::{Joined, prove_with_keys};
use super::fill::{Filled, fill};
use super::state::{KeyIndex, State, index_row};
use super::write::{Method, Rescued, replay, write};
use super::{etcd_v2, incomplete};
use crate::bbolt::{Database, Gap, Readable, write_file};
use crate::datadir::{DataDir, Survivor, TailPolicy, consistent_index};
use crate::error::{Error, Result};
use crate::rows::{self, RevisionKey, bucket, meta};
use crate::snap;
use crate::snapfile::{self, SnapshotFile};
use crate::wal::{LogCache, Replay, SalvagedLog};

/// What [`Salvage::open`] reads.
#[derive(Clone, Debug, Default)]
pub struct SalvageOptions {
    /// An empty directory for temporary files, which can be twice as large as the database.
    pub scratch: PathBuf,
    /// For a quick overview, never an export: skip checking bucket `key`, unless something else is damaged.
    pub is_outline: bool,
    /// A snapshot file of the same history, from which to fill gaps.
    pub backup: Option<PathBuf>,
    /// Set if the member is Quorate's, whose database was first copied to a bbolt file.
    pub staged: Option<Staged>,
    pub log_cache: Option<&'static LogCache>,
    /// Export a bare database, for a caller that may never need a snapshot file.
    pub omits_digest: bool,
}

/// What went wrong while Quorate's state was copied to a bbolt file.
#[derive(Clone, Debug, Default)]
pub struct Staged {
    /// Describes the damage. If there is no copy, this is why.
    pub damage: Option<String>,
    /// The rows of bucket `key` that the copy lacks, each with the key that it probably changed.
    pub skipped: BTreeMap<Bytes, Option<Bytes>>,
}

/// A member's recoverable data.
#[derive(Debug)]
pub struct Salvage {
    pub(super) survivor: Survivor,
    pub(super) log: SalvagedLog,
    /// The damaged file, for its unreferenced pages.
    pub(super) file: Option<Database>,
    /// The unreadable key ranges of the survivor's database, by bucket.
    pub(super) gaps: BTreeMap<String, Vec<Gap>>,
    pub(super) options: SalvageOptions,
    pub(super) damage: Vec<String>,
    /// [`Findings::mismatch`].
    pub(super) mismatch: Option<String>,
    /// [`Version::keys`], until an export takes it.
    pub(super) keys: Mutex<Option<KeyIndex>>,
    pub(super) method: Method,
}

/// The result of [`Salvage::export`].
#[derive(Clone, Debug)]
pub struct Salvaged {
    pub rescued: Rescued,
    pub findings: Findings,
}

/// What a salvage found.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// One line for each damaged file, also if nothing is lost.
    pub damage: Vec<String>,
    /// One line for each key, revision range or bucket that the snapshot lacks or may have wrong.
    pub missing: Vec<String>,
    /// The number of revisions in those ranges. An open range counts as one.
    pub n_missing_revisions: u64,
    /// The number of v2 API keys in the snapshot.
    pub n_v2_keys: u64,
    /// Why the log does not continue the database. The snapshot is then the database alone.
    pub mismatch: Option<String>,
}

impl Salvage {
    /// Takes no lock. Fails, naming the damage, only if nothing can be recovered.
    pub fn open(data_dir: &DataDir, options: SalvageOptions) -> Result<Salvage> {
        let log = match options.log_cache {
            Some(cache) => cache.read(&data_dir.wal())?,
            None => SalvagedLog::read(&data_dir.wal())?,
        };
        let (mut versions, mut damage) = read_database(data_dir, &log, &options)?;
        let applied = versions.first().map_or(0, |version| version.index);
        // The newest undamaged version from which the log reaches the last applied entry.
        let intact = versions.iter().enumerate().position(|(age, Version { rows, index, .. })| {
            rows.gaps.is_empty() && (age == 0 || log.covers(*index, applied))
        });
        let file = match versions.first() {
            Some(version) => Some(version.rows.database.clone()),
            None => {
                Database::transactions(&data_dir.database()).unwrap_or_default().into_iter().next()
            }
        };
        let has_keys = || {
            file.iter()
                .flat_map(Database::scavenge)
                .any(|(key, _)| RevisionKey::decode(&key).is_some())
        };
        let Version { rows: Readable { database, gaps, used_bytes, .. }, index, keys } =
            match intact {
                Some(age) => versions.swap_remove(age),
                None if log.is_complete(applied) => empty_database(&options.scratch, &[], 0)?,
                None if !versions.is_empty() => versions.swap_remove(0),
                None if options.backup.is_some() || has_keys() => {
                    let commit = log.replay_after(u64::MAX).hard_state.commit();
                    empty_database(&options.scratch, &bucket::ALL, commit)?
                }
                None => {
                    let what = format!(
                        "nothing can be recovered: {}; the log does not have the whole history",
                        damage.join("; ")
                    );
                    return Err(Error::unsupported(data_dir.root(), what));
                }
            };
        // A rewrite skips the free pages, so with many of them it is no slower, and its result is smaller.
        let is_dense = used_bytes >= database.size() / 10 * 9;
        let method = if is_dense && damage.is_empty() { Method::Append } else { Method::Rewrite };
        damage.extend(log.damage.iter().map(|(path, what)| damaged(path, what)));
        let replay = replay_for(&log, index, !damage.is_empty());
        let survivor = Survivor::of_salvage(data_dir, database, index, replay, &log);
        let keys = Mutex::new(keys.filter(|_| gaps.is_empty()));
        let mut salvage =
            Salvage { survivor, log, file, gaps, options, damage, mismatch: None, keys, method };
        salvage.prove()?;
        salvage.survivor.raise_commit_index(applied);
        Ok(salvage)
    }

    /// Without a proof, no entry is pending. The log still gives the member's identity and progress.
    fn prove(&mut self) -> Result<()> {
        // A database without its position is an empty one, which `fill` completes and verifies.
        if self.gaps.contains_key(bucket::META) {
            return Ok(());
        }
        let is_readable = !self.options.is_outline && self.gaps.is_empty();
        let joined = if is_readable { Joined::Own } else { Joined::Outline };
        let keys = self.keys.get_mut().ok().and_then(|keys| keys.as_ref());
        match prove_with_keys(&mut self.survivor, joined, keys) {
            Err(Error::Refused(reason)) => self.mismatch = Some(reason),
            proof => return proof,
        }
        self.survivor.set_consistent_index(self.survivor.replay().last_index());
        Ok(())
    }

    /// The usable database and log. The database may be empty or lack rows.
    pub fn survivor(&self) -> &Survivor {
        &self.survivor
    }

    /// Whether the database is known to lack rows, or the log's writes.
    pub fn has_gaps(&self) -> bool {
        !self.gaps.is_empty() || self.mismatch.is_some()
    }

    /// The size of the database, or an estimate if it is rebuilt from the log.
    pub fn size_bytes(&self) -> u64 {
        let is_rebuilt = self.survivor.consistent_index() == 0;
        let entries = self.survivor.replay().entries.iter().filter(|_| is_rebuilt);
        self.file.as_ref().map_or(0, Database::size)
            + entries.map(|entry| u64::from(entry.position.length)).sum::<u64>()
    }

    /// Describes the writes that damage to the log may have lost, if any.
    pub fn lost(&self) -> Option<String> {
        self.log.lost_after(self.survivor.consistent_index())
    }

    /// Writes a snapshot file at `target`, which must not exist. With `keeps_v2`, it includes
    /// etcd's v2 keys, and etcd 3.6 and later cannot start from it if there are any.
    pub fn export(&self, policy: TailPolicy, keeps_v2: bool, target: &Path) -> Result<Salvaged> {
        let backup = self.options.backup.as_ref().filter(|_| !self.gaps.is_empty());
        let backup = backup.map(|path| SnapshotFile::open(path)?.database()).transpose()?;
        let mut filled = fill(self, backup.as_ref())?;
        let database = filled.database.clone();
        let is_exact = filled.missing.is_empty();
        // The rows are checked already, so only a replay needs the index of the keys.
        let needs_keys = !is_exact || self.survivor.pending(policy).next().is_some();
        let keys = self.keys.lock().ok().and_then(|mut keys| keys.take());
        let mut state =
            State::load_up_to(&database, if needs_keys && keys.is_none() { i64::MAX } else { 0 })?;
        if let Some(keys) = keys {
            state.live = keys;
        }
        let replayed = match is_exact {
            true => replay(&mut state, &self.survivor, policy, |_| {})?,
            false => incomplete::replay_on(&mut state, &self.survivor, policy, &mut filled)?,
        };
        let Filled { mut missing, n_missing_revisions, .. } = filled;
        let mut damage = self.damage.clone();
        if let Some(reason) = self.mismatch.clone() {
            damage
                .push(Error::Mismatch { path: self.survivor.data_dir().wal(), reason }.to_string());
            missing.push("the writes in the WAL, which does not continue the database".into());
        }
        let mut n_v2_keys = etcd_v2::count(state.v2.tree());
        if self.options.staged.is_none() {
            // etcd keeps its v2 keys with the log, and not in the database.
            n_v2_keys = if keeps_v2 && self.mismatch.is_none() {
                etcd_v2::add(self, policy, &mut state, &mut missing)?
            } else {
                0
            };
        }
        let rescued = write(state, replayed, self.method, self.options.omits_digest, target)?;
        let snaps = snap::list(&self.survivor.data_dir().snap()).unwrap_or_default();
        damage
            .extend(snaps.iter().filter_map(|(_, path)| Some(snap::read(path).err()?.to_string())));
        let mismatch = self.mismatch.clone();
        let findings = Findings { damage, missing, n_missing_revisions, n_v2_keys, mismatch };
        Ok(Salvaged { rescued, findings })
    }
}

/// The log for a database that has applied `index`. A gap between them is a known loss if damage or
/// a crash explains it. Any other gap is left for the proof to find.
fn replay_for(log: &SalvagedLog, index: u64, is_damaged: bool) -> Replay {
    let newest = log.replay_after(u64::MAX);
    // etcd records a leader's snapshot before the commit index that makes the record valid.
    let was_receiving = newest.snapshots.last() != newest.last_snapshot();
    let has_gap = newest.first_index > index.saturating_add(1);
    if has_gap && !is_damaged && !was_receiving { newest } else { log.replay_after(index) }
}

pub(super) fn damaged(path: &Path, what: &str) -> String {
    format!("{} is damaged: {what}", path.display())
}

struct Version {
    rows: Readable,
    /// The consistent index.
    index: u64,
    /// Built while the rows are checked, for the proof and the replay. Valid only without gaps.
    keys: Option<KeyIndex>,
}

/// The usable versions, newest first, and the damage.
type Versions = (Vec<Version>, Vec<String>);

fn read_database(
    data_dir: &DataDir,
    log: &SalvagedLog,
    options: &SalvageOptions,
) -> Result<Versions> {
    let (mut versions, mut damage) = read_file(&data_dir.database(), log, options)?;
    // A database that was received from the leader may not have been moved into place yet.
    let received = log.replay_after(u64::MAX).last_snapshot().map_or(0, |record| record.index());
    let path = data_dir.received_database(received);
    if versions.first().is_none_or(|version| version.index < received) && path.exists() {
        let (mut newer, newer_damage) = read_file(&path, log, options)?;
        newer.iter_mut().for_each(|version| version.index = received.max(version.index));
        newer.append(&mut versions);
        (versions, damage) = (newer, [damage, newer_damage].concat());
    }
    let Some(staged) = &options.staged else { return Ok((versions, damage)) };
    // Both meta pages of a copy describe the same rows.
    versions.truncate(1);
    if let Some(version) = versions.first_mut().filter(|_| !staged.skipped.is_empty()) {
        let gaps =
            staged.skipped.keys().map(|key| Gap { from: Some(key.clone()), to: Some(key.clone()) });
        version.rows.gaps.entry(bucket::KEY.to_owned()).or_default().extend(gaps);
    }
    let generic_damage =
        || damage.first().map(|_| "Quorate's database is damaged or empty".to_owned());
    Ok((versions, staged.damage.clone().or_else(generic_damage).into_iter().collect()))
}

/// Reads a database file's versions, newest first, up to the first one that is undamaged.
fn read_file(path: &Path, log: &SalvagedLog, options: &SalvageOptions) -> Result<Versions> {
    let transactions = match Database::transactions(path) {
        Ok(transactions) => transactions,
        Err(error) if error.is_not_found() => {
            return Ok((Vec::new(), vec![format!("{} is missing", path.display())]));
        }
        Err(error) if error.is_data_loss() => {
            return Ok((Vec::new(), vec![damaged(path, "it has no valid meta page")]));
        }
        Err(error) => return Err(error),
    };
    let mut damage = (transactions.len() < 2).then(|| damaged(path, "a meta page is invalid"));
    let mut versions = Vec::new();
    for database in transactions {
        let outline = options.is_outline.then(|| read_version(&database, Some(bucket::KEY), log));
        let outline = outline.and_then(Result::ok).filter(|version| version.rows.gaps.is_empty());
        let version = match outline.map_or_else(|| read_version(&database, None, log), Ok) {
            Ok(version) => version,
            Err(error) => {
                damage.get_or_insert_with(|| describe(path, &error));
                continue;
            }
        };
        let is_intact = version.rows.gaps.is_empty();
        damage = damage.or_else(|| version.rows.damage.as_ref().map(|error| describe(path, error)));
        versions.push(version);
        if is_intact {
            break;
        }
    }
    Ok((versions, damage.into_iter().collect()))
}

fn describe(path: &Path, error: &Error) -> String {
    match error {
        Error::Io { source, .. } if source.kind() == std::io::ErrorKind::UnexpectedEof => {
            damaged(path, "it is truncated")
        }
        Error::Io { source, .. } => damaged(path, &source.to_string()),
        Error::Unsupported { what, .. } => damaged(path, what),
        other => other.to_string(),
    }
}

/// Finds a version's readable rows and its consistent index. Fails if the index is unknown.
fn read_version(
    database: &Database,
    unchecked_bucket: Option<&str>,
    log: &SalvagedLog,
) -> Result<Version> {
    let path = database.path();
    let mut keys = unchecked_bucket.is_none().then(KeyIndex::new);
    let mut version = database.readable(unchecked_bucket, |name, key, value| {
        check_row(path, name, key, value)?;
        if let (bucket::KEY, Some(keys), Some(row)) = (name, &mut keys, RevisionKey::decode(key)) {
            index_row(keys, row, value);
        }
        Ok(())
    })?;
    let index = consistent_index(&version.database)?;
    if version.gaps.contains_key(bucket::META) || (index == 0 && !log.is_complete(0)) {
        let empty = || Error::unsupported(path, "it records no position in the log");
        return Err(version.damage.unwrap_or_else(empty));
    }
    for name in [bucket::AUTH, bucket::AUTH_ROLES, bucket::AUTH_USERS, bucket::KEY, bucket::LEASE] {
        if version.database.bucket(name)?.is_none() {
            version.gaps.insert(name.to_owned(), vec![Gap::default()]);
            version
                .damage
                .get_or_insert(Error::unsupported(path, format!("it has no bucket {name}")));
        }
    }
    snapfile::current_revision(&version.database)?;
    Ok(Version { rows: version, index, keys })
}

/// Like [`rows::check`], but also rejects rows that a server would read and misinterpret.
pub(super) fn check_row(path: &Path, name: &str, key: &[u8], value: &Bytes) -> Result<()> {
    let is_plausible = match name {
        bucket::KEY => {
            let row = RevisionKey::decode(key).zip(mvccpb::KeyValue::decode(value.clone()).ok());
            // A revision bump leaves an empty row.
            row.is_some_and(|(row, pair)| {
                row.is_tombstone || value.is_empty() || pair.mod_revision == row.revision.main
            })
        }
        bucket::AUTH if key == meta::AUTH_ENABLED => matches!(value[..], [0 | 1]),
        bucket::AUTH => key == meta::AUTH_REVISION && value.len() == 8,
        _ => return rows::check(path, name, key, value),
    };
    let what = "its value does not belong to its key";
    let error =
        || Error::DamagedRow { path: path.into(), bucket: name.into(), key: key.into(), what };
    is_plausible.then_some(()).ok_or_else(error)
}

/// Writes the database of a member that has applied nothing into the directory `scratch`.
pub fn write_empty_database(scratch: &Path) -> Result<PathBuf> {
    let path = scratch.join("empty.db");
    let file = File::create(&path).map_err(Error::io("create", &path))?;
    write_file(file, &path, |image| {
        let written = bucket::ALL.iter().try_for_each(|name| {
            image.begin_bucket(name)?;
            match *name {
                bucket::AUTH => image.push(meta::AUTH_REVISION, &1_u64.to_be_bytes()),
                _ => Ok(()),
            }
        });
        written.map_err(Error::io("write", &path))
    })?;
    Ok(path)
}

/// The buckets in `lost` count as gaps.
fn empty_database(scratch: &Path, lost: &[&str], index: u64) -> Result<Version> {
    let path = write_empty_database(scratch)?;
    let gaps = lost.iter().map(|name| ((*name).to_owned(), vec![Gap::default()])).collect();
    let rows = Readable { database: Database::open(&path)?, gaps, damage: None, used_bytes: 0 };
    Ok(Version { rows, index, keys: None })
}

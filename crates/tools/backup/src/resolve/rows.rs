//! Turns recorded events back into the rows that the member wrote, and adds them to the base backup.
//!
//! The rows wait in a compressed file, until it is known whether their history fits. Then they are appended in one transaction, or
//! else the database is rewritten without its history. Keys and their leases are
//! reproduced exactly, and so is their history if it is small enough. Users and roles are those of the base backup.
//!
//! The result must depend only on the base and the events, because it determines the ID of the restored cluster.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use quorate_advice::progress::Progress;
use quorate_etcd_files::bbolt::{Database, ImageWriter, Row, append_file, write_file};
use quorate_etcd_files::hash::NewestRevisions;
use quorate_etcd_files::rows::{Revision, RevisionKey, bucket, lease_key, meta};
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_etcd_files::{Error as FileError, Result as FileResult};
use quorate_files::durable::create_private_file;
use quorate_proto::leasepb::Lease;
use quorate_proto::mvccpb::event::EventType;
use quorate_proto::mvccpb::{Event, KeyValue};

use crate::error::{BackupError, Result};
use crate::format::delta::{LeaseFacts, UNKNOWN_LEASE_TTL};
use crate::format::manifest::Manifest;
use crate::policy::quota::has_room_for_history;
use crate::snapshot::file_error;
use crate::system::space::{Allowance, Limited};

/// The fastest level, because the file is temporary.
const ZSTD_LEVEL: i32 = 1;
/// What bbolt stores for a row besides its key and value.
const ROW_HEADER_BYTES: usize = 16;

/// The rows that follow a base backup.
pub struct Rows {
    path: PathBuf,
    file: BufWriter<zstd::Encoder<'static, Limited<File>>>,
    /// The recorded TTLs, by lease ID.
    ttls: BTreeMap<i64, i64>,
    n_bytes: u64,
    has_put: bool,
    last_revision: Revision,
}

impl Rows {
    pub fn create(directory: &Path) -> Result<Self> {
        let path = directory.join("rows.zst");
        let encoder =
            zstd::Encoder::new(Limited::new(create_private_file(&path)?, &path), ZSTD_LEVEL);
        let file = BufWriter::new(encoder.map_err(BackupError::io("write", &path))?);
        let last_revision = Revision::default();
        Ok(Self { path, file, ttls: BTreeMap::new(), n_bytes: 0, has_put: false, last_revision })
    }

    pub fn extend(&mut self, events: &[&Event], leases: &[LeaseFacts]) -> Result<()> {
        self.ttls.extend(leases.iter().map(|lease| (lease.id, lease.ttl)));
        let written = events.iter().try_for_each(|event| self.push(event));
        written.map_err(BackupError::io("write", &self.path))
    }

    /// Whether the base's alarms were cleared since. A cluster with an alarm accepts no put.
    pub fn clears_alarms(&self) -> bool {
        self.has_put
    }

    /// Adds the row that the member wrote for an event.
    fn push(&mut self, event: &Event) -> io::Result<()> {
        let Some(kv) = &event.kv else { return Ok(()) };
        let sub =
            if kv.mod_revision == self.last_revision.main { self.last_revision.sub + 1 } else { 0 };
        self.last_revision = Revision { main: kv.mod_revision, sub };
        let is_tombstone = event.r#type() == EventType::Delete;
        self.has_put |= !is_tombstone;
        let mut key = Vec::with_capacity(Revision::BYTES + 1);
        RevisionKey { revision: self.last_revision, is_tombstone }.encode_to(&mut key);
        let value = match is_tombstone {
            true => KeyValue { key: kv.key.clone(), ..KeyValue::default() }.encode_to_vec(),
            false => kv.encode_to_vec(),
        };
        self.n_bytes += (ROW_HEADER_BYTES + key.len() + value.len()) as u64;
        for field in [key, value] {
            self.file.write_all(&(field.len() as u64).to_le_bytes())?;
            self.file.write_all(&field)?;
        }
        Ok(())
    }

    /// Turns the snapshot `source` of the backup `base` into a database that also has the rows. It has no digest.
    pub fn write(self, base: &Manifest, source: &Path) -> Result<()> {
        let _progress = Progress::work("applying recorded changes");
        let clears_alarms = self.clears_alarms();
        let Self { path, file, ttls, n_bytes, last_revision, .. } = self;
        let finished = file.into_inner().map_err(io::Error::from).and_then(zstd::Encoder::finish);
        finished.map_err(BackupError::io("write", &path))?;
        // The last revision stays whole. Otherwise one that only deletes would leave no row to show the revision.
        let has_room = has_room_for_history(base.snapshot.size_bytes, n_bytes, base.quota_bytes);
        let compact_revision = (!has_room).then_some(last_revision.main - 1);
        let database = SnapshotFile::open(source).and_then(|file| file.database());
        let database = database.map_err(file_error)?;
        let is_rewritten = compact_revision.is_some() || !database.is_appendable();
        let target = &if is_rewritten { source.with_added_extension("new") } else { source.into() };
        let merged =
            Merged { database, added: &path, target, ttls, compact_revision, clears_alarms };
        if is_rewritten {
            let file = create_private_file(target)?;
            write_file(&file, target, |image| merged.write(image)).map_err(file_error)?;
            std::fs::rename(target, source).map_err(BackupError::io("rename", target))?;
        } else {
            let file = File::options().read(true).write(true).open(source);
            let file = file.map_err(BackupError::io("open", source))?;
            append_file(&file, &merged.database, |image| merged.write(image))
                .map_err(file_error)?;
        }
        std::fs::remove_file(&path).map_err(BackupError::io("remove", &path))
    }
}

/// A base backup and the rows after it.
struct Merged<'a> {
    database: Database,
    /// The file that [`Rows`] wrote.
    added: &'a Path,
    target: &'a Path,
    ttls: BTreeMap<i64, i64>,
    compact_revision: Option<i64>,
    clears_alarms: bool,
}

impl Merged<'_> {
    fn write(&self, image: &mut ImageWriter<impl Write>) -> FileResult<()> {
        let buckets = self.database.buckets()?.into_iter();
        let mut names: BTreeSet<_> =
            buckets.map(|(name, _)| String::from_utf8_lossy(&name).into_owned()).collect();
        names.extend([bucket::KEY, bucket::LEASE, bucket::META].map(str::to_owned));
        // The bucket of keys sorts before that of leases.
        let mut used_leases = BTreeSet::new();
        let mut allowance = Allowance::new(self.target);
        for name in &names {
            let begun = match name.as_str() {
                bucket::KEY => image.continue_bucket(name),
                _ => image.begin_bucket(name).map(|()| false),
            };
            let has_base_rows = begun.map_err(|error| self.write_error(error))?;
            let mut push = |(key, value): Row| {
                allowance.take(key.len() + value.len()).map_err(|error| self.write_error(error))?;
                image.push(&key, &value).map_err(|error| self.write_error(error))
            };
            match name.as_str() {
                bucket::KEY => used_leases = self.write_keys(has_base_rows, push)?,
                bucket::LEASE => self.leases(&used_leases)?.into_iter().try_for_each(push)?,
                bucket::META => self.meta()?.into_iter().try_for_each(push)?,
                bucket::ALARM if self.clears_alarms => {}
                _ => self.base_rows(name)?.try_for_each(|row| push(row?))?,
            }
        }
        Ok(())
    }

    fn write_error(&self, error: io::Error) -> FileError {
        FileError::io("write", self.target)(error)
    }

    /// Returns the leases that the added rows are attached to.
    fn write_keys(
        &self,
        has_base_rows: bool,
        mut push: impl FnMut(Row) -> FileResult<()>,
    ) -> FileResult<BTreeSet<i64>> {
        let live =
            self.compact_revision.map(|at| self.live_at(at)).transpose()?.unwrap_or_default();
        let is_kept = |key: &Bytes| {
            let row = RevisionKey::decode(key).zip(self.compact_revision);
            row.is_none_or(|(row, at)| row.revision.main > at || live.contains(&row.revision))
        };
        if !has_base_rows {
            for row in self.base_rows(bucket::KEY)? {
                Some(row?).filter(|(key, _)| is_kept(key)).map_or(Ok(()), &mut push)?;
            }
        }
        let mut used_leases = BTreeSet::new();
        for row in self.added_rows()? {
            let Some(row) = Some(row?).filter(|(key, _)| is_kept(key)) else { continue };
            let lease = KeyValue::decode(row.1.clone()).map(|kv| kv.lease);
            used_leases.extend(lease.ok().filter(|id| *id != 0));
            push(row)?;
        }
        Ok(used_leases)
    }

    /// The last put of each key that is live at `revision`.
    fn live_at(&self, revision: i64) -> FileResult<HashSet<Revision>> {
        let malformed = || FileError::unsupported(self.database.path(), "malformed key-value row");
        let mut live = NewestRevisions::new(revision);
        for row in self.base_rows(bucket::KEY)?.chain(self.added_rows()?) {
            let (key, value) = row?;
            live.push(&key, &value).then_some(()).ok_or_else(malformed)?;
        }
        Ok(live.revisions().collect())
    }

    fn leases(&self, used: &BTreeSet<i64>) -> FileResult<BTreeMap<Bytes, Bytes>> {
        let mut rows: BTreeMap<_, _> = self.base_rows(bucket::LEASE)?.collect::<FileResult<_>>()?;
        for &id in used {
            let (key, ttl) = (Bytes::copy_from_slice(&lease_key(id)), self.ttls.get(&id).copied());
            if ttl.is_some() || !rows.contains_key(&key) {
                let lease = Lease { id, ttl: ttl.unwrap_or(UNKNOWN_LEASE_TTL), remaining_ttl: 0 };
                rows.insert(key, lease.encode_to_vec().into());
            }
        }
        Ok(rows)
    }

    fn meta(&self) -> FileResult<BTreeMap<Bytes, Bytes>> {
        let mut rows: BTreeMap<_, _> = self.base_rows(bucket::META)?.collect::<FileResult<_>>()?;
        if let Some(main) = self.compact_revision {
            let mark = Bytes::copy_from_slice(&Revision { main, sub: 0 }.encode());
            rows.extend(
                [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT]
                    .map(|key| (key.into(), mark.clone())),
            );
        }
        Ok(rows)
    }

    fn base_rows(&self, name: &str) -> FileResult<impl Iterator<Item = FileResult<Row>>> {
        let rows = self.database.bucket(name)?.map(|bucket| bucket.rows()).transpose()?;
        Ok(rows.into_iter().flatten())
    }

    fn added_rows(&self) -> FileResult<impl Iterator<Item = FileResult<Row>>> {
        let decoder = File::open(self.added).and_then(zstd::Decoder::new);
        let mut input = BufReader::new(decoder.map_err(FileError::io("open", self.added))?);
        let rows = std::iter::from_fn(move || read_row(&mut input).transpose());
        Ok(rows.map(|row| row.map_err(|error| FileError::io("read", self.added)(error))))
    }
}

/// `None` at the end of the input.
fn read_row(input: &mut impl BufRead) -> io::Result<Option<Row>> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }
    Ok(Some((read_field(input)?, read_field(input)?)))
}

fn read_field(input: &mut impl Read) -> io::Result<Bytes> {
    let mut length = [0; 8];
    input.read_exact(&mut length)?;
    let mut field = vec![0; u64::from_le_bytes(length) as usize];
    input.read_exact(&mut field)?;
    Ok(field.into())
}

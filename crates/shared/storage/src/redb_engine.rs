//! The default engine: redb on the `Disk` interface.
//! Long because all uses of redb must be in one file.
//!
//! Each keyspace is a redb table and one more table holds the engine's metadata, so one redb transaction is an atomic
//! commit across all of them. Views are redb read transactions. redb grows its file by doubling the length, and the new
//! part is sparse. The file length therefore overstates the disk usage. The reported size is that of the pages that have
//! been written (see [`super::written_pages`]).
//!
//! A row that exceeds one page gets its own pages, rounded up to a power of two. Large values are therefore split (see
//! [`super::large_values`]): the first piece stays in the row, and the others go to a separate table.

use super::engine::{Change, Durability, Engine, EngineSizes, EngineView, RowVisitor};
use super::large_values::{may_continue, next_piece, padding};
use super::nonblocking::{self, interruptible};
use super::read_ahead::{ReadAhead, Scanning};
use super::written_pages::WrittenPages;
use super::{EngineError, Keyspace, ValueLayout};
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_etcd_files::disk::{Disk, File};
use redb::{
    Database, DatabaseError, ReadOnlyTable, ReadableDatabase, ReadableTable, StorageBackend,
    TableDefinition,
};
use std::borrow::Cow;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

/// The engine's metadata table. Its presence distinguishes a Quorate state from other redb files.
const METADATA: TableDefinition<'_, &str, u64> = TableDefinition::new("quorate");
/// Metadata key: the format version of the tables.
const FORMAT_VERSION_KEY: &str = "format_version";
/// Metadata key: total bytes of keys and values in all keyspaces.
const IN_USE_KEY: &str = "in_use_bytes";
/// Metadata key: [`Usage::padding`].
const PADDING_KEY: &str = "padding_bytes";
/// The first version, in which no value is split.
const FORMAT_VERSION: u64 = 1;
/// Set when the first value is split, so that older releases do not read partial values.
const FORMAT_VERSION_WITH_PIECES: u64 = 2;
/// Set with the first row of an optional keyspace, so that older releases do not silently ignore it.
const FORMAT_VERSION_WITH_OPTIONAL: u64 = 3;
/// Set when a database is created with a value log. Its `key` table then holds that log's index instead of the rows.
const FORMAT_VERSION_WITH_VALUE_LOG: u64 = 4;

/// All pieces of split values except the first. The key is the keyspace, then the row's key, then the piece number.
const PIECES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("pieces");

/// The bitmap of [`WrittenPages`], one row per 64-bit word. Earlier releases ignore it.
const WRITTEN: TableDefinition<'_, u64, u64> = TableDefinition::new("written_pages");

/// How many rows `get_many` steps over before searching from the root again. Halved whenever stepping fails to reach
/// the key.
const STEPS_MAX: usize = 8;

/// Minimum number of adjacent new rows for which a cursor is faster than separate inserts. A cursor has a fixed cost:
/// it rebuilds the first page of these rows and all its parent pages.
const NEIGHBOURS_MIN: usize = 16;

type Rows = ReadOnlyTable<&'static [u8], &'static [u8]>;
type RowsMut<'a> = redb::Table<'a, &'static [u8], &'static [u8]>;

const fn table(keyspace: Keyspace) -> TableDefinition<'static, &'static [u8], &'static [u8]> {
    TableDefinition::new(keyspace.name())
}

pub struct RedbEngine {
    /// The view of the last commit, shared by all readers.
    latest: Mutex<Option<Arc<RedbView>>>,
    database: Arc<Database>,
    written: Arc<WrittenPages>,
    usage: Mutex<Usage>,
    quick_repair_from: u64,
    layout: ValueLayout,
}

/// The space that rows need, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// Keys and values.
    data: u64,
    /// An estimate of the rest of their pages. It is too low while rows that an earlier release wrote remain.
    padding: u64,
}

impl Usage {
    fn add(&mut self, key_len: usize, value_len: usize) {
        self.data += (key_len + value_len) as u64;
        self.padding += padding(key_len, value_len) as u64;
    }

    fn remove(&mut self, key_len: usize, value_len: usize) {
        self.data -= (key_len + value_len) as u64;
        self.padding = self.padding.saturating_sub(padding(key_len, value_len) as u64);
    }
}

/// Options for opening a redb database.
#[derive(Clone, Copy, Debug)]
pub struct RedbOptions {
    /// Size of the page cache, in bytes.
    pub cache_bytes: usize,
    /// The file size at which quick repair is enabled, so that crash recovery does not scan the whole file.
    pub quick_repair_from: u64,
    /// False turns every sync into a no-op (`--unsafe-no-fsync`).
    pub syncs: bool,
}

impl RedbEngine {
    /// Creates a new database at `path`.
    pub fn create(
        disk: &dyn Disk,
        path: &Path,
        options: RedbOptions,
        layout: ValueLayout,
    ) -> Result<Self, EngineError> {
        let engine = RedbEngine { layout, ..Self::start(disk.create(path)?, options)? };
        let version = match layout {
            ValueLayout::Inline => FORMAT_VERSION,
            ValueLayout::Log => FORMAT_VERSION_WITH_VALUE_LOG,
        };
        let transaction = engine.database.begin_write().map_err(other)?;
        transaction
            .open_table(METADATA)
            .map_err(table_error)?
            .insert(FORMAT_VERSION_KEY, version)
            .map_err(storage_error)?;
        for keyspace in Keyspace::ALL.into_iter().filter(|keyspace| !keyspace.is_optional()) {
            transaction.open_table(table(keyspace)).map_err(table_error)?;
        }
        transaction.commit().map_err(commit_error)?;
        Ok(engine)
    }

    /// Opens the database at `path`, repairing it first if it was not closed cleanly.
    pub fn open(disk: &dyn Disk, path: &Path, options: RedbOptions) -> Result<Self, EngineError> {
        let file = disk.open(path)?;
        if file.is_empty()? {
            return Err(EngineError::Corrupt("the file is empty".to_owned()));
        }
        let mut engine = Self::start(file.clone(), options)?;
        let transaction = engine.database.begin_read().map_err(other)?;
        let metadata = match transaction.open_table(METADATA) {
            Ok(metadata) => metadata,
            Err(redb::TableError::Storage(error)) => return Err(storage_error(error)),
            Err(error) => return Err(EngineError::Foreign(error.to_string())),
        };
        let metadata_value = |name: &str| -> Result<u64, EngineError> {
            Ok(metadata.get(name).map_err(storage_error)?.map_or(0, |value| value.value()))
        };
        let version = metadata_value(FORMAT_VERSION_KEY)?;
        if !(FORMAT_VERSION..=FORMAT_VERSION_WITH_VALUE_LOG).contains(&version) {
            let found = format!(
                "format version {version}, but this version supports up to {FORMAT_VERSION_WITH_VALUE_LOG}"
            );
            return Err(EngineError::Foreign(found));
        }
        *engine.usage.get_mut() =
            Usage { data: metadata_value(IN_USE_KEY)?, padding: metadata_value(PADDING_KEY)? };
        engine.written.load(&read_written_pages(&transaction)?, &*file)?;
        if version == FORMAT_VERSION_WITH_VALUE_LOG {
            engine.layout = ValueLayout::Log;
        }
        Ok(engine)
    }

    fn start(file: Arc<dyn File>, options: RedbOptions) -> Result<Self, EngineError> {
        let written = Arc::new(WrittenPages::default());
        let file = ReadAhead::new(file);
        let backend = RedbFile { file, syncs: options.syncs, written: written.clone() };
        let database = redb::Builder::new()
            .set_cache_size(options.cache_bytes)
            .create_with_backend(backend)
            .map_err(database_error)?;
        Ok(RedbEngine {
            latest: Mutex::new(None),
            database: Arc::new(database),
            written,
            usage: Mutex::default(),
            // Quick repair is only safe if syncs are real.
            quick_repair_from: if options.syncs { options.quick_repair_from } else { u64::MAX },
            layout: ValueLayout::Inline,
        })
    }

    /// Stores the changed words of the bitmap of written pages.
    fn store_written_pages(&self, transaction: &redb::WriteTransaction) -> Result<(), EngineError> {
        let changes = self.written.take_changes();
        if !changes.is_empty() {
            let mut words = transaction.open_table(WRITTEN).map_err(table_error)?;
            for (number, bits) in changes {
                words.insert(number, bits).map_err(storage_error)?;
            }
        }
        Ok(())
    }
}

fn read_written_pages(transaction: &redb::ReadTransaction) -> Result<Vec<(u64, u64)>, EngineError> {
    let words = match transaction.open_table(WRITTEN) {
        Ok(words) => words,
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        Err(error) => return Err(table_error(error)),
    };
    let rows = words.iter().map_err(storage_error)?;
    let words = rows.map(|row| row.map(|(number, bits)| (number.value(), bits.value())));
    words.collect::<Result<_, _>>().map_err(storage_error)
}

impl Engine for RedbEngine {
    fn commit(&self, changes: &[Change], durability: Durability) -> Result<(), EngineError> {
        debug_assert!(changes.is_sorted_by(|a, b| a.sort_key() < b.sort_key()));
        let mut transaction = self.database.begin_write().map_err(other)?;
        let level = match durability {
            Durability::Synced => redb::Durability::Immediate,
            Durability::Deferred => redb::Durability::None,
        };
        transaction.set_durability(level).map_err(other)?;
        transaction.set_quick_repair(self.written.bytes() >= self.quick_repair_from);
        let usage = *self.usage.lock();
        let mut writer =
            RowWriter { transaction: &transaction, pieces: None, has_split: false, usage };
        for of_keyspace in changes.chunk_by(|a, b| a.keyspace == b.keyspace) {
            let Some(first) = of_keyspace.first() else { continue };
            let mut rows = transaction.open_table(table(first.keyspace)).map_err(table_error)?;
            writer.write_all(&mut rows, of_keyspace)?;
        }
        let (has_new_pieces, usage) = (writer.has_split, writer.usage);
        drop(writer);
        let mut metadata = transaction.open_table(METADATA).map_err(table_error)?;
        let needed = match changes.last() {
            Some(last) if last.keyspace.is_optional() => FORMAT_VERSION_WITH_OPTIONAL,
            _ if has_new_pieces => FORMAT_VERSION_WITH_PIECES,
            _ => FORMAT_VERSION,
        };
        let version = metadata.get(FORMAT_VERSION_KEY).map_err(storage_error)?;
        if version.map_or(0, |version| version.value()) < needed {
            metadata.insert(FORMAT_VERSION_KEY, needed).map_err(storage_error)?;
        }
        metadata.insert(IN_USE_KEY, usage.data).map_err(storage_error)?;
        metadata.insert(PADDING_KEY, usage.padding).map_err(storage_error)?;
        drop(metadata);
        self.store_written_pages(&transaction)?;
        transaction.commit().map_err(commit_error)?;
        *self.usage.lock() = usage;
        *self.latest.lock() = None;
        Ok(())
    }

    fn latest(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        let mut latest = self.latest.lock();
        if let Some(view) = &*latest {
            return Ok(view.clone());
        }
        let view = Arc::new(RedbView::begin(&self.database)?);
        *latest = Some(view.clone());
        Ok(view)
    }

    fn pin(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        self.latest()
    }

    fn sizes(&self) -> EngineSizes {
        let Usage { data, padding } = *self.usage.lock();
        // At least `data`, because the bitmap misses pages of zeros that an earlier release wrote.
        EngineSizes { total: self.written.bytes().max(data), data, packed: data + padding }
    }

    fn value_layout(&self) -> ValueLayout {
        self.layout
    }
}

/// Writes the rows of one transaction, splits large values, and keeps the usage up to date.
struct RowWriter<'a> {
    transaction: &'a redb::WriteTransaction,
    /// Opened by the first value that needs it.
    pieces: Option<RowsMut<'a>>,
    has_split: bool,
    /// Of the whole database, with the changes so far.
    usage: Usage,
}

impl<'a> RowWriter<'a> {
    /// Applies the changes of one keyspace.
    fn write_all(
        &mut self,
        rows: &mut RowsMut<'_>,
        mut changes: &[Change],
    ) -> Result<(), EngineError> {
        while let Some(first) = changes.first() {
            // Count the changes that sort before the next stored row. A long run of them is written with a cursor.
            let next_row = rows.range(&first.key[..]..).map_err(storage_error)?.next();
            let n_new = match next_row.transpose().map_err(storage_error)? {
                Some((key, _)) => changes.partition_point(|change| change.key < key.value()),
                None => changes.len(),
            };
            let (now, later) = changes.split_at(n_new.max(NEIGHBOURS_MIN).min(changes.len()));
            changes = later;
            if n_new >= NEIGHBOURS_MIN {
                self.fill_gap(rows, now)?;
                continue;
            }
            for change in now {
                self.write(rows, change)?;
            }
        }
        Ok(())
    }

    /// Writes or removes a row with all its pieces.
    fn write(&mut self, rows: &mut RowsMut<'_>, change: &Change) -> Result<(), EngineError> {
        let Change { keyspace, key, value } = change;
        let whole = value.as_deref().unwrap_or_default();
        let (first, rest) = whole.split_at(next_piece(key.len(), whole.len(), whole.len()));
        let old = match value {
            Some(_) => rows.insert(key.as_ref(), first),
            None => rows.remove(key.as_ref()),
        };
        if let Some(old_len) = old.map_err(storage_error)?.map(|old| old.value().len()) {
            let may_be_split = may_continue(key.len(), old_len);
            let pieces_len = if may_be_split { self.remove_pieces(*keyspace, key)? } else { 0 };
            self.usage.remove(key.len(), old_len + pieces_len);
        }
        if !rest.is_empty() {
            self.insert_pieces(*keyspace, key, rest, whole.len())?;
        }
        if value.is_some() {
            self.usage.add(key.len(), whole.len());
        }
        Ok(())
    }

    /// Writes rows that have no stored row between them, as is typical for new revisions and leases. A cursor builds
    /// each page once, whereas each insert would search for the page and shift its rows.
    fn fill_gap(&mut self, rows: &mut RowsMut<'_>, changes: &[Change]) -> Result<(), EngineError> {
        let start = Bound::Included(&changes[0].key[..]);
        let mut gap = rows.lower_bound_mut(start).map_err(storage_error)?;
        for Change { keyspace, key, value } in changes {
            // No stored row exists in this key range, so a delete has nothing to remove.
            let Some(whole) = value else { continue };
            let (first, rest) = whole.split_at(next_piece(key.len(), whole.len(), whole.len()));
            gap.insert_before(key.as_ref(), first).map_err(cursor_error)?;
            if !rest.is_empty() {
                self.insert_pieces(*keyspace, key, rest, whole.len())?;
            }
            self.usage.add(key.len(), whole.len());
        }
        gap.close().map_err(storage_error)
    }

    fn pieces(&mut self) -> Result<&mut RowsMut<'a>, EngineError> {
        let table = match self.pieces.take() {
            Some(table) => table,
            None => self.transaction.open_table(PIECES).map_err(table_error)?,
        };
        Ok(self.pieces.insert(table))
    }

    /// Inserts the remaining pieces of a value whose total length is `whole`.
    fn insert_pieces(
        &mut self,
        of: Keyspace,
        key: &[u8],
        mut rest: &[u8],
        whole: usize,
    ) -> Result<(), EngineError> {
        self.has_split = true;
        let table = self.pieces()?;
        for number in 0.. {
            let at = piece_key(of, key, number);
            let (piece, later) = rest.split_at(next_piece(at.len(), rest.len(), whole));
            table.insert(at.as_slice(), piece).map_err(storage_error)?;
            rest = later;
            if rest.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// Removes a value's pieces after the first, and returns their total length.
    fn remove_pieces(&mut self, of: Keyspace, key: &[u8]) -> Result<usize, EngineError> {
        let table = self.pieces()?;
        let mut bytes = 0;
        for number in 0.. {
            let at = piece_key(of, key, number);
            let Some(piece) = table.remove(at.as_slice()).map_err(storage_error)? else { break };
            bytes += piece.value().len();
        }
        Ok(bytes)
    }
}

/// The key of a piece. Number 0 is the value's second piece.
fn piece_key(of: Keyspace, key: &[u8], number: u8) -> Vec<u8> {
    [&[of as u8], key, &[number]].concat()
}

/// A read transaction with its tables open, so that a read pays only for the search.
struct RedbView {
    /// `None` for an optional keyspace that has never had a row.
    tables: Vec<Option<Rows>>,
    /// `None` if no value has ever been split.
    pieces: Option<Rows>,
    /// Keeps the database open, because a view may outlive its engine and a closed redb serves no reads. Declared after
    /// the tables, so that it is dropped last.
    _database: Arc<Database>,
}

impl RedbView {
    fn begin(database: &Arc<Database>) -> Result<Self, EngineError> {
        let transaction = database.begin_read().map_err(other)?;
        let open_if_exists = |table| match transaction.open_table(table) {
            Ok(rows) => Ok(Some(rows)),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
            Err(error) => Err(table_error(error)),
        };
        let open = |keyspace: Keyspace| match keyspace.is_optional() {
            true => open_if_exists(table(keyspace)),
            false => transaction.open_table(table(keyspace)).map(Some).map_err(table_error),
        };
        let tables = Keyspace::ALL.into_iter().map(open).collect::<Result<_, _>>()?;
        let pieces = open_if_exists(PIECES)?;
        Ok(RedbView { tables, pieces, _database: database.clone() })
    }

    /// Reassembles a row's value from its first piece.
    fn joined<'a>(
        &self,
        of: Keyspace,
        key: &[u8],
        first: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, EngineError> {
        let Some(pieces) = self.pieces.as_ref().filter(|_| may_continue(key.len(), first.len()))
        else {
            return Ok(Cow::Borrowed(first));
        };
        let mut value = Cow::Borrowed(first);
        for number in 0.. {
            let at = piece_key(of, key, number);
            let Some(piece) = pieces.get(at.as_slice()).map_err(storage_error)? else { break };
            value.to_mut().extend_from_slice(piece.value());
            if !may_continue(at.len(), piece.value().len()) {
                break;
            }
        }
        Ok(value)
    }

    fn rows(&self, keyspace: Keyspace) -> Option<&Rows> {
        // `Keyspace::ALL` is in the order of the discriminants, which start at one.
        self.tables[keyspace as usize - 1].as_ref()
    }

    fn find(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let Some(rows) = self.rows(keyspace) else { return Ok(None) };
        let Some(first) = rows.get(key).map_err(storage_error)? else { return Ok(None) };
        Ok(Some(owned(self.joined(keyspace, key, first.value())?)))
    }

    fn find_many(
        &self,
        keyspace: Keyspace,
        keys: &[&[u8]],
        found: &mut dyn FnMut(usize, Bytes),
    ) -> Result<(), EngineError> {
        // Keys written consecutively are adjacent, and stepping from the last hit costs a tenth of a search. Search
        // only if the next key is not within a few steps.
        let Some(rows) = self.rows(keyspace) else { return Ok(()) };
        let mut walk: Option<Walk> = None;
        let mut steps = STEPS_MAX;
        for (position, key) in keys.iter().enumerate() {
            let near = match &mut walk {
                Some(walk) => self.step_to(walk, keyspace, key, steps)?,
                None => None,
            };
            if let Some(value) = near {
                steps = STEPS_MAX;
                found(position, value);
                continue;
            }
            steps /= 2;
            if steps == 0 && !position.is_multiple_of(STEPS_MAX) {
                // The keys are far apart, so a point lookup is cheaper. Only every `STEPS_MAX`th key retries stepping.
                walk = None;
                if let Some(value) = self.find(keyspace, key)? {
                    found(position, value);
                }
                continue;
            }
            let mut range = rows.range::<&[u8]>(*key..).map_err(storage_error)?;
            steps = steps.max(1);
            if let Some(value) = self.step_to(&mut range, keyspace, key, 1)? {
                found(position, value);
            }
            walk = Some(range);
        }
        Ok(())
    }
}

impl EngineView for RedbView {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        interruptible(|| self.find(keyspace, key))
    }

    fn get_many(
        &self,
        keyspace: Keyspace,
        keys: &[&[u8]],
        found: &mut dyn FnMut(usize, Bytes),
    ) -> Result<(), EngineError> {
        interruptible(|| self.find_many(keyspace, keys, found))
    }

    fn scan(
        &self,
        keyspace: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), EngineError> {
        if to.is_some_and(|to| to <= from) {
            return Ok(());
        }
        let Some(rows) = self.rows(keyspace) else { return Ok(()) };
        let _scanning = Scanning::begin();
        let range = match to {
            Some(to) => rows.range::<&[u8]>(from..to),
            None => rows.range::<&[u8]>(from..),
        };
        for row in range.map_err(storage_error)? {
            let (key, value) = row.map_err(storage_error)?;
            let value = self.joined(keyspace, key.value(), value.value())?;
            if visit(key.value(), &value).is_break() {
                break;
            }
        }
        Ok(())
    }
}

type Walk = redb::Range<'static, &'static [u8], &'static [u8]>;

impl RedbView {
    /// The value of `key`, if it is within the next `steps` rows of the iterator.
    fn step_to(
        &self,
        walk: &mut Walk,
        keyspace: Keyspace,
        key: &[u8],
        steps: usize,
    ) -> Result<Option<Bytes>, EngineError> {
        for row in walk.take(steps) {
            let (at, first) = row.map_err(storage_error)?;
            match at.value().cmp(key) {
                std::cmp::Ordering::Less => {}
                std::cmp::Ordering::Equal => {
                    return Ok(Some(owned(self.joined(keyspace, key, first.value())?)));
                }
                std::cmp::Ordering::Greater => break,
            }
        }
        Ok(None)
    }
}

fn owned(value: Cow<'_, [u8]>) -> Bytes {
    match value {
        Cow::Borrowed(value) => Bytes::copy_from_slice(value),
        Cow::Owned(value) => value.into(),
    }
}

/// Adapts a `File` to redb's storage backend.
#[derive(Debug)]
struct RedbFile {
    file: ReadAhead,
    syncs: bool,
    written: Arc<WrittenPages>,
}

impl StorageBackend for RedbFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if !nonblocking::is_active() {
            return self.file.read_exact_at(out, offset);
        }
        if !self.file.read_cached_at(out, offset) {
            // Here redb holds only a shared lock, and has not yet touched its cache.
            nonblocking::interrupt();
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)?;
        self.written.truncate(len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.syncs { self.file.sync_data() } else { Ok(()) }
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)?;
        self.written.mark_written(offset..offset + data.len() as u64);
        Ok(())
    }
}

fn other(error: impl std::fmt::Display) -> EngineError {
    EngineError::Other(error.to_string())
}

fn storage_error(error: redb::StorageError) -> EngineError {
    match error {
        redb::StorageError::Io(error) => EngineError::Io(error),
        redb::StorageError::Corrupted(what) => EngineError::Corrupt(what),
        error => other(error),
    }
}

fn table_error(error: redb::TableError) -> EngineError {
    match error {
        redb::TableError::Storage(error) => storage_error(error),
        error => EngineError::Corrupt(error.to_string()),
    }
}

fn cursor_error(error: redb::CursorError) -> EngineError {
    match error {
        redb::CursorError::Storage(error) => storage_error(error),
        error => other(error),
    }
}

fn commit_error(error: redb::CommitError) -> EngineError {
    match error {
        redb::CommitError::Storage(error) => storage_error(error),
        error => other(error),
    }
}

fn database_error(error: DatabaseError) -> EngineError {
    match error {
        DatabaseError::DatabaseAlreadyOpen => EngineError::InUse,
        DatabaseError::UpgradeRequired(version) => {
            EngineError::Foreign(format!("redb file format {version}"))
        }
        DatabaseError::Storage(redb::StorageError::Io(error))
            if error.kind() == io::ErrorKind::InvalidData =>
        {
            EngineError::Foreign(error.to_string())
        }
        DatabaseError::Storage(error) => storage_error(error),
        error => other(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_etcd_files::disk::OsDisk;

    const OPTIONS: RedbOptions =
        RedbOptions { cache_bytes: 1 << 20, quick_repair_from: u64::MAX, syncs: true };

    /// A redb file from another program is not accepted as a Quorate state.
    #[test]
    fn foreign_file_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        drop(Database::create(&path).unwrap());
        let outcome = RedbEngine::open(&OsDisk, &path, OPTIONS);
        assert!(matches!(outcome, Err(EngineError::Foreign(_))));
    }

    /// The version rises when data appears that older releases would ignore, and never falls.
    #[test]
    fn format_version_reflects_the_contents() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        let engine = RedbEngine::create(&OsDisk, &path, OPTIONS, ValueLayout::Inline).unwrap();
        let long = Bytes::from(vec![7; 100_000]);
        for (keyspace, value, wanted) in [
            (Keyspace::Key, Bytes::from_static(b"v"), 1),
            (Keyspace::Key, long.clone(), 2),
            (Keyspace::V2, Bytes::from_static(b"v"), 3),
            (Keyspace::Key, long, 3),
        ] {
            let key = Bytes::from_static(b"k");
            let change = Change { keyspace, key, value: Some(value.clone()) };
            engine.commit(&[change], Durability::Synced).unwrap();
            let metadata = engine.database.begin_read().unwrap().open_table(METADATA).unwrap();
            assert_eq!(metadata.get(FORMAT_VERSION_KEY).unwrap().unwrap().value(), wanted);
            assert_eq!(engine.latest().unwrap().get(keyspace, b"k").unwrap(), Some(value));
        }
    }

    /// A read that gives up at any page leaves redb usable for reads, commits and a clean close.
    #[test]
    fn interrupted_reads_leave_the_engine_usable() {
        // This disk has no page cache, and the values exceed redb's cache.
        let disk = quorate_etcd_files::lossy_disk::LossyDisk::default();
        disk.create_dir_all(Path::new("/state")).unwrap();
        let engine =
            RedbEngine::create(&disk, Path::new("/state/a"), OPTIONS, ValueLayout::Inline).unwrap();
        let key = |n: u8| Bytes::from(vec![n]);
        let value = |n: u8| Some(Bytes::from(vec![n; 30_000]));
        let change = |n| Change { keyspace: Keyspace::Key, key: key(n), value: value(n) };
        engine.commit(&(0..200).map(change).collect::<Vec<_>>(), Durability::Synced).unwrap();
        let view = engine.latest().unwrap();
        let mut n_interrupted = 0;
        for n in 0..200 {
            let get = || view.get(Keyspace::Key, &key(n));
            let get_many = || view.get_many(Keyspace::Key, &[&[n], &[n + 1]], &mut |_, _| {});
            nonblocking::nonblocking(get_many).transpose().unwrap();
            match nonblocking::nonblocking(get) {
                Some(found) => assert_eq!(found.unwrap(), value(n)),
                None => n_interrupted += 1,
            }
            assert_eq!(get().unwrap(), value(n));
        }
        assert!(n_interrupted > 100, "{n_interrupted}");
        engine.commit(&[change(200)], Durability::Synced).unwrap();
        drop((view, engine));
        let engine = RedbEngine::open(&disk, Path::new("/state/a"), OPTIONS).unwrap();
        assert_eq!(engine.latest().unwrap().get(Keyspace::Key, &key(200)).unwrap(), value(200));
    }

    /// A database of an earlier release has no bitmap, and a copy of it may have no holes.
    #[test]
    fn the_size_is_found_without_a_bitmap_or_holes() {
        let directory = tempfile::tempdir().unwrap();
        let (path, copy) = (directory.path().join("a"), directory.path().join("b"));
        let engine = RedbEngine::create(&OsDisk, &path, OPTIONS, ValueLayout::Inline).unwrap();
        let value = Some(Bytes::from(vec![7; 8_000]));
        let change = |n: u16| {
            let key = Bytes::copy_from_slice(&n.to_be_bytes());
            Change { keyspace: Keyspace::Key, key, value: value.clone() }
        };
        engine.commit(&(0..1200).map(change).collect::<Vec<_>>(), Durability::Synced).unwrap();
        let transaction = engine.database.begin_write().unwrap();
        transaction.delete_table(WRITTEN).unwrap();
        transaction.commit().unwrap();
        let before = engine.sizes().total;
        let bytes = std::fs::read(&path).unwrap();
        assert!(bytes.len() as u64 > before / 2 * 3, "the file is mostly used");
        std::fs::write(&copy, bytes).unwrap();
        let after = RedbEngine::open(&OsDisk, &copy, OPTIONS).unwrap().sizes().total;
        assert!(before.abs_diff(after) < before / 100, "{before} {after}");
    }

    /// A state from a newer version is reported as such, not as damaged.
    #[test]
    fn newer_format_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        let engine = RedbEngine::create(&OsDisk, &path, OPTIONS, ValueLayout::Inline).unwrap();
        let transaction = engine.database.begin_write().unwrap();
        let mut metadata = transaction.open_table(METADATA).unwrap();
        metadata.insert(FORMAT_VERSION_KEY, FORMAT_VERSION_WITH_VALUE_LOG + 1).unwrap();
        drop(metadata);
        transaction.commit().unwrap();
        drop(engine);
        let outcome = RedbEngine::open(&OsDisk, &path, OPTIONS);
        assert!(matches!(outcome, Err(EngineError::Foreign(_))));
    }
}

//! Tracks which database in the state directory is live, and switches to a new one atomically.
//!
//! The directory holds `CURRENT` and one database named after its generation, such as `000001.redb` or `000001.sled`.
//! A redb database can have a value log, `000001.values`, which is created and removed with it.
//! To replace the state, the next generation is built next to the live one and a new `CURRENT` is renamed over the old.
//! A crash therefore leaves one generation or the other, never a mix. The next open removes any generation that
//! `CURRENT` does not name.

use super::engine::Engine;
#[cfg(test)]
use super::fault_engine::FaultEngine;
use super::memory_engine::MemoryEngine;
use super::redb_engine::{RedbEngine, RedbOptions};
use super::sizes::{Baseline, Sizes};
use super::sled_engine::{SledEngine, SledOptions};
use super::value_log::ValueLogEngine;
use super::{BackendOptions, EngineError, EngineKind, StorageError, SyncPolicy, ValueLayout};
use quorate_etcd_files::disk::File;
use quorate_files::OwnerOnly;
use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// First line of `CURRENT`. The number is the version of the directory layout.
const HEADER: &str = "quorate-state 1";
const HEADER_PREFIX: &str = "quorate-state ";
const CURRENT: &str = "CURRENT";
pub(super) const CURRENT_NEW: &str = "CURRENT.new";
pub(super) const LOCK: &str = "LOCK";
/// The extension of a value log.
pub(super) const VALUES: &str = "values";
/// How long an open waits for the lock, and how often it retries. The holder may be a process that is just exiting, or
/// a forked child that has not called `exec` yet.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const LOCK_INTERVAL: Duration = Duration::from_millis(10);
/// The generation number in `CURRENT` before the first generation exists.
const NO_GENERATION: u64 = 0;

/// An open database. Its files are removed once it is superseded and its last view is dropped.
pub(super) struct Generation {
    // Declared before `files`, so that the engine closes them before they are removed.
    pub(super) engine: Arc<dyn Engine>,
    pub(super) number: u64,
    pub(super) baseline: Baseline,
    pub(super) files: Arc<GenerationFiles>,
}

impl Generation {
    pub(super) fn sizes(&self) -> Sizes {
        Sizes::new(self.engine.sizes(), self.baseline)
    }
}

/// The contents of `CURRENT`.
struct Pointer {
    engine: String,
    number: u64,
    baseline: Baseline,
}

/// The files of a generation. Each view holds a reference, so that the files are not removed while a view uses them.
pub(super) struct GenerationFiles {
    path: PathBuf,
    is_superseded: AtomicBool,
    options: BackendOptions,
}

impl GenerationFiles {
    /// The database's file or directory.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Marks the files for removal when their last holder drops them.
    pub(super) fn supersede(&self) {
        self.is_superseded.store(true, Ordering::SeqCst);
    }
}

impl Drop for GenerationFiles {
    fn drop(&mut self) {
        if self.is_superseded.load(Ordering::SeqCst)
            && let Err(error) = remove(&self.options, &self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove an old database; will retry at the next startup");
        }
    }
}

/// Opens the live generation, or creates the first one if the directory is empty or missing.
pub(super) fn open(directory: &Path, options: &BackendOptions) -> Result<Generation, StorageError> {
    if options.engine == EngineKind::Memory {
        return create(directory, options, 1, ValueLayout::default());
    }
    let (number, baseline) = match read_current(directory, options)? {
        Some(pointer) => (pointer.number, pointer.baseline),
        None => {
            require_empty(directory, options)?;
            // Write `CURRENT` before creating any database. A directory with databases but no `CURRENT` can then only
            // mean that the file was lost, so its databases are never mistaken for leftovers of a crash and removed.
            make_current(directory, options, NO_GENERATION)?;
            (NO_GENERATION, Baseline::default())
        }
    };
    let path = database_path(directory, options.engine, number);
    // The previous process may have been killed between switching `CURRENT` and syncing it. A power loss would then
    // bring back the old generation.
    if options.sync == SyncPolicy::Always {
        let synced = options.disk.sync_dir(directory);
        synced.map_err(|error| StorageError::engine("sync", directory, error.into()))?;
    }
    if number == NO_GENERATION {
        remove_strays(directory, options, &path)?;
        let generation = create(directory, options, 1, ValueLayout::default())?;
        make_current(directory, options, 1)?;
        return Ok(generation);
    }
    let engine = catch_panic(|| open_engine(&path, options))
        .map_err(|error| StorageError::engine("open", path.clone(), error))?;
    // Only now: if the live database is missing or damaged, another one may be the only copy.
    remove_strays(directory, options, &path)?;
    Ok(Generation { baseline, ..new_generation(engine, number, path, options) })
}

/// Creates the directory if necessary, and locks out other processes until the returned file is dropped.
///
/// On a simulated disk there are no other processes, so nothing is locked.
pub(super) fn lock_directory(
    directory: &Path,
    options: &BackendOptions,
) -> Result<Option<fs::File>, StorageError> {
    if options.engine == EngineKind::Memory {
        return Ok(None);
    }
    let failed = |error: EngineError| StorageError::engine("lock", directory, error);
    make_directory(directory, options).map_err(|error| failed(error.into()))?;
    if !directory.is_dir() {
        return Ok(None);
    }
    let mut open = fs::OpenOptions::new();
    let file =
        open.write(true).create(true).truncate(false).owner_only().open(directory.join(LOCK));
    let file = file.map_err(|error| failed(error.into()))?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(Some(file)),
            Err(fs::TryLockError::WouldBlock) if Instant::now() < deadline => {
                std::thread::sleep(LOCK_INTERVAL);
            }
            Err(fs::TryLockError::WouldBlock) => return Err(failed(EngineError::InUse)),
            Err(fs::TryLockError::Error(error)) => return Err(failed(error.into())),
        }
    }
}

/// Rejects a directory that holds anything other than the files that a first open creates before `CURRENT`.
fn require_empty(directory: &Path, options: &BackendOptions) -> Result<(), StorageError> {
    let paths = options.disk.list(directory);
    let paths = paths.map_err(|error| StorageError::engine("open", directory, error.into()))?;
    let is_ours = |path: &Path| [CURRENT_NEW, LOCK].iter().any(|name| path.ends_with(name));
    match paths.into_iter().find(|path| !is_ours(path)) {
        None => Ok(()),
        Some(path) => Err(StorageError::Refused {
            path,
            found: format!("the directory has no {CURRENT} file but is not empty"),
            advice: "Check --data-dir. If the file was lost, remove the member, move its data directory aside, \
                     and add it again",
        }),
    }
}

/// Creates the directory and any missing parents, and syncs their directory entries.
fn make_directory(directory: &Path, options: &BackendOptions) -> std::io::Result<()> {
    let disk = &options.disk;
    let is_named = |path: &&Path| !path.as_os_str().is_empty();
    let missing: Vec<_> = directory
        .ancestors()
        .filter(is_named)
        .take_while(|ancestor| !disk.exists(ancestor))
        .collect();
    disk.create_dir_all(directory)?;
    let parents = missing.into_iter().filter_map(Path::parent).filter(is_named);
    parents.into_iter().try_for_each(|parent| disk.sync_dir(parent))
}

/// Creates an empty generation, which is not live yet. It has `layout`, unless the options ask for another.
pub(super) fn create(
    directory: &Path,
    options: &BackendOptions,
    number: u64,
    layout: ValueLayout,
) -> Result<Generation, StorageError> {
    let layout = options.value_layout.unwrap_or(layout);
    let path = database_path(directory, options.engine, number);
    let failed = |error| StorageError::engine("create", path.clone(), error);
    if options.engine != EngineKind::Memory {
        remove(options, &path).map_err(|error| failed(error.into()))?;
    }
    let engine = catch_panic(|| create_engine(&path, options, layout)).map_err(failed)?;
    let generation = new_generation(engine, number, path, options);
    Ok(generation)
}

fn new_generation(
    engine: Arc<dyn Engine>,
    number: u64,
    path: PathBuf,
    options: &BackendOptions,
) -> Generation {
    #[cfg(test)]
    let engine: Arc<dyn Engine> = match &options.faults {
        Some(faults) => Arc::new(FaultEngine::new(engine, faults.clone())),
        None => engine,
    };
    let is_superseded = AtomicBool::new(false);
    let files = Arc::new(GenerationFiles { path, is_superseded, options: options.clone() });
    Generation { engine, number, baseline: Baseline::default(), files }
}

/// Makes a generation live: stages a new `CURRENT`, then renames it over the old one. The rename is the commit point.
pub(super) fn make_current(
    directory: &Path,
    options: &BackendOptions,
    number: u64,
) -> Result<(), StorageError> {
    stage_current(directory, options, number, Baseline::default())?;
    switch_current(directory, options)
}

/// Makes everything that [`switch_current`] will refer to durable. The generation's database must already be synced.
pub(super) fn stage_current(
    directory: &Path,
    options: &BackendOptions,
    number: u64,
    baseline: Baseline,
) -> Result<(), StorageError> {
    if options.engine == EngineKind::Memory {
        return Ok(());
    }
    let (engine, Baseline { packed, total }) = (options.engine, baseline);
    let body =
        format!("{HEADER}\nengine {engine}\ngeneration {number}\nbaseline {packed} {total}\n");
    let text = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()));
    let write = || -> std::io::Result<()> {
        let disk = &options.disk;
        let new = directory.join(CURRENT_NEW);
        if disk.exists(&new) {
            disk.remove_file(&new)?;
        }
        let file = disk.create(&new)?;
        file.write_all_at(text.as_bytes(), 0)?;
        if options.sync == SyncPolicy::Always {
            file.sync_data()?;
            // Also sync the database's directory entry: `CURRENT` must never name a file that a power loss can remove.
            disk.sync_dir(directory)?;
        }
        Ok(())
    };
    write()
        .map_err(|error| StorageError::engine("prepare", directory.join(CURRENT_NEW), error.into()))
}

/// Renames the staged `CURRENT` over the old one. After an error, a restart may find either.
pub(super) fn switch_current(
    directory: &Path,
    options: &BackendOptions,
) -> Result<(), StorageError> {
    if options.engine == EngineKind::Memory {
        return Ok(());
    }
    let switch = || -> std::io::Result<()> {
        options.disk.rename(&directory.join(CURRENT_NEW), &directory.join(CURRENT))?;
        if options.sync == SyncPolicy::Always {
            options.disk.sync_dir(directory)?;
        }
        Ok(())
    };
    switch().map_err(|error| StorageError::engine("switch", directory.join(CURRENT), error.into()))
}

/// The engine of the state in `directory`; `None` if there is no state.
///
/// # Errors
/// The directory was not written by Quorate, was written by a newer version, or is damaged.
pub fn engine_of(directory: &Path) -> Result<Option<EngineKind>, StorageError> {
    let Some(Pointer { engine, .. }) = read_file(directory, &BackendOptions::default())? else {
        return Ok(None);
    };
    let found = engine.parse::<EngineKind>();
    found.map(Some).map_err(|found| StorageError::Refused {
        path: directory.join(CURRENT),
        found,
        advice: "Use the newer version that wrote it",
    })
}

/// The engine and generation of the only database in `directory`, for when `CURRENT` is lost.
pub(super) fn sole_generation(directory: &Path) -> Option<(EngineKind, u64)> {
    let mut databases = fs::read_dir(directory).ok()?.flatten().filter_map(|entry| {
        let name = entry.file_name();
        let (number, engine) = name.to_str()?.split_once('.')?;
        Some((engine.parse().ok()?, number.parse().ok()?))
    });
    databases.next().filter(|_| databases.next().is_none())
}

/// Like [`read_file`], but rejects a state that another engine wrote.
fn read_current(
    directory: &Path,
    options: &BackendOptions,
) -> Result<Option<Pointer>, StorageError> {
    let Some(pointer) = read_file(directory, options)? else { return Ok(None) };
    let engine = &pointer.engine;
    if engine != options.engine.name() {
        return Err(StorageError::Refused {
            path: directory.join(CURRENT),
            found: format!("it was written by engine {engine}, not {}", options.engine),
            advice: "Start with the --storage-engine that wrote it; to change engines, remove the member, move \
                     its data directory aside, and add it again",
        });
    }
    Ok(Some(pointer))
}

/// Reads `CURRENT`; `None` if the file does not exist.
fn read_file(directory: &Path, options: &BackendOptions) -> Result<Option<Pointer>, StorageError> {
    let path = directory.join(CURRENT);
    if !options.disk.exists(&path) {
        return Ok(None);
    }
    let read = || -> std::io::Result<Vec<u8>> {
        let file = options.disk.open(&path)?;
        let length = usize::try_from(file.len()?.min(4096)).unwrap_or(4096);
        let mut text = vec![0; length];
        file.read_exact_at(&mut text, 0)?;
        Ok(text)
    };
    let text = read().map_err(|error| StorageError::engine("open", path.clone(), error.into()))?;
    let refused =
        |found: String, advice| StorageError::Refused { path: path.clone(), found, advice };
    let text = String::from_utf8_lossy(&text).into_owned();
    let version = text.lines().next().unwrap_or_default();
    if version != HEADER {
        return Err(if version.starts_with(HEADER_PREFIX) {
            let found =
                format!("the layout is {version:?}, but this version supports only {HEADER:?}");
            refused(found, "Start the newer version that wrote it, or restore from a snapshot")
        } else {
            refused(
                "the file was not written by Quorate".to_owned(),
                "Check --data-dir; it must be empty or belong to this member",
            )
        });
    }
    let damaged = || {
        refused(
            "the file is damaged (its checksum does not match)".to_owned(),
            "Remove the member, move its data directory aside, and add it again",
        )
    };
    parse_current(&text).map(Some).ok_or_else(damaged)
}

/// Returns `None` if the text is malformed or its checksum is wrong.
fn parse_current(text: &str) -> Option<Pointer> {
    let (body, checksum) = text.split_at(text.find("crc32c ")?);
    let checksum = checksum.strip_prefix("crc32c ")?.trim_end();
    if u32::from_str_radix(checksum, 16).ok()? != crc32c::crc32c(body.as_bytes()) {
        return None;
    }
    let mut lines = body.lines().skip(1);
    let engine = lines.next()?.strip_prefix("engine ")?;
    let number = lines.next()?.strip_prefix("generation ")?.parse().ok()?;
    // Earlier releases neither write nor read this line.
    let baseline = match lines.next().and_then(|line| line.strip_prefix("baseline ")) {
        Some(sizes) => {
            let (packed, total) = sizes.split_once(' ')?;
            Baseline { packed: packed.parse().ok()?, total: total.parse().ok()? }
        }
        None => Baseline::default(),
    };
    Some(Pointer { engine: engine.to_owned(), number, baseline })
}

/// Removes databases left by a crash: ones that never became live, and ones that were superseded.
fn remove_strays(
    directory: &Path,
    options: &BackendOptions,
    live: &Path,
) -> Result<(), StorageError> {
    let remove_all = || -> std::io::Result<()> {
        let paths = options.disk.list(directory)?;
        let databases: BTreeSet<_> =
            paths.iter().filter_map(|path| database_of(path, options.engine)).collect();
        for path in databases.iter().filter(|path| *path != live) {
            tracing::info!(path = %path.display(), "removing an unused database left by a crash");
            remove(options, path)?;
        }
        Ok(())
    };
    remove_all().map_err(|error| StorageError::engine("clean up", directory, error.into()))
}

/// The database that `path` is part of, if it belongs to any generation of this engine.
fn database_of(path: &Path, engine: EngineKind) -> Option<PathBuf> {
    let has_suffix =
        path.extension().is_some_and(|suffix| suffix == engine.name() || suffix == VALUES);
    let stem = path.file_stem()?.to_str()?;
    let is_numbered = stem.len() >= 6 && stem.bytes().all(|byte| byte.is_ascii_digit());
    (has_suffix && is_numbered).then(|| path.with_extension(engine.name()))
}

pub(super) fn database_path(directory: &Path, engine: EngineKind, number: u64) -> PathBuf {
    directory.join(format!("{number:06}.{engine}"))
}

fn redb_options(options: &BackendOptions) -> RedbOptions {
    let &BackendOptions { cache_bytes, quick_repair_from, sync, .. } = options;
    RedbOptions { cache_bytes, quick_repair_from, syncs: sync == SyncPolicy::Always }
}

fn sled_options(options: &BackendOptions) -> SledOptions {
    SledOptions { cache_bytes: options.cache_bytes, syncs: options.sync == SyncPolicy::Always }
}

/// Turns an engine panic into an error. An engine that panics on corrupt data must not crash the process.
pub(super) fn catch_panic<T>(
    operation: impl FnOnce() -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    catch_unwind(AssertUnwindSafe(operation)).unwrap_or_else(|panic| {
        let owned = panic.downcast_ref::<String>().map(String::as_str);
        let panic_message =
            owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Err(EngineError::Corrupt(format!("the engine panicked: {panic_message}")))
    })
}

fn open_engine(path: &Path, options: &BackendOptions) -> Result<Arc<dyn Engine>, EngineError> {
    Ok(match options.engine {
        EngineKind::Redb => {
            let tables = RedbEngine::open(&*options.disk, path, redb_options(options))?;
            with_value_log(tables, path, options, |values| options.disk.open(values))?
        }
        EngineKind::Sled => Arc::new(SledEngine::open(path, sled_options(options))?),
        EngineKind::Memory => Arc::new(MemoryEngine::default()),
    })
}

fn create_engine(
    path: &Path,
    options: &BackendOptions,
    layout: ValueLayout,
) -> Result<Arc<dyn Engine>, EngineError> {
    Ok(match options.engine {
        EngineKind::Redb => {
            let tables = RedbEngine::create(&*options.disk, path, redb_options(options), layout)?;
            with_value_log(tables, path, options, |values| options.disk.create(values))?
        }
        EngineKind::Sled => Arc::new(SledEngine::create(path, sled_options(options))?),
        EngineKind::Memory => Arc::new(MemoryEngine::default()),
    })
}

/// Adds the value log to the redb database at `path`, if its layout has one.
fn with_value_log(
    tables: RedbEngine,
    path: &Path,
    options: &BackendOptions,
    open: impl FnOnce(&Path) -> std::io::Result<Arc<dyn File>>,
) -> Result<Arc<dyn Engine>, EngineError> {
    if tables.value_layout() == ValueLayout::Inline {
        return Ok(Arc::new(tables));
    }
    let path = path.with_extension(VALUES);
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let file = open(&path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => EngineError::Corrupt(format!("{name} is missing")),
        kind => std::io::Error::new(kind, format!("{name}: {error}")).into(),
    })?;
    let syncs = options.sync == SyncPolicy::Always;
    Ok(Arc::new(ValueLogEngine::open(Box::new(tables), file, name, syncs)?))
}

/// Removes whatever exists of a database.
fn remove(options: &BackendOptions, path: &Path) -> std::io::Result<()> {
    let disk = &options.disk;
    match options.engine {
        EngineKind::Redb => [path, &path.with_extension(VALUES)]
            .into_iter()
            .filter(|path| disk.exists(path))
            .try_for_each(|path| disk.remove_file(path)),
        EngineKind::Sled if disk.exists(path) => std::fs::remove_dir_all(path),
        EngineKind::Sled | EngineKind::Memory => Ok(()),
    }
}

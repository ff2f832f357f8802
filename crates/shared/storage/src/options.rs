//! Options for opening a [`super::Backend`]: the engine, its limits, and test hooks.

#[cfg(test)]
use super::fault_engine::Faults;
use quorate_etcd_files::disk::{Disk, OsDisk};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// The storage engine. See `docs/adr/0002-state-engine.md` for the comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum EngineKind {
    /// redb, the default.
    #[default]
    Redb,
    /// sled 0.34.7, with real syncs added.
    Sled,
    /// Nothing on disk. For tests.
    Memory,
}

impl EngineKind {
    /// The name as in `--storage-engine`, and the suffix of the engine's files.
    pub const fn name(self) -> &'static str {
        match self {
            EngineKind::Redb => "redb",
            EngineKind::Sled => "sled",
            EngineKind::Memory => "memory",
        }
    }

    /// Number of pending rows that triggers a flush, so that a commit does not block readers for long. sled holds a
    /// process-wide lock for 4.5 µs per row.
    pub(super) const fn commit_rows_max(self) -> usize {
        match self {
            EngineKind::Redb | EngineKind::Memory => usize::MAX,
            EngineKind::Sled => 1_000,
        }
    }
}

impl fmt::Display for EngineKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl FromStr for EngineKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let all = [EngineKind::Redb, EngineKind::Sled, EngineKind::Memory];
        let found = all.into_iter().find(|kind| kind.name() == name);
        found.ok_or_else(|| format!("unknown storage engine {name:?}. Choose redb or sled"))
    }
}

/// Where a redb database stores the values of the `key` keyspace. See `docs/adr/0015-value-log.md`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ValueLayout {
    /// In a separate file (format version 4).
    #[default]
    Log,
    /// In redb's tree, like all other values (format versions 1 to 3).
    Inline,
}

impl fmt::Display for ValueLayout {
    /// The name as in `--storage-layout`.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            ValueLayout::Log => "value-log",
            ValueLayout::Inline => "inline",
        })
    }
}

/// Whether writes wait for the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Every flush is synced.
    #[default]
    Always,
    /// Never sync. A power loss can lose everything (`--unsafe-no-fsync`).
    Never,
}

/// Called with the duration of each durable commit.
pub type CommitObserver = Arc<dyn Fn(Duration) + Send + Sync>;

/// `Default` gives the production settings.
#[derive(Clone)]
pub struct BackendOptions {
    /// The engine for a new database. An existing database must already use it.
    pub engine: EngineKind,
    /// The layout of each redb database that is created or rewritten. With `None`, a rewrite keeps the layout, because a
    /// conversion can enlarge the database.
    pub value_layout: Option<ValueLayout>,
    /// Maximum time before written rows are flushed (etcd's `--backend-batch-interval`).
    pub flush_interval: Duration,
    /// A flush also starts once this many rows are pending (etcd's `--backend-batch-limit`).
    pub flush_rows: usize,
    /// A flush also starts once this many bytes are pending. It bounds the replay after a crash, and the time for which
    /// a flush competes with the write-ahead log for the disk.
    pub flush_bytes: usize,
    /// Writers block while more than this many bytes are unflushed.
    pub unflushed_bytes_max: usize,
    /// Size of the engine's page cache, in bytes. The OS also caches the file and serves pages cheaply, so this only
    /// needs to hold the inner pages.
    pub cache_bytes: usize,
    /// Size of redb's file, in bytes, at which its quick repair is enabled. Each commit then also records the free pages
    /// and syncs twice (unless syncing is off). A smaller database is read in full after a crash, which takes at least
    /// a second per GiB.
    pub quick_repair_from: u64,
    pub sync: SyncPolicy,
    pub on_commit: Option<CommitObserver>,
    /// The disk. sled does its own I/O and ignores it.
    pub disk: Arc<dyn Disk>,
    /// Faults to inject.
    #[cfg(test)]
    pub(crate) faults: Option<Arc<Faults>>,
}

impl Default for BackendOptions {
    fn default() -> Self {
        BackendOptions {
            engine: EngineKind::default(),
            value_layout: None,
            flush_interval: Duration::from_secs(1),
            flush_rows: 10_000,
            flush_bytes: 2 << 20,
            unflushed_bytes_max: 64 << 20,
            cache_bytes: 4 << 20,
            quick_repair_from: 256 << 20,
            sync: SyncPolicy::default(),
            on_commit: None,
            disk: Arc::new(OsDisk),
            #[cfg(test)]
            faults: None,
        }
    }
}

impl fmt::Debug for BackendOptions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("BackendOptions")
            .field("engine", &self.engine)
            .field("value_layout", &self.value_layout)
            .field("flush_interval", &self.flush_interval)
            .field("flush_rows", &self.flush_rows)
            .field("flush_bytes", &self.flush_bytes)
            .field("unflushed_bytes_max", &self.unflushed_bytes_max)
            .field("cache_bytes", &self.cache_bytes)
            .field("quick_repair_from", &self.quick_repair_from)
            .field("sync", &self.sync)
            .field("disk", &self.disk)
            .finish_non_exhaustive()
    }
}

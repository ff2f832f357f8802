//! What the operator asks for: the parsed command line, with the answers to any questions.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_advice::Place;
use quorate_backup::catalogue::BackupSelector;
use quorate_control::ssh::Destination;

use crate::error::{RecoveryError, Result};
use crate::facts::Data;
use crate::survivor::Tail;

/// The help of `recover` describes the fields that have a flag's name.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub goal: Goal,
    pub source: Wanted,
    /// Where the deltas of [`Wanted::Backup`] stop.
    pub revision: Option<i64>,
    pub wal: WalChoice,
    pub tail: Tail,
    pub cluster_id: Option<String>,
    pub store: StoreChoice,
    pub hosts: HostOptions,
    pub manual: ManualOptions,
    /// `--initial-cluster-token`.
    pub token: Option<String>,
    pub bump_revision: Option<u64>,
    pub quota_bytes: Option<u64>,
    pub abandon: bool,
    /// The credentials were typed at a prompt, and may have a typo.
    pub has_typed_password: bool,
    pub others_are_off: bool,
    pub is_rehearsal: bool,
    pub without_later_writes: bool,
    /// `None` for the default of the mode.
    pub work_dir: Option<PathBuf>,
    /// Where a snapshot file is unpacked during planning.
    pub temp_dir: PathBuf,
    pub wait_seconds: u64,
    pub dry_run: bool,
    pub yes: bool,
    /// A person reads the screen and chooses, as opposed to a script.
    pub is_guided: bool,
    pub place: Place,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Goal {
    #[default]
    Recover,
    RollBack,
    Undo,
    /// A rollback to the state that the previous one saved.
    UndoRollback,
}

/// The state to bring back.
#[derive(Clone, Debug, Default)]
pub enum Wanted {
    /// As [`Self::Best`], but a person is offered any real alternatives first.
    #[default]
    Open,
    /// The newest that any source has.
    Best,
    Backup(BackupSelector),
    Time(Timestamp),
    File(PathBuf),
}

/// What to do with the member's WAL, if its database cannot use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WalChoice {
    /// As [`Self::Automatic`], but a person who names a snapshot file is offered the WAL first.
    #[default]
    Open,
    Automatic,
    /// `--with-wal`.
    With,
    /// `--without-wal`.
    Without,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StoreChoice {
    #[default]
    Configured,
    /// The operator has named this one at a prompt.
    Typed(String),
    Ignored,
}

/// For a recovery in place.
#[derive(Clone, Debug, Default)]
pub struct HostOptions {
    pub in_place: bool,
    pub member: Option<String>,
    pub ssh: Vec<Destination>,
    pub ssh_config: Option<PathBuf>,
    pub leave_out: Vec<Destination>,
    /// What a login has shown of hosts that the survey asked for, by their address. Those with a member are in `ssh` too.
    pub visited: BTreeMap<String, Data>,
    /// The operator knows of the unfinished recovery, and wants it finished.
    pub resumes: bool,
    /// The operator wants no further host examined.
    pub skips_hosts: bool,
    /// The operator wants neither a start nor a rejoin.
    pub skips_repair: bool,
    /// The operator gives up a cluster that serves, for better data.
    pub replaces_cluster: bool,
    /// The operator has declined the files that the backup includes, or they cannot be read.
    pub skips_included_files: bool,
    /// The operator has been offered the members' files from the store.
    pub has_offered_rebuild: bool,
    /// The names of the members that the operator has started in place of a recovery.
    pub started: Option<String>,
}

/// For a recovery that changes no installation.
#[derive(Clone, Debug, Default)]
pub struct ManualOptions {
    /// The operator has chosen this mode at a prompt.
    pub is_chosen: bool,
    /// `None` until the operator has named the survivors, or has said that there are none.
    pub survivors: Option<Vec<Directory>>,
    /// The source that the operator has picked, as an index into their comparison.
    pub picked: Option<usize>,
    pub name: Option<String>,
    pub initial_cluster: Option<String>,
    pub client_urls: Option<String>,
    pub data_dir: Option<PathBuf>,
    pub server_binary: Option<PathBuf>,
    pub start_hook: Option<String>,
}

/// A data directory, and its separate WAL directory if it has one.
pub type Directory = (PathBuf, Option<PathBuf>);

impl Options {
    /// Whether something is set that only a manual recovery has.
    pub fn is_manual(&self) -> bool {
        let manual = &self.manual;
        let flags =
            [&manual.start_hook, &manual.name, &manual.initial_cluster, &manual.client_urls];
        let has_directory = manual.survivors.is_some() || manual.data_dir.is_some();
        manual.is_chosen || has_directory || flags.iter().any(|flag| flag.is_some())
    }

    pub fn is_undo(&self) -> bool {
        self.goal == Goal::Undo
    }

    pub fn is_rollback(&self) -> bool {
        matches!(self.goal, Goal::RollBack | Goal::UndoRollback)
    }

    pub fn names_backup(&self) -> bool {
        !matches!(self.source, Wanted::Open | Wanted::Best)
    }

    pub fn with_wal(&self) -> bool {
        self.wal == WalChoice::With
    }

    pub fn without_wal(&self) -> bool {
        self.wal == WalChoice::Without
    }

    pub fn backup(&self) -> Option<&BackupSelector> {
        let Wanted::Backup(selector) = &self.source else { return None };
        Some(selector)
    }

    pub fn file(&self) -> Option<&PathBuf> {
        let Wanted::File(path) = &self.source else { return None };
        Some(path)
    }

    pub fn time(&self) -> Option<Timestamp> {
        let Wanted::Time(time) = self.source else { return None };
        Some(time)
    }

    pub fn ignores_store(&self) -> bool {
        self.store == StoreChoice::Ignored
    }

    pub fn typed_store(&self) -> Option<&str> {
        let StoreChoice::Typed(url) = &self.store else { return None };
        Some(url)
    }

    /// The data directories that are named as survivors.
    pub fn named_directories(&self) -> impl Iterator<Item = &PathBuf> {
        self.manual.survivors.iter().flatten().map(|(path, _)| path)
    }
}

/// Paths in the journal are absolute, because the recovery may be resumed from another directory.
pub fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path).map_err(RecoveryError::io("resolve", path))
}

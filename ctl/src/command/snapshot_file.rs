//! Offline snapshot commands: `snapshot status`, `snapshot restore`, `snapshot export` and
//! `hashkv`. The file formats are implemented in `quorate-etcd-files`.

use super::key::text;
use crate::failure::{Failure, Outcome, exit};
use crate::log::log;
use crate::offline::{files_failure, reject_lost_entries, stopped_failure, warn_of_lost_entries};
use crate::print::{Output, Printer};
use quorate_advice::progress::{Amount, Progress};
use quorate_context::Ui;
use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::datadir::{
    Access, DataDir, FileLock, InitialCluster, Release, RestoreOptions, TailPolicy, UNFINISHED,
    parse_urls, restore, restore_for,
};
use quorate_etcd_files::rescue::Findings;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_storage::{
    EngineError, Exported, StoppedError, StoppedMember, StorageError, TemporaryExport,
    data_dir_of_database,
};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

/// Settings shared by all offline commands.
pub struct OfflineContext {
    pub printer: Printer,
    /// How long to wait for a file lock; `None` waits forever.
    pub lock_timeout: Option<Duration>,
}

#[derive(clap::Subcommand, Debug)]
pub enum Action {
    /// Checks a snapshot's structure and prints its hash, revision, key count and size
    ///
    /// FILE may also be the data directory of a stopped etcd or Quorate member.
    Status {
        /// Snapshot file or data directory to inspect
        #[arg(value_name = "FILE")]
        file: Vec<OsString>,
    },
    /// Exports a stopped member's data, including its write-ahead log, as a snapshot file
    ///
    /// Supports data directories of Quorate and of etcd 3.4 to 3.7. The directory is not modified.
    Export(ExportArgs),
    /// Restores a snapshot into a data directory for a member of a new cluster
    Restore(RestoreArgs),
}

#[derive(clap::Args, Debug)]
pub struct RestoreArgs {
    /// Snapshot file to restore, or a stopped member's member/snap/db
    #[arg(value_name = "FILE")]
    file: Vec<OsString>,
    /// Data directory to create [default: NAME.etcd]
    // Unlike a `PathBuf`, this may be empty, which stands for the default.
    #[arg(long, value_hint = clap::ValueHint::AnyPath)]
    data_dir: Option<OsString>,
    /// Directory for the write-ahead log [default: inside the data directory]
    #[arg(long, value_hint = clap::ValueHint::AnyPath)]
    wal_dir: Option<OsString>,
    /// Name of this member
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster: NAME=URL,…
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    /// Token from which cluster and member IDs are derived. Use a unique one per cluster
    #[arg(long, default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// Peer URLs of this member
    #[arg(long, default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,
    /// Accept a file without an integrity hash, such as a copied database
    #[arg(long)]
    skip_hash_check: bool,
    /// Ignored; accepted for compatibility with etcdutl
    #[arg(long, default_value = "0", value_parser = crate::cli::unsigned)]
    initial_memory_map_size: u64,
    /// Increase the revision by this amount, so that it exceeds any revision that clients have
    /// seen. Requires --mark-compacted
    #[arg(long, default_value = "0", value_parser = crate::cli::unsigned)]
    bump_revision: u64,
    /// Mark all revisions before the bumped one as compacted. Requires --bump-revision
    #[arg(long)]
    mark_compacted: bool,
    /// Restore for an older etcd release (X.Y, 3.4 or later), omitting data that it does not
    /// support
    #[arg(long, value_name = "RELEASE")]
    for_etcd: Option<Release>,
}

#[derive(clap::Args, Debug)]
pub struct ExportArgs {
    /// Data directory of the stopped member
    #[arg(value_name = "DATA_DIR")]
    data_dir: PathBuf,
    /// Snapshot file to write
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Directory of the write-ahead log [default: inside the data directory]
    #[arg(long)]
    wal_dir: Option<PathBuf>,
    /// How to treat entries at the end of the WAL that are not known to be committed
    #[arg(long, value_enum, default_value_t)]
    tail: Tail,
    /// The same as --tail keep
    #[arg(long, hide = true, conflicts_with = "tail")]
    with_tail: bool,
    /// Save what is readable of damaged files, fill in from the log, and list what is missing. Use
    /// only if no intact member or recent backup exists
    #[arg(long)]
    skip_damaged: bool,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum Tail {
    /// Keep them: the leader may have acknowledged some. Others may never have been acknowledged
    #[default]
    Keep,
    /// Drop them and export only committed entries. An acknowledged write may be lost
    CommittedOnly,
}

#[derive(clap::Args, Debug)]
pub struct HashArgs {
    /// Snapshot file, database file or data directory
    #[arg(value_name = "FILE")]
    file: Vec<OsString>,
    /// Hash at this revision; 0 means the latest
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    rev: i64,
}

pub fn run(action: Action, context: &OfflineContext) -> Outcome {
    match action {
        Action::Status { file } => {
            let [file] = file.as_slice() else {
                return Err(Failure::bad_args("snapshot status requires exactly one argument"));
            };
            let opened = LockedSnapshot::open(Path::new(file), context)?;
            let status = opened.file.status().map_err(files_failure)?;
            context.printer.print(&Output::SnapshotStatus(status))
        }
        Action::Restore(args) => run_restore(args, context),
        Action::Export(args) => run_export(&args, context),
    }
}

/// Prints the HashKV of a file, which is comparable with the output of `endpoint hashkv`.
pub fn run_hash(args: HashArgs, context: &OfflineContext) -> Outcome {
    let [file] = args.file.as_slice() else {
        let text = format!("accepts 1 arg(s), received {}", args.file.len());
        return Err(Failure::new(exit::ERROR, text));
    };
    let opened = LockedSnapshot::open(Path::new(file), context)?;
    let hash = opened.file.hash_kv(args.rev).map_err(files_failure)?;
    context.printer.print(&Output::FileHash(hash))
}

fn run_export(args: &ExportArgs, context: &OfflineContext) -> Outcome {
    let data_dir = data_dir_of_database(&args.data_dir).unwrap_or_else(|| args.data_dir.clone());
    let member = StoppedMember::new(&data_dir, args.wal_dir.as_deref(), context.lock_timeout);
    let is_tail_kept = args.with_tail || matches!(args.tail, Tail::Keep);
    let policy = if is_tail_kept { TailPolicy::KeepTail } else { TailPolicy::CommittedOnly };
    let exported = export_or_salvage(&member, policy, args)?;
    warn_of_lost_entries(&context.printer.ui, &exported);
    warn_of_damage(&context.printer.ui, &exported.findings);
    let written = &exported.rescued;
    let path = args.file.display().to_string();
    context.printer.print(&Output::Plain {
        lines: vec![format!("Snapshot saved at {path}"), format!("Revision {}", written.revision)],
        fields: vec![
            ("path", path.into()),
            ("size", written.size.into()),
            ("revision", written.revision.into()),
            ("entriesFromLog", written.entries.into()),
            ("tailEntries", exported.tail.into()),
            ("tailTaken", is_tail_kept.into()),
            ("skippedRevisions", exported.findings.n_missing_revisions.into()),
        ],
    })
}

/// Exports the member's data, or salvages it with `--skip-damaged`. A failed export suggests that
/// flag if salvaging looks possible.
fn export_or_salvage(
    member: &StoppedMember,
    policy: TailPolicy,
    args: &ExportArgs,
) -> Result<Exported, Failure> {
    if args.skip_damaged {
        let (backup, keeps_v2) = (None, false);
        return member.salvage(policy, backup, keeps_v2, &args.file).map_err(stopped_failure);
    }
    let exported = export_undamaged(member, policy, &args.file)?;
    reject_lost_entries(&exported, member.data_dir().root()).inspect_err(|_| {
        // The export has just created this file. The lost entries matter more than a failure to remove it.
        let _ = std::fs::remove_file(&args.file);
    })?;
    Ok(exported)
}

fn export_undamaged(
    member: &StoppedMember,
    policy: TailPolicy,
    file: &Path,
) -> Result<Exported, Failure> {
    member.export(policy, file).map_err(|error| {
        let may_salvage = match &error {
            StoppedError::Files(FileError::Mismatch { .. }) => {
                let text = format!("{error}. To save the database alone, add --skip-damaged.");
                return Failure::new(exit::ERROR, text);
            }
            StoppedError::Files(error) => error.is_data_loss() || error.is_not_found(),
            // `State` is an error in Quorate's storage. The message about a damaged value already
            // suggests the flag.
            StoppedError::State(StorageError::Engine { source, .. }) => {
                !matches!(**source, EngineError::InUse | EngineError::DamagedValue(_))
            }
            StoppedError::State(_) => true,
            // A temporary file could not be written, which is not damage.
            StoppedError::Room(_) => false,
        };
        if may_salvage && member.salvage_outline().is_ok() {
            let text = format!("{error}. To save what is readable, add --skip-damaged.");
            return Failure::new(exit::ERROR, text);
        }
        stopped_failure(error)
    })
}

fn warn_of_damage(ui: &Ui, findings: &Findings) {
    findings.damage.iter().chain(&findings.missing).for_each(|line| log(ui, "warn", line, &[]));
    if !findings.missing.is_empty() {
        let text = "the snapshot is incomplete. Restore it with --bump-revision 1000000000 \
            --mark-compacted, then check what is listed above";
        log(ui, "warn", text, &[]);
    } else if !findings.damage.is_empty() {
        log(ui, "info", "the damage left no gap in the database", &[]);
    }
}

fn run_restore(args: RestoreArgs, context: &OfflineContext) -> Outcome {
    let ui = &context.printer.ui;
    let [file] = args.file.as_slice() else {
        return Err(Failure::bad_args("snapshot restore requires exactly one argument"));
    };
    if (args.bump_revision > 0) != args.mark_compacted {
        return Err(Failure::bad_args("--mark-compacted required if --revision-bump > 0"));
    }
    // The names in `--initial-cluster` are trimmed too.
    let name = args.name.trim().to_owned();
    let data_dir = args.data_dir.filter(|dir| !dir.is_empty());
    let data_dir = PathBuf::from(data_dir.unwrap_or_else(|| format!("{name}.etcd").into()));
    let initial_cluster = InitialCluster::parse(&args.initial_cluster).map_err(files_failure)?;
    let members = InitialCluster::new(&initial_cluster, &args.initial_cluster_token)
        .map_err(files_failure)?
        .members;
    let peer_urls = parse_urls(&args.initial_advertise_peer_urls).map_err(files_failure)?;
    let peer_urls = quorate_net::urls_as_listed(&peer_urls, initial_cluster.get(&name))
        .map_err(|error| Failure::new(exit::ERROR, error.to_string()))?;
    let options = RestoreOptions {
        data_dir: DataDir::new(&data_dir, args.wal_dir.as_deref().map(Path::new)),
        initial_cluster,
        initial_cluster_token: args.initial_cluster_token,
        peer_urls,
        skip_hash_check: args.skip_hash_check,
        bump_revision: (args.bump_revision > 0).then_some(args.bump_revision),
        bump_index: None,
        name,
    };
    let shown = data_dir.display().to_string();
    log(ui, "info", "restoring snapshot", &[("path", &text(file)), ("data-dir", &shown)]);
    let export = export_in_place_of(Path::new(file), context)?;
    if let Some(export) = &export {
        reject_lost_entries(&export.exported, Path::new(file))?;
    }
    let source = export.as_ref().map_or(Path::new(file), |export| &export.file);
    let size = source.metadata().map(|metadata| metadata.len()).map_err(|error| {
        Failure::new(exit::ERROR, format!("open {}: {}", text(file), crate::go::io_text(&error)))
    })?;
    // The restore builds its database here. It grows to at most the size of the input.
    let growing = options.data_dir.root().join(UNFINISHED).join("snap").join("db");
    let restored = show_growth(ui.progress("restoring", Amount::Bytes(size)), &growing, || {
        match args.for_etcd {
            Some(release) => restore_for(source, &options, release),
            None => restore(source, &options),
        }
    });
    let restored = restored.map_err(files_failure)?;
    // Scripts wait for these etcdutl log messages.
    for member in &members {
        let id = format!("{:x}", member.id);
        let fields =
            [("added-peer-id", id.as_str()), ("added-peer-peer-urls", &member.peer_urls.join(","))];
        log(ui, "info", "added member", &fields);
    }
    let fields = [
        ("data-dir", shown.as_str()),
        ("member-id", &format!("{:x}", restored.member_id)),
        ("cluster-id", &format!("{:x}", restored.cluster_id)),
        ("revision", &restored.revision.to_string()),
    ];
    log(ui, "info", "restored snapshot", &fields);
    Ok(())
}

/// If `path` is the `member/snap/db` of a Quorate member, which has no such file, exports that member.
fn export_in_place_of(path: &Path, context: &OfflineContext) -> Outcome<Option<TemporaryExport>> {
    let Some(data_dir) = data_dir_of_database(path) else { return Ok(None) };
    let member = StoppedMember::new(&data_dir, None, context.lock_timeout);
    let export = member.export_temporarily().map_err(|error| {
        let hint = if error.is_in_use() {
            "`snapshot save FILE` takes a snapshot of a running member".to_owned()
        } else {
            let shown = data_dir.display();
            format!("this is a Quorate data directory. `snapshot export {shown} FILE` reads it, and has --wal-dir and --skip-damaged")
        };
        Failure { hint, ..stopped_failure(error) }
    })?;
    Ok(Some(export))
}

/// A snapshot or database file, locked against writers. A data directory is first exported to a
/// temporary file.
struct LockedSnapshot {
    file: SnapshotFile,
    _lock: FileLock,
    _export: Option<TemporaryExport>,
}

impl LockedSnapshot {
    fn open(path: &Path, context: &OfflineContext) -> Outcome<LockedSnapshot> {
        let export = if path.is_dir() {
            let stopped = StoppedMember::new(path, None, context.lock_timeout);
            Some(stopped.export_temporarily().map_err(stopped_failure)?)
        } else {
            export_in_place_of(path, context)?
        };
        if let Some(export) = &export {
            warn_of_lost_entries(&context.printer.ui, &export.exported);
        }
        let file = export.as_ref().map_or(path, |export| &export.file);
        let failed = |error: FileError| match error {
            error if error.is_not_found() => {
                let text = format!("stat {}: no such file or directory", file.display());
                Failure::new(exit::ERROR, text)
            }
            error => files_failure(error),
        };
        let lock = FileLock::take(file, Access::Shared, context.lock_timeout).map_err(failed)?;
        let file = SnapshotFile::open(file).map_err(failed)?;
        Ok(LockedSnapshot { file, _lock: lock, _export: export })
    }
}

/// Runs `work`, and meanwhile shows the size of a file that it writes.
fn show_growth<T>(progress: Progress, file: &Path, work: impl FnOnce() -> T) -> T {
    const POLL_EVERY: Duration = Duration::from_millis(200);
    std::thread::scope(|scope| {
        // Dropping the sender stops the thread.
        let (_running, stopped) = sync_channel::<()>(0);
        scope.spawn(move || {
            while stopped.recv_timeout(POLL_EVERY) == Err(RecvTimeoutError::Timeout) {
                if let Ok(metadata) = file.metadata() {
                    progress.set_done(metadata.len());
                }
            }
        });
        work()
    })
}

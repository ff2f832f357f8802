//! Commands on a stopped member's data directory: `defrag --data-dir` and `migrate`.

use super::snapshot_file::OfflineContext;
use crate::failure::{Failure, Outcome, exit};
use crate::log::log;
use crate::offline::stopped_failure;
use quorate_etcd_files::datadir::{Migrated, Schema, migrate};
use quorate_storage::{Owner, StoppedMember};
use std::path::PathBuf;

/// The arguments of etcdutl's `defrag`.
#[derive(clap::Args, Debug)]
pub struct DefragArgs {
    /// Defragment this data directory of a stopped etcd or Quorate member
    #[arg(long)]
    pub data_dir: Option<PathBuf>,
    #[arg(hide = true)]
    rest: Vec<std::ffi::OsString>,
}

#[derive(clap::Args, Debug)]
pub struct MigrateArgs {
    /// Data directory of a stopped etcd member (required)
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// etcd release to migrate to, as X.Y; 3.5 or later (required)
    #[arg(long)]
    target_version: Option<String>,
    /// Set the storage version even if the migration fails. Not recommended
    #[arg(long)]
    force: bool,
    #[arg(hide = true)]
    rest: Vec<std::ffi::OsString>,
}

/// Defragments a stopped member's database.
pub fn run_defrag(args: &DefragArgs, offline: &OfflineContext) -> Outcome {
    let Some(data_dir) = &args.data_dir else { return Err(missing_flags(&["data-dir"])) };
    let stopped = StoppedMember::new(data_dir, None, offline.lock_timeout);
    let in_context = |failure: Failure| {
        failure.within(&format!("Failed to defragment etcd data[{}] (", data_dir.display()), ")")
    };
    require_database(&stopped).map_err(in_context)?;
    let sizes = stopped.defragment().map_err(stopped_failure).map_err(in_context)?;
    let fields: [(&str, &str); 3] = [
        ("data-dir", &data_dir.display().to_string()),
        ("db-size-before-bytes", &sizes.before.to_string()),
        ("db-size-bytes", &sizes.after.to_string()),
    ];
    // Scripts wait for this etcd log message.
    log(&offline.printer.ui, "info", "finished defragmenting directory", &fields);
    Ok(())
}

/// Changes the schema of a stopped etcd member's database.
pub fn run_migrate(args: &MigrateArgs, offline: &OfflineContext) -> Outcome {
    let ui = &offline.printer.ui;
    let (data_dir, target) = match (&args.data_dir, &args.target_version) {
        (Some(data_dir), Some(target)) => (data_dir, target),
        (None, None) => return Err(missing_flags(&["data-dir", "target-version"])),
        (None, _) => return Err(missing_flags(&["data-dir"])),
        (_, None) => return Err(missing_flags(&["target-version"])),
    };
    let target = target_schema(target)?;
    let stopped = StoppedMember::new(data_dir, None, offline.lock_timeout);
    require_database(&stopped)?;
    if let Owner::Quorate(_) = stopped.owner().map_err(stopped_failure)? {
        let text = "this is a Quorate data directory and needs no migration. To move its data to \
                    etcd, use `snapshot export` and then `snapshot restore`.";
        return Err(Failure::new(exit::ERROR, text));
    }
    let migrated = migrate(stopped.data_dir(), target, args.force, offline.lock_timeout)
        .map_err(crate::offline::files_failure)?;
    let shown = target.to_string();
    match migrated {
        Migrated::UpToDate => {
            log(ui, "info", "storage version up-to-date", &[("storage-version", &shown)])
        }
        Migrated::Changed { from } => {
            let (from, new) = (from.to_string(), format!("{shown}.0"));
            log(
                ui,
                "info",
                "updated storage version",
                &[("from", &from), ("new-storage-version", &new)],
            );
        }
        Migrated::Forced { why } => {
            let fields = [("error", why.as_str()), ("storage-version", &shown)];
            log(ui, "warn", "forcefully set storage version", &fields);
        }
    }
    Ok(())
}

fn missing_flags(flags: &[&str]) -> Failure {
    let names: Vec<String> = flags.iter().map(|flag| format!("\"{flag}\"")).collect();
    Failure::new(exit::ERROR, format!("required flag(s) {} not set", names.join(", ")))
}

/// Fails if the directory holds neither an etcd database nor Quorate state.
fn require_database(stopped: &StoppedMember) -> Outcome {
    let path = stopped.database();
    if path.exists() || matches!(stopped.owner().map_err(stopped_failure)?, Owner::Quorate(_)) {
        return Ok(());
    }
    let text = format!("stat {}: no such file or directory", path.display());
    Err(Failure::new(exit::ERROR, text))
}

/// Parses `X.Y`, with etcdutl's error messages.
fn target_schema(text: &str) -> Outcome<Schema> {
    if text.matches('.').count() != 1 {
        let quoted = crate::go::quote(text.as_bytes());
        let text = format!("wrong target version format, expected \"X.Y\", got {quoted}");
        return Err(Failure::bad_args(text));
    }
    let unparsed =
        |why: String| Failure::bad_args(format!("failed to parse target version: {why}"));
    if text.contains(['-', '+']) {
        let number = text.split(['-', '+']).next().unwrap_or_default();
        return Err(unparsed(format!("{number} is not in dotted-tri format")));
    }
    let number = |part: &str| crate::go::parse_int(part, 10).map_err(unparsed);
    let (major, minor) = text.split_once('.').unwrap_or_default();
    let schema = Schema { major: number(major)?, minor: number(minor)? };
    if schema < (Schema { major: 3, minor: 5 }) {
        let text = format!("target version \"{schema}\" not supported. Minimal \"3.5\"");
        return Err(Failure::bad_args(text));
    }
    Ok(schema)
}

//! `fetch`: downloads a backup as a plain snapshot file, which etcd's own tools can read.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_advice::Place;
use quorate_backup::backup::included;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::timeline_name::selector;
use quorate_backup::resolve::{Materialized, Purpose};
use quorate_backup::restore::data_dir::default_bump;
use quorate_backup::system::spool::Spool;
use quorate_context::{Context, Output, Ui};
use quorate_files::durable::seal_file;
use quorate_observe::agent_json::Fetched;
use serde::Serialize;

use super::flags::StoreFlags;
use super::print;
use super::selection::StateFlags;

#[derive(Args, Debug)]
#[command(allow_missing_positional = true)]
pub struct FetchCommand {
    #[command(flatten)]
    state: StateFlags,
    /// File to create
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Write the files that --include stored with the backup, as a tar archive, instead of the snapshot
    #[arg(long)]
    included: bool,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Serialize)]
struct FetchedFiles<'a> {
    id: &'a BackupId,
    file: &'a Path,
    n_files: u64,
    missing: &'a [String],
}

impl FetchCommand {
    pub async fn run(mut self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        ui.survive_closed_stdout();
        let place = &context.place;
        if self.file.exists() {
            return Err(BackupError::refused(
                format!("{} exists", self.file.display()),
                "Choose a new path: existing files are never overwritten.",
            ));
        }
        let store = self.store.open().await?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        self.state.select_cluster(&catalogue, &context.connection).await;
        let spool = spool_beside(&self.file)?;
        let keys = self.store.keys()?;
        if self.included {
            let (backup, archive) =
                (self.state.plan(&catalogue)?.base, spool.path().join("included.tar"));
            let facts = included::fetch(store.as_ref(), &backup, &keys, &archive).await?;
            seal_file(&archive, &self.file)?;
            let (id, file, n_files) = (&backup.id, self.file.as_path(), facts.n_files);
            match ui.format() {
                Output::Json => {
                    ui.json(&FetchedFiles { id, file, n_files, missing: &facts.missing });
                }
                Output::Table => ui.print(format!(
                    "the included files of backup {id} ({n_files}) are in the tar archive {}. \
                     It is not encrypted: delete it after use.",
                    file.display()
                )),
            }
            return Ok(());
        }
        let into = (spool.path(), Purpose::SnapshotFile);
        let state =
            self.state.materialize(store.as_ref(), &catalogue, &keys, into, context).await?;
        let fetched = save(&state, &self.file, place)?;
        match ui.format() {
            Output::Json => ui.json(&fetched),
            Output::Table => print_fetched(ui, &fetched, state.base.snapshot.revision, &catalogue),
        }
        Ok(())
    }
}

/// A spool from which the result can be renamed into place.
pub fn spool_beside(file: &Path) -> Result<Spool> {
    let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    Spool::open(parent.unwrap_or(Path::new(".")))
}

/// Moves the state's snapshot to `file`.
pub fn save(state: &Materialized, file: &Path, place: &Place) -> Result<Fetched> {
    seal_file(&state.file, file)?;
    let metadata = std::fs::metadata(file).map_err(BackupError::io("read", file))?;
    Ok(Fetched {
        id: state.base.id.to_string(),
        file: file.to_owned(),
        size_bytes: metadata.len(),
        revision: state.content.revision,
        timeline: selector(&state.base.cluster_id),
        as_of: state.as_of,
        may_be_outdated: state.may_be_outdated,
        warnings: state.render_warnings(place),
    })
}

fn print_fetched(ui: &Ui, fetched: &Fetched, backup_revision: i64, catalogue: &Catalogue) {
    ui.print(format!(
        "backup {}{} saved to {}: {}, revision {} of timeline {}, as of {}",
        fetched.id,
        print::and_deltas(fetched.revision, backup_revision),
        fetched.file.display(),
        print::bytes(fetched.size_bytes),
        fetched.revision,
        fetched.timeline,
        print::time(fetched.as_of)
    ));
    let bump = default_bump(Some(catalogue), 0, fetched.revision);
    ui.print(format!("If you restore it with etcdutl, add --bump-revision {bump} --mark-compacted, so that watches and caches resync."));
}

//! `import`: stores snapshot files that other tools wrote.

use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;
use quorate_backup::backup::import::ExternalSnapshot;
use quorate_backup::backup::{BackupOptions, ReadBack, store_import};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::import_facts::{DateSource, IMPORTED};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::packing::{Compression, Packing};
use quorate_backup::store::SnapshotStore;
use quorate_backup::system::spool::Spool;
use quorate_context::{Context, Ui};
use serde::Serialize;

use super::flags::StoreFlags;
use super::print;
use super::selection::parse_time;

#[derive(Args, Debug)]
pub struct ImportCommand {
    /// Snapshots from etcdctl, k3s or RKE2, or copies of member/snap/db; plain, or compressed with zip, gzip or zstd
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// When the snapshot was taken, for a single file [default: the time in a k3s or RKE2 file name, else the modification time]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    taken_at: Option<Timestamp>,
    /// How the snapshot is compressed in the store
    #[arg(long, env = "QUORATE_BACKUP_COMPRESSION", value_enum, default_value_t)]
    compression: Compression,
    /// Directory for the local copy while it is verified and uploaded
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    spool_dir: PathBuf,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Default, Serialize)]
struct Report<'a> {
    imported: Vec<Imported<'a>>,
    failed: Vec<Failed<'a>>,
}

#[derive(Serialize)]
struct Imported<'a> {
    file: &'a Path,
    id: BackupId,
    /// False if the store already had this content.
    is_new: bool,
    revision: i64,
    total_keys: u64,
    taken_at: Timestamp,
    dated_by: Option<DateSource>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Failed<'a> {
    file: &'a Path,
    error: String,
}

impl ImportCommand {
    /// One bad file does not stop the others. The exit code is that of the first failure.
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        ui.survive_closed_stdout();
        if self.taken_at.is_some() && self.files.len() > 1 {
            return Err(BackupError::configuration(
                format!("--taken-at needs a single file, but {} were given", self.files.len()),
                "Import them one at a time.",
            ));
        }
        let store = self.store.open().await?;
        let mut catalogue = Catalogue::read(store.as_ref()).await?;
        let options = BackupOptions {
            spool_dir: self.spool_dir.clone(),
            // Always read the upload back in full, because the operator may delete the original file next.
            read_back: ReadBack::Full,
            packing: Packing { compression: self.compression, keys: self.store.keys()? },
            include: Vec::new(),
            pins: true,
            ignores_v2_keys: false,
            expects_new_timeline: false,
        };
        let (mut report, mut first_error) = (Report::default(), None);
        for file in &self.files {
            match Box::pin(self.import(file, store.as_ref(), &mut catalogue, &options)).await {
                Ok(imported) => {
                    if !ui.is_json() {
                        print_imported(ui, &imported);
                    }
                    report.imported.push(imported);
                }
                Err(error) => {
                    tracing::error!(file = %file.display(), %error, "not imported");
                    report.failed.push(Failed { file, error: error.to_string() });
                    first_error.get_or_insert(error);
                }
            }
        }
        if ui.is_json() {
            ui.json(&report);
        }
        first_error.map_or(Ok(()), Err)
    }

    async fn import<'a>(
        &self,
        file: &'a Path,
        store: &dyn SnapshotStore,
        catalogue: &mut Catalogue,
        options: &BackupOptions,
    ) -> Result<Imported<'a>> {
        let spool = Spool::open(&self.spool_dir)?;
        let snapshot = ExternalSnapshot::open(file, spool.path(), self.taken_at).await?;
        let is_same =
            |backup: &&Manifest| backup.snapshot.sha256 == snapshot.manifest.snapshot.sha256;
        if let Some(known) = catalogue.valid_backups(Some(IMPORTED)).find(is_same) {
            if self.taken_at.is_some_and(|at| at != known.started_at) {
                return Err(BackupError::refused(
                    format!(
                        "{} is already imported as {}, with the date {}",
                        file.display(),
                        known.id,
                        known.started_at
                    ),
                    "The date of an import cannot be changed. To keep it, omit --taken-at.",
                ));
            }
            return Ok(Imported::of(file, known, false));
        }
        let taken_at = snapshot.manifest.started_at;
        if taken_at > Timestamp::now() && catalogue.is_in_future(taken_at) {
            return Err(BackupError::configuration(
                format!("the date of {} is in the future: {taken_at}", file.display()),
                "Specify the time at which the snapshot was taken with --taken-at.",
            ));
        }
        let manifest = store_import(store, catalogue, snapshot, options, spool.path()).await?;
        let imported = Imported::of(file, &manifest, true);
        catalogue.backups.push(manifest);
        Ok(imported)
    }
}

impl<'a> Imported<'a> {
    fn of(file: &'a Path, backup: &Manifest, is_new: bool) -> Self {
        Self {
            file,
            id: backup.id.clone(),
            is_new,
            revision: backup.snapshot.revision,
            total_keys: backup.snapshot.total_keys,
            taken_at: backup.started_at,
            dated_by: backup.import.as_ref().map(|import| import.dated_by),
            warnings: backup.import_warning().into_iter().collect(),
        }
    }
}

fn print_imported(ui: &Ui, imported: &Imported<'_>) {
    let Imported { file, id, revision, total_keys, .. } = imported;
    if imported.is_new {
        ui.print(format!("{} imported as backup {id} and pinned", file.display()));
    } else {
        ui.print(format!("{} was already imported as backup {id}", file.display()));
    }
    let source = imported.dated_by.map_or("its manifest", DateSource::describe);
    ui.print(format!("  taken     {} (from {source})", print::time(imported.taken_at)));
    ui.print(format!("  revision  {revision}"));
    ui.print(format!("  keys      {total_keys}"));
    imported.warnings.iter().for_each(|warning| ui.print(format!("  warning   {warning}")));
}

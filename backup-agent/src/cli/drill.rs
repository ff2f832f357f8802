//! `drill`: restores the newest recorded state, starts a temporary server on it, compares its data, and writes a key.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_backup::backup::v2_keys::require_accepted_in;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::resolve::{Request, Target, resolve};
use quorate_backup::restore::drill::{Drill, DrillReport, SERVERS, default_server};
use quorate_backup::system::spool::Spool;
use quorate_context::{Context, Output, Ui};

use super::flags::OptionalStoreFlags;
use super::print;
use super::run::stop_on_signal;
use super::scope::NamedCluster;
use super::selection::required_store;

#[derive(Args, Debug)]
pub struct DrillCommand {
    /// `latest` for the newest recorded state, or an ID for that backup alone [default: latest]
    #[arg(value_name = "ID")]
    id: Option<BackupSelector>,
    /// Use a snapshot file instead of a store (from etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "cluster_id"])]
    from_file: Option<PathBuf>,
    #[command(flatten)]
    store: OptionalStoreFlags,
    /// Cluster ID (hex), if several clusters share the store
    #[arg(long)]
    cluster_id: Option<String>,
    /// Server binary [default: the cluster's server on the PATH, or else the other one]
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY")]
    server_binary: Option<PathBuf>,
    /// Directory for the restored data
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    spool_dir: PathBuf,
}

impl DrillCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        // Without a handler, a signal would leave the restored data behind until the next run.
        let stop = stop_on_signal()?;
        let finished = stop.run_until_cancelled(Box::pin(self.drill(context))).await;
        finished.unwrap_or(Err(BackupError::Cancelled))
    }

    async fn drill(&self, context: &Context) -> Result<()> {
        let spool = Spool::open(&self.spool_dir)?;
        let Some(path) = &self.from_file else {
            return Box::pin(self.drill_backup(spool.path(), context)).await;
        };
        let binary = &self.server(None);
        let report = Box::pin(new_drill(binary, context)?.run_file(path, spool.path())).await?;
        show(&report, "file", binary, &context.ui);
        Ok(())
    }

    /// Without any, the drill fails with the usual hint.
    fn server(&self, backup: Option<&Manifest>) -> PathBuf {
        let server = self.server_binary.clone().or_else(|| default_server(backup));
        server.unwrap_or_else(|| SERVERS[0].into())
    }

    async fn drill_backup(&self, directory: &Path, context: &Context) -> Result<()> {
        let ui = &context.ui;
        let store = required_store(&self.store).await?;
        let (store, keys) = (store.as_ref(), &self.store.keys()?);
        let catalogue = Catalogue::read_expecting_backups(store).await?;
        let target = &self.id.clone().map_or(Target::LatestRecorded, Target::from);
        let given = self.cluster_id.as_deref();
        let scope = NamedCluster::Preferred
            .scope(given, self.id.as_ref(), &catalogue, &context.connection)
            .await;
        let scope = scope.as_deref();
        let request = Request { store, keys, scope, target, directory, may_mark: true };
        // A drill must also work while the cluster is lost, so it neither looks for one nor needs its TLS files.
        let connected = if context.connection.is_named() {
            Some(super::cluster::connect(&context.connection).await)
        } else {
            None
        };
        let cluster = connected.as_ref().and_then(|client| client.as_ref().ok());
        let plan = resolve(&catalogue, scope, target).ok();
        let binary = &self.server(plan.as_ref().map(|plan| &plan.base));
        let drill = new_drill(binary, context)?;
        let mut report = Drill { cluster, ..drill }.run(&request, &catalogue).await?;
        if let Some(Err(error)) = &connected {
            report.not_compared = Some(error.to_string());
        }
        let recorded = report.record(store, &catalogue).await;
        show(&report, "backup", binary, ui);
        match recorded {
            Ok(_) => {}
            Err(error) if catalogue.drill_failure(&report.timeline).is_some() => {
                return Err(error.with_hint(
                    "The earlier failure is reported until a drill is noted in the store. Use credentials that may write.",
                ));
            }
            // Credentials that may only read are enough for a drill.
            Err(error) => tracing::info!(%error, "cannot record the drill in the store"),
        }
        let base = catalogue.backups.iter().find(|backup| backup.id.as_str() == report.id);
        base.map_or(Ok(()), |base| require_accepted_in(&catalogue, base))
    }
}

fn new_drill<'a>(binary: &'a Path, context: &'a Context) -> Result<Drill<'a>> {
    let credentials = super::cluster::password_credentials(&context.connection)?;
    Ok(Drill { binary, credentials, cluster: None, place: &context.place })
}

fn show(report: &DrillReport, kind: &str, binary: &Path, ui: &Ui) {
    report.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    match ui.format() {
        Output::Json => ui.json(report),
        Output::Table => print_report(ui, report, kind, binary),
    }
}

fn print_report(ui: &Ui, report: &DrillReport, kind: &str, binary: &Path) {
    let DrillReport { id, revision, seconds, .. } = report;
    let deltas = print::and_deltas(*revision, report.backup_revision);
    let omitted = if report.lacks_v2_keys { ", without the cluster's v2 keys" } else { "" };
    ui.print(format!("drill of {kind} {id}{deltas} passed{omitted}"));
    ui.print(format!("  state     revision {revision}, as of {}", print::time(report.as_of)));
    let quota = report
        .quota_bytes
        .map_or("the default quota".into(), |bytes| format!("a quota of {}", print::bytes(bytes)));
    ui.print(format!("  server    {} {}, with {quota}", binary.display(), report.server_version));
    match &report.not_compared {
        None => ui.print("  data      equal to the live cluster's"),
        Some(reason) => {
            ui.print(format!("  data      not compared with the live cluster: {reason}"))
        }
    }
    ui.print(format!("  write     {}", if report.has_written { "accepted" } else { "not tested" }));
    ui.print(format!("  serving   {seconds:.1} s after the download began"));
}

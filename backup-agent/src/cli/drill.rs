//! `drill`: restores the newest recorded state, starts a temporary server on it, compares its data, and writes a key.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_advice::Place;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::Result;
use quorate_backup::resolve::{Request, Target};
use quorate_backup::restore::drill::{Drill, DrillReport, default_server};
use quorate_backup::system::spool::Spool;

use super::flags::{ClusterFlags, OptionalStoreFlags, Output};
use super::print;
use super::selection::required_store;

#[derive(Args, Debug)]
#[command(mut_arg("endpoints", |arg| arg.help("Client URLs of the live cluster, to compare the restored data with").long_help(None)))]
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
    /// Server binary [default: quorate-server if it is on the PATH, or else etcd]
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY")]
    server_binary: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Directory for the restored data
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    spool_dir: PathBuf,
}

impl DrillCommand {
    pub async fn run(self, output: Output, place: &Place) -> Result<()> {
        let spool = Spool::open(&self.spool_dir)?;
        let binary = &self.server_binary.clone().unwrap_or_else(default_server);
        let drill = Drill {
            binary,
            credentials: self.cluster.access.password_credentials()?,
            cluster: None,
            place,
        };
        let (report, kind) = match &self.from_file {
            Some(path) => (Box::pin(drill.run_file(path, spool.path())).await?, "file"),
            None => (Box::pin(self.drill_backup(drill, spool.path())).await?, "backup"),
        };
        report.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        match output {
            Output::Json => print::json(&report),
            Output::Table => print_report(&report, kind, binary),
        }
        Ok(())
    }

    async fn drill_backup(&self, drill: Drill<'_>, directory: &Path) -> Result<DrillReport> {
        let store = required_store(&self.store).await?;
        let (store, keys) = (store.as_ref(), &self.store.keys()?);
        let catalogue = Catalogue::read_expecting_backups(store).await?;
        let target = &self.id.clone().map_or(Target::LatestRecorded, Target::from);
        let request = Request { store, keys, scope: self.cluster_id.as_deref(), target, directory };
        // A drill must also work while the cluster is lost, so it neither looks for one nor needs its TLS files.
        let cluster = match self.cluster.is_configured() {
            true => {
                self.cluster.connect().await.inspect_err(|error| tracing::warn!("{error}")).ok()
            }
            false => None,
        };
        let report = Drill { cluster: cluster.as_ref(), ..drill }.run(&request, &catalogue).await?;
        if let Err(error) = report.record(store, &catalogue).await {
            tracing::info!(%error, "cannot record the drill in the store");
        }
        Ok(report)
    }
}

fn print_report(report: &DrillReport, kind: &str, binary: &Path) {
    let DrillReport { id, revision, seconds, .. } = report;
    let deltas = if *revision > report.backup_revision { " and its deltas" } else { "" };
    println!("drill of {kind} {id}{deltas} passed");
    println!("  state     revision {revision}, as of {}", print::time(report.as_of));
    let quota = report
        .quota_bytes
        .map_or("the default quota".into(), |bytes| format!("a quota of {}", print::bytes(bytes)));
    println!("  server    {} {}, with {quota}", binary.display(), report.server_version);
    match &report.not_compared {
        None => println!("  data      equal to the live cluster's"),
        Some(reason) => println!("  data      not compared with the live cluster: {reason}"),
    }
    println!("  write     {}", if report.has_written { "accepted" } else { "not tested" });
    println!("  serving   {seconds:.1} s after the download began");
}

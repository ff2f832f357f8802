//! `drill`: restores a backup, starts a temporary server on it, and compares the server's data with the manifest.

use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;

use super::flags::{AccessFlags, OptionalStoreFlags, Output};
use super::print;
use super::selection::required_store;
use crate::catalogue::notes::PassedDrill;
use crate::catalogue::quarantine::quarantine_if_damaged;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::error::Result;
use crate::resolve::find_backup;
use crate::restore::drill::{DrillReport, default_server, drill, drill_file};
use crate::system::spool::Spool;

#[derive(Args, Debug)]
pub struct DrillCommand {
    /// Backup ID, or `latest`
    #[arg(value_name = "ID", default_value = "latest")]
    id: BackupSelector,
    /// Use a snapshot file instead of a store (from etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "cluster_id"])]
    from_file: Option<PathBuf>,
    #[command(flatten)]
    store: OptionalStoreFlags,
    /// Cluster ID (hex) for `latest`, if several clusters share the store
    #[arg(long)]
    cluster_id: Option<String>,
    /// Server binary [default: quorate-server if it is on the PATH, or else etcd]
    #[arg(long, env = "QUORATE_BACKUP_SERVER_BINARY")]
    server_binary: Option<PathBuf>,
    #[command(flatten)]
    access: AccessFlags,
    /// Directory for the restored data
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    spool_dir: PathBuf,
}

impl DrillCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        let spool = Spool::open(&self.spool_dir)?;
        let binary = &self.server_binary.clone().unwrap_or_else(default_server);
        let (report, kind, reference) = match &self.from_file {
            Some(path) => {
                let drilled =
                    drill_file(path, binary, spool.path(), self.access.password_credentials()?);
                (Box::pin(drilled).await?, "file", "file")
            }
            None => (Box::pin(self.drill_backup(binary, &spool)).await?, "backup", "manifest"),
        };
        match output {
            Output::Json => print::json(&report),
            Output::Table => {
                println!("drill of {kind} {} passed", report.id);
                println!("  server    {} {}", binary.display(), report.server_version);
                println!("  revision  {}", report.revision);
                match report.hash_kv {
                    Some(hash) => println!("  HashKV    {hash}, equal to the {reference}'s"),
                    None => println!("  HashKV    not compared"),
                }
                println!("  serving   {:.1} s after the download began", report.seconds);
            }
        }
        Ok(())
    }

    async fn drill_backup(&self, binary: &Path, spool: &Spool) -> Result<DrillReport> {
        let store = required_store(&self.store).await?;
        let catalogue = Catalogue::read(store.as_ref()).await?;
        let manifest = &find_backup(&catalogue, self.cluster_id.as_deref(), &self.id)?;
        let credentials = self.access.password_credentials()?;
        let keys = &self.store.keys()?;
        let drilled =
            drill(store.as_ref(), manifest, binary, spool.path(), credentials, keys).await;
        let report = quarantine_if_damaged(store.as_ref(), &catalogue, manifest, drilled).await?;
        let mut notes = catalogue.fresh_notes(store.as_ref(), &manifest.cluster_id).await;
        notes.proved = Some(PassedDrill { id: report.id.clone(), at: Timestamp::now() });
        if let Err(error) = notes.write(store.as_ref(), &manifest.cluster_id).await {
            tracing::info!(%error, "cannot record the drill in the store");
        }
        Ok(report)
    }
}

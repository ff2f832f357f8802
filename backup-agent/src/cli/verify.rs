//! `verify`: downloads a backup and checks every byte of it.

use std::path::PathBuf;

use clap::Args;
use quorate_backup::backup::import::ExternalSnapshot;
use quorate_backup::backup::{check_stored, included};
use quorate_backup::catalogue::quarantine::quarantine_if_damaged;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::Result;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::resolve::find_backup;
use quorate_backup::snapshot::fetch_verified;
use quorate_backup::system::spool::Spool;
use serde::Serialize;

use super::flags::{OptionalStoreFlags, Output};
use super::print;
use super::selection::required_store;

#[derive(Args, Debug)]
pub struct VerifyCommand {
    /// Backup ID, or `latest`
    #[arg(value_name = "ID", required_unless_present = "from_file")]
    id: Option<BackupSelector>,
    /// Use a snapshot file instead of a store (from etcdctl, k3s or RKE2, or member/snap/db; plain, zip, gzip or zstd)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "cluster_id"])]
    from_file: Option<PathBuf>,
    #[command(flatten)]
    store: OptionalStoreFlags,
    /// Cluster ID (hex) for `latest`, if several clusters share the store
    #[arg(long)]
    cluster_id: Option<String>,
    /// Directory for the local copy
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    spool_dir: PathBuf,
}

#[derive(Serialize)]
struct Verified<'a> {
    /// The backup ID, or the path of the file.
    id: String,
    size_bytes: u64,
    revision: i64,
    hash_kv: u32,
    sha256: &'a str,
    warnings: Vec<String>,
}

impl VerifyCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        let spool = Spool::open(&self.spool_dir)?;
        let (kind, id, manifest) = match &self.from_file {
            Some(path) => {
                let snapshot = ExternalSnapshot::open(path, spool.path(), None).await?;
                ("file", path.display().to_string(), snapshot.manifest)
            }
            None => {
                let manifest = Box::pin(self.verify_backup(&spool)).await?;
                ("backup", manifest.id.to_string(), manifest)
            }
        };
        let snapshot = &manifest.snapshot;
        let verified = Verified {
            id,
            size_bytes: snapshot.size_bytes,
            revision: snapshot.revision,
            hash_kv: snapshot.hash_kv,
            sha256: &snapshot.sha256,
            warnings: manifest.import_warning().into_iter().collect(),
        };
        verified.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        match output {
            Output::Json => print::json(&verified),
            Output::Table => {
                let Verified { id, size_bytes, revision, hash_kv, .. } = verified;
                let size = print::bytes(size_bytes);
                println!("{kind} {id} is intact: {size}, revision {revision}, HashKV {hash_kv}");
            }
        }
        Ok(())
    }

    async fn verify_backup(&self, spool: &Spool) -> Result<Manifest> {
        let store = required_store(&self.store).await?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        let requested = self.id.as_ref().unwrap_or(&BackupSelector::Latest);
        let manifest = find_backup(&catalogue, self.cluster_id.as_deref(), requested)?;
        let (file, keys) = (spool.path().join("snapshot.db"), self.store.keys()?);
        let read = async {
            check_stored(store.as_ref(), &manifest.snapshot).await?;
            fetch_verified(store.as_ref(), &manifest.snapshot, &file, &keys).await
        };
        quarantine_if_damaged(store.as_ref(), &catalogue, &manifest, read.await).await?;
        // The included files are verified separately, so that damage to them does not prevent a restore of the
        // snapshot.
        if manifest.included.is_some() {
            let archive = spool.path().join("included.tar");
            included::fetch(store.as_ref(), &manifest, &keys, &archive).await?;
        }
        Ok(manifest)
    }
}

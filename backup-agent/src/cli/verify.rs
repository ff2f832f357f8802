//! `verify`: downloads a backup, and for `latest` also its deltas, and checks every byte.

use std::path::PathBuf;

use clap::Args;
use quorate_backup::backup::import::ExternalSnapshot;
use quorate_backup::backup::v2_keys::require_accepted_in;
use quorate_backup::backup::{check_stored, included};
use quorate_backup::catalogue::quarantine::quarantine_if_damaged;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::Result;
use quorate_backup::resolve::{Materialized, Purpose, Request, Target, materialize, resolve};
use quorate_backup::system::spool::Spool;
use quorate_context::{Context, Output};
use serde::Serialize;

use super::flags::OptionalStoreFlags;
use super::print;
use super::scope::NamedCluster;
use super::selection::required_store;

#[derive(Args, Debug)]
pub struct VerifyCommand {
    /// `latest` for the newest backup and its deltas, or an ID for that backup alone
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
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        let spool = Spool::open(&self.spool_dir)?;
        let (kind, id, state) = match &self.from_file {
            Some(path) => {
                let snapshot = ExternalSnapshot::open(path, spool.path(), None).await?;
                ("file", path.display().to_string(), Materialized::from(snapshot))
            }
            None => {
                let state = Box::pin(self.verify_backup(&spool, context)).await?;
                ("backup", state.base.id.to_string(), state)
            }
        };
        let snapshot = &state.base.snapshot;
        let verified = Verified {
            id,
            size_bytes: snapshot.size_bytes,
            revision: state.content.revision,
            hash_kv: state.content.hash_kv,
            sha256: &snapshot.sha256,
            warnings: state.base.import_warning().into_iter().collect(),
        };
        verified.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        match ui.format() {
            Output::Json => ui.json(&verified),
            Output::Table => {
                let Verified { id, size_bytes, revision, hash_kv, .. } = verified;
                let size = print::bytes(size_bytes);
                let deltas = if revision > snapshot.revision { " with its deltas" } else { "" };
                ui.print(format!(
                    "{kind} {id}{deltas} is intact: {size}, revision {revision}, HashKV {hash_kv}"
                ));
            }
        }
        Ok(())
    }

    async fn verify_backup(&self, spool: &Spool, context: &Context) -> Result<Materialized> {
        let store = required_store(&self.store).await?;
        let store = store.as_ref();
        let keys = &self.store.keys()?;
        let catalogue = Catalogue::read_expecting_backups(store).await?;
        let target = &Target::from(self.id.clone().unwrap_or(BackupSelector::Latest));
        let given = self.cluster_id.as_deref();
        let scope = NamedCluster::Required
            .scope(given, self.id.as_ref(), &catalogue, &context.connection)
            .await;
        let scope = scope.as_deref();
        let base = resolve(&catalogue, scope, target)?.base;
        if let Err(error) = check_stored(store, &base.snapshot).await {
            return quarantine_if_damaged(store, &catalogue, &base, Err(error)).await;
        }
        let request =
            Request { store, keys, scope, target, directory: spool.path(), may_mark: true };
        let mut state = Box::pin(materialize(&request, &catalogue, Purpose::Drill)).await?;
        // A restore would do without a damaged object, but finding one is the purpose here.
        if !state.skipped.is_empty() {
            return Err(state.skipped.swap_remove(0));
        }
        // The included files are verified separately, so that damage to them does not prevent a restore of the
        // snapshot.
        if base.included.is_some() {
            included::fetch(store, &base, keys, &spool.path().join("included.tar")).await?;
        }
        require_accepted_in(&catalogue, &base)?;
        Ok(state)
    }
}

//! Restore drill: restores a backup into a temporary directory, boots a real server on loopback, and compares its state with the
//! manifest.

use std::path::{Path, PathBuf};
use std::time::Instant;

use quorate_client::Credentials;
use quorate_etcd_files::datadir::InitialUrls;
use serde::Serialize;

use crate::backup::hash_at;
use crate::backup::import::ExternalSnapshot;
use crate::error::{AgentError, Result};
use crate::format::encryption::Keys;
use crate::format::manifest::{Manifest, SnapshotFacts};
use crate::restore::data_dir::{Target, restore, token_for};
use crate::restore::loopback_server::{LoopbackOptions, LoopbackServer, is_auth_error};
use crate::snapshot::{SnapshotContent, fetch, verify_against};
use crate::store::SnapshotStore;

const SERVERS: [&str; 2] = ["quorate-server", "etcd"];
const NAME: &str = "drill";
/// Only used to derive the IDs. The server listens on free loopback ports.
const PEER_URL: &str = "http://127.0.0.1:2380";

#[derive(Clone, Debug, Serialize)]
pub struct DrillReport {
    /// Backup ID, or the path of the snapshot file.
    pub id: String,
    pub server_version: String,
    /// Revision the server came up with.
    pub revision: i64,
    /// HashKV as the server computed it. `None` if auth is enabled and no credentials were given, or the compact revision differs.
    pub hash_kv: Option<u32>,
    /// Seconds from the start of the download until the server was ready.
    pub seconds: f64,
}

/// The server for drills without `--server-binary`.
pub fn default_server() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_on_path =
        |name: &&str| std::env::split_paths(&path).any(|directory| directory.join(name).is_file());
    SERVERS.into_iter().find(is_on_path).unwrap_or(SERVERS[0]).into()
}

/// Runs a drill in `directory`, which the caller removes.
pub async fn drill(
    store: &dyn SnapshotStore,
    manifest: &Manifest,
    binary: &Path,
    directory: &Path,
    credentials: Option<Credentials>,
    keys: &Keys,
) -> Result<DrillReport> {
    let started = Instant::now();
    let file = directory.join("snapshot.db");
    fetch(store, &manifest.snapshot, &file, keys).await?;
    let content = verify_against(&file, &manifest.snapshot).await?;
    boot((&file, &content), manifest, binary, directory, credentials, started).await
}

/// Runs a drill of a snapshot file in `directory`, which the caller removes.
pub async fn drill_file(
    path: &Path,
    binary: &Path,
    directory: &Path,
    credentials: Option<Credentials>,
) -> Result<DrillReport> {
    let started = Instant::now();
    let ExternalSnapshot { file, content, manifest } =
        ExternalSnapshot::open_and_warn(path, directory).await?;
    let report =
        boot((&file, &content), &manifest, binary, directory, credentials, started).await?;
    Ok(DrillReport { id: path.display().to_string(), ..report })
}

async fn boot(
    (file, content): (&Path, &SnapshotContent),
    manifest: &Manifest,
    binary: &Path,
    directory: &Path,
    credentials: Option<Credentials>,
    started: Instant,
) -> Result<DrillReport> {
    let data_dir = directory.join("data");
    let target = Target {
        data_dir: data_dir.clone(),
        wal_dir: None,
        name: NAME.into(),
        initial_cluster: InitialUrls::from([(NAME.into(), vec![PEER_URL.into()])]),
        token: token_for(manifest.id.as_str()),
        peer_urls: vec![PEER_URL.into()],
        bump_revision: None,
    };
    restore(file, content, &target).await?;
    let server = LoopbackServer::start(&LoopbackOptions {
        binary: binary.to_owned(),
        data_dir,
        name: NAME.into(),
        is_force_new_cluster: false,
        log_file: directory.join("server.log"),
        credentials,
    })
    .await?;
    let compared = compare(&server, manifest, started).await;
    let stopped = server.stop().await;
    let report = compared?;
    stopped?;
    Ok(report)
}

async fn compare(
    server: &LoopbackServer,
    manifest: &Manifest,
    started: Instant,
) -> Result<DrillReport> {
    let SnapshotFacts { revision: expected, hash_kv, compact_revision, .. } = manifest.snapshot;
    let status = server.status().await?;
    let seconds = started.elapsed().as_secs_f64();
    let revision = status.header.unwrap_or_default().revision;
    if revision != expected {
        return Err(AgentError::damaged(format!(
            "the server started at revision {revision}, but the manifest says {expected}"
        )));
    }
    let report = |hash_kv| DrillReport {
        id: manifest.id.to_string(),
        server_version: status.version.clone(),
        revision,
        hash_kv,
        seconds,
    };
    let response = match hash_at(&server.client().await?.maintenance(), &manifest.snapshot).await {
        Ok(response) => response,
        Err(error) if is_auth_error(&error) => {
            tracing::warn!("auth is enabled in this backup: pass --user to compare HashKV too");
            return Ok(report(None));
        }
        Err(error) => {
            return Err(AgentError::Server { what: format!("HashKV of the drill: {error}") });
        }
    };
    let is_comparable = response.compact_revision == compact_revision;
    if is_comparable && response.hash != hash_kv {
        return Err(AgentError::damaged(format!(
            "the server computes HashKV {}, the manifest says {hash_kv}",
            response.hash
        )));
    }
    Ok(report(is_comparable.then_some(response.hash)))
}

//! Keeps results between the runs of a program that monitoring starts every minute.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use quorate_files::{AtomicWrite, OwnerOnly as _};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Dated;
use quorate_observe::ClusterSnapshot;

/// How long a result that shows no problem is reused.
const REUSE_FOR: Duration = Duration::from_hours(1);

pub(super) fn hashes_file(dir: &Path, cluster: &ClusterSnapshot) -> Option<PathBuf> {
    Some(dir.join(format!("hashes-{}.json", cluster.cluster_id.last()?)))
}

pub(super) fn is_recent<T>(saved: &Dated<T>, now: Timestamp) -> bool {
    now.duration_since(saved.at).unsigned_abs() < REUSE_FOR
}

/// `None` if the file is missing or damaged.
pub(super) async fn load<T: DeserializeOwned>(file: &Path) -> Option<Dated<T>> {
    serde_json::from_slice(&tokio::fs::read(file).await.ok()?).ok()
}

pub(super) async fn save<T: Serialize + Sync>(file: &Path, result: &Dated<T>) -> io::Result<()> {
    // Owner-only, because the dashboard keeps its audit log in the same directory.
    if let Some(dir) = file.parent() {
        std::fs::DirBuilder::new().recursive(true).owner_only().create(dir)?;
    }
    // Several monitors may run at once.
    let part = file.with_extension(format!("{}.tmp", std::process::id()));
    let json = serde_json::to_vec(result)?;
    let file = file.to_owned();
    tokio::task::spawn_blocking(move || {
        let atomic = AtomicWrite { part: &part, mode: 0o666, is_durable: false };
        atomic.write(&file, |new| new.write_all(&json))
    })
    .await?
}

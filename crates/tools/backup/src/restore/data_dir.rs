//! Restores a backup or snapshot file into a data directory.
//!
//! `etcd-files` writes the directory. This module verifies the data before and after, and uses a new cluster token so that old
//! members cannot join by accident.

use std::path::{Path, PathBuf};

use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::datadir::{self, DataDir, InitialCluster, InitialUrls, RestoreOptions};
use quorate_etcd_files::rows::{bucket, meta};
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_model::{ClusterId, MemberId};
use serde::Serialize;

use crate::error::{BackupError, Result};
use crate::snapshot::{SnapshotContent, blocking, file_error};
use crate::system::file_hash::hex;
use crate::system::mount_point::Staging;
use crate::system::progress::Progress;
use crate::system::space::{Job, Sizes};

/// The default revision bump. If lost revisions were reused for other changes, client caches would
/// silently miss them. OpenShift uses the same amount.
pub const BUMP: u64 = 1_000_000_000;

#[derive(Clone, Debug)]
pub struct Target {
    /// Must not exist, or be empty.
    pub data_dir: PathBuf,
    /// The WAL directory, if it is not `member/wal`. Must not exist.
    pub wal_dir: Option<PathBuf>,
    pub name: String,
    /// All members the new cluster begins with, with their peer URLs.
    pub initial_cluster: InitialUrls,
    /// The cluster token, from which the IDs are derived.
    pub token: String,
    /// Peer URLs of this member.
    pub peer_urls: Vec<String>,
    /// Raise the revision by this much and mark everything before as compacted.
    pub bump_revision: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestoredMember {
    pub cluster_id: ClusterId,
    pub member_id: MemberId,
    pub revision: i64,
    pub total_keys: u64,
    /// HashKV of the data directory; equal to the snapshot's unless the revision was raised.
    pub hash_kv: u32,
}

/// Reads `name=url,name=url`.
pub fn parse_initial_cluster(text: &str) -> Result<InitialUrls> {
    InitialCluster::parse(text).map_err(|error| {
        BackupError::configuration(
            format!("--initial-cluster: {error}"),
            "Specify name=http://host:2380 for every member, separated by commas.",
        )
    })
}

/// The default cluster token. It differs from the old cluster's, and is the same on every member that restores this snapshot.
pub fn token_for(snapshot_name: &str) -> String {
    format!("restore-{snapshot_name}")
}

/// Mixes the restored state into a token. The cluster id is derived from the result, and members reject peers with another cluster id,
/// so members that were restored from different states cannot form one cluster.
pub fn bind_to_state(token: &str, content: &SnapshotContent, bump_revision: Option<u64>) -> String {
    let SnapshotContent { revision, hash_kv, status_hash, .. } = content;
    let bumps = format!("{}-{}", bump_revision.unwrap_or_default(), index_bump(bump_revision));
    format!("{token}/{revision}-{hash_kv}-{status_hash}-{bumps}")
}

/// How far the Raft index is raised if authentication is enabled, to pass the index in every auth token of the old cluster.
/// Such a token is then rejected at once, and its client logs in again. The lost part of the log has an entry for each lost
/// revision, and for logins and leases.
fn index_bump(bump_revision: Option<u64>) -> u64 {
    bump_revision.unwrap_or_default().saturating_add(BUMP)
}

fn has_auth(snapshot: &Path) -> Result<bool, FileError> {
    let database = SnapshotFile::open(snapshot)?.database()?;
    let row = database.bucket(bucket::AUTH)?.map(|rows| rows.get(meta::AUTH_ENABLED));
    Ok(row.transpose()?.flatten().is_some_and(|value| value[..] == [1]))
}

/// Creates the data directory from a verified snapshot file and compares the two.
pub async fn restore(
    snapshot: &Path,
    content: &SnapshotContent,
    target: &Target,
) -> Result<RestoredMember> {
    check_is_inspected(snapshot, content)?;
    let database = snapshot.metadata().map_err(BackupError::io("read", snapshot))?.len();
    let job = Job::WriteDataDir { data_dir: &target.data_dir };
    job.require_space(Sizes { database, ..Sizes::default() }, snapshot)?;
    let data_dir = DataDir::new(&target.data_dir, target.wal_dir.as_deref());
    let staging = Staging::begin(&data_dir)?;
    let data_dir = staging.as_ref().map_or(data_dir, |staging| staging.data_dir.clone());
    let (advertised, listed) =
        (target.peer_urls.clone(), target.initial_cluster.get(&target.name).cloned());
    let compare_urls = move || quorate_host::urls_as_listed(&advertised, listed.as_ref());
    let compared = tokio::task::spawn_blocking(compare_urls).await;
    let mut peer_urls = compared.map_err(|_| BackupError::Cancelled)?.map_err(|error| {
        let hint = "Use the same URLs in --initial-advertise-peer-urls and --initial-cluster.";
        BackupError::refused(error.to_string(), hint)
    })?;
    peer_urls.sort_unstable();
    let mut options = RestoreOptions {
        data_dir,
        name: target.name.clone(),
        initial_cluster: target.initial_cluster.clone(),
        initial_cluster_token: target.token.clone(),
        peer_urls,
        skip_hash_check: false,
        bump_revision: target.bump_revision,
        bump_index: None,
    };
    let (file, status_hash) = (snapshot.to_owned(), content.status_hash);
    let (created, inspection) = blocking(move || {
        let _progress = Progress::work("writing the data directory");
        if has_auth(&file).map_err(file_error)? {
            options.bump_index = Some(index_bump(options.bump_revision));
        }
        datadir::restore_inspected(&file, &options, status_hash).map_err(restore_error)
    })
    .await?;
    let restored = SnapshotContent::new(inspection, None);
    compare(content, &restored, created.revision, target.bump_revision)?;
    staging.map(Staging::publish).transpose()?;
    Ok(RestoredMember {
        cluster_id: ClusterId(created.cluster_id),
        member_id: MemberId(created.member_id),
        revision: created.revision,
        total_keys: content.total_keys,
        hash_kv: restored.hash_kv,
    })
}

/// The new directory must match the snapshot, except that a `bump` raises its revision to `bumped_revision`.
fn compare(
    snapshot: &SnapshotContent,
    restored: &SnapshotContent,
    bumped_revision: i64,
    bump: Option<u64>,
) -> Result<()> {
    let differs = |what: &str, ours: i64, theirs: i64| {
        Err(BackupError::Integrity {
            what: format!("restored data has {what} {ours}, the snapshot {theirs}"),
            hint: "Do not start a member from it; report this.".into(),
        })
    };
    let expected = if bump.is_some() { bumped_revision } else { snapshot.revision };
    if restored.revision != expected {
        return differs("revision", restored.revision, expected);
    }
    // A revision bump changes the hash.
    if bump.is_none() && restored.hash_kv != snapshot.hash_kv {
        return differs("HashKV", restored.hash_kv.into(), snapshot.hash_kv.into());
    }
    Ok(())
}

/// The file must still end with the digest that its inspection verified. Its rows are checked while they are copied.
fn check_is_inspected(snapshot: &Path, content: &SnapshotContent) -> Result<()> {
    let (digest, expected) =
        (SnapshotFile::open(snapshot).map_err(file_error)?.digest(), &content.database_sha256);
    if digest.is_some_and(|digest| hex(&digest) == *expected) {
        return Ok(());
    }
    Err(BackupError::damaged(format!("{} no longer has the sha256 {expected}", snapshot.display())))
}

fn restore_error(error: FileError) -> BackupError {
    match error {
        FileError::Refused(what) => BackupError::refused(
            what,
            "Nothing was written. The data directory must be absent or empty, and --name must be in \
             --initial-cluster with the same peer URLs.",
        ),
        other => file_error(other),
    }
}

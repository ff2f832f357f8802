//! Restores a backup or snapshot file into a data directory.
//!
//! `etcd-files` writes the directory. This module prepares its place, and uses a new cluster token so that old
//! members cannot join by accident.

use std::path::{Path, PathBuf};

use quorate_advice::progress::Progress;
use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::datadir::{
    DataDir, FreePages, InitialCluster, InitialUrls, NewDataDir, RestoreOptions, Verified,
};
use quorate_etcd_files::rows::{bucket, meta};
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_observe::{ClusterId, MemberId};
use serde::Serialize;

use crate::catalogue::Catalogue;
use crate::error::{BackupError, Result};
use crate::snapshot::{SnapshotContent, blocking, file_error};
use crate::system::mount_point::Staging;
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
}

/// The bump that takes a state at `revision` at least `BUMP / 2` past `seen_max`, and past every revision in the store.
///
/// Clients may have seen much higher revisions, as after an earlier recovery. Any cluster in the store may be a successor
/// of this one, and too large a bump is harmless. It is rounded, so that members that restore separately get the same.
pub fn default_bump(catalogue: Option<&Catalogue>, seen_max: i64, revision: i64) -> u64 {
    let stored = catalogue.into_iter().flat_map(|all| all.timelines().map(|name| all.tip(name)));
    let n_behind = stored.fold(seen_max, i64::max) - revision;
    (u64::try_from(n_behind).unwrap_or(0) + BUMP / 2).next_multiple_of(BUMP)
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

/// A data directory that is being restored. Dropping it removes what it has created.
pub struct Restoration {
    // Dropped before the staging directory that contains it.
    new: NewDataDir,
    staging: Option<Staging>,
    options: RestoreOptions,
}

impl Restoration {
    /// Checks the target, except for its token and its bump, which may depend on the data.
    pub async fn begin(target: &Target) -> Result<Self> {
        let data_dir = DataDir::new(&target.data_dir, target.wal_dir.as_deref());
        let staging = Staging::begin(&data_dir)?;
        let options = RestoreOptions {
            data_dir: staging.as_ref().map_or(data_dir, |staging| staging.data_dir.clone()),
            name: target.name.clone(),
            initial_cluster: target.initial_cluster.clone(),
            initial_cluster_token: String::new(),
            peer_urls: listed_peer_urls(target).await?,
            skip_hash_check: false,
            bump_revision: None,
            bump_index: None,
        };
        let new = NewDataDir::begin(&options).map_err(restore_error)?;
        Ok(Self { new, staging, options })
    }

    /// A file that is written here becomes the database without being copied.
    pub fn scratch_dir(&self) -> PathBuf {
        self.new.scratch()
    }

    pub async fn finish(self, source: Verified<'_>, target: &Target) -> Result<RestoredMember> {
        let Verified { path, status_hash, free_pages } = source;
        if !path.starts_with(self.scratch_dir()) || free_pages == FreePages::Drop {
            let database = path.metadata().map_err(BackupError::io("read", path))?.len();
            let job = Job::WriteDataDir { data_dir: self.options.data_dir.root() };
            job.require_space(Sizes { database, ..Sizes::default() }, path)?;
        }
        let path = path.to_owned();
        let token = target.token.clone();
        let bump_revision = target.bump_revision;
        blocking(move || {
            let _progress = Progress::work("writing the data directory");
            let Self { staging, new, mut options } = self;
            options.initial_cluster_token = token;
            options.bump_revision = bump_revision;
            if has_auth(&path).map_err(file_error)? {
                options.bump_index = Some(index_bump(options.bump_revision));
            }
            let source = Verified { path: &path, status_hash, free_pages };
            let created = new.finish(source, &options).map_err(restore_error)?;
            staging.map(Staging::publish).transpose()?;
            Ok(RestoredMember {
                cluster_id: ClusterId(created.cluster_id),
                member_id: MemberId(created.member_id),
                revision: created.revision,
            })
        })
        .await
    }
}

/// Creates the data directory from a file that is kept.
pub async fn restore(source: Verified<'_>, target: &Target) -> Result<RestoredMember> {
    Restoration::begin(target).await?.finish(source, target).await
}

/// HashKV of a restored member. It takes a pass over the database, and differs from the snapshot's only after a revision bump.
pub async fn hash_kv(data_dir: &Path) -> Result<u32> {
    let database = DataDir::new(data_dir, None).database();
    let hash = move || SnapshotFile::open(&database)?.hash_kv(0);
    blocking(move || Ok(hash().map_err(file_error)?.hash)).await
}

async fn listed_peer_urls(target: &Target) -> Result<Vec<String>> {
    let (advertised, listed) =
        (target.peer_urls.clone(), target.initial_cluster.get(&target.name).cloned());
    let compare_urls = move || quorate_net::urls_as_listed(&advertised, listed.as_ref());
    let compared = tokio::task::spawn_blocking(compare_urls).await;
    let mut peer_urls = compared.map_err(|_| BackupError::Cancelled)?.map_err(|error| {
        let hint = "Use the same URLs in --initial-advertise-peer-urls and --initial-cluster.";
        BackupError::refused(error.to_string(), hint)
    })?;
    peer_urls.sort_unstable();
    Ok(peer_urls)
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

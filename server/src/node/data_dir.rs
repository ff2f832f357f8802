//! Creates, locks and identifies the data directory. Existing data takes precedence over all `--initial-*` flags.
//!
//! The layout is etcd's: `member/wal` holds the WAL and `member/snap` the database. If `member/snap/db` is an etcd database,
//! whether from a stopped member or a restore, the directory is migrated first (see `migration`).

use super::error::{Context as _, NodeError, REPLACE_MEMBER, Result, refuse};
use super::state::backend_options;
use super::{advertised, discovery, incomplete, join, migration, srv};
use crate::config::{Config, Discovery};
use crate::tls::TlsDialer;
use quorate_etcd_files::datadir::{self, InitialCluster, InitialUrls};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal;
use quorate_net::Dns;
use std::fs::{File, TryLockError};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

/// A locked data directory that is ready for startup.
pub(super) struct DataDir {
    pub(super) member_id: u64,
    pub(super) cluster_id: u64,
    /// Held as long as the member runs.
    _lock: File,
}

/// Opens or creates the directory. A joining member starts with no members in its WAL, and gets them from the leader.
///
/// # Errors
/// The directory is in use or unusable, or the flags do not describe a cluster that includes this member. The directory
/// is left unchanged.
pub(super) async fn open(config: &Config, dialer: &TlsDialer) -> Result<DataDir> {
    let root = &config.data_dir;
    let (wal_dir, snap_dir) = (config.wal_path(), config.state_path());
    warn_unknown_files(config)?;
    let (layout, options) = (migration::Layout::of(config), backend_options(config)?);
    tokio::task::spawn_blocking(move || migration::migrate(&layout, &options))
        .await
        .context("the in-place migration was interrupted")??;
    incomplete::reject_copied_snapshot(&snap_dir)?;
    let has_log = has_log(&wal_dir)?;
    if has_log {
        incomplete::reject_missing_database(&wal_dir, &snap_dir)?;
    } else {
        incomplete::reject_missing_wal(&wal_dir, &snap_dir)?;
    }
    let unfinished = root.join(datadir::UNFINISHED);
    if !has_log && unfinished.exists() {
        refuse!(
            "a restore into {} was interrupted and left {} behind. Starting now would create an empty member. Move it \
             aside and restore again.",
            root.display(),
            unfinished.display()
        );
    }
    // Validate before writing anything, so that a wrong flag leaves no files behind.
    let bootstrap = if has_log { None } else { Some(plan_bootstrap(config, dialer).await?) };
    make_dirs(root, &snap_dir)?;
    let lock = lock(root)?;
    if let Some((cluster, member_id, is_joining)) = bootstrap {
        let disk: Arc<dyn Disk> = Arc::new(OsDisk);
        let members = if is_joining { Vec::new() } else { cluster.members.clone() };
        let cluster = InitialCluster { members, cluster_id: cluster.cluster_id };
        let wal_dir = migration::follow_links(&wal_dir);
        remove_empty_wal_dir(&wal_dir)?;
        let options = wal::Options { prepare_ahead: false, ..wal::Options::default() };
        datadir::create_log(disk, &wal_dir, &cluster, member_id, None, options)
            .context("failed to create the WAL")?;
    }
    let (member_id, cluster_id) = read_identity(&wal_dir)?;
    Ok(DataDir { member_id, cluster_id, _lock: lock })
}

/// Logs etcd's warning for each unexpected file. These are not errors, because operators keep snapshots and notes next to `member`.
///
/// # Errors
/// The data directory cannot be read.
pub(super) fn warn_unknown_files(config: &Config) -> Result<()> {
    let root = &config.data_dir;
    let entries = match std::fs::read_dir(root) {
        Ok(entries) => entries,
        Err(_) if !root.exists() => return Ok(()),
        Err(error) if root.is_dir() => {
            return Err(error).with_context(|| format!("failed to read {}", root.display()));
        }
        Err(_) => refuse!(
            "--data-dir {} cannot be read as a directory. Choose another path.",
            root.display()
        ),
    };
    let wal_dir = config.wal_path();
    for entry in entries {
        let entry = entry.with_context(|| format!("failed to read {}", root.display()))?;
        let (name, path) = (entry.file_name(), entry.path());
        let known = ["member", "fixtures", "lost+found", migration::STAGING];
        let is_known = known.iter().any(|known| name == *known)
            || migration::is_kept_original(&name)
            || wal_dir.starts_with(&path);
        if !is_known {
            tracing::warn!(filename = ?name, data_dir = %root.display(), "found invalid file under data directory");
        }
    }
    Ok(())
}

/// Whether the directory contains a WAL segment. As in etcd, an empty directory does not count.
fn has_log(wal_dir: &Path) -> Result<bool> {
    let is_segment = |entry: std::io::Result<std::fs::DirEntry>| {
        entry.is_ok_and(|entry| entry.path().extension().is_some_and(|found| found == "wal"))
    };
    match std::fs::read_dir(wal_dir) {
        Ok(mut entries) => Ok(entries.any(is_segment)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("failed to read {}", wal_dir.display())),
    }
}

/// The new WAL is renamed into place atomically, so an empty directory at its path must be removed first. etcd also deletes
/// a directory that has files in it.
fn remove_empty_wal_dir(wal_dir: &Path) -> Result<()> {
    match std::fs::remove_dir(wal_dir) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => {
            let path = wal_dir.display();
            refuse!(
                "cannot create the WAL at {path}: {error}. It needs a dedicated directory that is not a mount point. Set \
                 --wal-dir to a new directory, such as {path}/wal."
            )
        }
    }
}

fn make_dirs(root: &Path, snap_dir: &Path) -> Result<()> {
    let mut builder = std::fs::DirBuilder::new();
    builder.recursive(true).mode(0o700);
    builder.create(snap_dir).with_context(|| format!("failed to create {}", snap_dir.display()))?;
    for dir in [snap_dir, &root.join("member"), root] {
        OsDisk.sync_dir(dir).with_context(|| format!("failed to sync {}", dir.display()))?;
    }
    Ok(())
}

fn lock(root: &Path) -> Result<File> {
    let path = root.join("member").join("lock");
    let mut options = std::fs::OpenOptions::new();
    let file = options.create(true).truncate(false).write(true).mode(0o600).open(&path);
    let file = file.with_context(|| format!("failed to open {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => refuse!(
            "{} is in use by another process. Stop it first, or choose another --data-dir.",
            root.display()
        ),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("failed to lock {}", path.display()))
        }
    }
}

/// The error for an unreadable WAL. The member does not try to repair it, because a wrong guess could lose entries.
fn unreadable(error: &quorate_etcd_files::Error) -> NodeError {
    NodeError::Refused(format!(
        "failed to read the WAL: {error}. Restore a snapshot into a new directory, or {REPLACE_MEMBER}."
    ))
}

/// Reads the member and cluster IDs from the WAL's metadata record. They take precedence over all flags.
fn read_identity(wal_dir: &Path) -> Result<(u64, u64)> {
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let mut reader = wal::Reader::open(&disk, wal_dir).map_err(|error| unreadable(&error))?;
    while let Some((record, _)) = reader.next_record().map_err(|error| unreadable(&error))? {
        if let wal::Record::Metadata(metadata) = record {
            return Ok((metadata.node_id(), metadata.cluster_id()));
        }
    }
    refuse!(
        "the WAL in {} has no member or cluster ID. Restore a snapshot into a new directory.",
        wal_dir.display()
    )
}

/// Returns the initial members and the cluster token, from the flags, DNS or a discovery service.
async fn discover_cluster(config: &Config, advertised: &[String]) -> Result<(InitialUrls, String)> {
    let own = InitialUrls::from([(config.name.clone(), advertised.to_vec())]);
    match &config.discovery {
        None => {
            let listed = config.initial_cluster.as_deref().map_or(Ok(own), InitialCluster::parse);
            Ok((listed.context("invalid --initial-cluster")?, config.initial_cluster_token.clone()))
        }
        Some(Discovery::Srv { domain, service_name }) => {
            let dns = Dns::from_system()
                .await
                .context("failed to read /etc/resolv.conf for --discovery-srv")?;
            let query = (domain.as_str(), service_name.as_str());
            let cluster = srv::initial_cluster(&dns, query, &config.name, advertised).await?;
            Ok((cluster, config.initial_cluster_token.clone()))
        }
        Some(Discovery::V3(service)) => {
            // As in etcd, the IDs are derived from the discovery token.
            let single_node = InitialCluster::new(&own, &service.token)
                .context("invalid --initial-advertise-peer-urls")?;
            let id = single_node.members.first().map_or(0, |member| member.id);
            let cluster = discovery::initial_cluster(service, id, &config.name, advertised).await?;
            Ok((cluster, service.token.clone()))
        }
    }
}

/// Returns the cluster, this member's ID in it, and whether the member joins an existing cluster.
async fn plan_bootstrap(
    config: &Config,
    dialer: &TlsDialer,
) -> Result<(InitialCluster, u64, bool)> {
    let advertised = advertised::initial_peer_urls(config);
    let (initial_cluster, token) = discover_cluster(config, &advertised).await?;
    let listed = initial_cluster.get(&config.name).cloned();
    let own_urls = match (&config.discovery, listed) {
        // SRV discovery has already matched the records against the advertised URLs.
        (Some(Discovery::Srv { .. }), Some(listed)) => listed,
        (_, listed) => {
            let compare = move || quorate_net::urls_as_listed(&advertised, listed.as_ref());
            let step = "cannot match --initial-advertise-peer-urls with --initial-cluster";
            tokio::task::spawn_blocking(compare).await.context(step)?.context(step)?
        }
    };
    if let Err(error) = datadir::check_local_member(&initial_cluster, &config.name, &own_urls) {
        refuse!("{error}. Make --name, --initial-advertise-peer-urls and --initial-cluster agree.");
    }
    if config.initial_cluster_is_new {
        let cluster =
            InitialCluster::new(&initial_cluster, &token).context("invalid --initial-cluster")?;
        let Some(member) = cluster.member_named(&config.name) else {
            refuse!("--name {:?} is not in --initial-cluster", config.name);
        };
        let id = member.id;
        join::reject_if_bootstrapped(dialer, &cluster, id).await?;
        return Ok((cluster, id, false));
    }
    let (cluster, id) = join::find_cluster(dialer, &initial_cluster, &own_urls).await?;
    join::require_leader_if_data_is_lost(dialer, &cluster, id, config.election).await?;
    Ok((cluster, id, true))
}

//! Builds Quorate's directory next to etcd's: copies the WAL byte for byte and imports the rows of the database.

use super::journal::{Origin, failed, fingerprint};
use super::layout::Layout;
use crate::apply::{ImportError, Imported, import};
use crate::node::error::{Context as _, REPLACE_MEMBER, Result, refuse};
use crate::raft::{Membership, Peer, StoredMembership};
use crate::storage::{AppliedMark, Backend, BackendOptions};
use crate::types::ETCD_VERSION;
use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::datadir::{DataDir, Survivor};
use quorate_etcd_files::disk::Disk;
use quorate_etcd_files::rows::{bucket, meta};
use quorate_etcd_files::wal;
use std::path::Path;

/// Bytes copied at a time.
const CHUNK: u64 = 1 << 20;

/// Builds the staging directory, which must not exist yet, and commits the migration by writing `ORIGIN`.
pub(super) fn build(layout: &Layout, options: &BackendOptions, stamp: String) -> Result<Origin> {
    let data_dir = layout.data_dir();
    let survivor = open(&data_dir)?;
    let etcd = supported_release(survivor.database())?;
    log_source(&survivor, &etcd, layout);
    reject_truncated_wal(&survivor)?;
    check_v2_keys(&survivor, layout)?;
    check_structure(survivor.database())?;
    let fingerprint = fingerprint(&layout.member(), &data_dir.wal())?;
    let disk = options.disk.as_ref();
    let snap = layout.staging().join("snap");
    disk.create_dir_all(&snap).map_err(failed("create", &snap))?;
    copy_log(disk, &data_dir.wal(), &layout.staged_wal())?;
    link_log(disk, layout)?;
    build_state(&survivor, &snap.join("state"), options)?;
    for dir in [&snap, &layout.staging(), &layout.root] {
        disk.sync_dir(dir).map_err(failed("sync", dir))?;
    }
    let kept = [Some(layout.kept_member(&stamp)), layout.kept_wal(&stamp)];
    let origin = Origin { stamp, etcd, kept: kept.into_iter().flatten().collect(), fingerprint };
    origin.write(disk, layout)?;
    Ok(origin)
}

fn open(data_dir: &DataDir) -> Result<Survivor> {
    match Survivor::open_locked(data_dir) {
        Err(error @ FileError::Mismatch { .. }) => refuse!(
            "{error}. Nothing was changed. If other members are left, {REPLACE_MEMBER}. Otherwise \
             `quorate recover` offers the states that these files have."
        ),
        Err(error @ (FileError::DamagedRow { .. } | FileError::Unsupported { .. })) => refuse!(
            "{error}. Nothing was changed. If other members are left, {REPLACE_MEMBER}. Otherwise \
             restore a snapshot."
        ),
        opened => opened.context("failed to read etcd's directory"),
    }
}

fn log_source(survivor: &Survivor, etcd: &str, layout: &Layout) {
    let log = survivor.replay();
    tracing::info!(
        etcd,
        data_dir = %layout.root.display(),
        cluster = format!("{:x}", log.metadata.cluster_id()),
        member = format!("{:x}", log.metadata.node_id()),
        database_bytes = survivor.database().size(),
        database_index = survivor.consistent_index(),
        commit_index = survivor.commit_index(),
        last_index = log.last_index(),
        "found an etcd data directory; migrating it in place"
    );
}

/// Returns the etcd release that wrote the database. Rejects releases newer than this server, whose data it may not understand.
fn supported_release(database: &Database) -> Result<String> {
    let row = |name: &str, key: &[u8]| -> Result<Option<String>> {
        let bucket = database.bucket(name).context("failed to read etcd's database")?;
        let value = match bucket {
            Some(bucket) => bucket.get(key).context("failed to read etcd's database")?,
            None => None,
        };
        Ok(value.map(|value| String::from_utf8_lossy(&value).into_owned()))
    };
    let schema = row(bucket::META, meta::STORAGE_VERSION)?;
    let cluster = row(bucket::CLUSTER, meta::CLUSTER_VERSION)?;
    let major_minor = |version: &str| -> Option<(u32, u32)> {
        let mut parts = version.split('.').map(|part| part.parse().ok());
        Some((parts.next()??, parts.next()??))
    };
    let ours = major_minor(ETCD_VERSION).unwrap_or_default();
    for version in [&schema, &cluster].into_iter().flatten() {
        if major_minor(version).is_none_or(|theirs| theirs > ours) {
            refuse!(
                "etcd's data directory has version {version:?}, but this server supports only up to {}.{}. Downgrade the \
                 cluster with etcd first, or upgrade Quorate.",
                ours.0,
                ours.1
            );
        }
    }
    let short = |(major, minor): (u32, u32)| format!("{major}.{minor}");
    if let Some(version) = schema.as_deref().and_then(major_minor) {
        return Ok(short(version));
    }
    // Releases before 3.6 write no storage version. Of those, only 3.5 writes the `term` row.
    let is_35 = row(bucket::META, meta::TERM)?.is_some();
    Ok(if is_35 { "3.5".to_owned() } else { "3.4".to_owned() })
}

/// Rejects a WAL that ends before the applied index. etcd would repair its tail and then never serve.
fn reject_truncated_wal(survivor: &Survivor) -> Result<()> {
    let Some(lost) = survivor.lost() else { return Ok(()) };
    refuse!(
        "{lost}. Nothing was changed. If other members are left, {REPLACE_MEMBER}. If \
         it is the only member, save the remaining data with `quorate ctl snapshot export --skip-damaged`, or restore a snapshot."
    );
}

/// v2 keys are not migrated, so an operator who relies on them must be told before they disappear.
fn check_v2_keys(survivor: &Survivor, layout: &Layout) -> Result<()> {
    if !survivor.has_v2_keys().context("failed to read etcd's WAL")? {
        return Ok(());
    }
    if layout.wants_v2 {
        refuse!(
            "{} contains v2 API keys, which are not migrated. Nothing was changed. Start etcd again and copy them into a \
             new cluster that serves the v2 API (read them with GET /v2/keys/?recursive=true), or start once without \
             --enable-v2 to continue without them.",
            layout.root.display()
        );
    }
    tracing::warn!(
        data_dir = %layout.root.display(),
        "v2 API keys are not migrated; they remain in the original directory, which is kept"
    );
    Ok(())
}

fn check_structure(database: &Database) -> Result<()> {
    let check = database.check().context("failed to read etcd's database")?;
    let Some(first) = check.findings.first() else { return Ok(()) };
    refuse!(
        "etcd's database {} is damaged at offset {}: {} ({} problems in total). Nothing was changed. Either \
         {REPLACE_MEMBER}, or restore a snapshot.",
        database.path().display(),
        first.offset,
        first.what,
        check.count
    );
}

/// Copies the segments. All-zero chunks are preallocated space and become holes.
fn copy_log(disk: &dyn Disk, from: &Path, to: &Path) -> Result<()> {
    disk.create_dir_all(to).map_err(failed("create", to))?;
    for segment in wal::list_segments(disk, from).context("failed to read etcd's WAL")? {
        let target = to.join(segment.path.file_name().unwrap_or_default());
        let source = disk.open_read(&segment.path).map_err(failed("open", &segment.path))?;
        let copy = disk.create(&target).map_err(failed("create", &target))?;
        let length = source.len().map_err(failed("stat", &segment.path))?;
        copy.set_len(length).map_err(failed("allocate", &target))?;
        let mut chunk = Vec::new();
        let mut at = 0;
        while at < length {
            chunk.resize((length - at).min(CHUNK) as usize, 0);
            source.read_exact_at(&mut chunk, at).map_err(failed("read", &segment.path))?;
            if chunk.iter().any(|byte| *byte != 0) {
                copy.write_all_at(&chunk, at).map_err(failed("write", &target))?;
            }
            at += chunk.len() as u64;
        }
        copy.sync_data().map_err(failed("sync", &target))?;
    }
    disk.sync_dir(to).map_err(failed("sync", to))?;
    let parent = to.parent().unwrap_or(Path::new("/"));
    disk.sync_dir(parent).map_err(failed("sync", parent))
}

/// Gives the staging directory the link to a separate WAL that `member` has.
fn link_log(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    let (Some(relative), Some(wal)) = (&layout.wal_link, layout.separate_wal()) else {
        return Ok(());
    };
    let link = layout.staging().join(relative);
    let parent = link.parent().unwrap_or(&link);
    disk.create_dir_all(parent).map_err(failed("create", parent))?;
    std::os::unix::fs::symlink(wal, &link).map_err(failed("create", &link))?;
    disk.sync_dir(parent).map_err(failed("sync", parent))
}

fn build_state(survivor: &Survivor, path: &Path, options: &BackendOptions) -> Result<()> {
    let found = survivor.membership().context("failed to find the members")?;
    let term = survivor.term().context("failed to read etcd's WAL")?;
    let mark = AppliedMark { term, index: survivor.consistent_index(), leader_member_id: 0 };
    let peer = |(id, member): (&u64, &quorate_etcd_files::rows::Member)| {
        let peer_urls = member.peer_urls.clone();
        (*id, Peer { peer_urls, is_learner: member.is_learner, is_joining: false })
    };
    let membership = StoredMembership {
        mark: AppliedMark { term: found.term, index: found.index, leader_member_id: 0 },
        membership: Membership { members: found.members.iter().map(peer).collect() },
    };
    let imported = Imported {
        mark,
        membership,
        members: found.members.into_values().collect(),
        removed: found.removed.into_iter().collect(),
    };
    let backend = Backend::open(path, options.clone()).context("failed to create the database")?;
    match import(&backend, survivor.database(), &imported) {
        Err(ImportError::Row(damaged)) => refuse!(
            "{damaged}. Nothing was changed; etcd cannot start on this database either. If other members are left, \
             {REPLACE_MEMBER}. Otherwise restore a snapshot."
        ),
        done => done.context("failed to copy the rows of etcd's database")?,
    }
    backend.close().context("failed to close the database")
}

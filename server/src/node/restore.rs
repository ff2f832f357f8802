//! `quorate-server restore FILE`: passes the flags of `etcdutl snapshot restore` to `quorate_etcd_files`.

use super::error::{Context as _, Result, refuse};
use crate::config::RestoreArgs;
use crate::storage::{StoppedMember, TemporaryExport, data_dir_of_database};
use quorate_etcd_files::datadir::{self, DataDir, InitialCluster, RestoreOptions};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Creates a data directory from a snapshot file.
///
/// # Errors
/// The flags conflict, the file is damaged, or the directory is not empty. Nothing is left behind.
pub fn restore(args: &RestoreArgs) -> Result<()> {
    if args.bump_revision > 0 && !args.mark_compacted {
        refuse!("--mark-compacted required if --revision-bump > 0");
    }
    let root = match args.data_dir.as_ref().filter(|dir| !dir.is_empty()) {
        Some(dir) => PathBuf::from(dir),
        None => PathBuf::from(format!("{}.etcd", args.name)),
    };
    let initial_cluster =
        InitialCluster::parse(&args.initial_cluster).context("--initial-cluster")?;
    let peer_urls =
        datadir::parse_urls(&args.peer_urls).context("--initial-advertise-peer-urls")?;
    let peer_urls = quorate_net::urls_as_listed(&peer_urls, initial_cluster.get(&args.name))
        .context("cannot match --initial-advertise-peer-urls with --initial-cluster")?;
    let options = RestoreOptions {
        data_dir: DataDir::new(&root, args.wal_dir.as_deref().map(Path::new)),
        name: args.name.clone(),
        initial_cluster,
        initial_cluster_token: args.token.clone(),
        peer_urls,
        skip_hash_check: args.skip_hash_check,
        bump_revision: (args.bump_revision > 0).then_some(args.bump_revision),
        bump_index: None,
    };
    let release = args.for_etcd.as_deref().map(str::parse).transpose().context("--for-etcd")?;
    let export = data_dir_of_database(Path::new(&args.file)).map(|dir| export(&dir)).transpose()?;
    let file = export.as_ref().map_or(Path::new(&args.file), |export| &export.file);
    let restored = match release {
        Some(release) => datadir::restore_for(file, &options, release),
        None => datadir::restore(file, &options),
    };
    let restored = restored
        .with_context(|| format!("failed to restore {} into {}", args.file, root.display()))?;
    println!(
        "restored member {:x} of cluster {:x} into {} at revision {}",
        restored.member_id,
        restored.cluster_id,
        root.display(),
        restored.revision
    );
    Ok(())
}

/// Reads the Quorate member whose `member/snap/db` was named.
fn export(data_dir: &Path) -> Result<TemporaryExport> {
    let shown = data_dir.display();
    let member = StoppedMember::new(data_dir, None, Some(Duration::ZERO));
    let export = member.export_temporarily().with_context(|| {
        format!("cannot read the Quorate member in {shown} (stop it, and use `quorate ctl snapshot export` if it needs --wal-dir)")
    })?;
    if let Some(lost) = &export.exported.lost {
        refuse!(
            "the write-ahead log has lost entries: {lost}. To restore what remains, first save it with \
             `quorate ctl snapshot export {shown} FILE --skip-damaged`."
        );
    }
    Ok(export)
}

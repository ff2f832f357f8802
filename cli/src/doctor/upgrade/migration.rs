//! Rule about the paths and addresses that keep Quorate from migrating a member in place. `docs/server-reference.md` lists them.

use super::local::Local;
use super::peer_proxy;
use quorate_advice::text::{bytes, printable};
use quorate_cluster::findings::{Finding, Rule, Severity};
use quorate_etcd_files::datadir::{parse_url_list, resolve};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal::list_segments;
use std::path::Path;

pub(super) fn check(local: &Local<'_>) -> Option<Finding> {
    let Some((evidence, advice)) = unusable_setting(local).or_else(|| obstacle(local)) else {
        return peer_proxy::check(local);
    };
    let title = format!("Quorate cannot migrate {} in place", local.member.label());
    let finding =
        Finding::new(Rule::UpgradeMigration, Severity::Critical, title).about([local.member.id]);
    Some(finding.evidence(evidence).advice(advice))
}

/// The evidence and the advice for a value with which only etcd starts.
fn unusable_setting(local: &Local<'_>) -> Option<(String, &'static str)> {
    // Detection replaces invalid bytes with this character.
    let is_binary = |value: &str| value.contains(char::REPLACEMENT_CHARACTER);
    if let Some(setting) = local.settings.iter().find(|setting| is_binary(&setting.value)) {
        let evidence =
            format!("the value of --{} is not UTF-8", printable(setting.name.as_bytes()));
        return Some((evidence, "Change the value, and rename the file if it names one."));
    }
    let has_missing_directory = |socket: &str| {
        let dir = socket.rsplit_once('/').and_then(|(dir, _)| local.installation.host_path(dir));
        dir.is_some_and(|dir| matches!(dir.try_exists(), Ok(false)))
    };
    ["listen-peer-urls", "listen-metrics-urls"].into_iter().find_map(|flag| {
        let urls = parse_url_list(local.installation.value(flag)).ok()?;
        let url = urls.iter().find(|url| url.is_unix() && has_missing_directory(&url.address))?;
        let evidence = format!("--{flag} has {url}, whose directory does not exist");
        Some((evidence, "Remove that URL: etcd does not listen on it."))
    })
}

/// The evidence and the advice for the first obstacle to the migration.
fn obstacle(local: &Local<'_>) -> Option<(String, &'static str)> {
    let member_dir = local.data_dir.member();
    // The migration renames the directory that a link points to.
    let wal = local.data_dir.wal();
    let wal = if wal.is_symlink() { resolve(&wal) } else { wal };
    if local.is_embedded() {
        return Some((
            format!("{} runs its own etcd, which cannot be replaced", local.installation.kind),
            "Restore a snapshot into a separate Quorate cluster, and use that as the external datastore.",
        ));
    }
    // The WAL needs a dedicated directory. It must not be DATA_DIR/member itself, be in
    // DATA_DIR/member/snap, or contain DATA_DIR/member.
    let wal_is_shared = match local.data_dir.wal_in_member() {
        Some(below) => below.as_os_str().is_empty() || below.starts_with("snap"),
        None => resolve(&member_dir).starts_with(resolve(&wal)),
    };
    if wal_is_shared {
        return Some((
            format!("the WAL shares {} with other data", wal.display()),
            "Stop the member, move the *.wal files into a new directory, and start it with that --wal-dir.",
        ));
    }
    let is_volume = |path: &Path| local.installation.mounts.iter().any(|mount| mount.host == path);
    if let Some(path) =
        [&member_dir, &wal].into_iter().find(|dir| is_volume(dir) || is_mount_point(dir))
    {
        return Some((
            format!("{} is a mount point, and the migration has to rename it", path.display()),
            "Stop the member, and move the contents into a subdirectory of that disk. Then start it with a \
             --data-dir or --wal-dir for which neither `member` nor the WAL is the mount point.",
        ));
    }
    let (needed, free) = (space_needed(local), OsDisk.free_bytes(&member_dir).ok()?);
    (free < needed).then(|| {
        let (needed, free, dir) = (bytes(needed), bytes(free), local.data_dir.root().display());
        let evidence =
            format!("the copy of its data needs about {needed}, but {dir} has {free} free");
        (evidence, "Free some space on that disk, or enlarge it.")
    })
}

/// The bytes that the migration needs in the data directory. It copies only the part of the
/// database that is in use. A WAL outside `member` is copied on its own disk, and so is not
/// counted.
fn space_needed(local: &Local<'_>) -> u64 {
    let length = |path: &Path| path.metadata().map_or(0, |metadata| metadata.len());
    let in_use = local.member.db_in_use.last().copied();
    let wal = Some(resolve(&local.data_dir.wal()))
        .filter(|wal| wal.starts_with(resolve(&local.data_dir.member())));
    let segments = wal.and_then(|wal| list_segments(&OsDisk, &wal).ok()).unwrap_or_default();
    in_use.unwrap_or_else(|| length(&local.data_dir.database()))
        + segments.iter().map(|segment| length(&segment.path)).sum::<u64>()
}

fn is_mount_point(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    !path.is_symlink() && device(path) != path.parent().and_then(device)
}

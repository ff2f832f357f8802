//! The directories of each etcd version, in the cache and under `target/`, and their atomic replacement.

use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use testbed::{Version, reference_home};

use super::obtain::{programs, sources};
use crate::repo;

pub fn version_dir(version: Version) -> PathBuf {
    reference_home().join(version.to_string())
}

/// The cache directory. Its name includes a hash of the build's sources, so changing them triggers a rebuild.
pub fn cached(version: Version) -> Result<PathBuf> {
    let mut hash = DefaultHasher::new();
    for file in sources(version) {
        let path = repo::root().join("xtask/reference").join(file);
        hash.write(&fs::read(&path).with_context(|| path.display().to_string())?);
    }
    let name = format!("{version}-{:016x}", hash.finish());
    Ok(repo::cache_dir().join("reference").join(name))
}

/// Whether all binaries of the version exist and are executable.
pub fn is_complete(version: Version, dir: &Path) -> bool {
    programs(version).iter().all(|name| {
        fs::metadata(dir.join(name))
            .is_ok_and(|data| data.len() > 0 && data.permissions().mode() & 0o111 != 0)
    })
}

/// Fills a temporary directory and renames it to `target`, so that an interrupted run leaves no partial result.
pub fn replace(target: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let parent = target.parent().context("target path has no parent")?;
    fs::create_dir_all(parent).with_context(|| parent.display().to_string())?;
    let fresh = tempfile::Builder::new().prefix(".making-").tempdir_in(parent)?;
    fill(fresh.path())?;
    fs::set_permissions(fresh.path(), fs::Permissions::from_mode(0o755))?;
    if target.exists() {
        fs::remove_dir_all(target)?;
    }
    fs::rename(fresh.keep(), target).with_context(|| target.display().to_string())
}

/// The cache's directory `kind/name`, which `fill` creates on first use.
pub fn cached_dir(
    kind: &str,
    name: &str,
    fill: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let dir = repo::cache_dir().join(kind).join(name);
    if !dir.exists() {
        replace(&dir, fill)?;
    }
    Ok(dir)
}

/// Installs pinned pip requirements under the cache's directory `kind` unless they are there, and returns where they are.
pub fn pip_install(kind: &str, requirements: &[&str]) -> Result<PathBuf> {
    cached_dir(kind, &requirements.join("-").replace("==", "-"), |fresh| {
        println!("xtask: fetching {}", requirements.join(" "));
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]);
        pip.arg("--root-user-action=ignore").arg("--target").arg(fresh).args(requirements);
        repo::output(&mut pip).map(drop)
    })
}

/// Hard-links a cached version into `target`, or copies it if the two are on different file systems.
pub fn link(version: Version, cached: &Path, target: &Path) -> Result<()> {
    replace(target, |fresh| {
        for name in programs(version) {
            let (from, to) = (cached.join(name), fresh.join(name));
            if fs::hard_link(&from, &to).is_err() {
                fs::copy(&from, &to).with_context(|| from.display().to_string())?;
            }
        }
        Ok(())
    })
}

/// Makes `target` a symlink to a cached directory.
pub fn symlink(cached: &Path, target: &Path) -> Result<()> {
    let shown = || target.display().to_string();
    fs::create_dir_all(target.parent().context("target path has no parent")?)
        .with_context(shown)?;
    if target.is_symlink() {
        fs::remove_file(target).with_context(shown)?;
    }
    std::os::unix::fs::symlink(cached, target).with_context(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plant(dir: &Path, names: &[&str]) {
        for name in names {
            fs::write(dir.join(name), "#!/bin/sh\n").unwrap();
            fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
    }

    #[test]
    fn missing_or_non_executable_binaries_are_detected() {
        let dir = tempfile::tempdir().unwrap();
        plant(dir.path(), &["etcd"]);
        assert!(!is_complete(Version::V3_4_23, dir.path()));
        plant(dir.path(), &["etcdctl"]);
        assert!(is_complete(Version::V3_4_23, dir.path()));
        let program = dir.path().join("etcdctl");
        fs::set_permissions(program, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(!is_complete(Version::V3_4_23, dir.path()));
    }

    #[test]
    fn a_failed_build_leaves_nothing() {
        let home = tempfile::tempdir().unwrap();
        let target = home.path().join("3.4.23");
        assert!(replace(&target, |_| anyhow::bail!("no network")).is_err());
        assert!(!target.exists());
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_cached_version_is_linked() {
        let home = tempfile::tempdir().unwrap();
        let (cached, target) = (home.path().join("cached"), home.path().join("target"));
        fs::create_dir(&cached).unwrap();
        plant(&cached, &["etcd", "etcdctl"]);
        link(Version::V3_4_23, &cached, &target).unwrap();
        assert!(is_complete(Version::V3_4_23, &target));
    }
}

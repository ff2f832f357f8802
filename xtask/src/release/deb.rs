//! The Debian package: a staged root and `dpkg-deb --build`.

use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::archive;
use super::contents::{Built, Format, Package, PackageFile};
use super::legal::VERSION;
use crate::repo;

/// Returns the path of the `.deb`.
pub fn build(package: &Package, built: &Built<'_>, dir: &Path) -> Result<PathBuf> {
    let stage = tempfile::Builder::new().prefix("quorate-deb-").tempdir()?;
    let root = stage.path();
    fs::set_permissions(root, Permissions::from_mode(0o755))?;
    let mut bytes = 0;
    let files = package.files(built, Format::Deb)?;
    for file in &files {
        let to = root.join(file.to.trim_start_matches('/'));
        install_file(file, &to)?;
        bytes += fs::symlink_metadata(&to)?.len();
    }
    let control = root.join("DEBIAN");
    fs::create_dir(&control)?;
    fs::write(control.join("control"), control_text(package, built, bytes)?)?;
    let configs = files.iter().filter(|file| file.is_config);
    let configs: String = configs.map(|file| format!("{}\n", file.to)).collect();
    if !configs.is_empty() {
        fs::write(control.join("conffiles"), configs)?;
    }
    for name in ["postinst", "prerm", "postrm"] {
        if let Some(script) = package.script(name)? {
            fs::write(control.join(name), script)?;
            fs::set_permissions(control.join(name), Permissions::from_mode(0o755))?;
        }
    }
    let architecture = architecture(package, built);
    let file = dir.join(format!("{}_{VERSION}-1_{architecture}.deb", package.name));
    let mut build = Command::new("dpkg-deb");
    build.env("SOURCE_DATE_EPOCH", built.release.unix_time.to_string());
    // Every Debian release reads xz.
    let compression: &[&str] = if built.archiver.is_quick { &["-Zgzip", "-z1"] } else { &["-Zxz"] };
    build.arg("--root-owner-group").args(compression).arg("--build").arg(root).arg(&file);
    repo::output(&mut build)?;
    Ok(file)
}

fn install_file(file: &PackageFile, to: &Path) -> Result<()> {
    if file.is_link {
        to.parent().map(fs::create_dir_all).transpose()?;
        return Ok(std::os::unix::fs::symlink(&file.from, to)?);
    }
    archive::copy(&file.from, to)?;
    Ok(fs::set_permissions(to, Permissions::from_mode(file.mode.into()))?)
}

fn control_text(package: &Package, built: &Built<'_>, bytes: u64) -> Result<String> {
    let kib = bytes.div_ceil(1024);
    let Package { name, summary, .. } = package;
    let maintainer = &built.release.maintainer;
    let description = package.description.replace('\n', "\n ");
    let mut text = format!(
        "Package: {name}\n\
         Version: {VERSION}-1\n\
         Architecture: {}\n\
         Maintainer: {maintainer}\n\
         Installed-Size: {kib}\n",
        architecture(package, built),
    );
    let needs = package.needs.iter().map(|name| format!("{name} (= {VERSION}-1)"));
    let mut needs: Vec<String> = needs.collect();
    if package.needs_glibc(built)? {
        needs.push("libc6".to_owned());
    }
    if package.service_data_dir.is_some() {
        needs.extend(["passwd", "systemd"].map(str::to_owned));
    }
    if !needs.is_empty() {
        let _ = writeln!(text, "Depends: {}", needs.join(", "));
    }
    if !package.replaces.is_empty() {
        let names = package.replaces.join(", ");
        let _ = writeln!(text, "Provides: {names}\nConflicts: {names}\nReplaces: {names}");
    }
    let section = if package.is_symbols { "debug" } else { "database" };
    let _ = write!(
        text,
        "Section: {section}\nPriority: optional\nDescription: {summary}\n {description}\n"
    );
    Ok(text)
}

fn architecture(package: &Package, built: &Built<'_>) -> &'static str {
    if package.is_arch_specific() { built.arch.name() } else { "all" }
}

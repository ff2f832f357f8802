//! Builds the binaries and every package in both formats, and optionally tests their installation.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use licences::Licences;

use super::contents::{Built, PACKAGES};
use super::legal::Release;
use super::symbols::{self, Split};
use super::{deb, generated, install_test, redhat};
use crate::repo;

#[derive(clap::Args)]
pub struct Options {
    /// Output directory [default: target/package]
    #[arg(long)]
    to: Option<PathBuf>,
    /// Use debug binaries, for testing the packages only
    #[arg(long)]
    dev: bool,
    /// Use the binaries in this directory, for testing the packages only
    #[arg(long, value_name = "DIR", conflicts_with = "dev")]
    programs: Option<PathBuf>,
    /// Package maintainer, as NAME <EMAIL>
    #[arg(long, default_value = "The Quorate developers <quorate@localhost>")]
    maintainer: String,
    /// Run lintian and rpmlint, then test install, start, upgrade, remove and purge in a throwaway Debian with systemd. Needs root
    #[arg(long = "try")]
    is_tried: bool,
}

pub fn run(options: &Options) -> Result<()> {
    let programs = match &options.programs {
        Some(dir) => dir.clone(),
        None => build_programs(options.dev)?,
    };
    let dir = options.to.clone().unwrap_or_else(|| repo::root().join("target/package"));
    let scratch = tempfile::Builder::new().prefix("quorate-package-").tempdir()?;
    let generated_dir = scratch.path().join("pages");
    generated::write(&programs, &generated_dir)?;
    let Split { programs, symbols } = symbols::split(&programs, scratch.path())?;
    let is_quick = options.dev || options.programs.is_some();
    let release = &Release::of_this_tree(&options.maintainer)?;
    let licences = &Licences::of_this_tree()?;
    let built = Built {
        programs: &programs,
        generated_dir: &generated_dir,
        release,
        licences,
        symbols: &symbols,
        is_quick,
    };
    let files = build_packages(&built, &dir)?;
    for file in &files {
        println!("{} ({} KiB)", file.display(), fs::metadata(file)?.len() / 1024);
    }
    if options.is_tried { install_test::run(&files, &programs) } else { Ok(()) }
}

/// Builds the binaries with the `dist` or the `dev` profile, and returns their directory.
fn build_programs(dev: bool) -> Result<PathBuf> {
    if dev {
        repo::build_all()?;
        return Ok(repo::target_dir().join("debug"));
    }
    repo::run(repo::cargo().args(["build", "--profile", "dist", "--locked"]))?;
    Ok(repo::target_dir().join("dist"))
}

fn build_packages(built: &Built<'_>, dir: &Path) -> Result<Vec<PathBuf>> {
    fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
    let mut files = Vec::new();
    for package in &PACKAGES {
        files.push(deb::build(package, built, dir)?);
        files.push(redhat::build(package, built, dir)?);
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::package::generated::SETTINGS;

    /// Builds the packages in a temporary directory, with `/bin/true` standing in for the binaries.
    fn packages() -> (tempfile::TempDir, Vec<PathBuf>) {
        let dir = tempfile::tempdir().unwrap();
        let programs = dir.path().join("built");
        fs::create_dir(&programs).unwrap();
        for name in PACKAGES.iter().flat_map(|package| package.programs()) {
            fs::copy("/bin/true", programs.join(name)).unwrap();
        }
        let generated_dir = dir.path().join("pages");
        for name in PACKAGES.iter().flat_map(|package| package.programs()) {
            write_stub_pages(&generated_dir.join(name), name);
        }
        let Split { programs, symbols } = symbols::split(&programs, dir.path()).unwrap();
        let release = &Release {
            version: "0.1.0+1.abc".to_owned(),
            maintainer: "Somebody <somebody@localhost>".to_owned(),
            unix_time: 1_800_000_000,
        };
        let built = Built {
            programs: &programs,
            generated_dir: &generated_dir,
            release,
            licences: &Licences::of_this_tree().unwrap(),
            symbols: &symbols,
            is_quick: true,
        };
        let files = build_packages(&built, &dir.path().join("out")).unwrap();
        (dir, files)
    }

    fn write_stub_pages(dir: &Path, name: &str) {
        let section = if name == "quorate-server" { 8 } else { 1 };
        let scripts = [format!("{name}.bash"), format!("_{name}"), format!("{name}.fish")];
        let scripts = scripts.map(|script| dir.join("completions").join(script));
        let others = [dir.join("man").join(format!("{name}.{section}")), dir.join(SETTINGS)];
        for file in scripts.iter().chain(&others) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, name).unwrap();
        }
    }

    fn find_package<'a>(files: &'a [PathBuf], name: &str, end: &str) -> &'a Path {
        let is_it = |file: &&PathBuf| {
            let file = file.file_name().unwrap().to_string_lossy();
            file.starts_with(name) && file.ends_with(end)
        };
        files.iter().find(is_it).unwrap()
    }

    #[test]
    fn dpkg_reads_the_deb() {
        let (_dir, files) = packages();
        let deb = find_package(&files, "quorate-server", ".deb");
        let dpkg = |option| repo::output(Command::new("dpkg-deb").arg(option).arg(deb)).unwrap();
        let fields = dpkg("-I");
        for part in ["Package: quorate-server", "libc6 (>= 2.", "systemd", "postinst", "conffiles"]
        {
            assert!(fields.contains(part), "{part} in\n{fields}");
        }
        let listing = dpkg("-c");
        let line =
            |path: &str| listing.lines().find(|line| line.ends_with(path)).unwrap().to_owned();
        assert!(line("./usr/bin/quorate-server").starts_with("-rwxr-xr-x root/root"));
        assert!(line("./etc/default/quorate-server").starts_with("-rw-r----- root/root"));
        assert!(listing.contains("./usr/lib/systemd/system/quorate-server.service"));
        assert!(line("man8/quorate-server.8.gz").starts_with("-rw-r--r-- root/root"));
        line("./usr/share/zsh/vendor-completions/_quorate-server");
    }

    #[test]
    fn the_rpm_parses() {
        let (_dir, files) = packages();
        let package = rpm::Package::open(find_package(&files, "quorate-server", ".rpm")).unwrap();
        let metadata = &package.metadata;
        assert_eq!(metadata.get_name().unwrap(), "quorate-server");
        let paths = metadata.get_file_paths().unwrap();
        for path in
            ["/usr/lib/systemd/system/quorate-server.service", "/usr/share/doc/quorate-server"]
        {
            assert!(paths.contains(&PathBuf::from(path)), "{path}");
        }
        let requires = metadata.get_requires().unwrap();
        assert!(requires.iter().any(|need| need.name.starts_with("libc.so.6(GLIBC_2.")));
        let entries = metadata.get_file_entries().unwrap();
        let settings =
            entries.iter().find(|e| e.path() == Path::new("/etc/default/quorate-server"));
        assert!(settings.unwrap().flags().contains(rpm::FileFlags::NOREPLACE));
    }

    #[test]
    fn rpm_reads_the_rpm() {
        let (_dir, files) = packages();
        let tools = find_package(&files, "quorate-tools", ".rpm");
        if !repo::has_program("rpm") {
            // `cargo xtask test` installs rpm. The test above covers hosts without it.
            return testbed::skip("rpm is not installed");
        }
        let rpm =
            |options: &str| repo::output(Command::new("rpm").arg(options).arg(tools)).unwrap();
        let listing = rpm("-qpl");
        for name in ["quoratectl", "quorate-tui", "quorate-backup-agent"] {
            let files = [
                format!("/usr/bin/{name}"),
                format!("/usr/share/man/man1/{name}.1.gz"),
                format!("/usr/share/bash-completion/completions/{name}"),
                format!("/usr/share/zsh/site-functions/_{name}"),
                format!("/usr/share/fish/vendor_completions.d/{name}.fish"),
            ];
            for file in files {
                assert!(listing.lines().any(|line| line == file), "{file} in\n{listing}");
            }
        }
        assert!(rpm("-K").contains("digests"), "{}", rpm("-K"));
    }
}

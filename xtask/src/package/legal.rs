//! The licence and changelog files that distributions require in every package.

use std::fs;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;

use super::contents::{Built, Format, Package};
use super::generated::{self, ExtraFile};
use crate::repo;

pub struct Release {
    pub version: String,
    /// `NAME <MAIL>`.
    pub maintainer: String,
    /// The commit's Unix time, which keeps the packages reproducible.
    pub unix_time: u32,
}

impl Release {
    /// Appends the commit's time and hash to the version, so that package managers treat later commits as upgrades.
    pub fn of_this_tree(maintainer: &str) -> Result<Self> {
        let version = env!("CARGO_PKG_VERSION");
        let mut git = Command::new("git");
        git.current_dir(repo::root()).env("TZ", "UTC");
        git.args(["log", "-1", "--date=format-local:%Y%m%d%H%M", "--format=%ct %cd.%h"]);
        let commit = repo::output(&mut git).unwrap_or_default();
        let (unix_time, version) = match commit.trim().split_once(' ') {
            Some((unix_time, commit)) => (unix_time.parse()?, format!("{version}+{commit}")),
            // Not a git checkout.
            None => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
                (now.as_secs().try_into()?, version.to_owned())
            }
        };
        Ok(Self { version, maintainer: maintainer.to_owned(), unix_time })
    }
}

/// The package's licence and changelog files, with their install paths for `format`.
pub fn documents(package: &Package, built: &Built<'_>, format: Format) -> Result<Vec<ExtraFile>> {
    let mut documents = project_notices(package.name, built, format)?;
    let programs: Vec<&str> = package.programs().collect();
    if !programs.is_empty() {
        documents.push(third_party_notices(package.name, &programs, built, format)?);
    }
    Ok(documents)
}

/// The licences of the crates linked into the package's binaries.
fn third_party_notices(
    package: &str,
    programs: &[&str],
    built: &Built<'_>,
    format: Format,
) -> Result<ExtraFile> {
    let dir = built.generated_dir.join("papers").join(package);
    fs::create_dir_all(&dir)?;
    let (from, text) = (dir.join("third-party.gz"), built.licences.page(programs)?);
    generated::write_gzip(text.as_bytes(), &from)?;
    let subdir = if format == Format::Rpm { "licenses" } else { "doc" };
    Ok(ExtraFile { from, to: format!("/usr/share/{subdir}/{package}/third-party.gz") })
}

/// Quorate's own licence and changelog. Debian also requires a changelog of the package.
fn project_notices(package: &str, built: &Built<'_>, format: Format) -> Result<Vec<ExtraFile>> {
    let tree = repo::root();
    let docs = format!("/usr/share/doc/{package}");
    if format == Format::Rpm {
        return Ok(vec![
            ExtraFile {
                from: tree.join("LICENSE"),
                to: format!("/usr/share/licenses/{package}/LICENSE"),
            },
            ExtraFile { from: tree.join("CHANGELOG.md"), to: format!("{docs}/CHANGELOG.md") },
        ]);
    }
    let dir = built.generated_dir.join("papers").join(package);
    fs::create_dir_all(&dir)?;
    let (upstream, debian) = (dir.join("changelog.gz"), dir.join("changelog.Debian.gz"));
    generated::write_gzip(&fs::read(tree.join("CHANGELOG.md"))?, &upstream)?;
    generated::write_gzip(debian_changelog(package, built.release)?.as_bytes(), &debian)?;
    Ok(vec![
        ExtraFile { from: tree.join("packaging/copyright"), to: format!("{docs}/copyright") },
        ExtraFile { from: upstream, to: format!("{docs}/changelog.gz") },
        ExtraFile { from: debian, to: format!("{docs}/changelog.Debian.gz") },
    ])
}

fn debian_changelog(package: &str, release: &Release) -> Result<String> {
    let Release { version, maintainer, unix_time } = release;
    let mut date = Command::new("date");
    date.env("LC_ALL", "C").args(["--utc", "--rfc-email", "--date"]).arg(format!("@{unix_time}"));
    let date = repo::output(&mut date)?;
    Ok(format!(
        "{package} ({version}-1) unstable; urgency=medium\n\n  * New upstream version. See changelog.gz.\n\n \
         -- {maintainer}  {date}"
    ))
}

//! The release's identity, and the licence and changelog files that its artifacts must contain.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};

use super::contents::{Built, Format, Package};
use super::generated::{self, ExtraFile};
use super::toolchain;
use crate::repo;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

pub struct Release {
    /// Abbreviated, and followed by `-dirty` if a tracked file has changed.
    pub commit: String,
    /// `NAME <MAIL>`.
    pub maintainer: String,
    /// The commit's Unix time, which keeps the artifacts reproducible.
    pub unix_time: u32,
}

impl Release {
    pub fn of_this_tree(maintainer: &str) -> Result<Self> {
        let git = |args: &[&str]| {
            let printed = repo::output(repo::git().args(args));
            printed.map(|text| text.trim().to_owned()).context("a release needs a git checkout")
        };
        Ok(Self {
            commit: git(&["describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"])?,
            maintainer: maintainer.to_owned(),
            unix_time: git(&["log", "-1", "--format=%ct"])?.parse()?,
        })
    }
}

/// The licences of the third-party code in these programs.
pub fn third_party(programs: &[&str], built: &Built<'_>) -> Result<String> {
    let mut page = built.licences.page(programs)?;
    if built.dynamic_count(programs)? < programs.len() {
        page += &format!("\n{}\nmusl\n\n{}", "-".repeat(80), toolchain::musl_licence()?);
    }
    Ok(page)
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

fn third_party_notices(
    package: &str,
    programs: &[&str],
    built: &Built<'_>,
    format: Format,
) -> Result<ExtraFile> {
    let dir = built.generated_dir.join("papers").join(package);
    fs::create_dir_all(&dir)?;
    let (from, text) = (dir.join("third-party.gz"), third_party(programs, built)?);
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
            ExtraFile {
                from: testbed::docs::path("CHANGELOG.md"),
                to: format!("{docs}/CHANGELOG.md"),
            },
        ]);
    }
    let dir = built.generated_dir.join("papers").join(package);
    fs::create_dir_all(&dir)?;
    let (upstream, debian) = (dir.join("changelog.gz"), dir.join("changelog.Debian.gz"));
    generated::write_gzip(&fs::read(testbed::docs::path("CHANGELOG.md"))?, &upstream)?;
    generated::write_gzip(debian_changelog(package, built.release)?.as_bytes(), &debian)?;
    Ok(vec![
        ExtraFile { from: tree.join("packaging/copyright"), to: format!("{docs}/copyright") },
        ExtraFile { from: upstream, to: format!("{docs}/changelog.gz") },
        ExtraFile { from: debian, to: format!("{docs}/changelog.Debian.gz") },
    ])
}

fn debian_changelog(package: &str, release: &Release) -> Result<String> {
    let Release { maintainer, unix_time, .. } = release;
    let mut date = Command::new("date");
    date.env("LC_ALL", "C").args(["--utc", "--rfc-email", "--date"]).arg(format!("@{unix_time}"));
    let date = repo::output(&mut date)?;
    Ok(format!(
        "{package} ({VERSION}-1) unstable; urgency=medium\n\n  * New upstream version. See changelog.gz.\n\n \
         -- {maintainer}  {date}"
    ))
}

//! The files that describe a release: its notes, its krew manifest and its checksums. They cover everything in the output
//! directory, so the architectures can be built one at a time.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::elf::Arch;
use super::legal::VERSION;
use super::{archive, tarball};

const CHECKSUMS: &str = "SHA256SUMS";
const KREW_MANIFEST: &str = "quorate.krew.yaml";

/// Without a `base_url` there is no krew manifest.
pub fn write(dir: &Path, base_url: Option<&str>) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut add = |name: &str, text: String| {
        files.push(dir.join(name));
        fs::write(dir.join(name), text)
    };
    add("RELEASE-NOTES.md", notes_of_this_release()?)?;
    match base_url {
        Some(url) => add(KREW_MANIFEST, krew_manifest(dir, url)?)?,
        // An earlier one has the checksums of earlier tarballs.
        None => drop(fs::remove_file(dir.join(KREW_MANIFEST))),
    }
    add(CHECKSUMS, checksums(dir)?)?;
    Ok(files)
}

pub fn notes_of_this_release() -> Result<String> {
    let changelog = fs::read_to_string(testbed::docs::path("CHANGELOG.md"))?;
    notes(&changelog, VERSION).with_context(|| format!("CHANGELOG.md has no `## {VERSION}`"))
}

/// The release's security fixes, the newest upgrade notes, and its section of the changelog.
fn notes(changelog: &str, version: &str) -> Option<String> {
    let section =
        |title: &str| changelog.split(&format!("\n## {title}\n")).nth(1)?.split("\n## ").next();
    let mut text = format!("# Quorate {version}\n");
    let prefix = format!("- {version}: ");
    let fixes = section("Security fixes").unwrap_or_default().lines();
    let fixes = Vec::from_iter(fixes.filter_map(|line| line.strip_prefix(&prefix)));
    if !fixes.is_empty() {
        let _ = writeln!(text, "\n### Security fixes\n- {}", fixes.join("\n- "));
    }
    if let Some(upgrade) = section("Upgrade notes").and_then(|all| all.split("\n### From ").nth(1))
    {
        let _ = writeln!(text, "\n### Upgrade from {}", upgrade.trim_end());
    }
    let _ = writeln!(text, "\n{}", section(version)?.trim());
    Some(text)
}

/// The plugin runs `quoratectl` and `quorate-tui` from its own directory.
fn krew_manifest(dir: &Path, base_url: &str) -> Result<String> {
    let mut text = format!(
        "\
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: quorate
spec:
  version: v{VERSION}
  shortDescription: Monitor, audit, back up and recover etcd
  description: Runs Quorate's dashboard and quoratectl against etcd in pods.
  platforms:
"
    );
    for arch in Arch::ALL.into_iter().filter(|arch| dir.join(tarball::file_name(*arch)).exists()) {
        let (file, top, name) = (tarball::file_name(arch), tarball::top_dir(arch), arch.name());
        let uri = serde_json::to_string(&format!("{}/{file}", base_url.trim_end_matches('/')))?;
        writeln!(text, "    - selector: {{matchLabels: {{os: linux, arch: {name}}}}}")?;
        writeln!(
            text,
            "      uri: {uri}\n      sha256: \"{}\"",
            archive::sha256(&dir.join(&file))?
        )?;
        writeln!(text, "      bin: kubectl-quorate\n      files:")?;
        for path in
            ["bin/kubectl-quorate", "bin/quoratectl", "bin/quorate-tui", "share/doc/quorate/*"]
        {
            writeln!(text, "        - {{from: \"{top}/{path}\", to: .}}")?;
        }
    }
    Ok(text)
}

/// In the format of `sha256sum`.
fn checksums(dir: &Path) -> Result<String> {
    let mut text = String::new();
    for path in archive::sorted_entries(dir)? {
        if path.is_file() && !path.ends_with(CHECKSUMS) {
            writeln!(text, "{}  {}", archive::sha256(&path)?, path.strip_prefix(dir)?.display())?;
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notes_cover_only_their_release() {
        let changelog = "# Changelog\n\n## Security fixes\n\n- 2: a leak\n- 1: an old leak\n\n## Upgrade notes\n\n\
                         ### From 1\n- convert\n\n### From 0\n- old\n\n## 2\n\n### Added\n- new\n\n## 1\n\n- old\n";
        let expected = "# Quorate 2\n\n### Security fixes\n- a leak\n\n### Upgrade from 1\n- convert\n\n### Added\n- new\n";
        assert_eq!(notes(changelog, "2").unwrap(), expected);
        assert_eq!(notes(changelog, "3"), None);
    }
}

//! The tarball: the programs, the links to `quorate`, man pages and completions, the manual and the licences, laid out like `/usr/local`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use testbed::programs::add_links;

use super::contents::{Built, Format, all_commands, all_programs};
use super::elf::Arch;
use super::legal::{self, VERSION};
use super::{archive, generated, manual};

/// The name of the tarball's only top-level directory.
fn top_dir(arch: Arch) -> String {
    format!("quorate-{VERSION}-linux-{}", arch.name())
}

pub fn file_name(arch: Arch) -> String {
    format!("{}.tar.gz", top_dir(arch))
}

pub fn build(built: &Built<'_>, dir: &Path) -> Result<PathBuf> {
    let stage = tempfile::tempdir()?;
    let top = stage.path().join(top_dir(built.arch));
    let staged = |installed: &str| top.join(installed.trim_start_matches("/usr/"));
    let bin = top.join("bin");
    for program in all_programs() {
        archive::copy(&built.programs.join(program), &bin.join(program))?;
    }
    add_links(&bin)?;
    let mut pages = manual::files()?;
    for command in all_commands() {
        // zsh looks in `site-functions` under /usr/local on every distribution.
        pages.extend(generated::man_and_completions(command, built.generated_dir, Format::Rpm)?);
    }
    for page in pages {
        archive::copy(&page.from, &staged(&page.to))?;
    }
    let notices = legal::third_party(&all_programs(), built)?;
    fs::write(staged(manual::DIR).join("third-party"), notices)?;
    let file = dir.join(file_name(built.arch));
    built.archiver.tar_gz(stage.path(), &file)?;
    Ok(file)
}

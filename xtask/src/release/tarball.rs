//! The tarball: the programs, their man pages and completions, and the licences, laid out like `/usr/local`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::contents::{Built, Format, all_programs};
use super::elf::Arch;
use super::legal::{self, VERSION};
use super::{archive, generated};

/// The name of the tarball's only top-level directory.
pub fn top_dir(arch: Arch) -> String {
    format!("quorate-{VERSION}-linux-{}", arch.name())
}

pub fn file_name(arch: Arch) -> String {
    format!("{}.tar.gz", top_dir(arch))
}

pub fn build(built: &Built<'_>, dir: &Path) -> Result<PathBuf> {
    let stage = tempfile::tempdir()?;
    let top = stage.path().join(top_dir(built.arch));
    for program in all_programs() {
        archive::copy(&built.programs.join(program), &top.join("bin").join(program))?;
        // zsh looks in `site-functions` under /usr/local on every distribution.
        for page in generated::man_and_completions(program, built.generated_dir, Format::Rpm)? {
            archive::copy(&page.from, &top.join(page.to.trim_start_matches("/usr/")))?;
        }
    }
    let docs = top.join("share/doc/quorate");
    for name in ["CHANGELOG.md", "LICENSE", "README.md"] {
        archive::copy(&testbed::docs::path(name), &docs.join(name))?;
    }
    fs::write(docs.join("third-party"), legal::third_party(&all_programs(), built)?)?;
    let file = dir.join(file_name(built.arch));
    built.archiver.tar_gz(stage.path(), &file)?;
    Ok(file)
}

//! Splits debug symbols from the binaries. They are installed by build ID, where debuggers, `coredumpctl` and Rust's backtraces
//! look for them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::contents::PACKAGES;
use super::generated::ExtraFile;
use crate::repo;

pub const BUILD_ID_DIR: &str = "/usr/lib/debug/.build-id";

pub struct Split {
    /// The directory with the stripped binaries.
    pub programs: PathBuf,
    /// The directory with their symbols, laid out like [`BUILD_ID_DIR`].
    pub symbols: PathBuf,
}

pub fn split(programs: &Path, into: &Path) -> Result<Split> {
    let split = Split { programs: into.join("bin"), symbols: into.join("symbols") };
    fs::create_dir_all(&split.programs)?;
    for name in PACKAGES.iter().flat_map(|package| package.programs()) {
        let program = programs.join(name);
        let id = build_id(&program)?;
        let symbols = split.symbols.join(&id[..2]).join(format!("{}.debug", &id[2..]));
        fs::create_dir_all(symbols.parent().context("symbol path has no parent")?)?;
        let mut keep = Command::new("objcopy");
        keep.args(["--only-keep-debug", "--compress-debug-sections"]);
        repo::output(keep.arg(&program).arg(&symbols))?;
        let mut strip = Command::new("strip");
        strip.args(["--remove-section=.comment", "--strip-unneeded", "-o"]);
        repo::output(strip.arg(split.programs.join(name)).arg(&program))?;
    }
    Ok(split)
}

/// Every symbol file, with its install path.
pub fn files(symbols: &Path) -> Result<Vec<ExtraFile>> {
    let mut files = Vec::new();
    for dir in fs::read_dir(symbols).with_context(|| symbols.display().to_string())? {
        let dir = dir?;
        for file in fs::read_dir(dir.path())? {
            let file = file?;
            let (dir, name) = (dir.file_name(), file.file_name());
            let to = format!("{BUILD_ID_DIR}/{}/{}", dir.to_string_lossy(), name.to_string_lossy());
            files.push(ExtraFile { from: file.path(), to });
        }
    }
    files.sort_by(|one, other| one.to.cmp(&other.to));
    Ok(files)
}

fn build_id(program: &Path) -> Result<String> {
    let notes = repo::output(Command::new("readelf").arg("--notes").arg(program))?;
    let id = notes.lines().find_map(|line| line.trim().strip_prefix("Build ID: "));
    let id = id.filter(|id| id.len() > 2).map(str::to_owned);
    id.with_context(|| format!("{} has no build id", program.display()))
}

//! Splits debug symbols from the binaries. They are installed by build ID, where debuggers, `coredumpctl` and Rust's backtraces
//! look for them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::contents::all_programs;
use super::generated::ExtraFile;
use super::{archive, elf};
use crate::repo;

pub const BUILD_ID_DIR: &str = "/usr/lib/debug/.build-id";

/// Copies the binaries without their symbols.
pub fn strip(programs: &Path, into: &Path) -> Result<()> {
    fs::create_dir_all(into)?;
    for name in all_programs() {
        objcopy(
            &["--strip-all", "--remove-section=.comment"],
            &programs.join(name),
            &into.join(name),
        )?;
    }
    Ok(())
}

/// Writes the binaries' symbols, laid out like [`BUILD_ID_DIR`].
pub fn extract(programs: &Path, into: &Path) -> Result<()> {
    for program in all_programs().into_iter().map(|name| programs.join(name)) {
        let id = elf::build_id(&program)?;
        let (dir, name) = (into.join(&id[..2]), format!("{}.debug", &id[2..]));
        fs::create_dir_all(&dir)?;
        objcopy(&["--only-keep-debug", "--compress-debug-sections"], &program, &dir.join(name))?;
    }
    Ok(())
}

/// Runs the LLVM objcopy that comes with rustc. Unlike the host's, it knows every architecture.
fn objcopy(options: &[&str], from: &Path, to: &Path) -> Result<()> {
    let print = |what: &str| {
        let mut rustc = Command::new("rustc");
        let printed = repo::output(rustc.current_dir(repo::root()).args(["--print", what]));
        printed.map(|path| PathBuf::from(path.trim()))
    };
    let mut objcopy = Command::new(print("target-libdir")?.with_file_name("bin/rust-objcopy"));
    // The toolchain's LLVM library is not on its search path.
    objcopy.env("LD_LIBRARY_PATH", print("sysroot")?.join("lib"));
    repo::output(objcopy.args(options).arg(from).arg(to)).map(drop)
}

/// Every symbol file, with its install path.
pub fn files(symbols: &Path) -> Result<Vec<ExtraFile>> {
    let mut files = Vec::new();
    for dir in archive::sorted_entries(symbols)? {
        for from in archive::sorted_entries(&dir)? {
            let to = format!("{BUILD_ID_DIR}/{}", from.strip_prefix(symbols)?.display());
            files.push(ExtraFile { from, to });
        }
    }
    Ok(files)
}

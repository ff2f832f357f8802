//! Locates the programs under test: those of this build, or those that `cargo xtask test --programs` names.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use anyhow::Result;

use crate::output;

/// The variable that holds the directory of `--programs`.
pub const VARIABLE: &str = "QUORATE_TEST_PROGRAMS";

/// The directory with all programs.
pub fn dir() -> &'static Path {
    static DIR: LazyLock<PathBuf> =
        LazyLock::new(|| std::env::var_os(VARIABLE).map_or_else(build_dir, PathBuf::from));
    &DIR
}

/// # Panics
/// If the program is missing.
pub fn named(name: &str) -> PathBuf {
    let path = dir().join(name);
    assert!(path.is_file(), "{} is missing. Run `cargo build --workspace --bins`.", path.display());
    path
}

pub fn server() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| named("quorate-server"));
    &PATH
}

pub fn ctl() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| named("quoratectl"));
    &PATH
}

pub fn tui() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| named("quorate-tui"));
    &PATH
}

pub fn agent() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| named("quorate-backup-agent"));
    &PATH
}

/// Asks the program, because the tests are a debug build even if it is not.
pub fn is_optimised(program: &Path) -> Result<bool> {
    Ok(!output(Command::new(program).arg("--version"))?.contains("debug build"))
}

/// Cargo puts tests into a subdirectory of the one with the programs.
pub(crate) fn build_dir() -> PathBuf {
    let test = std::env::current_exe().expect("the test has a path");
    test.ancestors().nth(2).expect("the test is in a build directory").to_owned()
}

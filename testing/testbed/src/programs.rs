//! Locates the programs under test: those of this build, or those that `cargo xtask test --programs` names.
//!
//! As in a release, the other names of `quorate` are links to it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::{fs, io};

use anyhow::{Context, Result};

use crate::output;

/// The variable that holds the directory of `--programs`.
pub const VARIABLE: &str = "QUORATE_TEST_PROGRAMS";

/// The program that contains every tool.
pub const QUORATE: &str = "quorate";
const SERVER: &str = "quorate-server";
/// The links to `quorate` that a release ships. Saved units run the first, and kubectl looks for the second.
pub const LINKS: [&str; 2] = ["quorate-backup-agent", "kubectl-quorate"];

/// A directory with both programs and the links, like the tarball's `bin`. With it on the `PATH`, advice names `quorate`.
///
/// # Panics
/// If its links cannot be created.
pub fn dir() -> &'static Path {
    static DIR: LazyLock<PathBuf> = LazyLock::new(|| {
        let built = built_dir();
        link_all(&built, &build_dir()).unwrap_or_else(|error| panic!("{error:#}"))
    });
    &DIR
}

/// The `PATH` of a user who has installed Quorate: [`dir`], and then that of the test.
pub fn path() -> String {
    format!("{}:{}", dir().display(), std::env::var("PATH").unwrap_or_default())
}

/// # Panics
/// If the program is missing.
pub fn named(name: &str) -> PathBuf {
    let is_link = LINKS.contains(&name);
    let file = built_dir().join(if is_link { QUORATE } else { name });
    assert!(file.is_file(), "{} is missing. Run `cargo build --workspace --bins`.", file.display());
    if is_link { dir().join(name) } else { file }
}

pub fn quorate() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| named(QUORATE));
    &PATH
}

/// `quorate` under the name `etcdctl` or `etcdutl`. The link is not in [`dir`], where it would hide etcd's own program.
pub fn standing_in_for(name: &str) -> PathBuf {
    let links = dir().with_extension("etcd");
    fs::create_dir_all(&links).expect("a directory for the link");
    link_once(&dir().join(QUORATE), &links.join(name)).expect("a link");
    links.join(name)
}

pub fn server() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| named(SERVER));
    &PATH
}

/// Asks the program, because the tests are a debug build even if it is not.
pub fn is_optimised(program: &Path) -> Result<bool> {
    Ok(!output(Command::new(program).arg("--version"))?.contains("debug build"))
}

/// Returns a subdirectory of `parent` in which every name is a link to a program in `built`. Many processes may
/// call this at once.
pub fn link_all(built: &Path, parent: &Path) -> Result<PathBuf> {
    let built = std::path::absolute(built)?;
    // Each `built` has its own directory, so a link never changes.
    let mut hash = DefaultHasher::new();
    built.hash(&mut hash);
    let dir = parent.join(format!("bin-{:08x}", hash.finish() as u32));
    fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
    for program in [QUORATE, SERVER] {
        link_once(&built.join(program), &dir.join(program))?;
    }
    add_links(&dir)?;
    Ok(dir)
}

/// Adds [`LINKS`] to a directory that has `quorate`.
pub fn add_links(dir: &Path) -> Result<()> {
    LINKS.iter().try_for_each(|name| link_once(Path::new(QUORATE), &dir.join(name)))
}

fn link_once(target: &Path, link: &Path) -> Result<()> {
    match symlink(target, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && link.is_symlink() => Ok(()),
        outcome => outcome.with_context(|| format!("cannot create {}", link.display())),
    }
}

fn built_dir() -> PathBuf {
    std::env::var_os(VARIABLE).map_or_else(build_dir, PathBuf::from)
}

/// Cargo puts tests into a subdirectory of the one with the programs.
///
/// # Panics
/// Outside a test that cargo has built.
pub fn build_dir() -> PathBuf {
    let test = std::env::current_exe().expect("the test has a path");
    test.ancestors().nth(2).expect("the test is in a build directory").to_owned()
}

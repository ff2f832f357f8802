//! Builds the latest release's programs from this repository's history, for the upgrade tests.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use testbed::{LATEST_RELEASE, released_dir};

use crate::{reference, repo};

/// Enables the features of dev-dependencies in that release, like [`repo::WITH_TEST_FEATURES`].
const SELECTION: &[&str] = &["--workspace", "--test", "launcher"];

/// Builds the program unless it is cached, and links it to where the tests expect it.
pub fn ensure(program: &str) -> Result<()> {
    let cached = repo::cache_dir().join("released").join(format!("{program}-{LATEST_RELEASE}"));
    if !cached.exists() {
        reference::replace(&cached, |fresh| {
            let home = tempfile::tempdir_in(repo::target_dir())?;
            let archive = home.path().join("source.tar");
            let mut git = repo::git();
            git.args(["archive", "--prefix=source/", LATEST_RELEASE, "--output"]);
            repo::run(git.arg(&archive))?;
            repo::run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&home))?;
            use_todays_profiles(&home.path().join("source/Cargo.toml"))?;
            let built = repo::build_copy(home.path(), program, SELECTION)?;
            Ok(fs::copy(built, fresh.join(program)).map(drop)?)
        })?;
    }
    reference::symlink(&cached, &released_dir(program))
}

/// With other profiles, the release would share no compiled dependency with this checkout.
fn use_todays_profiles(manifest: &Path) -> Result<()> {
    const PROFILES: &str = "\n[profile.";
    let released = fs::read_to_string(manifest)?;
    let today = fs::read_to_string(repo::root().join("Cargo.toml"))?;
    let parts = released.split_once(PROFILES).zip(today.split_once(PROFILES));
    let ((workspace, _), (_, profiles)) = parts.context("a manifest has no profiles")?;
    Ok(fs::write(manifest, [workspace, PROFILES, profiles].concat())?)
}

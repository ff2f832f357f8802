//! Builds the latest release's server from this repository's history, for the upgrade test.

use std::fs;
use std::process::Command;

use anyhow::Result;
use testbed::{LATEST_RELEASE, released_server_dir};

use crate::{reference, repo};

/// Enables the features of dev-dependencies in that release, like [`repo::WITH_TEST_FEATURES`].
const SELECTION: &[&str] = &["--workspace", "--test", "launcher"];

/// Builds the server unless it is cached, and links it to where the test expects it.
pub fn ensure() -> Result<()> {
    let cached = repo::cache_dir().join("released").join(LATEST_RELEASE);
    if !cached.exists() {
        reference::replace(&cached, |fresh| {
            let home = tempfile::tempdir_in(repo::target_dir())?;
            let archive = home.path().join("source.tar");
            let mut git = repo::git();
            git.args(["archive", "--prefix=source/", LATEST_RELEASE, "--output"]);
            repo::run(git.arg(&archive))?;
            repo::run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&home))?;
            let server = repo::build_copy(home.path(), "quorate-server", SELECTION)?;
            Ok(fs::copy(server, fresh.join("quorate-server")).map(drop)?)
        })?;
    }
    reference::symlink(&cached, &released_server_dir())
}

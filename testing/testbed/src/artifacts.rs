//! The files that `cargo xtask release` makes, for tests that install them as a user would.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{output, programs};

/// Names a directory with a release's artifacts. `cargo xtask release --try` sets it.
pub const ARTIFACTS: &str = "QUORATE_TEST_ARTIFACTS";

/// Fills the new directory `to` with the artifacts in [`ARTIFACTS`]. Without that variable, it assembles these kinds from the
/// programs under test.
pub fn provide_artifacts(kinds: &str, to: &Path) -> Result<()> {
    let Some(dir) = std::env::var_os(ARTIFACTS) else {
        let mut release = Command::new(programs::build_dir().join("xtask"));
        release.args(["release", "--dev", "--only", kinds, "--programs"]).arg(programs::dir());
        return output(release.arg("--to").arg(to)).map(drop);
    };
    fs::create_dir(to)?;
    for entry in fs::read_dir(dir).context(ARTIFACTS)? {
        let entry = entry?;
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}

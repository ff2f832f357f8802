//! The packaged Helm chart. `helm package` would record the current time in it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::archive::Archiver;
use super::legal::VERSION;
use crate::repo;

pub fn build(archiver: &Archiver, dir: &Path) -> Result<PathBuf> {
    let charts = repo::root().join("packaging/helm");
    let metadata = fs::read_to_string(charts.join("quorate/Chart.yaml"))?;
    // The chart's image tag defaults to `appVersion`.
    for line in ["version", "appVersion"].map(|field| format!("{field}: {VERSION}")) {
        ensure!(metadata.lines().any(|found| found == line), "Chart.yaml lacks `{line}`");
    }
    let file = dir.join(format!("quorate-{VERSION}.tgz"));
    archiver.tar_gz(&charts, &file)?;
    Ok(file)
}

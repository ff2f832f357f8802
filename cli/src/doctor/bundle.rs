//! The support archive of `--bundle`: the report as text and JSON, each member's metrics, and the end of
//! the log of each member on this host.
//!
//! It is meant to leave the operator's organisation. It names hosts, members and files, but no keys, values or secrets.

use super::diagnosis::Diagnosis;
use super::session::UNKNOWN;
use super::text;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::join_all;
use quorate_client::{Config, http_get};
use quorate_cluster::audit::{HostScope, archived_logs};
use quorate_cluster::findings::Thresholds;
use quorate_context::{Error, Result};
use quorate_observe::{ClusterSnapshot, MemberSnapshot, Value};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::NamedTempFile;

const METRICS_TIMEOUT: Duration = Duration::from_secs(3);

/// Only metrics with these prefixes are archived. They are the servers' own, and their labels hold no user data. A
/// program that embeds etcd may export other metrics that do.
const METRIC_PREFIXES: [&str; 6] = ["etcd_", "grpc_server_", "go_", "os_", "process_", "quorate_"];

pub(super) struct Bundle {
    path: PathBuf,
    /// Readable only by its owner, and renamed to `path` once it is complete.
    file: NamedTempFile,
}

impl Bundle {
    /// Fails before the cluster is examined if the file cannot be written.
    pub(super) fn prepare(path: &Path) -> Result<Self> {
        if path.symlink_metadata().is_ok() {
            return Err(failure(path, &io::Error::other("it already exists")));
        }
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let file = NamedTempFile::new_in(dir).map_err(|error| failure(path, &error))?;
        Ok(Self { path: path.to_owned(), file })
    }

    pub(super) async fn write(
        self,
        cluster: &ClusterSnapshot,
        thresholds: &Thresholds,
        config: &Config,
        scope: HostScope,
    ) -> Result<PathBuf> {
        let cluster = &without_key_names(cluster);
        let diagnosis = Diagnosis::of(cluster, thresholds);
        let json = serde_json::to_string_pretty(&diagnosis);
        let json = json.map_err(|error| failure(&self.path, &error.into()))?;
        let mut files = vec![
            ("report.txt".to_owned(), text::render(&diagnosis, text::WIDTH_MAX, true) + "\n"),
            ("report.json".to_owned(), json),
            ("version.txt".to_owned(), format!("quorate {}\n", quorate_version::FULL)),
        ];
        let pages =
            join_all(cluster.members.iter().map(|member| fetch_metrics(config, member))).await;
        files.extend(pages.into_iter().flatten().chain(logs(cluster.clone(), scope).await));
        let Self { path, file } = self;
        let written = write_archive(&file, &files, cluster.at.as_second().unsigned_abs())
            .and_then(|()| file.persist_noclobber(&path).map_err(io::Error::from));
        written.map_err(|error| failure(&path, &error))?;
        Ok(path)
    }
}

async fn logs(cluster: ClusterSnapshot, scope: HostScope) -> Vec<(String, String)> {
    let logs = tokio::task::spawn_blocking(move || archived_logs(&cluster, scope)).await;
    let file = |(number, (name, text)): (usize, (String, String))| {
        let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        (format!("logs/{number}-{name:.40}.txt"), text)
    };
    (1..).zip(logs.unwrap_or_default()).map(file).collect()
}

/// Removes the space usage and Quorate's request statistics, which name prefixes, keys and users. The findings are derived from the
/// stripped snapshot, so they cannot contain these names either.
fn without_key_names(cluster: &ClusterSnapshot) -> ClusterSnapshot {
    let mut cluster = cluster.clone();
    cluster.audit.key_usage = None;
    for member in &mut cluster.members {
        if let Value::Known(load) | Value::Stale { value: load, .. } = &mut member.load
            && let Some(top) = &mut load.top
        {
            *top = Value::unknown("left out of the support archive");
        }
    }
    cluster
}

/// The file name and contents of a member's metrics, if they can be read and really come from that member.
async fn fetch_metrics(config: &Config, member: &MemberSnapshot) -> Option<(String, String)> {
    let page = http_get(config, member.metrics_url.known()?, "/metrics", METRICS_TIMEOUT).await;
    let page = page.ok()?;
    let is_kept = |line: &&str| METRIC_PREFIXES.iter().any(|prefix| line.starts_with(prefix));
    let kept: String = page.text().lines().filter(is_kept).flat_map(|line| [line, "\n"]).collect();
    // A load balancer may have picked another member.
    let is_from_member = kept.contains(&format!("server_id=\"{}\"", member.id));
    is_from_member.then(|| (format!("metrics/{}.txt", member.id), kept))
}

fn write_archive(file: &NamedTempFile, files: &[(String, String)], mtime: u64) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file.as_file(), Compression::default()));
    for (name, contents) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(contents.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(mtime);
        archive.append_data(&mut header, format!("quorate-doctor/{name}"), contents.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()
}

fn failure(path: &Path, error: &io::Error) -> Error {
    let text = format!(
        "cannot write the support archive {}: {error}. Pass a new file in a writable directory to --bundle.",
        path.display()
    );
    Error::new(UNKNOWN, text)
}

#[cfg(test)]
mod tests {
    use quorate_observe::{Dated, KeyUsage};

    use super::*;

    #[test]
    fn the_prefix_that_fills_the_database_is_left_out() {
        let mut cluster = ClusterSnapshot::empty();
        cluster.audit.key_usage = Some(Dated { at: cluster.at, result: Ok(KeyUsage::default()) });
        assert_eq!(without_key_names(&cluster).audit.key_usage, None);
    }
}

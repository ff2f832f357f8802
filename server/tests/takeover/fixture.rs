//! Three etcd members that keep their command lines when the binary is replaced.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use testbed::wait::until;
use testbed::{Cluster, Member, Version, programs, reference};

use super::accounts::{client, disable_auth};
use super::query;

/// Timeout for a member to serve again on a loaded host.
pub const READY_MAX: Duration = Duration::from_secs(60);

/// The cluster and its temporary directory.
pub struct Fixture {
    pub version: Version,
    pub cluster: Cluster,
    pub urls: Vec<String>,
    dir: TempDir,
}

/// The IDs that the members report, which a migration must not change.
#[derive(Debug, PartialEq, Eq)]
pub struct Identity {
    cluster: u64,
    members: Vec<u64>,
}

impl Fixture {
    pub fn start(version: Version, extra: &[&str]) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        // 3.4 logs its ready message only with this logger.
        let extra = [&["--logger=zap"], extra].concat();
        let cluster = Cluster::launch(&reference(version, "etcd"), dir.path(), 3, &extra);
        let urls = cluster.client_urls();
        Fixture { version, cluster, urls, dir }
    }

    pub fn data_dir(&self, n: usize) -> PathBuf {
        self.dir.path().join(format!("m{}", n + 1))
    }

    /// A path next to the members' directories.
    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Where the migration kept etcd's original directory.
    pub fn kept_original(&self, n: usize) -> PathBuf {
        let mut kept = std::fs::read_dir(self.data_dir(n)).unwrap().map(|entry| entry.unwrap());
        let is_kept = |name: &str| name.starts_with("member.etcd-");
        let kept = kept.find(|entry| is_kept(&entry.file_name().to_string_lossy()));
        kept.expect("the original is kept").path()
    }

    /// Switches all members to the Quorate binary, keeping their command lines.
    pub fn switch_to_quorate(&mut self) {
        for member in &mut self.cluster.members {
            member.process.set_program(programs::server());
        }
        self.cluster.start_again(&[0, 1, 2]);
    }

    pub async fn identity(&self) -> Identity {
        let mut identity = Identity { cluster: 0, members: Vec::new() };
        // The user matters only if authentication is enabled.
        let root = client(&self.urls, Some("root"), READY_MAX).await;
        for url in &self.urls {
            let member = root.at(url).unwrap().maintenance();
            let status = until("an answer", READY_MAX, async || member.status().await);
            let status = status.await;
            let header = status.header.unwrap();
            identity.cluster = header.cluster_id;
            identity.members.push(header.member_id);
        }
        identity
    }

    /// Starts the same etcd on a copy of a dead member's directory, and returns its revision and HashKV.
    pub async fn hash_of_etcd(&self, n: usize, has_auth: bool) -> (i64, u32) {
        let copy = self.dir.path().join(format!("copy-{n}"));
        std::fs::remove_dir_all(&copy).ok();
        let copied = Command::new("cp").arg("-r").arg(self.data_dir(n)).arg(&copy).status();
        assert!(copied.unwrap().success());
        let mut etcd =
            Member::new(&reference(self.version, "etcd"), self.dir.path(), &format!("m{}", n + 1))
                .with_data_dir(&copy)
                .single_node()
                .with_arguments(&["--force-new-cluster", "--logger=zap"]);
        // The dead member has the same name, and its log must stay apart.
        etcd.process.log = self.file("single-node.log");
        etcd.restart();
        let urls = [etcd.client_url];
        if has_auth {
            disable_auth(&urls[0]).await;
        }
        let revision = query::same_revision(&urls, READY_MAX).await;
        let hash = query::hashes(&urls, revision).await[0];
        etcd.process.kill().unwrap();
        (revision, hash)
    }
}

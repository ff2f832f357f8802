//! A single-node cluster that keeps its flags while the server binary changes.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use testbed::{Process, free_url, member_flags};

use super::fixture::READY_MAX;
use super::query;
use crate::support::requests;

const VALUE_BYTES: usize = 16 * 1024;

pub struct SingleNode {
    pub dir: TempDir,
    pub data: PathBuf,
    pub flags: Vec<String>,
    pub url: String,
}

impl SingleNode {
    pub fn new() -> SingleNode {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let (url, peer) = (free_url(), free_url());
        let mut flags = member_flags("m1", &data, &url, &peer);
        // A test may change `data` before the start.
        flags.retain(|flag| !flag.starts_with("--data-dir="));
        flags.extend([format!("--initial-cluster=m1={peer}"), "--logger=zap".to_owned()]);
        SingleNode { dir, data, flags, url }
    }

    pub fn process(&self, program: &Path) -> Process {
        let data = [format!("--data-dir={}", self.data.display())];
        let flags: Vec<String> = self.flags.iter().chain(&data).cloned().collect();
        // This makes etcd verify its own files at startup.
        let process = Process::new("m1", self.dir.path(), program, &flags);
        process.with_variable("ETCD_VERIFY", "all")
    }

    pub fn start(&self, program: &Path) -> Process {
        let mut process = self.process(program);
        process.start_and_wait(READY_MAX).unwrap();
        process
    }

    pub async fn put(&self, keys: usize) {
        let mut kv = query::kv(&self.url, READY_MAX);
        for n in 0..keys {
            kv.put(requests::put(&format!("k{n}"), vec![b'v'; VALUE_BYTES])).await.unwrap();
        }
    }

    /// The revision and HashKV of the running server.
    pub async fn state(&self) -> (i64, u32) {
        let urls = std::slice::from_ref(&self.url);
        let revision = query::same_revision(urls, READY_MAX).await;
        (revision, query::hashes(urls, revision).await[0])
    }

    pub fn is_migrated(&self) -> bool {
        fs::read_dir(&self.data)
            .unwrap()
            .any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with("member.etcd-"))
    }
}

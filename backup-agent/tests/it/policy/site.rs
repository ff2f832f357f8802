//! One cluster and one store, with hosts that differ by their machine ID.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use testbed::wait::{Polling, require, until};

use crate::support::{Agent, Observed, Stage, put, text, write_age_key};

const POLLING: Polling = Polling::secs(60).every_ms(100);

pub struct Site {
    pub stage: Stage,
    /// The public key of `key.txt`.
    pub key: String,
}

impl Site {
    pub async fn start() -> Self {
        let stage = Stage::start("3.7.4", 1).await;
        let key = write_age_key(&stage.path("key.txt"));
        Self { stage, key }
    }

    /// The program on the host `name`. Another name stands for another host, or for one that was installed again.
    pub fn host(&self, name: &str) -> Agent {
        let root = self.stage.path(name);
        fs::create_dir_all(root.join("etc")).expect("created");
        fs::write(root.join("etc/machine-id"), name).expect("written");
        let agent = self.stage.agent.with_variable("QUORATE_HOST_ROOT", text(&root));
        agent.with_variable("TMPDIR", text(&root))
    }

    /// The IDs of the backups.
    pub async fn ids(&self) -> BTreeSet<String> {
        let listed = self.stage.store.list().await;
        let backups = listed["backups"].as_array().expect("backups").iter();
        backups.map(|backup| backup["id"].as_str().expect("an ID").to_owned()).collect()
    }

    /// Waits until an agent has pruned at least once, which it does between two backups.
    pub async fn wait_for_two_backups(&self) {
        let known = self.ids().await;
        let mut new = BTreeSet::new();
        until("two more backups", POLLING, async || {
            put(&self.stage.client, "secret", "value").await;
            new.extend(self.ids().await.difference(&known).cloned());
            require(new.len() >= 2, format!("{new:?}"))
        })
        .await;
    }

    pub fn policy_file(&self) -> PathBuf {
        let is_policy = |file: &PathBuf| file.ends_with("policy.json");
        files_in(&self.stage.store_dir).into_iter().find(is_policy).expect("a policy")
    }

    pub fn policy(&self) -> Value {
        serde_json::from_slice(&fs::read(self.policy_file()).expect("read")).expect("JSON")
    }

    /// The snapshots and deltas that anybody can read.
    pub fn plaintext(&self) -> Vec<PathBuf> {
        let mut files = files_in(&self.stage.store_dir);
        files.retain(|file| {
            let name = text(file);
            let is_data = name.contains(".snapshot.db") || name.contains("/deltas/");
            is_data && !name.contains(".age")
        });
        files
    }
}

/// An agent with a backup every second.
pub fn start(host: &Agent, flags: &str) -> Observed {
    let pace = ["--schedule", "@every 1s", "--lease-duration", "1s"];
    Observed::start(host, &Vec::from_iter(pace.into_iter().chain(flags.split_whitespace())))
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let below = |path: PathBuf| if path.is_dir() { files_in(&path) } else { vec![path] };
    entries.flat_map(|entry| below(entry.path())).collect()
}

//! A real single-member cluster that the model test writes to, saves and replaces.

use std::path::Path;
use std::process::Command;

use quorate_client::Client;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::mvccpb::KeyValue;

use super::oracle::State;
use super::script::Txn;
use crate::support::{Cluster, QUORATE, stored_keys, tool};

pub struct Server {
    pub cluster: Cluster,
    client: Client,
    tools: &'static str,
}

impl Server {
    pub async fn start(version: &'static str) -> Self {
        let cluster = Cluster::start(version, 1).await;
        let client = cluster.client().await;
        Self { cluster, client, tools: if version == QUORATE { "3.7.4" } else { version } }
    }

    pub async fn write(&self, txn: &Txn) {
        let op = |(key, value): &(u8, Option<u8>)| {
            let key = format!("k{key}").into();
            let request = match value {
                Some(value) => {
                    let value = value.to_string().into();
                    Request::RequestPut(pb::PutRequest { key, value, ..Default::default() })
                }
                None => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                    key,
                    ..Default::default()
                }),
            };
            pb::RequestOp { request: Some(request) }
        };
        let request =
            pb::TxnRequest { success: txn.iter().map(op).collect(), ..Default::default() };
        self.client.kv().txn(request).await.expect("a transaction");
    }

    /// Returns the compact revision, or `None` if the cluster is already compacted further.
    pub async fn compact(&self, keep: i64) -> Option<i64> {
        let revision = Some(self.state().await.0.revision - keep).filter(|at| *at > 0)?;
        let request = pb::CompactionRequest { revision, physical: true };
        self.client.kv().compact(request).await.ok().map(|_| revision)
    }

    /// The current state and the cluster ID.
    pub async fn state(&self) -> (State, String) {
        let (key, range_end) = (vec![0].into(), vec![0].into());
        let request = pb::RangeRequest { key, range_end, ..Default::default() };
        let answer = self.client.kv().range(request).await.expect("a range");
        let header = answer.header.expect("a header");
        let keys = answer.kvs.iter().map(entry).collect();
        (State { revision: header.revision, keys }, format!("{:x}", header.cluster_id))
    }

    pub fn save(&self, file: &Path) {
        let mut save = Command::new(tool(self.tools, "etcdctl"));
        save.args(["--endpoints", &self.cluster.endpoints()]);
        testbed::output(save.args(["snapshot", "save"]).arg(file)).expect("saved");
    }

    /// The flags that `etcdutl snapshot restore` and the agent's `restore` need for this member.
    pub fn member_flags(&self) -> Vec<String> {
        let member = &self.cluster.members[0];
        vec![
            format!("--name={}", member.name),
            format!("--initial-cluster={}", self.cluster.initial_cluster()),
            format!("--initial-advertise-peer-urls={}", member.peer_url),
        ]
    }

    pub fn restore_with_etcdutl(&self, snapshot: &Path, data_dir: &Path) {
        let mut restore = Command::new(tool(self.tools, "etcdutl"));
        restore.args(["snapshot", "restore"]).arg(snapshot).args(self.member_flags());
        testbed::output(restore.arg("--data-dir").arg(data_dir)).expect("restored");
    }

    /// Starts the killed member on another data directory, or on an empty one.
    pub async fn restart(&mut self, data_dir: Option<&Path>) {
        let own = &self.cluster.members[0].data_dir;
        std::fs::remove_dir_all(own).expect("removed");
        if let Some(data_dir) = data_dir {
            std::fs::rename(data_dir, own).expect("moved");
        }
        self.cluster.restart(0).await;
        self.client = self.cluster.client().await;
    }
}

fn entry(kv: &KeyValue) -> (Vec<u8>, (Vec<u8>, [i64; 3])) {
    (kv.key.to_vec(), (kv.value.to_vec(), [kv.create_revision, kv.mod_revision, kv.version]))
}

/// The state that a server would load from a snapshot file of this revision.
pub fn state_in(file: &Path, revision: i64) -> State {
    let database = SnapshotFile::open(file).and_then(|file| file.database()).expect("a snapshot");
    State { revision, keys: stored_keys(&database).values().map(entry).collect() }
}

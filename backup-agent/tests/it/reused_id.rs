//! A cluster that is created or restored with the same flags gets the same ID. A recovery's record must stop only the
//! cluster that the recovery has replaced.

use std::fs;

use jiff::{SignedDuration, Timestamp};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::takeover::{LogPosition, Takeover, TakeoverState};
use quorate_backup::store::DirectoryStore;
use tempfile::TempDir;
use testbed::wait::{Polling, until};

use crate::support::{Agent, Cluster, Observed, YEARLY, put_many, temp_dir, text};

const ETCD: &str = "3.7.4";
const POLLING: Polling = Polling::secs(60).every_ms(100);

/// A stopped cluster, and the live successor that the store has on record for it.
struct Replaced {
    cluster: Cluster,
    id: String,
    store: DirectoryStore,
    agent: Agent,
    dir: TempDir,
    _successor: Cluster,
}

async fn id_of(cluster: &Cluster) -> String {
    let status = cluster.client().await.maintenance().status().await;
    format!("{:x}", status.expect("a status").header.expect("a header").cluster_id)
}

impl Replaced {
    async fn new() -> Self {
        let mut cluster = Cluster::start(ETCD, 1).await;
        let successor = Cluster::start(ETCD, 1).await;
        let id = id_of(&cluster).await;
        let dir = temp_dir();
        let root = dir.path().join("store");
        let agent = Agent::with_directory(&root).at(&cluster);
        put_many(&cluster.client().await, "k", 20, 10).await;
        agent.backup(&["now"]).await.ok();
        let snapshot = dir.path().join("snapshot.db");
        Agent::with_directory(&root).backup(&["fetch", "latest", text(&snapshot)]).await.ok();
        cluster.kill(0);

        let store = DirectoryStore::new(root);
        let catalogue = Box::pin(Catalogue::read(&store)).await.expect("a catalogue");
        let record = Takeover {
            successor_id: id_of(&successor).await,
            successor_endpoints: vec![successor.endpoints()],
            taken_members: Vec::new(),
            // A member reports its start time only to the second.
            at: Timestamp::now() - SignedDuration::from_mins(1),
            last_position: LogPosition::of_last_backup(&catalogue, &id),
            state: TakeoverState::Confirmed,
        };
        record.write(&store, &id).await.expect("written");
        Self { cluster, id, store, agent, dir, _successor: successor }
    }

    /// Starts the member and an agent. Returns whether the agent stops the writes, or else cancels the record.
    async fn is_stopped_on_return(&mut self) -> bool {
        self.cluster.restart(0).await;
        assert_eq!(id_of(&self.cluster).await, self.id);
        let member = self.cluster.client().await;
        let has_alarm =
            async || !member.maintenance().alarm_list().await.expect("a list").alarms.is_empty();
        let _running = Observed::start(&self.agent, &YEARLY);
        until("the agent's decision", POLLING, async || {
            let record = Takeover::read(&self.store, &self.id).await.expect("readable");
            record.expect("a record").state == TakeoverState::Disproved || has_alarm().await
        })
        .await;
        has_alarm().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replaced_cluster_is_stopped() {
    let mut replaced = Box::pin(Replaced::new()).await;
    assert!(Box::pin(replaced.is_stopped_on_return()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_is_created_with_the_same_flags_is_not_stopped() {
    let mut replaced = Box::pin(Replaced::new()).await;
    fs::remove_dir_all(&replaced.cluster.members[0].data_dir).expect("removed");
    // Retention deletes the old cluster's backups, but not the record.
    let timeline = replaced.dir.path().join("store").join(&replaced.id);
    for entry in fs::read_dir(timeline).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_file() && !path.ends_with("replaced.json") {
            fs::remove_file(path).expect("removed");
        }
    }
    assert!(!Box::pin(replaced.is_stopped_on_return()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_is_restored_with_the_same_flags_is_not_stopped() {
    let mut replaced = Box::pin(Replaced::new()).await;
    replaced.cluster.replace_data(&replaced.dir.path().join("snapshot.db"));
    assert!(!Box::pin(replaced.is_stopped_on_return()).await);
}

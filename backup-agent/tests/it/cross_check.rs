//! Which members a backup or a drill makes hash, according to real etcd's own request counters.

use std::time::Duration;

use quorate_client::{Config, http_get};
use serde_json::Value;

use crate::support::{
    Agent, Cluster, client, compact, get_all, put_many, server_binary, temp_dir, text,
};

const VERSION: &str = "3.7.4";

/// How many snapshots and how many hashes each member has been asked for, according to its own metrics.
pub async fn requests(cluster: &Cluster) -> Vec<[u32; 2]> {
    let mut counts = Vec::new();
    for member in &cluster.members {
        let (config, timeout) = (Config::default(), Duration::from_secs(30));
        let response = http_get(&config, &member.client_url, "/metrics", timeout).await;
        // A member that is down serves nothing.
        let page = response
            .map(|page| String::from_utf8_lossy(&page.body).into_owned())
            .unwrap_or_default();
        counts.push(["Snapshot", "HashKV"].map(|method| {
            let name = format!("grpc_server_started_total{{grpc_method=\"{method}\"");
            let line = page.lines().find(|line| line.starts_with(&name));
            line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0)
        }));
    }
    counts
}

/// Changes a value from `put_many` in a follower's database.
pub async fn flip_a_byte(cluster: &mut Cluster, corrupt: usize) {
    // The read waits until the follower has applied every write, and defragmenting commits them to its file.
    let follower = client(&cluster.members[corrupt].client_url).await;
    get_all(&follower).await;
    follower.maintenance().defragment().await.expect("defragmented");
    cluster.kill(corrupt);
    let database = cluster.members[corrupt].data_dir.join("member/snap/db");
    let mut bytes = std::fs::read(&database).expect("a database");
    let value = b"7-vvvv";
    let places: Vec<_> = (0..bytes.len() - value.len())
        .filter(|at| bytes[*at..].starts_with(value) && !bytes[at - 1].is_ascii_digit())
        .collect();
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| bytes[at + 3] = b'x');
    std::fs::write(&database, bytes).expect("written");
    cluster.restart(corrupt).await;
}

struct Lab {
    cluster: Cluster,
    /// The members' indexes, as they are passed to the agent. The leader is first.
    order: Vec<usize>,
    store: tempfile::TempDir,
}

impl Lab {
    async fn start(n: usize) -> Self {
        let cluster = Cluster::start_with(VERSION, n, &["--election-timeout=3000"]).await;
        put_many(&cluster.client().await, "k", 20, 100).await;
        // Followers at the same revision are used in the order of the endpoints.
        for member in &cluster.members {
            get_all(&client(&member.client_url).await).await;
        }
        let leader = cluster.leader().await;
        let order = (0..n).map(|offset| (leader + offset) % n).collect();
        Self { cluster, order, store: temp_dir() }
    }

    /// Runs the agent, and checks how often each member hashes.
    async fn run(&self, command: &[&str], expected: &[u32]) -> Value {
        let urls: Vec<_> =
            self.order.iter().map(|n| &*self.cluster.members[*n].client_url).collect();
        let agent = Agent::with_directory(self.store.path()).with("--endpoints", &urls.join(","));
        let before = requests(&self.cluster).await;
        let output = agent.with("--output", "json").run(command).await.ok().json();
        let after = requests(&self.cluster).await;
        let n_hashes: Vec<_> = self.order.iter().map(|n| after[*n][1] - before[*n][1]).collect();
        assert_eq!(n_hashes, expected, "{output}");
        output
    }

    async fn back_up(&self, expected: &[u32]) -> Value {
        let proof = self.run(&["backup", "now"], expected).await["proof"].take();
        assert_eq!(proof["verdict"], "confirmed", "{proof}");
        proof
    }

    async fn drill(&self, expected: &[u32]) {
        let report = self
            .run(&["backup", "drill", "--server-binary", text(&server_binary(VERSION))], expected)
            .await;
        assert_eq!(report["not_compared"], Value::Null);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_hashes_only_if_the_followers_are_too_few() {
    let mut lab = Lab::start(3).await;
    lab.back_up(&[0, 0, 1]).await;
    // The drill must simulate this compaction on its file.
    let follower = client(&lab.cluster.members[lab.order[1]].client_url).await;
    compact(&follower, 9).await;
    lab.drill(&[0, 1, 0]).await;
    lab.cluster.kill(lab.order[2]);
    lab.back_up(&[1, 0, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_leader_decides_between_followers_that_disagree() {
    let mut lab = Lab::start(3).await;
    flip_a_byte(&mut lab.cluster, lab.order[2]).await;
    lab.back_up(&[1, 0, 1]).await;
    lab.order.swap(1, 2);
    lab.drill(&[0, 1, 1]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn five_members_need_two_hashes_and_a_corrupt_one_stays_reported() {
    let mut lab = Lab::start(5).await;
    lab.back_up(&[0, 0, 1, 1, 0]).await;
    flip_a_byte(&mut lab.cluster, lab.order[2]).await;
    lab.back_up(&[0, 0, 1, 1, 1]).await;
    // A majority would now agree before the corrupt member's turn.
    lab.order.swap(2, 4);
    let proof = lab.back_up(&[0, 0, 1, 1, 1]).await;
    assert_eq!(proof["answers"][0]["outcome"], "different");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_cold_member_streams_its_database_before_it_hashes() {
    let lab = Lab::start(3).await;
    put_many(&lab.cluster.client().await, "large", 128, 1 << 20).await;
    // Both followers have applied the writes once they have served a backup.
    Agent::with_directory(lab.store.path()).at(&lab.cluster).back_up().await;
    lab.cluster.members.iter().try_for_each(testbed::Member::evict_database).expect("evicted");
    // The next hash warms one follower. The other is then the source, whichever has the higher revision.
    for n_snapshots in [2, 1] {
        let before = requests(&lab.cluster).await;
        let manifest = Agent::with_directory(lab.store.path()).at(&lab.cluster).back_up().await;
        assert_eq!(manifest["proof"]["verdict"], "confirmed");
        let after = requests(&lab.cluster).await;
        let n_new = |kind| (0..3).map(|n| after[n][kind] - before[n][kind]).sum::<u32>();
        assert_eq!([0, 1].map(n_new), [n_snapshots, 1]);
    }
}

//! What the chart's init container and a recovery in a pod refuse. The suite `cluster_in_pods` has the real kubelet.

use std::fs;
use std::process::Command;

use crate::support::{
    Agent, Cluster, Pod, Running, YEARLY, delete_prefix, flip_a_bit, get_all, put_many, text, tool,
};

const ETCD: &str = "3.7.4";
const REFUSED: i32 = 7;
/// No kubelet starts the recovered member, so `recover --wait 0` times out.
const NOT_STARTED: i32 = 5;

async fn found_empty() -> Pod {
    let pod = Pod::install();
    pod.run(&["backup", "pod", "prepare", "--empty"], 0).await;
    pod
}

async fn boot(pod: &Pod) -> Cluster {
    Cluster::boot(ETCD, &pod.data_dir(), "db-0").await
}

fn agent(pod: &Pod, cluster: &Cluster) -> Agent {
    Agent::with_directory(&pod.path("store")).at(cluster)
}

async fn put(cluster: &Cluster, prefix: &str, n: usize) {
    put_many(&cluster.client().await, prefix, n, 10).await;
}

/// Returns the backup's ID.
async fn back_up(pod: &Pod, cluster: &Cluster) -> String {
    let backup = agent(pod, cluster).back_up().await;
    backup["id"].as_str().expect("an ID").to_owned()
}

async fn n_keys_on_volume(pod: &Pod) -> usize {
    let cluster = boot(pod).await;
    get_all(&cluster.client().await).await.0.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_refuses_while_the_lease_is_renewed_with_a_quorum() {
    let pod = found_empty().await;
    // The pod's volume is empty, and the cluster serves where only its agent reaches it.
    fs::rename(pod.data_dir(), pod.path("elsewhere")).expect("moved");
    let mut cluster = Cluster::boot(ETCD, &pod.path("elsewhere"), "db-0").await;
    put(&cluster, "key", 3).await;
    let agent = agent(&pod, &cluster);
    let _running = Running::start(&agent, &[YEARLY[0], YEARLY[1], "--lease-duration", "6s"]);
    Agent::with_directory(&pod.path("store")).wait_for_backups(1).await;

    let record = fs::read(pod.path("record.json")).expect("a record");
    let refusal = pod.run(&["recover", "--yes"], REFUSED).await;
    assert!(refusal.contains("reaches a quorum") && !refusal.contains("--rehearsal"), "{refusal}");
    assert!(!pod.data_dir().exists());
    assert_eq!(fs::read(pod.path("record.json")).expect("a record"), record);

    cluster.kill(0);
    pod.run(&["recover", "--yes", "--wait", "0"], NOT_STARTED).await;
    assert_eq!(n_keys_on_volume(&pod).await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swapped_database_and_its_wal_are_separate_states() {
    for (flag, n_keys) in [("--with-wal", 5), ("--without-wal", 3)] {
        let pod = found_empty().await;
        let mut cluster = boot(&pod).await;
        put(&cluster, "early", 3).await;
        back_up(&pod, &cluster).await;
        let store = Agent::with_directory(&pod.path("store"));
        store.backup(&["fetch", "latest", text(&pod.path("saved.db"))]).await.ok();
        put(&cluster, "late", 2).await;
        cluster.kill(0);
        let mut restore = Command::new(tool(ETCD, "etcdutl"));
        restore.args(["snapshot", "restore"]).arg(pod.path("saved.db"));
        testbed::output(restore.arg("--data-dir").arg(pod.path("restored"))).expect("restored");
        let database = pod.data_dir().join("member/snap/db");
        fs::copy(pod.path("restored/member/snap/db"), database).expect("copied");

        let refusal = pod.run(&["recover", "--yes"], REFUSED).await;
        assert!(refusal.contains("does not continue") && refusal.contains(flag), "{refusal}");
        let plan = pod.run(&["recover", "--yes", "--wait", "0", flag], NOT_STARTED).await;
        assert!(plan.contains("Data loss") && !plan.contains("Data loss      none"), "{plan}");
        assert_eq!(n_keys_on_volume(&pod).await, n_keys, "{flag}");
    }
}

/// A new release on the same store must wait with `advice`, and then restore 20 keys from `backup`.
async fn assert_advises(pod: &Pod, backup: &str, advice: &str) {
    pod.reinstall();
    let line = pod.wait_for_refusal(&[], "restore.backup").await;
    assert!(line.contains(advice), "{line}");
    pod.run(&["backup", "pod", "prepare", "--from-backup", backup], 0).await;
    assert_eq!(n_keys_on_volume(pod).await, 20);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn founding_refuses_a_damaged_newest_state() {
    let pod = found_empty().await;
    let mut cluster = boot(&pod).await;
    put(&cluster, "early", 20).await;
    let intact = back_up(&pod, &cluster).await;
    put(&cluster, "late", 1).await;
    let newest = back_up(&pod, &cluster).await;
    cluster.kill(0);
    let entries = fs::read_dir(pod.path("store")).expect("a store").flatten();
    let mut snapshots = entries.map(|entry| entry.path().join(format!("{newest}.snapshot.db.zst")));
    let snapshot = snapshots.find(|path| path.exists()).expect("a snapshot");
    flip_a_bit(&snapshot);

    assert_advises(&pod, &intact, &format!("The newest usable one is {intact}")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn founding_refuses_an_emptied_newest_state() {
    let pod = found_empty().await;
    let mut cluster = boot(&pod).await;
    put(&cluster, "key", 20).await;
    let full = back_up(&pod, &cluster).await;
    delete_prefix(&cluster.client().await, "key").await;
    back_up(&pod, &cluster).await;
    cluster.kill(0);

    let advice =
        format!("after backup {full}, and the newest state has only 0. To start from before");
    assert_advises(&pod, &full, &advice).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn founding_waits_for_an_unreadable_store() {
    let pod = Pod::install();
    fs::remove_dir(pod.path("store")).expect("removed");
    fs::write(pod.path("store"), "not a directory").expect("written");
    pod.wait_for_refusal(&["--empty"], "cannot tell whether backup.store has backups").await;
    // Without `--empty`, the store is `restore.store`.
    pod.wait_for_refusal(&[], "Not a directory").await;

    fs::remove_file(pod.path("store")).expect("removed");
    fs::create_dir(pod.path("store")).expect("created");
    pod.run(&["backup", "pod", "prepare", "--empty"], 0).await;
    assert_eq!(n_keys_on_volume(&pod).await, 0);
}

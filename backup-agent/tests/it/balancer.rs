//! Backups through a load balancer: etcd's gateway balances connections, and its gRPC proxy balances requests.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use testbed::Process;
use testbed::wait::{Polling, until};

use crate::cross_check::requests;
use crate::rollbacks::{restore_from_snapshot, restored};
use crate::support::{
    Agent, Cluster, Running, Stage, client, compact, free_ports, put, put_many, temp_dir, text,
    tool,
};

const POLLING: Polling = Polling::secs(60).every_ms(200);

/// Starts `etcd gateway` or `etcd grpc-proxy` in front of all members. With a URL to advertise, the gRPC proxy lists itself as
/// the only member.
async fn balancer(
    kind: &str,
    cluster: &Cluster,
    port: u16,
    directory: &std::path::Path,
    advertised: &str,
) -> Process {
    let mut arguments = vec![
        kind.to_owned(),
        "start".to_owned(),
        format!("--endpoints={}", cluster.endpoints()),
        format!("--listen-addr=127.0.0.1:{port}"),
    ];
    if kind == "grpc-proxy" {
        arguments.extend([
            format!("--advertise-client-url={advertised}"),
            format!("--data-dir={}", text(directory)),
        ]);
    }
    let mut process = Process::new(kind, directory, &tool("3.7.4", "etcd"), &arguments);
    process.start().expect("the balancer starts");
    until("the balancer to listen", POLLING.every_ms(50), async || {
        assert!(process.is_running(), "{}", process.log_end());
        tokio::net::TcpStream::connect(("127.0.0.1", port)).await
    })
    .await;
    process
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_member_never_confirms_its_own_snapshot() {
    let cluster = Cluster::start("3.7.4", 3).await;
    put_many(&cluster.client().await, "k", 5, 10).await;
    for kind in ["gateway", "grpc-proxy"] {
        let (directory, [port]) = (temp_dir(), free_ports());
        let _balancer = balancer(kind, &cluster, port, directory.path(), "").await;
        let agent = Agent::with_directory(&directory.path().join("store"))
            .with("--endpoints", &format!("http://127.0.0.1:{port}"));
        // The balancer's rotation decides which member the endpoint reaches.
        for _ in 0..3 {
            let before = requests(&cluster).await;
            let manifest = agent.back_up().await;
            assert_eq!(manifest["proof"]["verdict"], "confirmed", "{manifest}");
            let leader = &cluster.members[cluster.leader().await].name;
            let after = requests(&cluster).await;
            for ((member, before), after) in cluster.members.iter().zip(before).zip(after) {
                let is_source = manifest["source"]["member_name"] == member.name;
                let expected =
                    [u32::from(is_source), u32::from(!is_source && member.name != *leader)];
                let served = [after[0] - before[0], after[1] - before[1]];
                assert_eq!(served, expected, "{kind}, {}: {manifest}", member.name);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_advertise_only_the_balancer_confirm_each_others_snapshot() {
    let (directory, [port]) = (temp_dir(), free_ports());
    let url = format!("http://127.0.0.1:{port}");
    let cluster = Cluster::start_with("3.7.4", 3, &["--advertise-client-urls", &url]).await;
    let _gateway = balancer("gateway", &cluster, port, directory.path(), "").await;
    let agent = Agent::with_directory(&directory.path().join("store")).with("--endpoints", &url);
    let manifest = agent.back_up().await;
    assert_eq!(manifest["proof"]["verdict"], "confirmed", "{manifest}");
    let leader = &cluster.members[cluster.leader().await].name;
    for (member, served) in cluster.members.iter().zip(requests(&cluster).await) {
        let is_source = manifest["source"]["member_name"] == member.name;
        assert_eq!(served, [u32::from(is_source), u32::from(!is_source && member.name != *leader)]);
    }
}

/// The gateway's rotation sends the first connection of some of these runs to the paused member.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_paused_member_behind_the_balancer_does_not_fail_a_backup() {
    let (directory, [port]) = (temp_dir(), free_ports());
    let url = format!("http://127.0.0.1:{port}");
    let cluster = Cluster::start_with("3.7.4", 3, &["--advertise-client-urls", &url]).await;
    let _gateway = balancer("gateway", &cluster, port, directory.path(), "").await;
    let paused = &cluster.members[(cluster.leader().await + 1) % 3];
    paused.pause();
    let agent = Agent::with_directory(&directory.path().join("store"));
    for _ in 0..3 {
        let run = agent.with("--endpoints", &url);
        let manifest = run.back_up().await;
        assert_eq!(manifest["proof"]["verdict"], "confirmed", "{manifest}");
    }

    let failed = agent.with("--endpoints", &paused.client_url).backup(&["now"]).await.fails(5);
    assert!(failed.stderr.contains("no usable endpoint"), "{}", failed.stderr);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_cluster_hidden_by_a_grpc_proxy_is_backed_up_and_recorded() {
    let [port] = free_ports();
    let url = format!("http://127.0.0.1:{port}");
    let cluster = Cluster::start_with("3.7.4", 3, &["--advertise-client-urls", &url]).await;
    let direct = cluster.client().await;
    for advertised in [url.as_str(), ""] {
        let directory = temp_dir();
        let _proxy = balancer("grpc-proxy", &cluster, port, directory.path(), advertised).await;
        // The proxy connects to the members one by one.
        let (proxy, mut seen) = (client(&url).await, std::collections::BTreeSet::new());
        let deadline = Instant::now() + Duration::from_secs(60);
        while seen.len() < 3 {
            let status = proxy.maintenance().status().await;
            assert!(Instant::now() < deadline, "{status:?}");
            seen.extend(
                status.ok().and_then(|status| status.header).map(|header| header.member_id),
            );
        }
        let store = Agent::with_directory(&directory.path().join("store"));
        let agent = store.with("--endpoints", &url);
        let _recorder = Running::recorder(&agent, "200ms");
        store.wait_for_backups(1).await;
        let last = put_many(&direct, "k", 5, 10).await;
        store.wait_recorded(last).await;

        let taken = agent.backup(&["now", "--output", "json"]).await.ok();
        assert!(!taken.stderr.contains("could confirm"), "{}", taken.stderr);
        let manifest = taken.json();
        assert_eq!(manifest["proof"]["verdict"], "unconfirmed", "{manifest}");
        assert_eq!(manifest["snapshot"]["revision"], last);
        // `recover` rebuilds the cluster from this list.
        for (index, member) in cluster.members.iter().enumerate() {
            assert_eq!(manifest["members"][index]["peer_urls"][0], member.peer_url);
        }
    }
}

/// The agent is paused until the restored cluster has passed the recorded revision, so its watch never seems to break.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_restore_behind_a_grpc_proxy_does_not_mix_histories() {
    let Stage { cluster, store, dir, .. } = &mut Stage::start("3.7.4", 1).await;
    let [port] = free_ports();
    let _proxy = balancer("grpc-proxy", cluster, port, dir.path(), "").await;
    let (url, snapshot) = (format!("http://127.0.0.1:{port}"), dir.path().join("empty.db"));
    cluster.save(&snapshot);
    let proxy = client(&url).await;
    until("the proxy", POLLING, async || proxy.maintenance().status().await).await;
    let recorder = Running::recorder(&store.with("--endpoints", &url), "1s");
    store.wait_for_backups(1).await;
    let direct = cluster.client().await;
    let revision = put_many(&direct, "old", 3, 1).await;
    store.wait_recorded(revision).await;
    compact(&direct, revision).await;
    let undone = put(&direct, "old", "1").await;
    store.wait_recorded(undone).await;

    recorder.signal(Signal::STOP);
    restore_from_snapshot(cluster, &snapshot).await;
    let direct = cluster.client().await;
    // Leases lengthen the Raft log, so that only the changes themselves reveal the restore.
    for id in 1..=10 {
        direct.lease().grant(3600, id).await.expect("a lease");
        put(&direct, "new", "1").await;
    }
    until("the proxy", POLLING, async || proxy.maintenance().status().await).await;
    recorder.signal(Signal::CONT);
    store.wait_for_backups(2).await;
    let last = put(&direct, "new", "2").await;
    store.wait_recorded_of(".2", last).await;
    let listed = store.list().await;
    assert_eq!(listed["timelines"][0]["windows"][0]["to"], undone, "{listed}");
    assert_eq!(restored(store, "3.7.4", &["--revision", &last.to_string()]).await, ["new=2"]);
}

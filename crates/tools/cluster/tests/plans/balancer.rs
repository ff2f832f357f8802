//! Per-member steps behind a load balancer: etcd's gateway balances connections, and its gRPC proxy balances requests.

use quorate_client::{ClientError, MemberError, http_get};
use testbed::{Process, free_port, programs};

use super::*;

const SEARCHES: usize = 60;

/// Starts `etcd gateway` or `etcd grpc-proxy` in front of all members, and returns it with its endpoint.
async fn balancer(kind: &str, cluster: &Cluster) -> (Process, String) {
    let address = format!("127.0.0.1:{}", free_port());
    let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
    let data_dir = format!("--data-dir={}", cluster.dir().join(kind).display());
    let mut arguments =
        vec![kind.into(), "start".into(), endpoints, format!("--listen-addr={address}")];
    arguments.extend((kind == "grpc-proxy").then_some(data_dir));
    let mut process =
        Process::new(kind, cluster.dir(), &reference(Version::V3_7_4, "etcd"), &arguments);
    process.start().expect("the balancer starts");
    while tokio::net::TcpStream::connect(&address).await.is_err() {
        assert!(process.is_running(), "{}", process.log_end());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    (process, address)
}

/// How often each member has been defragmented, according to its own metrics.
async fn defragmentations(cluster: &Cluster) -> Vec<String> {
    let mut counts = Vec::new();
    for endpoint in cluster.endpoints() {
        let response = http_get(&Config::default(), &endpoint, "/metrics", SNAPSHOT_TIMEOUT).await;
        let page = String::from_utf8_lossy(&response.expect("metrics").body).into_owned();
        let count = page
            .lines()
            .find_map(|line| line.strip_prefix("etcd_disk_backend_defrag_duration_seconds_count "));
        counts.push(count.expect("the metric").to_owned());
    }
    counts
}

/// The plan and its printed commands each defragment every member exactly once.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn every_member_is_defragmented_once() {
    for server in both() {
        let cluster = start(&server, 3, &[]);
        let (_gateway, address) = balancer("gateway", &cluster).await;
        let client = Client::connect(Config::new([&address])).await.expect("an endpoint");
        settled(&client).await;
        let all = Operation::Defragment { members: vec![] };
        done(&client, &all).await;
        assert_eq!(defragmentations(&cluster).await, ["1", "1", "1"]);
        for step in plan(&*settled(&client).await, &all).steps {
            assert!(!step.command.contains(&address), "{step:?}");
            shell(&step.command);
        }
        assert_eq!(defragmentations(&cluster).await, ["2", "2", "2"]);
    }
}

/// Neither a new connection nor a proxy can redirect a request that is meant for one member.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_request_never_reaches_another_member() {
    let cluster = start(programs::server(), 3, &[]);
    let client = client(&cluster).await;
    let id = settled(&client).await.members[0].id.0;
    let (_proxy, proxy) = balancer("grpc-proxy", &cluster).await;
    // The proxy uses a single member until its other connections are ready.
    let deadline = std::time::Instant::now() + SNAPSHOT_TIMEOUT;
    while !matches!(client.member(id, &proxy).await, Err(MemberError::OtherMember { .. })) {
        assert!(std::time::Instant::now() < deadline, "the proxy was accepted as a member");
    }
    // A search sends many requests at once, which can fall into step with the proxy's rotation.
    for _ in 0..SEARCHES {
        assert!(client.find_member(id, &proxy).await.is_err(), "a search accepted the proxy");
    }

    let (mut gateway, address) = balancer("gateway", &cluster).await;
    let mut confirmed = Vec::new();
    for _ in 0..3 {
        confirmed.extend(client.member(id, &address).await);
    }
    // The gateway's rotation is not exact, but some connections reach n1 and some do not.
    let ([member] | [member, _]) = &confirmed[..] else {
        panic!("{} connections lead to n1", confirmed.len())
    };
    gateway.kill().expect("the gateway stops");
    gateway.start().expect("the gateway starts");
    let ordinary = client.at(&address).expect("an endpoint");
    while ordinary.maintenance().status().await.is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let error = member.maintenance().defragment().await.expect_err("the connection is gone");
    assert!(matches!(error, ClientError::Connect { .. }), "{error:?}");
    assert_eq!(defragmentations(&cluster).await, ["0", "0", "0"]);
}

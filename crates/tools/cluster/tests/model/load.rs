//! The load model and its findings under real load, on etcd and on Quorate.

use std::path::PathBuf;
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config, Credentials, WatchOptions, http_get, prefix_end};
use quorate_cluster::findings::{Finding, Severity, Thresholds, evaluate};
use quorate_observe::{ClusterSnapshot, Collector, MemberLoad, Played, Replay, Top};
use testbed::temporary::Cluster;
use testbed::{Version, free_url, programs, reference};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{LIMIT, wait_for, watch, watch_as};

async fn start(server: PathBuf, flags: &[&str]) -> (Cluster, Client) {
    let cluster = crate::start(&server, 1, flags);
    let config = Config { request_timeout: Some(LIMIT), ..Config::new(cluster.endpoints()) };
    (cluster, Client::connect(config).await.expect("an endpoint"))
}

async fn put(client: &Client, key: String, bytes: usize) {
    let request =
        pb::PutRequest { key: key.into(), value: vec![b'v'; bytes].into(), ..Default::default() };
    client.kv().put(request).await.expect("a put");
}

fn load(snapshot: &ClusterSnapshot) -> Option<&MemberLoad> {
    snapshot.members.first()?.load.known()
}

fn warning(snapshot: &ClusterSnapshot, rule: &str) -> Option<Finding> {
    let findings = evaluate(snapshot, &Thresholds::default()).findings;
    findings
        .into_iter()
        .find(|finding| finding.rule.name() == rule && finding.severity <= Severity::Warning)
}

async fn wait_for_top(collector: &Collector, what: &str, fits: impl Fn(&Top) -> bool) {
    let top_fits = |load: &MemberLoad| load.known_top().is_some_and(&fits);
    wait_for(collector, what, |snapshot| load(snapshot).is_some_and(top_fits)).await;
}

/// A client lists 24 MB again and again. A finding reports the large reads, both live and in a replay.
#[tokio::test]
#[ignore = "long"]
async fn repeated_large_lists_are_named() {
    let etcd = |version| reference(version, "etcd");
    for (server, flags, is_timed, title) in [
        (etcd(Version::V3_4_23), &["--metrics=extensive"][..], true, "large range reads on n1"),
        (etcd(Version::V3_5_1), &[], false, "large range reads on n1"),
        (etcd(Version::V3_7_4), &[], true, "large range reads on n1"),
        (programs::server().to_owned(), &[], true, "large range reads on n1: 127.0.0.1 on /big/"),
    ] {
        let (cluster, client) = start(server, flags).await;
        for n in 0..24 {
            put(&client, format!("/big/{n}"), 1_000_000).await;
        }
        let collector = watch(cluster.endpoints());
        let idle = wait_for(&collector, "the idle load", |snapshot| load(snapshot).is_some()).await;
        assert_eq!(load(&idle).map(|load| load.methods.len()), Some(0), "{:#?}", load(&idle));
        let listing = tokio::spawn(async move {
            let all = pb::RangeRequest {
                key: "/big/".into(),
                range_end: prefix_end(b"/big/"),
                ..Default::default()
            };
            while client.kv().range(all.clone()).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        let is_named = |snapshot: &ClusterSnapshot| {
            warning(snapshot, "large-reads").is_some_and(|found| found.title == title)
        };
        let seen = wait_for(&collector, title, |snapshot| is_named(snapshot)).await;
        listing.abort();
        let seen_load = load(&seen).expect("the load behind the finding is known");
        assert_eq!(seen_load.methods["Range"].p99_seconds.is_some(), is_timed, "{seen_load:#?}");
        let json = serde_json::to_value(seen_load).expect("JSON");
        // Only Quorate has `top`.
        let fields = json.as_object().expect("an object").iter();
        let missing = fields.filter(|(name, value)| value.is_null() && *name != "top");
        assert_eq!(missing.count(), 0, "{seen_load:#?}");
        assert!(seen_load.cpu_cores > Some(0.0), "{seen_load:#?}");
        let mut replay =
            Replay::new(collector.recorder().last_hour().expect("a recording")).expect("valid");
        assert!(replay.any(
            |played| matches!(played, Played::Snapshot(s) if s.at == seen.at && is_named(&s))
        ));
    }
}

/// Sends one HTTP/1.1 request and leaves the response unread.
async fn post(endpoint: &str, path: &str, body: &str) -> tokio::net::TcpStream {
    let mut stream = tokio::net::TcpStream::connect(endpoint).await.expect("a connection");
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.expect("the request is sent");
    // The first byte shows that the request was served.
    stream.read_u8().await.expect("a response");
    stream
}

/// The gateway's requests and a watch's events are counted, and a watcher that does not read its events is reported.
#[tokio::test]
async fn quorate_counts_the_gateway_and_watches() {
    let (cluster, client) = start(programs::server().to_owned(), &[]).await;
    let (endpoint, collector) = (cluster.endpoint(0), watch(cluster.endpoints()));
    // The key is `/gw/a`.
    post(&endpoint, "/v3/kv/put", r#"{"key":"L2d3L2E=","value":"YQ=="}"#).await;
    let has = |top: &Top, method: &str, prefix: &str, bytes: u64| {
        top.flows.iter().any(|flow| {
            flow.method == method && flow.prefix == prefix && flow.response_bytes >= bytes
        })
    };
    wait_for_top(&collector, "the gateway's put", |top| has(top, "Put", "/gw/", 1)).await;
    let options = WatchOptions {
        key: "/read/".into(),
        range_end: prefix_end(b"/read/"),
        ..Default::default()
    };
    let mut watcher = client.watch().start(options);
    watcher.next().await.expect("a message").expect("the watch is created");
    put(&client, "/read/a".into(), 5000).await;
    wait_for_top(&collector, "the watch's event", |top| has(top, "Watch", "/read/", 5000)).await;
    // The range is `/stuck/` to `/stuck0`.
    let create = r#"{"create_request":{"key":"L3N0dWNrLw==","range_end":"L3N0dWNrMA=="}}"#;
    let _unread = post(&endpoint, "/v3/watch", create).await;
    for _ in 0..30 {
        put(&client, "/stuck/a".into(), 1_000_000).await;
    }
    let title = "slow watchers on n1: 127.0.0.1 on /stuck/";
    wait_for(&collector, title, |snapshot| {
        warning(snapshot, "slow-watchers").is_some_and(|found| found.title == title)
    })
    .await;
}

/// Only root reads the statistics, and they name the user whose requests fail.
#[tokio::test]
async fn quorate_shows_its_statistics_only_to_root() {
    let metrics = free_url();
    let flag = format!("--listen-metrics-urls={metrics}");
    let (cluster, admin) = start(programs::server().to_owned(), &[&flag, "--bcrypt-cost=4"]).await;
    let plain = Config::new(cluster.endpoints());
    let status = async |endpoint: &str| {
        http_get(&plain, endpoint, "/quorate/load", LIMIT).await.expect("a response").status
    };
    assert_eq!((status(&cluster.endpoint(0)).await, status(&metrics).await), (200, 404));
    for user in ["root", "alice"] {
        admin.auth().user_add(user, Some("secret")).await.expect("a user");
    }
    admin.auth().user_grant_role("root", "root").await.expect("a role");
    admin.auth().enable().await.expect("authentication");
    assert_eq!((status(&cluster.endpoint(0)).await, status(&metrics).await), (401, 404));
    let login =
        |user: &str| Some(Credentials::Password { user: user.into(), password: "secret".into() });
    let as_alice = watch_as(cluster.endpoints(), login("alice"));
    let seen = wait_for(&as_alice, "a load", |snapshot| load(snapshot).is_some()).await;
    let reason = load(&seen).and_then(|load| load.top.as_ref()?.reason());
    assert_eq!(reason, Some("only root may read them; pass --user root"));
    drop(as_alice);
    let alice = Client::connect(Config { credentials: login("alice"), ..plain.clone() })
        .await
        .expect("an endpoint");
    let as_root = watch_as(cluster.endpoints(), login("root"));
    alice.lease().grant(600, 0).await.expect("a lease");
    let is_alices = |top: &Top| {
        top.flows.iter().any(|flow| flow.method == "LeaseGrant" && flow.client.user == "alice")
    };
    wait_for_top(&as_root, "the user of a lease", is_alices).await;
    let denied = tokio::spawn(async move {
        let request = pb::RangeRequest { key: "/private/a".into(), ..Default::default() };
        while alice.kv().range(request.clone()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let title = "Range requests fail with PermissionDenied: alice@127.0.0.1 on /private/";
    wait_for(&as_root, title, |snapshot| {
        warning(snapshot, "error-rate").is_some_and(|found| found.title == title)
    })
    .await;
    denied.abort();
}

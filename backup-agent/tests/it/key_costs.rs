//! What listing and undoing a large mistake costs etcd, and what it must survive.

use std::collections::BTreeSet;
use std::sync::Once;

use quorate_client::{Client, http_get};
use quorate_keyspace::restore::{Journal, LeasePolicy, Options, Outcome, Plan, execute};
use quorate_keyspace::{LiveView, Progress, Selection, View};
use quorate_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use testbed::Process;
use testbed::wait::{Polling, until};

use crate::support::{
    Agent, Cluster, QUORATE, Stage, compact, compact_all, delete, delete_prefix, free_ports,
    n_keys, pairs, put, tool,
};

async fn start(version: &str) -> Stage {
    let stage = Stage::start(version, 1).await;
    Stage { client: stage.client.with_timeout(None), ..stage }
}

/// Writes the pairs in plain transactions.
async fn load(client: &Client, pairs: impl Iterator<Item = (String, String)>) {
    let put = |(key, value): (String, String)| {
        let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };
    let mut puts = pairs.map(put).peekable();
    while puts.peek().is_some() {
        let success = puts.by_ref().take(128).collect();
        client.kv().txn(TxnRequest { success, ..TxnRequest::default() }).await.expect("written");
    }
}

fn numbered(prefix: &str, n_keys: usize) -> impl Iterator<Item = (String, String)> {
    (0..n_keys).map(move |n| (format!("{prefix}{:02}/{n:07}", n % 100), format!("{n:0100}")))
}

/// The first series whose line starts like this.
async fn metric(client: &Client, start: &str) -> u64 {
    let timeout = std::time::Duration::from_secs(30);
    let page = http_get(client.config(), &client.current_endpoint(), "/metrics", timeout).await;
    let page = page.expect("metrics");
    let text = page.text();
    let line = text.lines().find(|line| line.starts_with(start)).expect(start);
    let value: f64 = line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect(line);
    value as u64
}

const EVENTS: &str = "etcd_debugging_mvcc_events_total";
const RANGES: &str = r#"grpc_server_started_total{grpc_method="Range""#;
const TXNS: &str = r#"grpc_server_started_total{grpc_method="Txn""#;
const BYTES_SENT: &str = "etcd_network_client_grpc_sent_bytes_total";

async fn plan(stage: &Stage, source: LiveView, options: Options) -> Plan {
    let all = Selection::Prefix("/".into());
    let scratch = stage.path("scratch");
    let progress = Progress::default();
    let source = View::Live(source);
    let plan = Plan::new(&source, &stage.client, &all, options, &scratch, &progress);
    let mut plan = Box::pin(plan).await.expect("a plan");
    Box::pin(plan.review(None, &Default::default())).await.expect("a review");
    plan
}

async fn pin(stage: &Stage) -> LiveView {
    LiveView::pin(&stage.client, &Selection::Prefix("/".into())).await.expect("a view")
}

async fn run(stage: &Stage, plan: &Plan, progress: Progress) -> Outcome {
    let path = stage.path("undo");
    let mut journal = Journal::create(&path, plan, &Progress::default()).await.expect("a journal");
    let safeguards = Default::default();
    Box::pin(execute(&mut journal, &stage.client, &safeguards, progress, drop)).await.expect("done")
}

#[tokio::test]
async fn a_plan_reads_pages_once_and_outlives_a_compaction() {
    for version in ["3.4.23", "3.7.4"] {
        let stage = start(version).await;
        load(&stage.client, numbered("/app/", 2000)).await;
        let expected = pairs(&stage.client).await;
        let source = pin(&stage).await;
        delete_prefix(&stage.client, "/app/").await;
        load(&stage.client, numbered("/app/", 300).map(|(key, _)| (key, "bad".into()))).await;
        let n_before = metric(&stage.client, RANGES).await;

        let plan = plan(&stage, source, Options { overwrite: true, ..Options::default() }).await;
        put(&stage.client, "other", "1").await;
        delete(&stage.client, "other").await;
        compact_all(&stage.client).await;
        let outcome = run(&stage, &plan, Progress::default()).await;
        let n_ranges = metric(&stage.client, RANGES).await - n_before;
        assert!(n_ranges < 40, "{version}: {n_ranges} ranges");
        assert!(outcome.unchecked.is_some_and(|why| why.contains("compacted")), "{outcome:?}");
        assert!(pairs(&stage.client).await == expected, "{version}: {outcome:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_is_created_and_deleted_during_the_writes_is_not_restored_silently() {
    for version in ["3.5.1", "3.7.4", QUORATE] {
        let stage = start(version).await;
        load(&stage.client, numbered("/app/", 1000)).await;
        let source = pin(&stage).await;
        delete_prefix(&stage.client, "/app/").await;
        let plan = plan(&stage, source, Options::default()).await;
        let key = plan.steps.last().expect("a step").key.clone();
        let name = String::from_utf8_lossy(&key).into_owned();
        let client = stage.client.clone();
        let once = Once::new();
        let interfere = move || {
            tokio::runtime::Handle::current().block_on(async {
                put(&client, &name, "theirs").await;
                delete(&client, &name).await;
            });
        };
        let progress = Progress::new(move |_, done, _| {
            if done > 0 {
                once.call_once(|| tokio::task::block_in_place(&interfere));
            }
        });
        let outcome = run(&stage, &plan, progress).await;
        let skipped = outcome.skipped.iter().map(|(key, _)| key);
        assert_eq!(Vec::from_iter(skipped.chain(&outcome.recreated)), [&key], "{version}");
        assert_eq!(n_keys(&stage.client, "/app/").await as u64, outcome.written);
    }
}

#[tokio::test]
async fn owners_are_written_before_their_dependents() {
    let stage = start("3.7.4").await;
    let object = |directory: &str, n: usize, metadata: String| {
        let value = format!(r#"{{"apiVersion":"a.io/v1","kind":"K","metadata":{{{metadata}}}}}"#);
        (format!("/registry/{directory}/ns/{n}"), value)
    };
    let owners = (0..500).map(|n| object("owners", n, format!(r#""uid":"o{n}""#)));
    let owned = |n| format!(r#""uid":"d{n}","ownerReferences":[{{"uid":"o{n}"}}]"#);
    load(&stage.client, owners.chain((0..500).map(|n| object("dependents", n, owned(n))))).await;
    let source = pin(&stage).await;
    delete_prefix(&stage.client, "/registry/").await;
    run(&stage, &plan(&stage, source, Options::default()).await, Progress::default()).await;
    let all = Selection::Prefix("/".into());
    let view = View::Live(pin(&stage).await);
    let entries = view.entries(&all, &Progress::default()).await.expect("the keys");
    let revisions = Vec::from_iter(entries.iter().map(|entry| entry.mod_revision));
    let (dependents, owners) = revisions.split_at(500);
    assert!(owners.len() == 500 && owners.iter().max() <= dependents.iter().min());
}

#[tokio::test]
async fn scattered_keys_are_read_without_those_between_them() {
    let stage = start("3.7.4").await;
    load(&stage.client, numbered("/app/", 5000)).await;
    let listed = numbered("/app/", 5000).step_by(51).map(|(key, _)| key.into());
    let mut keys = BTreeSet::from_iter(listed);
    let expected = Vec::from_iter(keys.clone());
    keys.insert("/app/50/absent".into());
    let sent_before = metric(&stage.client, BYTES_SENT).await;
    let view = View::Live(pin(&stage).await);
    let entries = view.entries(&Selection::Keys(keys), &Progress::default()).await.expect("keys");
    assert_eq!(Vec::from_iter(entries.into_iter().map(|entry| entry.key)), expected);
    let sent = metric(&stage.client, BYTES_SENT).await - sent_before;
    assert!(sent < 50_000, "{sent} bytes");
}

#[tokio::test]
async fn an_expired_lease_does_not_slow_the_other_keys_down() {
    let stage = start("3.7.4").await;
    let lease = stage.client.lease().grant(600, 0).await.expect("a lease").id;
    let leased = PutRequest { key: "/a".into(), lease, ..PutRequest::default() };
    stage.client.kv().put(leased).await.expect("written");
    load(&stage.client, numbered("/app/", 2000)).await;
    let source = pin(&stage).await;
    delete_prefix(&stage.client, "/a").await;
    let source_cluster = Some(source.cluster_id());
    let options = Options { leases: LeasePolicy::Keep, source_cluster, ..Options::default() };
    let plan = plan(&stage, source, options).await;
    stage.client.lease().revoke(lease).await.expect("revoked");
    let n_before = metric(&stage.client, TXNS).await;
    let outcome = run(&stage, &plan, Progress::default()).await;
    assert_eq!((outcome.written, outcome.skipped.len()), (2000, 1));
    let n_txns = metric(&stage.client, TXNS).await - n_before;
    assert!(n_txns < 100, "{n_txns} transactions");
}

async fn deletions(agent: &Agent, prefix: &str) -> Vec<u64> {
    let arguments = ["history", prefix, "--live", "--deletions", "--output", "json"];
    let listed = agent.run(&arguments).await.ok().json();
    let events = listed["events"].as_array().expect("events").iter();
    events.map(|event| event["keys"].as_u64().expect("a count")).collect()
}

async fn delete_among_other_writes(client: &Client) {
    load(client, numbered("/app/", 30)).await;
    load(client, numbered("/other/", 1000)).await;
    delete_prefix(client, "/app/").await;
    put(client, "/other/last", "1").await;
}

#[tokio::test]
async fn history_watches_only_the_selection_where_that_can_be_proved_complete() {
    for (version, is_narrow) in [("3.4.23", false), ("3.5.37", true), ("3.7.4", true)] {
        let stage = start(version).await;
        delete_among_other_writes(&stage.client).await;
        let agent = Agent::default().at(&stage.cluster);
        assert_eq!(deletions(&agent, "/app/").await, [30], "{version}");
        assert_eq!(deletions(&agent, "/unused/").await, [0; 0], "{version}");
        let n_events = metric(&stage.client, EVENTS).await;
        assert_eq!(n_events == 60, is_narrow, "{version}: {n_events}");
    }
}

/// The proxy never answers a progress request.
#[tokio::test]
async fn history_works_through_the_grpc_proxy() {
    let stage = start("3.7.4").await;
    delete_among_other_writes(&stage.client).await;
    let [port] = free_ports();
    let address = format!("127.0.0.1:{port}");
    let arguments = [
        "grpc-proxy".to_owned(),
        "start".to_owned(),
        format!("--endpoints={}", stage.cluster.endpoints()),
        format!("--listen-addr={address}"),
        format!("--data-dir={}", stage.path_text("proxy")),
    ];
    let mut proxy = Process::new("proxy", stage.dir.path(), &tool("3.7.4", "etcd"), &arguments);
    proxy.start().expect("the proxy starts");
    while tokio::net::TcpStream::connect(&address).await.is_err() {
        assert!(proxy.is_running(), "{}", proxy.log_end());
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    let agent = Agent::default().with("--endpoints", &address);
    assert_eq!(deletions(&agent, "/app/").await, [30]);
}

fn peak_memory(cluster: &Cluster) -> u64 {
    cluster.members[0].process.usage().expect("the member runs").peak_rss_bytes
}

/// With a million keys, etcd may answer "request timed out", and finish the deletion afterwards.
async fn delete_all(client: &Client) {
    let request = DeleteRangeRequest {
        key: "/app/".into(),
        range_end: "/app0".into(),
        ..DeleteRangeRequest::default()
    };
    let response = client.kv().delete(request).await;
    let is_empty = async || {
        let request = RangeRequest { key: "/app/0000000".into(), ..RangeRequest::default() };
        client.kv().range(request).await.is_ok_and(|found| found.count == 0)
    };
    until(&format!("the deletion: {response:?}"), Polling::secs(120), is_empty).await;
}

/// `QUORATE_TEST_BENCH_KEYS` sets the number of keys.
async fn undo_a_large_deletion(version: &str) {
    let n =
        std::env::var("QUORATE_TEST_BENCH_KEYS").map_or(30_000, |n| n.parse().expect("a number"));
    let keys = || (0..n).map(|n| (format!("/app/{n:07}"), format!("{n:0100}")));
    let mut stage = start(version).await;
    load(&stage.client, keys()).await;
    delete_all(&stage.client).await;
    load(&stage.client, keys()).await;
    let floor = peak_memory(&stage.cluster);

    // `compact_all` would read all keys at once, and raise the peak.
    compact(&stage.client, pin(&stage).await.revision()).await;
    // The undo's peak must not include the garbage of the plain transactions.
    stage.cluster.kill(0);
    stage.cluster.restart(0).await;
    delete_all(&stage.client).await;
    let agent = Agent::default().at(&stage.cluster);
    let listed = agent.run(&["history", "/app/", "--live", "--deletions"]).await.ok().stdout;
    assert!(listed.contains(&format!("({n} keys)")), "{listed}");
    let undo =
        listed.lines().find_map(|line| line.split_once(" restore-keys ")).expect("a command");
    let line = format!("restore-keys {} --yes --undo-file {}", undo.1, stage.path_text("undo"));
    Agent::default().run(&Vec::from_iter(line.split(' '))).await.ok();
    let peak = peak_memory(&stage.cluster);
    println!("{version}: {} MB, and {} MB with plain transactions", peak >> 20, floor >> 20);
    let all = RangeRequest {
        key: "/app/".into(),
        range_end: "/app0".into(),
        count_only: true,
        ..RangeRequest::default()
    };
    assert_eq!(stage.client.kv().range(all).await.expect("a count").count, n);
    assert!(peak <= 2 * floor);
}

#[tokio::test]
#[ignore = "long"]
async fn a_large_deletion_is_undone_on_3_4() {
    undo_a_large_deletion("3.4.23").await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_large_deletion_is_undone_on_3_5() {
    undo_a_large_deletion("3.5.37").await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_large_deletion_is_undone_on_3_6() {
    undo_a_large_deletion("3.6.18").await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_large_deletion_is_undone_on_3_7() {
    undo_a_large_deletion("3.7.4").await;
}

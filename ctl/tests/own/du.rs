//! `du` on skewed data, compared with what was written, for etcd and Quorate.

use super::doctor::metric;
use crate::lab::{Lab, ctl, ctl_ok, json};
use quorate_client::proto::etcdserverpb::{self as pb, request_op::Request};
use quorate_client::{Client, Config};
use quorate_keyspace::Progress;
use quorate_keyspace::usage::{Options, of_cluster};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use testbed::{Version, programs, reference};

/// The size of each live key, and of each old version or deletion.
#[derive(Default)]
struct Written {
    live: BTreeMap<Vec<u8>, u64>,
    history: Vec<(Vec<u8>, u64)>,
}

impl Written {
    async fn put(&mut self, client: &Client, pairs: impl Iterator<Item = (Vec<u8>, usize)>) {
        let mut success = Vec::new();
        for (key, size) in pairs {
            let old = self.live.insert(key.clone(), (key.len() + size) as u64);
            self.history.extend(old.map(|old| (key.clone(), old)));
            let (key, value) = (key.into(), vec![b'x'; size].into());
            let put = pb::PutRequest { key, value, ..Default::default() };
            success.push(pb::RequestOp { request: Some(Request::RequestPut(put)) });
        }
        client.kv().txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap();
    }

    /// Many small keys, and large values that follow small ones under the same prefix.
    async fn skewed(client: &Client, lab: &Lab) -> Self {
        let mut written = Self::default();
        let one = |key: &str, size| std::iter::once((key.as_bytes().to_vec(), size));
        for batch in 0..40 {
            let event = |n| (format!("/registry/events/ns{batch}/e{n}").into_bytes(), n);
            written.put(client, (0..125).map(event)).await;
        }
        let small = |n| (format!("/registry/configmaps/default/c{n}").into_bytes(), 1);
        written.put(client, (0..25).map(small).chain([(b"\xff\x00/\x1b".to_vec(), 9)])).await;
        for n in 0..6 {
            let key = format!("/registry/configmaps/shop/big{n}");
            written.put(client, one(&key, 800_000 + n)).await;
        }
        for n in 0..12 {
            written.put(client, one("/registry/leases/busy", 20_000 + n)).await;
        }
        let key = "/registry/configmaps/shop/big0";
        lab.ok(&["del", key]);
        let old = written.live.remove(key.as_bytes()).unwrap();
        written.history.push((key.into(), old + key.len() as u64));
        written
    }

    /// Compares a node of the JSON output, and all below it.
    fn check(&self, node: &Value, has_history: bool) {
        use base64::Engine as _;
        let prefix = node["prefix_base64"].as_str().unwrap();
        let prefix = base64::engine::general_purpose::STANDARD.decode(prefix).unwrap();
        let live = self.live.iter().filter(|(key, _)| key.starts_with(&prefix));
        assert_eq!(node["keys"], live.clone().count(), "{node}");
        assert_eq!(node["live_bytes"], live.map(|(_, size)| size).sum::<u64>(), "{node}");
        let history = self.history.iter().filter(|(key, _)| key.starts_with(&prefix));
        let history = has_history.then(|| history.map(|(_, size)| size).sum());
        assert_eq!(node["history_bytes"].as_u64(), history, "{node}");
        let children = node["children"].as_array().unwrap();
        children.iter().for_each(|child| self.check(child, has_history));
    }
}

fn part(usage: &Value, name: &str) -> u64 {
    let parts = usage["database"]["parts"].as_array().unwrap();
    let sum: u64 = parts.iter().map(|part| part["bytes"].as_u64().unwrap()).sum();
    assert_eq!(usage["database"]["total_bytes"], sum, "{usage}");
    parts.iter().find(|part| part["part"] == name).unwrap()["bytes"].as_u64().unwrap()
}

async fn start(program: &Path) -> (Lab, Client) {
    let lab = Lab::start(program, 1, &[]);
    let client = Client::connect(Config::new([&lab.url])).await.unwrap().with_timeout(None);
    (lab, client)
}

#[tokio::test]
async fn sizes_are_exact_in_a_cluster_a_snapshot_and_a_killed_member() {
    let etcd = [Version::V3_4_23, Version::V3_5_1, Version::V3_7_4]
        .map(|version| reference(version, "etcd"));
    for program in etcd.into_iter().chain([programs::server().to_owned()]) {
        let (mut lab, client) = start(&program).await;
        let mut written = Written::skewed(&client, &lab).await;
        lab.ok(&["snapshot", "save", &lab.path("saved.db")]);

        let live = lab.json(&["du", "--depth=3"]);
        written.check(&live["root"], false);
        assert_eq!(live["root"]["live_bytes"], part(&live, "live"));
        let file = json(&["du", "--depth=3", "--file", &lab.path("saved.db")]);
        written.check(&file["root"], true);
        assert_eq!(file["root"]["history_bytes"], part(&file, "history"));
        let length = std::fs::metadata(lab.path("saved.db")).unwrap().len();
        assert_eq!(file["database"]["total_bytes"], length);
        for usage in [&live, &file] {
            let largest = &usage["root"]["children"][0]["children"][0]["children"][0];
            assert_eq!(largest["prefix"], "/registry/configmaps/shop/");
            assert_eq!(usage["largest_keys"][0]["key"], "/registry/configmaps/shop/big5");
            assert_eq!(usage["most_versions"][0]["key"], "/registry/leases/busy");
            assert_eq!(usage["most_versions"][0]["versions"], 12);
        }
        let below = json(&["du", "/registry/conf", "--file", &lab.path("saved.db")]);
        written.check(&below["root"], true);
        assert!(part(&below, "other_keys") > 0 && part(&below, "free") == part(&file, "free"));
        let text = lab.ok(&["du"]);
        assert!(text.contains("not measured"), "{text}");
        assert!(text.contains(r"\xff\x00/"), "{text}");

        let running = ctl(&["du", "--file", &lab.path("m1")]);
        assert!(running.stderr.contains("a running server"));
        written.put(&client, std::iter::once((b"/only/in/the/log".to_vec(), 5))).await;
        // etcd 3.4 and 3.5.1 can acknowledge a write before they log it. A read waits for that.
        client.kv().get("any").await.unwrap();
        lab.cluster.members[0].kill();
        written.check(&json(&["du", "--file", &lab.path("m1")])["root"], true);
    }
}

#[tokio::test]
async fn free_pages_match_etcds_count_and_damage_is_an_error() {
    let (lab, client) = start(&reference(Version::V3_7_4, "etcd")).await;
    let mut written = Written::skewed(&client, &lab).await;
    let revision = client.kv().get("any").await.unwrap().header.unwrap().revision;
    lab.ok(&["compaction", "--physical", &revision.to_string()]);
    let file = &lab.path("saved.db");
    // etcd counts a page as free only some commits after releasing it. Saving a snapshot forces a
    // commit.
    for _ in 0..3 {
        written.put(&client, std::iter::once((b"/commit".to_vec(), 1))).await;
        lab.ok(&["snapshot", "save", file]);
    }
    let (ours, theirs) = (json(&["du", "--file", file]), lab.json(&["du"]));
    let (free, total) = (part(&ours, "free"), ours["database"]["total_bytes"].as_u64().unwrap());
    assert!(free > 800_000 && part(&ours, "history") < 100, "{ours}");
    assert!(free.abs_diff(part(&theirs, "free")) < total / 100, "{ours}\n{theirs}");

    let mut bytes = std::fs::read(file).unwrap();
    let value = bytes.windows(8).rposition(|window| window == b"xxxxxxxx").unwrap();
    bytes[value] = b'y';
    std::fs::write(file, bytes).unwrap();
    let damaged = ctl(&["du", "--file", file]);
    assert!(damaged.stdout.is_empty());
    assert!(damaged.stderr.contains("expected sha256"));
}

#[tokio::test]
async fn a_scan_survives_a_compaction_and_explains_missing_permissions() {
    let (lab, client) = start(&reference(Version::V3_7_4, "etcd")).await;
    let written = Written::skewed(&client, &lab).await;
    let (endpoint, once) = (lab.url.clone(), std::sync::Once::new());
    let compact_midway = Progress::new(move |_, done, _| {
        if done > 1000 {
            once.call_once(|| {
                let revision =
                    &json(&["--endpoints", &endpoint, "put", "outside", "1"])["header"]["revision"];
                ctl_ok(&["--endpoints", &endpoint, "compaction", &revision.to_string()]);
            });
        }
    });
    let options = Options { prefix: "/".into(), depth: 1, top_keys: 1, prefixes_max: 10 };
    let usage = of_cluster(&client, &options, 0, &compact_midway).await.unwrap();
    let below = written.live.iter().filter(|(key, _)| key.starts_with(b"/"));
    assert_eq!(usage.root.size.live_bytes, below.map(|(_, size)| size).sum::<u64>());
    assert!(usage.notes[0].contains("compacted during the scan"), "{:?}", usage.notes);

    lab.run_all(&[
        "user add root:secret",
        "user grant-role root root",
        "user add app:secret",
        "role add app",
        "role grant-permission app read /registry/events/ --prefix",
        "user grant-role app app",
        "auth enable",
    ]);
    lab.ctl(&["--user=app:secret", "du"]).assert_fails("permission denied. Choose a prefix");
    let own = lab.json(&["--user=app:secret", "du", "/registry/events/"]);
    written.check(&own["root"], false);
}

#[tokio::test]
async fn a_scan_keeps_to_its_rate_and_stops_when_it_is_dropped() {
    let (lab, client) = start(&reference(Version::V3_7_4, "etcd")).await;
    let live: u64 = Written::skewed(&client, &lab).await.live.values().sum();
    let started = Instant::now();
    lab.ok(&["du", "--rate=2"]);
    assert!(started.elapsed().as_secs_f64() > live as f64 / f64::from(2 << 20));

    let ranges = || metric(&lab.url, "etcd_mvcc_range_total");
    let (first_page, mut has_begun) = tokio::sync::watch::channel(());
    let progress = Progress::new(move |_, _, _| first_page.send_replace(()));
    let options = Options { prefix: "/".into(), depth: 1, top_keys: 1, prefixes_max: 10 };
    tokio::select! {
        _ = of_cluster(&client, &options, 4 << 20, &progress) => panic!("the scan has several pages"),
        _ = has_begun.changed() => {}
    }
    // A request that was already sent may still arrive.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let before = ranges().await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(ranges().await, before);
}

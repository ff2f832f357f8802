//! Compares the names, types, labels and buckets of all metrics with etcd 3.7.4 and with the reference list.

use super::raw::{ask, post};
use super::scrape::Scrape;
use crate::support::servers::{launch_both, ours};
use testbed::{Cluster, docs};

/// The metrics that a fresh member must expose: those without labels, and labelled ones that have a value from the start.
const REFERENCE: &str = include_str!("metric_reference.txt");
/// Lists the etcd metrics that Quorate lacks, and why.
const METRICS_DOC: &str = "docs/server-reference.md";

/// The names in the table of absent metrics in `docs/server-reference.md`. A trailing `*` is a wildcard.
fn absent() -> Vec<String> {
    let page = docs::read(METRICS_DOC);
    let table = page.split("| absent | why |").nth(1).unwrap();
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    let cells = rows.map(|row| row.split('|').nth(1).unwrap());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect()
}

fn is_absent(absent: &[String], name: &str) -> bool {
    absent.iter().any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name,
    })
}

/// Sends a few requests of every kind, so that each labelled metric gets a value.
fn exercise(cluster: &Cluster) -> Scrape {
    let mut all = Scrape::default();
    for member in &cluster.members {
        let url = &member.client_url;
        for (path, body) in [
            ("/v3/kv/put", r#"{"key":"Zm9v"}"#),
            ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
            ("/v3/kv/range", r#"{"key":"Zm9v","revision":999}"#),
            ("/v3/kv/txn", r#"{"success":[{"request_range":{"key":"Zm9v"}}]}"#),
            ("/v3/kv/deleterange", r#"{"key":"Zm9v"}"#),
            ("/v3/lease/grant", r#"{"TTL":600}"#),
            ("/v3/cluster/member/promote", r#"{"ID":1}"#),
            ("/v3/maintenance/alarm", r#"{"action":1,"alarm":1}"#),
        ] {
            ask(url, &post(path, body));
        }
        for path in ["/health", "/livez", "/readyz"] {
            ask(url, &super::raw::get(path));
        }
        all.join(Scrape::of(url));
        // The second scrape includes the metrics about the first.
        all.join(Scrape::of(url));
    }
    all
}

/// Three active members expose the same metrics as etcd, except those that `docs/server-reference.md` lists as absent.
#[test]
#[ignore = "long"]
fn names_types_labels_and_buckets_are_etcds() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, etcd] = launch_both(dir.path(), 3, &["--metrics=extensive"]);
    let (ours, etcd) = (exercise(&ours), exercise(&etcd));
    let absent = absent();
    let mut differences = Vec::new();
    for (name, kind) in &etcd.kinds {
        match (is_absent(&absent, name), ours.kinds.get(name)) {
            (true, None) => {}
            (true, Some(_)) => {
                differences.push(format!("{name} is exported but documented as absent"))
            }
            (false, None) => differences.push(format!("{name} is missing")),
            (false, Some(our)) if our != kind => {
                differences.push(format!("{name}:\n  etcd {kind:?}\n  ours {our:?}"));
            }
            _ => {}
        }
    }
    for pattern in &absent {
        let is_known = etcd.kinds.keys().any(|name| is_absent(std::slice::from_ref(pattern), name));
        // The only metric that etcd exposes only after a failure.
        let is_rare = pattern == "etcd_network_server_stream_failures_total";
        if !is_known && !is_rare {
            differences.push(format!(
                "{pattern} is listed in docs/server-reference.md, but etcd does not export it"
            ));
        }
    }
    assert!(differences.is_empty(), "{} differ\n{}", differences.len(), differences.join("\n"));
}

/// A fresh member exposes every metric in the reference list with the right type, except those that need an event first.
#[test]
fn a_fresh_member_shows_the_reference_list() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &[]);
    let scrape = Scrape::of(&cluster.members[0].client_url);
    let absent = absent();
    let mut n = 0;
    for line in REFERENCE.lines().filter(|line| !line.starts_with('#')) {
        let (name, kind) = line.split_once(' ').unwrap();
        let found = scrape.kinds.get(name).map(|kind| kind.kind.as_str());
        if is_absent(&absent, name) {
            assert_eq!(found, None, "{name} is exported but documented as absent");
        } else {
            assert_eq!(found, Some(kind), "{name}");
            n += 1;
        }
    }
    assert!(n > 70, "only {n} names were compared");
    assert!(!scrape.kinds.contains_key("grpc_server_handling_seconds"), "not in basic mode");
}

//! The limits of what `doctor` and the dashboard can know about a real cluster, and how they report them.

use super::ctl_ok;
use super::doctor::{doctor_until, entry, etcd, filled, scans};
use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use quorate_cluster::audit::{AuditOptions, Comparison};
use quorate_cluster::model::{Collector, CollectorOptions};
use serde_json::Value;
use std::time::Duration;
use testbed::{Version, reference};

/// Whether the report lists `text` for the `consistency` rule in `list`.
pub(super) fn says(list: &'static str, text: &'static str) -> impl Fn(&Value) -> bool {
    move |report| {
        let mut entries = report[list].as_array().unwrap().iter();
        entries.any(|it| it["rule"] == "consistency" && it.to_string().contains(text))
    }
}

#[test]
fn a_failed_comparison_of_revisions_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = etcd(Version::V3_5_1, dir.path(), 3);
    let endpoint = format!("--endpoints={}", cluster.client_urls()[0]);
    for line in ["user add root:secret", "user add app:secret", "auth enable"] {
        ctl_ok(&[&[&*endpoint], &line.split(' ').collect::<Vec<_>>()[..]].concat());
    }
    let is_reported = says("not_checked", "revisions were not compared");
    let report = doctor_until(&[&endpoint, "--user=app:secret"], is_reported);
    assert!(entry(&report, "passed", "consistency").is_none());
}

/// The first comparison of hashes that an open dashboard makes.
pub(super) async fn dashboard_comparison(client: &Client) -> Comparison {
    let second = Duration::from_secs(1);
    let options = CollectorOptions::new(client.config().clone(), second, second * 5);
    let collector =
        Collector::start(CollectorOptions { audit: Some(AuditOptions::default()), ..options });
    let cluster = collector.wait_until(second * 60, |it| it.audit.data.is_some()).await;
    cluster.audit.data.clone().unwrap().result
}

/// No member stores the hash of a compaction that overlaps the previous one, and the metrics do not show that.
#[tokio::test]
async fn only_one_member_scans_if_the_stored_hashes_are_missing() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, client) = filled(&reference(Version::V3_7_4, "etcd"), dir.path(), 66 << 20).await;
    let now = client.kv().get("any").await.unwrap().header.unwrap().revision;
    for revision in [now - 1, now] {
        client.kv().compact(pb::CompactionRequest { revision, physical: false }).await.unwrap();
    }
    let endpoint = format!("--endpoints={}", cluster.client_urls()[0]);
    doctor_until(&[&endpoint], says("not_checked", "had no stored hash"));
    assert_eq!(scans(&cluster).await, 1);
}

//! The limits of what `doctor` and the dashboard can know about a real cluster, and how they report them.

use super::ctl_ok;
use super::doctor::{doctor_until, entry, etcd};
use serde_json::Value;
use testbed::Version;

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

//! Agents follow the policy, and change it only on request.

use std::fs;

use aws_sdk_s3::types::ObjectLockMode;
use serde_json::json;

use super::site::{Site, start};
use crate::support::{
    Agent, BUCKET, Hook, Inbox, Observed, StrictS3, YEARLY, put, text, write_age_key,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_host_keeps_the_backups_until_its_settings_are_edited() {
    let site = Site::start().await;
    let first = start(&site.host("old"), "--keep-within 90d");
    site.wait_for_two_backups().await;
    first.stop().await;
    let kept = site.ids().await;

    let rebuilt = start(&site.host("rebuilt"), "--keep-last 1");
    site.wait_for_two_backups().await;
    rebuilt.stop().await;
    assert!(site.ids().await.is_superset(&kept));

    let _edited = start(&site.host("rebuilt"), "--keep-last 1 --keep-within off");
    site.wait_for_two_backups().await;
    assert!(site.ids().await.is_disjoint(&kept));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_on_a_standby_reaches_the_active_agent() {
    let site = Site::start().await;
    let on = |name: &str, flags: &[&str]| {
        Observed::start(&site.host(name), &[&YEARLY, flags, &["--lease-duration", "6s"]].concat())
    };
    let active = on("a", &["--delta-every", "off"]);
    active.until_healthy("active").await;
    let standby = on("b", &["--delta-every", "off"]);
    standby.until_healthy("standby").await;
    standby.stop().await;

    let standby = on("b", &["--delta-every", "100ms"]);
    let revision = put(&site.stage.client, "a", "1").await;
    active
        .until(|status| status["role"] == "active" && status["recorded_revision"] == revision)
        .await;

    // Its stale value changes nothing.
    active.stop().await;
    standby.stop().await;
    let restarted = on("a", &["--delta-every", "off"]);
    let revision = put(&site.stage.client, "a", "2").await;
    restarted.until(|status| status["recorded_revision"] == revision).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_without_the_key_stands_by_and_then_fails() {
    let site = Site::start().await;
    let first = start(&site.host("a"), &format!("--encrypt-to {} --delta-every 100ms", site.key));
    first.until_healthy("active").await;
    let keyless = start(&site.host("b"), "");
    keyless.until(|status| status["role"] == "standby").await;
    first.stop().await;
    keyless.until_problem("no key is given").await;
    put(&site.stage.client, "secret", "value").await;

    let back = start(&site.host("a"), &format!("--encrypt-to {}", site.key));
    back.until_healthy("active").await;
    assert!(site.plaintext().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_key_from_the_store_is_never_used() {
    let site = Site::start().await;
    let inbox = Inbox::start().await;
    let agent = start(&inbox.attach(&site.host("a")), &format!("--encrypt-to {}", site.key));
    agent.until_healthy("active").await;
    let foreign = write_age_key(&site.stage.path("foreign.txt"));
    for (year, key) in [(2100, foreign.as_str()), (2101, "none")] {
        let mut forged = site.policy();
        forged["policy"]["settings"]["encrypt-to"] = json!(key);
        forged["policy"]["written_at"] = json!(format!("{year}-01-01T00:00:00Z"));
        let staged = site.stage.path("forged.json");
        fs::write(&staged, forged.to_string()).expect("written");
        fs::rename(staged, site.policy_file()).expect("renamed");
        agent.until_problem(&format!("policy has --encrypt-to {}", &key[..4])).await;
        site.wait_for_two_backups().await;
    }
    inbox.wait_for("check_failed").await;
    let listed = site.stage.store.list().await.to_string();
    assert!(listed.contains(&site.key) && !listed.contains(&foreign), "{listed}");
    assert!(site.plaintext().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_under_unknown_rules_are_kept() {
    let site = Site::start().await;
    let first = start(&site.host("old"), "--keep-within 90d");
    site.wait_for_two_backups().await;
    first.stop().await;
    let kept = site.ids().await;
    fs::write(site.policy_file(), "damaged").expect("written");

    let second = start(&site.host("new"), "--keep-last 1");
    site.wait_for_two_backups().await;
    let later = &site.ids().await - &kept;
    site.wait_for_two_backups().await;
    second.stop().await;
    let left = site.ids().await;
    assert!(left.is_superset(&kept) && !left.is_superset(&later), "{left:?}");
    site.stage.store.backup(&["prune", "--dry-run"]).await.ok().prints("taken under unknown rules");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_cluster_inherits_the_policy() {
    let mut site = Site::start().await;
    let first = start(&site.host("a"), &format!("--encrypt-to {} --delta-every 200ms", site.key));
    first.until_healthy("active").await;
    first.stop().await;
    site.stage.cluster.kill(0);
    let hook = Hook::new("3.7.4");
    let recovery = site.stage.store.manual_recovery(site.stage.dir.path(), &hook);
    let recovery = recovery.with("--identity-file", text(&site.stage.path("key.txt")));
    recovery.run(&["recover", "--yes", "--from-backup", "latest"]).await.ok();

    site.host("blank").backup(&["now"]).await.fails_with(7, "no key is given");
    let second = Observed::start(&site.host("blank").with("--encrypt-to", &site.key), &[]);
    second.until(|status| status["recorded_revision"].is_i64()).await;
    site.wait_for_two_backups().await;
    assert!(site.plaintext().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_host_locks_its_backups() {
    let mut site = Site::start().await;
    let server = StrictS3::start_with_lock(true).await;
    site.stage = site.stage.with_store(Agent::with_s3_at(&server.url, "b"));
    let flags = [&YEARLY[..], &["--object-lock-days", "3", "--object-lock-mode", "compliance"]];
    let first = Observed::start(&site.host("a"), &flags.concat());
    first.until_healthy("active").await;
    first.stop().await;

    site.host("b").back_up().await;
    site.host("c").backup(&["run", "--runs", "1", "--schedule", "@every 1s"]).await.ok();
    let listed = site.stage.store.list().await;
    assert_eq!(listed["backups"].as_array().map(Vec::len), Some(3));
    for backup in listed["backups"].as_array().expect("backups") {
        let key = format!("b/{}", backup["snapshot"]["object"].as_str().expect("a name"));
        let head = server.client().head_object().bucket(BUCKET).key(key).send().await;
        assert_eq!(head.expect("there").object_lock_mode, Some(ObjectLockMode::Compliance));
    }
}

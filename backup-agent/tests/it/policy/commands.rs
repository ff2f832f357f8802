//! Commands that write or prune follow the policy.

use super::site::{Site, start};
use crate::support::{Agent, Observed, YEARLY, text};

/// Leaves a policy, a lease and one backup.
async fn run_until_backed_up(host: &Agent) {
    let agent = Observed::start(host, &YEARLY);
    agent.until_healthy("active").await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_encrypted_backup_keeps_plaintext_out() {
    let site = Site::start().await;
    let Site { stage, key } = &site;
    stage.agent.with("--encrypt-to", key).back_up().await;
    let file = stage.path("saved.db");
    stage.cluster.save(&file);
    stage.agent.backup(&["now"]).await.fails_with(7, "--encrypt-to none");
    stage.agent.backup(&["run", "--runs", "1", "--schedule", "@every 1s"]).await.fails(7);
    stage.store.backup(&["import", text(&file)]).await.fails_with(7, "no key is given");
    assert!(site.plaintext().is_empty());

    stage.agent.backup(&["now", "--encrypt-to", "none"]).await.ok();
    assert_eq!(site.plaintext().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_stale_choice_nor_a_copy_brings_plaintext_in() {
    let site = Site::start().await;
    let Site { stage, key } = &site;
    let plain = Agent::with_directory(&stage.path("plain"));
    plain.at(&stage.cluster).back_up().await;
    let agent = start(&site.host("a"), &format!("--encrypt-to {key}"));
    agent.until_healthy("active").await;
    agent.stop().await;

    stage.agent.backup(&["now", "--encrypt-to", "none"]).await.fails_with(7, "in setup");
    let both = plain.with("--store", text(&stage.store_dir));
    let copied = both.backup(&["copy"]).await.ok();
    assert!(copied.stderr.contains("takes only encrypted backups"), "{}", copied.stderr);
    assert!(site.plaintext().is_empty());
    // The other store now has the policy too.
    plain.at(&stage.cluster).backup(&["now", "--encrypt-to", "none"]).await.fails(7);
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_deletes_what_the_policy_keeps_only_on_request() {
    let site = Site::start().await;
    let agent = start(&site.host("a"), "--keep-within 90d");
    site.wait_for_two_backups().await;
    agent.stop().await;
    let kept = site.ids().await;

    let store = &site.stage.store;
    let stale = store.with_variable("QUORATE_BACKUP_KEEP_WITHIN", "1ms");
    stale.backup(&["prune"]).await.ok();
    store.backup(&["prune", "--keep-last", "1"]).await.ok();
    assert_eq!(site.ids().await, kept);
    store.backup(&["prune", "--keep-last", "1", "--keep-within", "off"]).await.ok();
    assert_eq!(site.ids().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_run_leaves_the_schedule_alone() {
    let site = Site::start().await;
    run_until_backed_up(&site.host("a")).await;
    for host in ["a", "b"] {
        site.host(host).backup(&["run", "--runs", "1", "--schedule", "@every 1s"]).await.ok();
        assert_eq!(site.policy()["policy"]["settings"]["schedule"], YEARLY[1]);
    }
    assert_eq!(site.ids().await.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_keeps_what_its_variables_keep() {
    let site = Site::start().await;
    run_until_backed_up(&site.host("a").with("--keep-last", "1")).await;
    site.stage.agent.back_up().await;

    let store = &site.stage.store;
    store.with_variable("QUORATE_BACKUP_KEEP_WITHIN", "90d").backup(&["prune"]).await.ok();
    assert_eq!(site.ids().await.len(), 2);
    store.backup(&["prune"]).await.ok();
    assert_eq!(site.ids().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_leaves_the_policy_of_another_agents_store_alone() {
    let site = Site::start().await;
    let stage = &site.stage;
    run_until_backed_up(&site.host("a").with("--keep-within", "90d")).await;
    let near = Agent::with_directory(&stage.path("near"));
    run_until_backed_up(&near.at(&stage.cluster).with("--keep-last", "1")).await;

    near.with("--store", text(&stage.store_dir)).backup(&["copy"]).await.ok();
    assert_eq!(site.policy()["policy"]["settings"]["keep-within"], "90d");
    stage.store.backup(&["prune"]).await.ok();
    assert_eq!(site.ids().await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_keeps_plaintext_out_of_an_encrypted_store_without_a_policy() {
    let site = Site::start().await;
    let Site { stage, key } = &site;
    stage.agent.with("--encrypt-to", key).back_up().await;
    let near = Agent::with_directory(&stage.path("near"));
    run_until_backed_up(&near.at(&stage.cluster)).await;

    let both = near.with("--store", text(&stage.store_dir));
    for _ in 0..2 {
        both.backup(&["copy"]).await.ok();
        assert!(site.plaintext().is_empty());
    }
    stage.agent.backup(&["now"]).await.fails(7);
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_that_were_set_up_separately_keep_their_protection() {
    let site = Site::start().await;
    let Site { stage, key } = &site;
    let careful = site.host("a").with("--encrypt-to", key);
    run_until_backed_up(&careful.with("--keep-within", "90d")).await;
    careful.back_up().await;
    let kept = site.ids().await;
    let near = Agent::with_directory(&stage.path("near")).at(&stage.cluster);
    run_until_backed_up(&near.with("--keep-last", "1")).await;

    let both = near.with("--store", text(&stage.store_dir));
    both.backup(&["now"]).await.fails_with(7, "are encrypted");
    let agent = start(&both, &format!("--keep-last 1 --encrypt-to {key}"));
    site.wait_for_two_backups().await;
    agent.stop().await;
    assert!(kept.is_subset(&site.ids().await) && site.plaintext().is_empty());
    assert_eq!(site.policy()["policy"]["settings"]["keep-within"], "90d");
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_combines_a_stores_rules_with_the_others() {
    let site = Site::start().await;
    let stage = &site.stage;
    let url = format!("file://{}?keep-last=1", text(&stage.store_dir));
    run_until_backed_up(&site.host("a").with("--keep-within", "90d")).await;
    stage.agent.back_up().await;
    Agent::default().with_variable("QUORATE_BACKUP_STORE", &url).backup(&["prune"]).await.ok();
    assert_eq!(site.ids().await.len(), 2, "a stale URL keeps less than the policy");

    let mut policy = site.policy();
    let name = format!("keep in file://{}", text(&stage.store_dir));
    policy["policy"]["settings"][name] = "keep-last=1".into();
    std::fs::write(site.policy_file(), policy.to_string()).expect("written");
    stage.store.backup(&["prune", "--keep-within", "1h"]).await.ok();
    assert_eq!(site.ids().await.len(), 2, "the flag is ignored");
    stage.store.backup(&["prune"]).await.ok();
    assert_eq!(site.ids().await.len(), 1);
}

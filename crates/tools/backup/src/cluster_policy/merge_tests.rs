//! Tests of the merge, and of the policy's way through a store.

use std::sync::Arc;

use quorate_advice::Flag;

use super::{Encryption, Origin, Policy, PolicySettings, Source};
use crate::catalogue::Catalogue;
use crate::store::{DirectoryStore, MultiStore, Replica, SnapshotStore};

const CLUSTER: &str = "c1";

fn host(name: &str) -> Source {
    Source { name: name.to_owned(), id: name.to_owned() }
}

/// From `name=value` words.
fn settings(line: &str) -> PolicySettings {
    PolicySettings::of(line.split(' ').filter_map(|word| word.split_once('='))).unwrap()
}

fn founded_with(line: &str) -> Policy {
    let mut policy = Policy { cluster_id: CLUSTER.to_owned(), ..Policy::default() };
    policy.declare(&host("a"), &settings(line));
    Policy { origin: Origin::Stored, ..policy }
}

fn new_key() -> String {
    age::pq::Identity::generate().to_public().to_string()
}

#[test]
fn equal_values_have_equal_text() {
    assert_eq!(
        settings("keep-within=2160h delta-every=0s keep-last=07 object-lock-mode=Compliance"),
        settings(
            "keep-within=90d delta-every=off keep-last=7 object-lock-mode=compliance jitter=1m"
        )
    );
}

#[test]
fn a_newcomer_only_adds_protection() {
    let key = new_key();
    let strong = format!(
        "schedule=@hourly keep-daily=30 keep-within=90d keep-deltas=30d delta-every=10s \
         drill-schedule=@daily object-lock-days=30 object-lock-mode=compliance encrypt-to={key}"
    );
    let weak = "schedule=@daily keep-daily=7 keep-within=off keep-deltas=1d delta-every=off \
                drill-schedule=@weekly object-lock-days=0 object-lock-mode=governance encrypt-to=none";
    for (first, second) in [(strong.as_str(), weak), (weak, strong.as_str())] {
        let mut policy = founded_with(first);
        policy.declare(&host("b"), &settings(second));
        assert_eq!(policy.settings, settings(&strong));
    }
}

#[test]
fn a_newcomer_neither_starts_pruning_nor_swaps_a_rule() {
    let mut keeps_all = founded_with("");
    keeps_all.declare(&host("b"), &settings("keep-daily=7"));
    assert!(keeps_all.rules().unwrap().retention.is_empty());

    let mut daily = founded_with("keep-daily=7");
    daily.declare(&host("b"), &settings("keep-daily=0 keep-weekly=5"));
    assert_eq!(daily.rules().unwrap().retention.keep_daily, 7);
}

#[test]
fn an_edit_applies_and_stale_values_do_not_undo_it() {
    let mut policy = founded_with("keep-daily=30");
    policy.declare(&host("b"), &settings("keep-daily=30"));
    policy.declare(&host("a"), &settings("keep-daily=3"));
    // A restart, an agent that is started by hand, another restart, and a new host.
    for (name, line) in
        [("b", "keep-daily=30"), ("b", ""), ("b", "keep-daily=30"), ("c", "keep-daily=30")]
    {
        policy.declare(&host(name), &settings(line));
        assert_eq!(policy.settings.get(Flag::KeepDaily), Some("3"), "{name}: {line}");
    }
    policy.declare(&host("a"), &settings("keep-daily=30"));
    assert_eq!(policy.settings.get(Flag::KeepDaily), Some("30"));
}

#[test]
fn catching_up_with_the_policy_releases_no_backups() {
    let mut policy = founded_with("keep-daily=7");
    policy.keep_before = Some(jiff::Timestamp::now());
    policy.declare(&host("b"), &settings("keep-daily=30"));
    policy.declare(&host("a"), &settings("keep-daily=30"));
    assert!(policy.keep_before.is_some());
    policy.declare(&host("a"), &settings("keep-daily=31"));
    assert!(policy.keep_before.is_none());
}

#[test]
fn a_withdrawn_request_leaves_only_later_changes() {
    let mut policy = founded_with("keep-daily=30 keep-weekly=5");
    let before = policy.settings.clone();
    let requested = settings("keep-daily=3 keep-weekly=1 object-lock-days=9 store=/b?keep-last=1");
    policy.request(&host("a"), &requested, &settings(""));
    policy.request(&host("b"), &settings("keep-weekly=8"), &settings(""));
    policy.withdraw(&host("a"), &requested, &before);
    assert_eq!(policy.settings, settings("keep-daily=30 keep-weekly=8 encrypt-to=none"));
}

#[test]
fn a_chart_that_is_installed_again_does_not_keep_less() {
    let heir = Policy { cluster_id: "c2".to_owned(), ..Policy::default() };
    let mut policy = founded_with("keep-daily=90").inherited_by(&heir);
    policy.declare(&host("a"), &settings("keep-daily=7 delta-every=10s"));
    assert_eq!(policy.settings, settings("keep-daily=90 delta-every=10s encrypt-to=none"));
    policy.declare(&host("a"), &settings("keep-daily=8"));
    assert_eq!(policy.settings.get(Flag::KeepDaily), Some("8"));
}

#[test]
fn only_an_edit_replaces_a_key_that_is_in_use() {
    let [current, next] = [new_key(), new_key()];
    let mut policy = founded_with(&format!("encrypt-to={current}"));
    policy.declare(&host("b"), &settings(&format!("encrypt-to={next}")));
    assert_eq!(policy.encryption(), Encryption::Keys(vec![current]));
    policy.declare(&host("a"), &settings(&format!("encrypt-to={next}")));
    assert_eq!(policy.encryption(), Encryption::Keys(vec![next]));
}

#[test]
fn a_recovered_cluster_takes_a_new_key_but_no_retired_one() {
    let [old, current, next] = [new_key(), new_key(), new_key()];
    let heir = Policy { cluster_id: "c2".to_owned(), ..Policy::default() };
    let mut policy = founded_with(&format!("encrypt-to={current}")).inherited_by(&heir);
    policy.evidence.retired_keys.insert(old.clone());
    policy.declare(&host("b"), &settings(&format!("encrypt-to={old}")));
    assert_eq!(policy.encryption(), Encryption::Keys(vec![current]));
    policy.declare(&host("c"), &settings(&format!("encrypt-to={next}")));
    assert_eq!(policy.encryption(), Encryption::Keys(vec![next]));
}

#[test]
fn a_stores_own_rules_apply_on_a_host_whose_url_lacks_them() {
    let far = Replica::new(Arc::new(DirectoryStore::new("/far")), None);
    let mut policy = founded_with("keep-daily=7 store=/near,/far?keep-daily=365");
    policy.declare(&host("b"), &settings("keep-daily=7 store=/near,/far"));
    assert_eq!(policy.rules().unwrap().retention_in(&far).keep_daily, 365);
    policy.declare(&host("a"), &settings("store=/near,/far?keep-last=0"));
    assert_eq!(policy.rules().unwrap().retention_in(&far).keep_daily, 7);
}

#[test]
fn a_newcomers_url_keeps_no_less_than_the_policy() {
    let store = Replica::new(Arc::new(DirectoryStore::new("/b")), None);
    let rules_after = |founder: &str| {
        let mut policy = founded_with(founder);
        policy.declare(&host("b"), &settings("store=/b?keep-last=1&keep-daily=3"));
        policy.rules().unwrap().retention_in(&store)
    };
    let rules = rules_after("keep-daily=7 keep-within=36h");
    assert_eq!(rules.counts(), [1, 0, 7, 0, 0]);
    assert_eq!(rules.keep_within, Some(jiff::SignedDuration::from_hours(36)));
    assert!(rules_after("").is_empty());
}

#[test]
fn a_newcomer_adds_a_lock_only_to_a_derived_policy() {
    for (was_derived, lock) in [(true, "object-lock-days=30"), (false, "")] {
        let mut policy = Policy { was_derived, ..founded_with("keep-daily=7") };
        policy.request(&host("a"), &settings("delta-every=10s"), &settings(""));
        policy.declare(&host("b"), &settings("object-lock-days=30 keep-weekly=5"));
        let expected = format!("keep-daily=7 delta-every=10s {lock} encrypt-to=none");
        assert_eq!(policy.settings, settings(&expected));
    }
}

#[test]
fn a_store_without_separate_rules_still_follows_the_common_ones_after_a_merge() {
    let store = Replica::new(Arc::new(DirectoryStore::new("/b")), None);
    let common = "keep-daily=7 store=/b?keep-last=0";
    for (newer, older) in [(common, "keep-daily=7"), ("keep-daily=7", common), (common, common)] {
        let mut policy = founded_with(newer);
        policy.absorb(&founded_with(older));
        policy.request(&host("a"), &settings("keep-daily=90"), &settings(""));
        assert_eq!(policy.rules().unwrap().retention_in(&store).counts(), [0, 0, 90, 0, 0]);
    }
}

#[test]
fn combined_policies_keep_what_each_kept_in_a_store() {
    let store = Replica::new(Arc::new(DirectoryStore::new("/b")), None);
    let weak = "keep-last=2 store=/b?keep-last=3";
    for strong in ["keep-daily=90", "keep-last=1 store=/b?keep-daily=90"] {
        for (newer, older) in [(weak, strong), (strong, weak)] {
            let mut policy = founded_with(newer);
            policy.absorb(&founded_with(older));
            let kept = policy.rules().unwrap().retention_in(&store);
            assert_eq!(kept.counts(), [3, 0, 90, 0, 0], "{newer} and {older}");
        }
    }
}

#[test]
fn a_key_file_that_is_given_as_a_public_key_is_not_shown() {
    let file = "# public key: age1\nAGE-SECRET-KEY-1QQQ";
    let error = PolicySettings::of([("encrypt-to", file)]).unwrap_err().to_string();
    assert!(!error.contains("QQQ"), "{error}");
}

#[test]
fn a_copied_url_keeps_no_less_than_the_policy() {
    let saved = settings("store=/b?keep-last=1");
    let own = "/b?keep-last=1".parse::<crate::store::StoreSpec>().unwrap().keep().unwrap();
    let store = Replica::new(Arc::new(DirectoryStore::new("/b")), own);
    let mut policy = founded_with("keep-daily=7");
    policy.request(&host("b"), &settings(""), &saved);
    policy.declare(&host("b"), &saved);
    assert_eq!(policy.rules().unwrap().retention_in(&store).counts(), [1, 0, 7, 0, 0]);
}

async fn read(store: &dyn SnapshotStore) -> Policy {
    Policy::read(store, &Catalogue::read(store).await.unwrap(), CLUSTER).await.unwrap()
}

async fn declare(store: &dyn SnapshotStore, line: &str) -> crate::error::Result<Policy> {
    Policy::update(store, CLUSTER, |policy| policy.declare(&host("a"), &settings(line))).await
}

#[tokio::test]
async fn the_newest_copy_counts_and_repairs_the_others() {
    let directory = tempfile::tempdir().unwrap();
    let [near, far] = ["near", "far"].map(|name| DirectoryStore::new(directory.path().join(name)));
    let replicas = [&near, &far].map(|store| Replica::new(Arc::new(store.clone()), None));
    let both = MultiStore::new(Vec::from(replicas), 1);
    let mut outdated = declare(&both, "keep-daily=7").await.unwrap();
    declare(&far, "keep-daily=90").await.unwrap();

    assert!(!outdated.save(&both).await.unwrap());
    assert!(read(&both).await.save(&both).await.unwrap());
    assert_eq!(read(&near).await.settings.get(Flag::KeepDaily), Some("90"));
}

#[tokio::test]
async fn no_policy_is_founded_while_a_store_may_have_one() {
    let directory = tempfile::tempdir().unwrap();
    let roots = ["near", "far"].map(|name| directory.path().join(name));
    std::fs::write(&roots[1], "not a directory").unwrap();
    let replicas = roots.map(|root| Replica::new(Arc::new(DirectoryStore::new(root)), None));
    let both = MultiStore::new(Vec::from(replicas), 1);
    let error = declare(&both, "keep-last=1").await.unwrap_err().to_string();
    assert!(error.contains("may have the cluster's policy"), "{error}");
    assert!(read(&both).await.keep_before > Some(jiff::Timestamp::now()));
}

#[tokio::test]
async fn a_newer_format_is_not_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let store = DirectoryStore::new(directory.path());
    let newer = r#"{"format_version": 2, "policy": []}"#;
    store.put_bytes("c1/policy.json", newer.into()).await.unwrap();
    let error = declare(&store, "keep-last=1").await.unwrap_err().to_string();
    assert!(error.contains("newer release"), "{error}");
}

//! Two clusters back up into one store, and this host belongs to one of them.

use std::collections::BTreeSet;

use super::site::Source::{DefaultEndpoint, Member, Service};
use super::site::Which::Wanted;
use super::site::{Cluster, Site};

const PRUNE: &str = "backup prune --keep-last 1";
const AMBIGUOUS: &str = "backups of 2 clusters";

fn back_up(site: &Site, cluster: &Cluster) {
    cluster.etcdctl(&["put", "/changed", "value"]);
    site.run(&format!("backup now --store {} --endpoints {}", site.store(), cluster.url())).ok();
}

/// Each cluster gets two backups, and shows a sign of life after the other's first.
fn share(site: &Site) {
    for cluster in [&site.wanted, &site.other].repeat(2) {
        back_up(site, cluster);
    }
}

/// The clusters that `prune` would delete backups of.
fn pruned(site: &Site, flags: &str) -> BTreeSet<String> {
    let report = site.run(&format!("{PRUNE} --dry-run --output json {flags}")).ok().json();
    let decisions = report["plan"]["decisions"].as_array().expect("decisions").iter();
    let deleted = decisions.filter(|decision| decision["keep"] == false);
    deleted.map(|decision| decision["cluster_id"].as_str().expect("an ID").to_owned()).collect()
}

#[test]
fn prune_deletes_only_what_the_clusters_agent_would() {
    let mut site = Site::new(&[(Service, Wanted), (Member, Wanted)]);
    back_up(&site, &site.other);
    back_up(&site, &site.other);
    site.run(PRUNE).ok().prints("0 backups deleted");

    share(&site);
    let wanted = BTreeSet::from([site.wanted.id.clone()]);
    let other = BTreeSet::from([site.other.id.clone()]);
    let store = format!("--store {}", site.store());
    assert_eq!(pruned(&site, ""), wanted);
    assert_eq!(pruned(&site, "--local"), wanted);
    assert_eq!(pruned(&site, &format!("{store} --endpoints {}", site.other.url())), other);
    assert_eq!(pruned(&site, &format!("--cluster-id {}", site.other.id)), other);

    // A cluster that is down is known by the addresses that it has advertised.
    site.wanted.member.kill();
    site.other.member.kill();
    let unknown = format!("{PRUNE} {store} --endpoints {}", site.wanted.second_url);
    site.assert_refuses(&unknown, "Add --cluster-id");
    // The service's rules are not for the other cluster.
    site.assert_refuses(&format!("{PRUNE} --endpoints {}", site.other.url()), "Add --cluster-id");
    site.run(PRUNE).ok().prints("1 backups deleted");
    assert_eq!(pruned(&site, &store), other);
}

#[test]
fn prune_with_only_a_store_covers_every_cluster_and_names_them() {
    let site = Site::new(&[]).with_own_store();
    share(&site);
    let plan = site.run(PRUNE).ok().stdout;
    for cluster in [&site.wanted, &site.other] {
        let is_deleted = |row: &str| row.starts_with("delete") && row.contains(&cluster.id);
        assert!(plan.lines().any(is_deleted), "{plan}");
    }
}

#[test]
fn this_hosts_cluster_is_the_default_of_cluster_id() {
    for source in [Service, Member, DefaultEndpoint] {
        let site = Site::new(&[(source, Wanted)]);
        let mut site = if source == Service { site } else { site.with_own_store() };
        share(&site);
        for line in ["backup status", "backup check --output json", "backup keys"] {
            site.assert_uses_wanted(line);
        }
        for line in ["backup status", "backup verify latest", "history /who/"] {
            site.run(line).ok();
        }
        site.wanted.etcdctl(&["del", "/changed"]);
        site.run("restore-keys /changed --from-backup latest --dry-run").ok();
        site.wanted.member.kill();
        if source == DefaultEndpoint {
            site.assert_refuses("backup status", AMBIGUOUS);
        } else {
            site.assert_uses_wanted("backup status");
        }
    }
}

#[test]
fn this_hosts_cluster_is_no_default_if_it_may_have_come_back_empty() {
    let mut site = Site::new(&[(Member, Wanted)]).with_own_store();
    back_up(&site, &site.other);
    back_up(&site, &site.wanted);
    for line in ["backup check", "backup keys", "backup fetch latest latest.db"] {
        site.run(line).fails_with(7, AMBIGUOUS);
    }
    back_up(&site, &site.other);
    site.run("backup check").ok();

    site.replace_wanted();
    back_up(&site, &site.wanted);
    site.run("backup check").fails_with(7, "backups of 3 clusters");
}

#[test]
fn this_hosts_cluster_is_no_default_beside_a_live_relative() {
    let mut site = Site::new(&[(Member, Wanted)]).with_own_store();
    // Both get the same history, so the store takes the second for a restore of the first.
    site.replace_wanted();
    site.replace_other();
    share(&site);
    site.run("backup check").fails_with(7, AMBIGUOUS);
    site.run("backup check --local").ok();
}

#[test]
fn status_says_whose_backups_it_has_judged() {
    let site = Site::new(&[(Member, Wanted)]).with_own_store();
    back_up(&site, &site.other);
    let shown = site.run("backup status").ok().stdout;
    let row = format!("Cluster         {:.8} (bravo)\n", site.other.id);
    assert!(shown.starts_with("OK  ") && shown.contains(&row), "{shown}");
}

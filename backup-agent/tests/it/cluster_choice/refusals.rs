//! Where a command could mean two clusters, or would mix one cluster with the store of another.

use super::site::Source::{
    BackupVariable, ConfigFile, DefaultEndpoint, EtcdctlVariable, Member, Profile, Service,
};
use super::site::Which::{Other, Wanted};
use super::site::{SNAPSHOT, Site};
use super::table::READERS;

const TWO_CLUSTERS: &str = "are different clusters";

fn assert_all_refuse(site: &Site, reason: &str) {
    let restore = format!("restore-keys /lost --from-file {SNAPSHOT} --yes");
    for line in READERS.into_iter().chain(["ctl put /lost value", "backup now", &restore]) {
        site.assert_refuses(line, reason);
    }
    assert!(site.is_store_empty() && !site.wanted.has("/lost") && !site.other.has("/lost"));
}

#[test]
fn variables_must_agree() {
    for backups in [BackupVariable, ConfigFile] {
        let site = Site::new(&[(backups, Wanted), (EtcdctlVariable, Other)]).with_own_store();
        assert_all_refuse(&site, TWO_CLUSTERS);
        let doctor = site.run("doctor --user=root");
        assert_eq!((doctor.code, &*doctor.stdout), (3, ""), "a prompt or a verdict");
        site.assert_uses_wanted(&format!("backup keys --live --endpoints {}", site.wanted.url()));
    }
}

#[test]
fn a_variable_of_a_cluster_that_is_down_is_not_replaced() {
    let sources = [(EtcdctlVariable, Wanted), (DefaultEndpoint, Other), (Member, Other)];
    let mut site = Site::new(&sources).with_own_store();
    site.wanted.member.kill();
    site.assert_refuses("ctl --command-timeout 1s put /lost value", "");
    site.assert_refuses("backup now", site.wanted.url());
    assert!(!site.other.has("/lost"));
    // The shell's variable must not stand in the way of a recovery.
    assert!(!site.run("recover --dry-run").stderr.contains("is not the cluster of this host"));
}

#[test]
fn this_host_and_its_service_must_agree() {
    let site = Site::new(&[(Member, Wanted), (Service, Other)]).with_own_store();
    assert_all_refuse(&site, TWO_CLUSTERS);
    site.assert_uses_wanted("ctl get --prefix /who/ --local");
}

#[test]
fn the_services_store_comes_with_its_cluster() {
    let site = Site::new(&[(Service, Wanted), (DefaultEndpoint, Other), (Member, Other)]);
    site.assert_uses_wanted("backup now --output json");
    site.assert_uses_wanted("backup diff --from-file snapshot.db");
}

#[test]
fn the_services_store_is_not_used_with_another_cluster() {
    let mut site = Site::new(&[(Service, Wanted), (EtcdctlVariable, Other)]);
    let by_flag = format!("backup now --endpoints {}", site.other.second_url);
    for line in ["backup now", &by_flag, "backup list", "backup prune"] {
        site.assert_refuses(line, "is another cluster");
    }
    site.wanted.member.kill();
    site.assert_refuses("backup now", "may be another");
    assert!(site.is_store_empty());
}

#[test]
fn the_services_store_is_used_with_its_cluster_at_any_address() {
    let mut site = Site::new(&[(Service, Wanted)]);
    let flag = format!("--endpoints {}", site.wanted.second_url);
    site.assert_uses_wanted(&format!("backup now --output json {flag}"));
    assert!(!site.is_store_empty());

    // An outage is when the store is needed.
    site.wanted.member.kill();
    site.assert_uses_wanted(&format!("backup keys {flag}"));
    site.assert_refuses(&format!("backup now {flag}"), "does not respond");
}

#[test]
fn etcdctl_detects_nothing() {
    let site = Site::new(&[(BackupVariable, Wanted), (Service, Wanted), (Member, Wanted)]);
    site.run_as("etcdctl", "--command-timeout 1s put /lost value").fails(1);
    assert!(!site.wanted.has("/lost"));
}

#[test]
fn etcdctl_rejects_a_flag_beside_its_variable() {
    let site = Site::new(&[(EtcdctlVariable, Other)]);
    let line = format!("--endpoints {} get --prefix /who/", site.wanted.url());
    let refused = site.run_as("etcdctl", &line).fails(1).stderr;
    assert!(refused.contains("conflicting environment variable"), "{refused}");
    site.assert_uses_wanted(&format!("ctl {line}"));
}

#[test]
fn setup_does_not_move_the_service_to_another_cluster_unasked() {
    let site = Site::new(&[(Service, Wanted)]);
    let setup = format!("backup setup --dry-run --endpoints {}", site.other.url());
    site.assert_refuses(&setup, "this host backs up only one");
    site.assert_uses_wanted(&format!(
        "backup setup --dry-run --endpoints {}",
        site.wanted.second_url
    ));
}

#[test]
fn rejoin_does_not_take_a_wiped_host_from_its_working_cluster() {
    let peer_url = "http://127.0.0.2:2380";
    let mut site = Site::new(&[(DefaultEndpoint, Wanted)]).with_wiped_member(peer_url);
    let rejoin = format!("rejoin --dry-run --endpoints {}", site.other.url());
    let is_refused = |site: &Site| site.run(&rejoin).stderr.contains("m is a member of cluster");
    assert!(!is_refused(&site), "its cluster does not list it yet");

    site.wanted.etcdctl(&["member", "add", "m", "--learner", "--peer-urls", peer_url]);
    assert!(is_refused(&site));
    let refusal = site.run(&rejoin).fails(7).stderr;
    for part in [&site.wanted.id[..8], &site.other.id[..8], "ctl member remove"] {
        assert!(refusal.contains(part), "{refusal}");
    }

    site.wanted.member.kill();
    assert!(!is_refused(&site), "its cluster is down");
}

#[test]
fn a_verdict_is_about_the_backups_of_the_named_cluster() {
    let mut site = Site::new(&[]).with_own_store();
    site.run(&format!("backup now --endpoints {}", site.wanted.url())).ok();
    for command in ["backup status", "backup check"] {
        site.run(&format!("{command} --endpoints {}", site.wanted.url())).ok();
        site.run(&format!("{command} --endpoints {}", site.other.url())).fails(4);
    }
    site.replace_wanted();
    site.run(&format!("backup check --endpoints {}", site.wanted.url())).fails(4);
    let earlier = site.run(&format!("backup keys --endpoints {}", site.wanted.url()));
    assert!(earlier.stdout.contains("/who/alpha"), "{}", earlier.stderr);
}

#[test]
fn a_named_cluster_is_the_default_of_cluster_id() {
    let mut site = Site::new(&[]).with_own_store();
    let wanted = format!("--endpoints {}", site.wanted.url());
    let other = format!("--endpoints {}", site.other.url());
    site.run(&format!("backup now {wanted}")).ok();
    for line in ["history /who/", "backup keys", "backup verify latest"] {
        site.assert_refuses(&format!("{line} {other}"), "no backups of cluster");
    }
    let copy = format!("restore-keys /who/ --from-backup latest --dry-run {other}");
    site.assert_refuses(&copy, "add --allow-other-cluster");
    site.run(&format!("{copy} --allow-other-cluster")).ok();

    site.run(&format!("backup now {other}")).ok();
    site.assert_refuses("history /who/", "backups of 2 clusters");
    site.run(&format!("history /who/ {wanted}")).ok();
    // Until the first cluster shows a sign of life, the second may be the first without its data.
    let fetch = format!("backup fetch latest latest.db {other}");
    site.assert_refuses(&fetch, "backups of 2 clusters");
    site.run(&format!("backup now {wanted}")).ok();
    assert!(site.other.is_shown_in(&site.run(&fetch).stdout));
    site.assert_uses_wanted(&format!("backup keys --endpoints {}", site.wanted.second_url));
    site.run(&format!("backup check {wanted}")).ok();
    site.wanted.member.kill();
    site.assert_uses_wanted(&format!("backup keys {wanted}"));
}

#[test]
fn a_profiles_name_is_only_for_its_cluster() {
    let site = Site::new(&[(Profile, Wanted)]);
    let check = |url: &str| site.run(&format!("--check --endpoints {url}")).stdout;
    assert!(check(&site.wanted.second_url).contains("named:"));
    let other = check(site.other.url());
    assert!(other.contains("1 of 1 alive") && !other.contains("named"), "{other}");
}

#[test]
fn an_undo_after_local_can_be_pasted() {
    let site = Site::new(&[(Member, Wanted), (EtcdctlVariable, Other)]);
    let history = site.run("history /lost --live --deletions --local --output json").ok().json();
    let undo = history["events"][0]["undo"].as_str().expect("a command");
    let (_, words) = undo.split_once("quorate ").expect("our command");
    site.run(&format!("{words} --yes")).ok();
    assert!(site.wanted.has("/lost") && !site.other.has("/lost"));
}

#[test]
fn old_members_at_the_services_endpoints_do_not_hide_this_hosts_cluster() {
    let site = Site::new(&[(DefaultEndpoint, Wanted)]).with_split_service();
    for line in ["doctor -w json", "--once", "ctl get --prefix /who/"].repeat(3) {
        site.assert_uses_wanted(line);
    }
}

#[test]
fn the_service_does_not_stand_in_for_members_of_several_clusters() {
    let site = Site::new(&[(Member, Wanted), (Service, Other)]).with_second_member();
    site.assert_refuses("ctl put /lost value", "detect");
    assert!(!site.wanted.has("/lost") && !site.other.has("/lost"));
}

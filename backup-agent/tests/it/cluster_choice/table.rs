//! Crosses every command that connects with every source. The sources that it overrides lead to the other cluster.

use super::site::Source::{
    BackupVariable, ConfigFile, DefaultEndpoint, EtcdctlVariable, Flag, Local, Member, Profile,
    QuoratectlVariable, Service,
};
use super::site::{SNAPSHOT, Site, Source, Which, etcd};
use crate::support::RunOutput;

/// Each changes nothing, and shows the member's name, the cluster's ID or a key with that name.
pub const READERS: [&str; 7] = [
    "--once",
    "--output json",
    "doctor -w json",
    "ctl get --prefix /who/",
    "backup keys --live",
    "history --live /who/",
    "backup diff --from-file snapshot.db",
];

const SETUP: &str = "backup setup --dry-run";

fn check(winner: Source, losers: &[Source]) {
    let mut sources = vec![(winner, Which::Wanted)];
    sources.extend(losers.iter().map(|source| (*source, Which::Other)));
    let site = Site::new(&sources);
    let site = &if winner == Service { site } else { site.with_own_store() };

    site.assert_uses_wanted("backup now --output json");
    std::thread::scope(|scope| {
        for line in READERS {
            scope.spawn(move || site.assert_uses_wanted(line));
        }
        scope.spawn(|| check_drill(site, winner));
    });
    check_setup(site, winner);
    check_recovery(site, winner);
    site.run(&format!("restore-keys /lost --from-file {SNAPSHOT} --yes")).ok();
    assert!(site.wanted.has("/lost") && !site.other.has("/lost"));
}

/// The backup is of the wanted cluster, so it equals only that. A drill looks for no cluster, because it must work without one.
fn check_drill(site: &Site, winner: Source) {
    let drill = format!("backup drill --output json --server-binary {}", etcd().display());
    let report = site.run(&drill).ok().json();
    let is_detected = matches!(winner, DefaultEndpoint | Member);
    let expected = is_detected.then_some("no --endpoints were given");
    assert_eq!(report["not_compared"].as_str(), expected, "{report:#}");
}

fn check_setup(site: &Site, winner: Source) {
    match winner {
        // A variable for etcdctl must not move the service.
        QuoratectlVariable | EtcdctlVariable => site.assert_refuses(SETUP, "different clusters"),
        // Anyone can listen there later, so it is never saved.
        DefaultEndpoint => {
            let RunOutput { stdout, stderr, .. } = site.run(SETUP);
            let is_member = site.other.is_shown_in(&stdout) && !site.wanted.is_shown_in(&stdout);
            assert!(is_member, "{stdout}\n{stderr}");
        }
        _ => site.assert_uses_wanted(SETUP),
    }
}

/// Wherever a cluster is named, this host's member belongs to the other one.
fn check_recovery(site: &Site, winner: Source) {
    let is_named = !matches!(winner, Local | Service | DefaultEndpoint | Member);
    for (line, reason, is_refused) in [
        ("recover --dry-run", "is not the cluster of this host", is_named),
        // A variable must not make an emptied host join its cluster.
        ("rejoin --dry-run", "is a member of another cluster", matches!(winner, Flag | Profile)),
    ] {
        let RunOutput { stdout, stderr, .. } = site.run(line);
        assert_eq!(stderr.contains(reason), is_refused, "{line}:\n{stdout}\n{stderr}");
    }
}

/// Without a flag or a profile, the two sets of variables would contradict each other.
const BELOW_PROFILE: [Source; 7] = [
    BackupVariable,
    ConfigFile,
    QuoratectlVariable,
    EtcdctlVariable,
    Service,
    DefaultEndpoint,
    Member,
];

#[test]
fn a_flag() {
    check(Flag, &[&[Profile][..], &BELOW_PROFILE].concat());
}

#[test]
fn the_local_flag() {
    check(Local, &[BackupVariable, ConfigFile, EtcdctlVariable, Service, DefaultEndpoint]);
}

#[test]
fn a_profile() {
    check(Profile, &BELOW_PROFILE);
}

#[test]
fn the_backups_variable() {
    check(BackupVariable, &[ConfigFile, Service, DefaultEndpoint, Member]);
}

#[test]
fn the_config_file() {
    check(ConfigFile, &[Service, DefaultEndpoint, Member]);
}

#[test]
fn our_variable() {
    check(QuoratectlVariable, &[EtcdctlVariable, Service, DefaultEndpoint, Member]);
}

#[test]
fn etcdctls_variable() {
    check(EtcdctlVariable, &[Service, DefaultEndpoint, Member]);
}

#[test]
fn the_default_endpoint() {
    check(DefaultEndpoint, &[Member]);
}

#[test]
fn this_hosts_member() {
    check(Member, &[]);
}

#[test]
fn several_members_of_one_cluster() {
    let site = Site::new(&[]).with_two_members();
    for line in READERS {
        site.assert_uses_wanted(line);
    }
    for line in ["doctor", "--once"] {
        let notes = site.run(line).stderr;
        assert_eq!(notes.matches("using this host's members at").count(), 1, "{notes}");
        assert!(notes.contains(site.wanted.url()) && notes.contains(&site.wanted.second_url));
    }
}

#[test]
fn the_service() {
    check(Service, &[]);
}

#[test]
fn a_key_comes_back_into_the_cluster_that_it_was_deleted_from() {
    let sources = [(EtcdctlVariable, Which::Wanted), (DefaultEndpoint, Which::Other)];
    let site = Site::new(&sources).with_own_store();
    site.wanted.etcdctl(&["put", "/lost", "value"]);
    site.run("ctl del /lost").ok();
    assert!(!site.wanted.has("/lost"));
    site.run(&format!("restore-keys /lost --from-file {SNAPSHOT} --yes")).ok();
    assert!(site.wanted.has("/lost") && !site.other.has("/lost"));
    site.run("backup now").ok();
    site.assert_uses_wanted("backup keys");
}

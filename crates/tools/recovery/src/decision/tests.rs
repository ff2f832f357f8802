//! Plays every combination of hosts to its end, from every host, with the answers that the wizard selects.

use jiff::Timestamp;
use quorate_observe::member_address::{Address, ListedBy};

use super::*;
use crate::facts::{Backup, ClusterSurvey, Data, Host, Log, Presence, Replacement, Serving};
use crate::sources::{Comparison, Origin, RecoverySource};

const NEWEST: i64 = 366;
const BEHIND: i64 = 300;
const EMPTY: i64 = 1;
const OLD_BACKUP: i64 = 250;
const ID: &str = "a1";
const SCRIPT: Answers = Answers {
    skips_hosts: true,
    skips_repair: true,
    replaces_cluster: false,
    has_named_source: false,
    is_script: true,
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Disk {
    Revision(i64),
    Wiped,
    Damaged,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Machine {
    Off,
    Stopped(Disk),
    Running(i64),
}

use Machine::{Off, Running, Stopped};

/// Intact, behind, empty, damaged, stopped and off.
const STATES: [Machine; 6] = [
    Running(NEWEST),
    Stopped(Disk::Revision(BEHIND)),
    Running(EMPTY),
    Stopped(Disk::Damaged),
    Stopped(Disk::Revision(NEWEST)),
    Off,
];
const MORE_STATES: [Machine; 3] =
    [Running(BEHIND), Stopped(Disk::Revision(EMPTY)), Stopped(Disk::Wiped)];

#[derive(Clone, Debug)]
struct World {
    /// The operator is on the first.
    hosts: Vec<Machine>,
    backup: Option<i64>,
}

impl Machine {
    fn revision(self) -> Option<i64> {
        match self {
            Running(revision) | Stopped(Disk::Revision(revision)) => Some(revision),
            Off | Stopped(_) => None,
        }
    }
}

impl World {
    /// The revision of the quorum that a running member is part of. Those that were started empty elect each other.
    fn quorum_of(&self, own: i64) -> Option<i64> {
        let peers = self.hosts.iter().filter_map(|host| match host {
            Running(other) if (*other == EMPTY) == (own == EMPTY) => Some(*other),
            _ => None,
        });
        (peers.clone().count() * 2 > self.hosts.len()).then(|| peers.max().unwrap_or(own))
    }

    fn best_revision(&self) -> i64 {
        let revisions = self.hosts.iter().filter_map(|host| host.revision());
        revisions.chain(self.backup).max().unwrap_or(EMPTY)
    }

    fn survey(&self, examined: &[usize]) -> ClusterSurvey {
        let hosts = (0..self.hosts.len()).map(|index| self.host(index, examined.contains(&index)));
        ClusterSurvey {
            hosts: hosts.collect(),
            backup: self.backup.map(backup),
            ..ClusterSurvey::default()
        }
    }

    fn host(&self, index: usize, is_examined: bool) -> Host {
        let machine = self.hosts[index];
        let n_members = self.hosts.len();
        let presence = match machine {
            Off => Presence::Silent,
            Stopped(_) => Presence::Stopped,
            Running(own) => self
                .quorum_of(own)
                .map_or(Presence::Runs, |revision| serves(index, ID, revision, n_members)),
        };
        let data = match (machine, machine.revision()) {
            _ if !is_examined => Data::NotExamined,
            (_, Some(revision)) => Data::Readable(log(ID, revision, n_members)),
            (Stopped(Disk::Damaged), _) => Data::Damaged("a page is missing".into()),
            _ => Data::Absent,
        };
        host(index, presence, data)
    }
}

fn host(index: usize, presence: Presence, data: Data) -> Host {
    let address = Address {
        name: format!("m{index}"),
        peer_urls: Vec::new(),
        client_urls: Vec::new(),
        listed_by: if data == Data::NotExamined { ListedBy::Data } else { ListedBy::Operator },
    };
    Host { address, is_here: index == 0, presence, data }
}

fn serves(index: usize, id: &str, revision: i64, n_members: usize) -> Presence {
    let url = format!("http://m{index}:2379");
    Presence::Serves(Serving { url, cluster_id: id.into(), revision: Some(revision), n_members })
}

fn log(id: &str, revision: i64, n_members: usize) -> Log {
    Log {
        cluster_id: id.into(),
        n_members,
        n_voters: n_members,
        is_voter: true,
        // An empty member has campaigned for long, so Raft's own comparison would prefer it.
        end: (if revision == EMPTY { 99 } else { 2 }, revision.unsigned_abs()),
        revision,
        revision_max: Some(revision),
        is_empty: revision == EMPTY,
        problem: None,
    }
}

fn backup(revision: i64) -> Backup {
    Backup {
        cluster_id: ID.into(),
        scope: format!("{ID}.1"),
        revision,
        taken_at: Timestamp::UNIX_EPOCH,
        n_keys: 10,
        precedes_wipe: false,
    }
}

/// The revision that the planner's ranking selects.
fn recovered(survey: &ClusterSurvey, sorted: &Sorted) -> i64 {
    let stored = |backup: &Backup| RecoverySource {
        origin: Origin::Backup { id: String::new() },
        log_end: None,
        ..RecoverySource::example("", (0, 0), backup.revision)
    };
    let logs = sorted.survivors.iter().filter_map(|index| survey.hosts[*index].log());
    let mut sources =
        Vec::from_iter(logs.map(|log| RecoverySource::example("", log.end, log.revision)));
    assert!(sources.iter().all(|source| source.revision > EMPTY), "an empty survivor");
    sources.extend(survey.backup.iter().map(stored));
    Comparison::of(sources, Vec::new()).sources.first().map_or(EMPTY, |best| best.revision)
}

/// Returns the revision of the cluster that serves in the end.
fn play(start: &World) -> i64 {
    let mut world = start.clone();
    let mut examined = vec![0];
    let mut answers = Answers::default();
    for _ in 0..8 {
        let survey = world.survey(&examined);
        match decide(&survey, answers) {
            Decision::Examine(hosts) => examined.extend(hosts),
            Decision::Stale { .. } => answers.replaces_cluster = true,
            Decision::Start(hosts) => {
                for index in &hosts {
                    assert!(examined.contains(index), "{start:?}");
                    world.hosts[*index] = Running(world.hosts[*index].revision().unwrap());
                }
                let revision = world.hosts[hosts[0]].revision().unwrap();
                assert!(world.quorum_of(revision).is_some(), "no quorum after a start: {start:?}");
            }
            Decision::Rejoin { cluster, hosts } => {
                let revision = cluster.revision.unwrap();
                for index in hosts {
                    assert!(world.hosts[index].revision() <= Some(revision), "{start:?}");
                    world.hosts[index] = Running(revision);
                }
            }
            Decision::Serves(cluster) => {
                let is_whole = survey.hosts.iter().all(|it| !it.is_up() || it.serving().is_some());
                assert!(is_whole, "a host is left out: {start:?}");
                return cluster.revision.unwrap();
            }
            Decision::Recover(sorted) => {
                let is_stopped_first = |host: &Host| !host.is_running() || host.is_examined();
                assert!(survey.hosts.iter().all(is_stopped_first), "a second cluster: {start:?}");
                assert_eq!(sorted.conflict, None, "{start:?}");
                return recovered(&survey, &sorted);
            }
        }
    }
    panic!("the wizard does not end: {start:?}");
}

/// Every order of the hosts occurs, so the operator is on each of them once.
fn play_all(n_hosts: u32, states: &[Machine]) -> usize {
    let mut n_cases = 0;
    for number in 0..states.len().pow(n_hosts) {
        let state = |place| states[number / states.len().pow(place) % states.len()];
        let hosts = Vec::from_iter((0..n_hosts).map(state));
        if hosts[0] == Off {
            continue;
        }
        for backup in [None, Some(OLD_BACKUP), Some(NEWEST)] {
            let world = World { hosts: hosts.clone(), backup };
            assert_eq!(play(&world), world.best_revision(), "{world:?}");
            n_cases += 1;
        }
    }
    n_cases
}

#[test]
fn three_hosts_keep_every_write() {
    assert_eq!(play_all(3, &[&STATES[..], &MORE_STATES].concat()), 1944);
}

#[test]
fn five_hosts_keep_every_write() {
    assert_eq!(play_all(5, &STATES), 19440);
}

#[test]
fn a_lone_survivor_and_a_healthy_cluster_get_no_question() {
    let decide = |hosts: [Machine; 3]| {
        let world = World { hosts: hosts.into(), backup: Some(OLD_BACKUP) };
        decide(&world.survey(&[0]), Answers::default())
    };
    let alone = Sorted { survivors: vec![0], ..Sorted::default() };
    assert_eq!(decide([Running(NEWEST), Off, Off]), Decision::Recover(alone));
    assert!(matches!(decide([Running(NEWEST); 3]), Decision::Serves(_)));
    assert!(matches!(decide([Running(NEWEST), Running(NEWEST), Off]), Decision::Serves(_)));
}

#[test]
fn a_script_is_never_asked_and_gives_up_no_writes() {
    let decide = |hosts: [Machine; 3], backup| {
        decide(&World { hosts: hosts.into(), backup }.survey(&[0]), SCRIPT)
    };
    let stopped = Stopped(Disk::Revision(NEWEST));
    let survivors = |decision| match decision {
        Decision::Recover(sorted) => sorted.survivors,
        other => panic!("{other:?}"),
    };
    assert_eq!(survivors(decide([stopped; 3], None)), [0]);
    assert!(survivors(decide([Running(EMPTY), stopped, stopped], None)).is_empty());
    assert!(matches!(decide([Running(BEHIND); 3], Some(NEWEST)), Decision::Stale { .. }));
}

#[test]
fn the_result_of_a_recovery_is_current() {
    // Without a raised revision, only the record shows which is newer.
    for (revision, is_recorded) in [(1_000_000_300, false), (BEHIND, true)] {
        let replacement = Replacement { old: ID.into(), new: "b2".into() };
        let mut hosts = vec![
            host(0, serves(0, "b2", revision, 1), Data::Readable(log("b2", revision, 1))),
            host(1, serves(1, ID, NEWEST, 3), Data::Readable(log(ID, NEWEST, 3))),
            host(2, serves(2, ID, NEWEST, 3), Data::Readable(log(ID, NEWEST, 3))),
        ];
        for old_hosts in [[1, 2], [0, 1], [0, 2]] {
            let replacements = Vec::from_iter(is_recorded.then(|| replacement.clone()));
            let survey =
                ClusterSurvey { hosts: hosts.clone(), replacements, ..ClusterSurvey::default() };
            let Decision::Rejoin { cluster, hosts: outside } = decide(&survey, Answers::default())
            else {
                panic!("{survey:?}");
            };
            assert_eq!((cluster.cluster_id.as_str(), outside), ("b2", old_hosts.into()));
            let Decision::Serves(cluster) = decide(&survey, SCRIPT) else { panic!("{survey:?}") };
            assert_eq!(cluster.cluster_id, "b2");
            hosts.rotate_left(1);
        }
    }
}

#[test]
fn a_cluster_that_was_begun_anew_is_no_survivor() {
    let stopped = |index, log| host(index, Presence::Stopped, Data::Readable(log));
    let anew = Log { end: (7, 104), ..log(ID, 100, 3) };
    let hosts = vec![stopped(0, anew), stopped(1, log(ID, NEWEST, 3))];
    let survey = ClusterSurvey { hosts, ..ClusterSurvey::default() };
    let sorted = Sorted { survivors: vec![1], strays: vec![0], conflict: None };
    assert_eq!(decide(&survey, Answers::default()), Decision::Recover(sorted));
}

#[test]
fn a_wiped_cluster_is_stale_even_beyond_its_backups_revision() {
    let mut survey = World { hosts: vec![Running(NEWEST); 3], backup: None }.survey(&[0]);
    survey.backup = Some(Backup { precedes_wipe: true, ..backup(OLD_BACKUP) });
    let decision = decide(&survey, Answers::default());
    assert!(matches!(decision, Decision::Stale { better: Better::Backup, .. }), "{decision:?}");
}

#[test]
fn a_cluster_without_revisions_may_have_keys_of_the_v2_api() {
    let v2_only = Log { is_empty: false, ..log(ID, EMPTY, 3) };
    let hosts = vec![
        host(0, Presence::Stopped, Data::Readable(v2_only.clone())),
        host(1, serves(1, ID, EMPTY, 3), Data::NotExamined),
        host(2, serves(2, ID, EMPTY, 3), Data::NotExamined),
    ];
    let mut survey = ClusterSurvey { hosts, ..ClusterSurvey::default() };
    assert_eq!(decide(&survey, Answers::default()), Decision::Examine(vec![1]));
    assert!(matches!(decide(&survey, SCRIPT), Decision::Serves(_)));

    survey.hosts[1].data = Data::Readable(v2_only);
    assert_eq!(decide(&survey, Answers::default()), Decision::Start(vec![0]));
    survey.hosts[1].data = Data::Readable(log(ID, EMPTY, 3));
    let decision = decide(&survey, Answers::default());
    assert!(matches!(decision, Decision::Stale { better: Better::Host(0), .. }), "{decision:?}");
}

#[test]
fn a_sole_member_at_two_addresses_is_one_cluster() {
    let mut hosts = vec![
        host(0, serves(0, ID, NEWEST, 1), Data::Readable(log(ID, NEWEST, 1))),
        host(1, serves(1, ID, NEWEST, 1), Data::NotExamined),
        host(2, serves(2, ID, BEHIND, 1), Data::NotExamined),
    ];
    for (host, reported) in hosts.iter_mut().zip(["10.0.0.1", "10.0.0.1", "10.0.0.3"]) {
        host.address.peer_urls.push(format!("http://{reported}:2380"));
    }
    let mut survey = ClusterSurvey { hosts, ..ClusterSurvey::default() };
    survey.drop_aliases();
    assert_eq!(Vec::from_iter(survey.hosts.iter().map(|host| host.address.label())), ["m0", "m2"]);
}

#[test]
fn another_cluster_at_a_former_address_is_left_alone() {
    for (own, revision, is_kept) in [
        (Presence::Runs, 20, false),
        (Presence::Runs, 5_000, false),
        (Presence::Runs, 1_000_000_300, true),
        (serves(0, ID, NEWEST, 3), 1_000_000_300, false),
    ] {
        let mut other = host(1, serves(1, "b2", revision, 3), Data::NotExamined);
        other.address.listed_by = ListedBy::Settings;
        let hosts = vec![host(0, own, Data::Readable(log(ID, NEWEST, 3))), other];
        let mut survey = ClusterSurvey { hosts, ..ClusterSurvey::default() };
        drop_unrelated(&mut survey);
        assert_eq!(survey.hosts.len() == 2, is_kept, "{revision}");
    }
}

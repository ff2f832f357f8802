//! Seeded mistakes in a member's settings, addresses and files. The operator follows the advice literally, and the driver
//! accepts no round that repeats an earlier one.

use testbed::Version::{V3_5_37, V3_6_18, V3_7_4};
use testbed::hosts::Layout::Systemd;
use testbed::{reference, wait_for};

use super::site::Hosts;
use crate::generated::{Random, setting};
use crate::journey::{Person, Site, travel};
use crate::lab::eventually;

const ROUNDS_MAX: usize = 3;

/// `put` sets a variable of the member, and `$new` is a port that it has not had.
const PRELUDE: &str = "conf=/etc/default/etcd data=/var/lib/etcd/default/member
put() { sed -i \"/^ETCD_$1=/d\" $conf; echo \"ETCD_$1=$2\" >> $conf; }";

const START: &str = "systemctl reset-failed 'etcd*'; systemctl start --no-block etcd; sleep 3";

/// Each needs a step by itself.
const HARMFUL: [&str; 12] = [
    "put LISTEN_PEER_URLS https://$ip:$new",
    "put LISTEN_PEER_URLS https://127.0.0.1:2380",
    "put LISTEN_PEER_URLS https://$ip:$new; put INITIAL_ADVERTISE_PEER_URLS https://$ip:$new",
    "put ADVERTISE_CLIENT_URLS https://$ip:2397",
    "put ADVERTISE_CLIENT_URLS http://$ip:2379",
    "put LISTEN_CLIENT_URLS https://127.0.0.1:2379",
    "put LISTEN_CLIENT_URLS https://0.0.0.0:2379,https://127.0.0.1:2379",
    "rm -rf $data",
    "rm -rf $data/wal",
    "[ ! -e $data ] || dd if=/dev/zero of=$data/snap/db bs=4096 count=2 conv=notrunc status=none",
    "chown -R root: ${data%/*}",
    "chown root: /etc/etcd/pki/server.key",
];

/// The server ignores these while it has data.
const LATENT: [&str; 3] = [
    "put INITIAL_CLUSTER $(hostname)=https://$ip:$new",
    "put INITIAL_ADVERTISE_PEER_URLS https://$ip:$new",
    "put INITIAL_CLUSTER_TOKEN other",
];

/// Makes the edits and moves the directories that the advice names. Returns whether it names any.
fn obey(site: &mut Hosts, host: &str, advice: &str) -> bool {
    let mut script = String::new();
    if let Some((_, rest)) = advice.split_once("Stop it, and move ") {
        let (dir, _) = rest.split_once(" aside").unwrap();
        script += &format!("systemctl stop etcd; mv {dir} $(mktemp -d)\n");
    }
    if let Some((_, rest)) = advice.split_once("Set ETCD_") {
        let (assignments, _) = rest.split_once(" in /etc/default/etcd").unwrap();
        for assignment in assignments.split(" and ETCD_") {
            let (name, value) = assignment.split_once('=').unwrap();
            script += &format!("put {name} '{value}'\n");
        }
    }
    let at = site.lab.hosts.iter().position(|it| it.name == host).unwrap();
    site.on(at, &format!("{PRELUDE}\n{script}"));
    !script.is_empty()
}

fn literal_person() -> Person<Hosts> {
    Person { obeys: Some(obey), rounds_max: ROUNDS_MAX, ..Person::default() }
}

#[test]
#[ignore = "long"]
fn the_advice_repairs_one_or_two_mistakes() {
    let first = setting("QUORATE_TEST_SEED", 0);
    for seed in first..first + setting("QUORATE_TEST_SEEDS", 6) {
        let mut random = Random(seed);
        let version = random.pick(&[V3_5_37, V3_6_18, V3_7_4]);
        // Consecutive seeds try every mistake.
        let mistake = HARMFUL[seed as usize % HARMFUL.len()];
        let beside = random.pick(&[&[""; 3][..], &HARMFUL, &LATENT].concat());
        println!("seed {seed}: {version:?}\n{beside}\n{mistake}");
        let mut site = Hosts::start(Systemd, reference(version, "etcd"), 3);
        site.on(
            0,
            &format!(
                "{PRELUDE}\nsystemctl stop etcd\nnew=2390; {beside}\nnew=2391; {mistake}\n{START}"
            ),
        );
        site.travel(literal_person());
    }
}

#[test]
#[ignore = "long"]
fn the_data_and_the_key_belong_to_root() {
    let mut site = Hosts::start(Systemd, reference(V3_6_18, "etcd"), 1);
    site.on(
        0,
        &format!("{PRELUDE}\nsystemctl stop etcd\n{}\n{}\n{START}", HARMFUL[10], HARMFUL[11]),
    );
    site.travel(Person { rounds_max: 1, ..literal_person() });
}

/// The copy is not started, because chance would then decide whether it or the original crashes.
#[test]
#[ignore = "long"]
fn a_host_has_a_copy_of_another_members_data() {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 3);
    site.on(1, "cp -a /var/lib/etcd/default/member /mnt/shared/clone");
    let clone =
        "systemctl stop etcd; rm -r $data; cp -a /mnt/shared/clone $data; chown -R etcd: $data";
    site.on(0, &format!("{PRELUDE}\n{clone}"));
    site.assert_shows(0, &["it has another member's data"]);
    site.travel(literal_person());
}

/// The copy has the original's latest data, so the leader accepts it, and the quorum depends on it.
#[test]
#[ignore = "long"]
fn a_running_copy_takes_the_place_of_its_stopped_original() {
    let mut site = Hosts::start(Systemd, reference(V3_7_4, "etcd"), 3);
    site.on(1, "systemctl stop etcd; cp -a /var/lib/etcd/default/member /mnt/shared/clone");
    let clone =
        "systemctl stop etcd; rm -r $data; cp -a /mnt/shared/clone $data; chown -R etcd: $data";
    site.on(0, &format!("{PRELUDE}\n{clone}\n{START}"));
    site.keys.extend(site.lab.write_keys(2, 1).unwrap());
    let screen = eventually("the steps for a copy", || {
        let screen = site.on(0, "runuser -u admin -- sudo quorate doctor || true");
        if screen.contains("make the copy that member") { Ok(screen) } else { Err(screen) }
    });
    let commands = |words: &str| {
        let lines =
            screen.lines().filter(|line| line.starts_with("      ") && line.contains(words));
        Vec::from_iter(lines.map(|line| line.trim().trim_end_matches(" &&").to_owned()))
    };
    site.run("node1", &commands(" --guarded")[..2]);
    site.run("node2", &commands("quorate rejoin")[..1]);
    site.lab.wait_for_voters(&[0, 1, 2]).unwrap();
    assert_eq!(site.lab.missing_keys(1, &site.keys).unwrap(), [""; 0]);
}

#[test]
#[ignore = "long"]
fn a_running_cluster_is_added_as_a_member() {
    let mut site = Hosts::start(Systemd, reference(V3_6_18, "etcd"), 3);
    let other = site.lab.add_replacement().unwrap();
    site.on(other, "systemctl start etcd");
    let own_keys = site.lab.write_keys(other, 2).unwrap();
    let url = site.lab.hosts[other].peer_url();
    let add = format!("quorate ctl --local member add node4 --peer-urls {url}");
    wait_for("the new member", || site.lab.hosts[0].run(&add)).unwrap();
    assert!(!site.assert_shows(0, &["belongs to another cluster"]).contains("Stop it"));
    travel(&mut site, Person { knows: vec!["a separate cluster"], ..literal_person() });
    assert_eq!(site.lab.missing_keys(other, &own_keys).unwrap(), [""; 0]);
    assert_eq!(site.lab.missing_keys(0, &site.keys).unwrap(), [""; 0]);
}

/// Deletes every member's data, makes a mistake on the first host, and starts the first `n_started` members.
fn found_with(mistake: &str, n_started: usize) -> Hosts {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 3);
    site.keys.clear();
    site.on_all("systemctl kill -s KILL etcd; systemctl stop etcd; rm -r /var/lib/etcd/default");
    site.on(0, &format!("{PRELUDE}\n{mistake}"));
    for at in (0..n_started).rev() {
        site.on(at, START);
    }
    site
}

#[test]
#[ignore = "long"]
fn a_founders_settings_disagree_with_each_other() {
    for mistake in [
        "put NAME node9",
        "put INITIAL_ADVERTISE_PEER_URLS https://$ip:2830",
        "sed -i \"/INITIAL_CLUSTER=/s/$ip:2380/$ip:2830/\" $conf",
    ] {
        let mut site = found_with(mistake, 3);
        assert!(!site.assert_shows(0, &["Set ETCD_"]).contains("quorate rejoin"));
        site.travel(literal_person());
    }
}

#[test]
#[ignore = "long"]
fn no_founder_listens_at_its_peer_url() {
    let mut site = found_with("", 0);
    site.on_all(&format!("{PRELUDE}\nsed -i /LISTEN_PEER_URLS/d $conf\n{START}"));
    for at in 0..3 {
        let report = site.assert_shows(at, &["it does not listen at its peer URL"]);
        assert!(!report.contains("Start the members that are down"));
        let host = site.lab.hosts[at].name.clone();
        assert!(obey(&mut site, &host, &report));
        site.on(at, "systemctl restart --no-block etcd");
    }
    site.lab.wait_for_voters(&[0, 1, 2]).unwrap();
}

/// <https://github.com/etcd-io/etcd/issues/10128>
fn turn_peer_tls_on_everywhere_at_once() -> Hosts {
    let mut site = found_with("", 0);
    site.on_all(&format!(
        "sed -i -E '/PEER_URLS|INITIAL_CLUSTER/s/https/http/g' /etc/default/etcd\n{START}"
    ));
    site.keys = site.lab.write_keys(0, 3).unwrap();
    site.on_all("systemctl kill -s KILL etcd; systemctl stop etcd; sed -i s/http:/https:/g /etc/default/etcd");
    site.on_all(START);
    site
}

/// Registers the peer URL, or edits and restarts the member. Returns whether the report advises either.
fn follow_tls_advice(site: &mut Hosts, at: usize, report: &str) -> bool {
    if let Some((_, rest)) = report.split_once("register it: ") {
        site.on(at, rest.split_inclusive("--guarded").next().unwrap());
        return true;
    }
    let host = site.lab.hosts[at].name.clone();
    let is_edited = obey(site, &host, report);
    if is_edited {
        site.on(at, "systemctl restart --no-block etcd; sleep 5");
    }
    is_edited
}

fn assert_peer_tls_is_on(site: &Hosts) {
    let members = site.lab.etcdctl(0, &["member", "list"]).unwrap();
    assert!(!members.contains("http://"), "{members}");
    for at in 0..3 {
        assert_eq!(site.lab.missing_keys(at, &site.keys).unwrap(), [""; 0]);
    }
}

#[test]
#[ignore = "long"]
fn peer_tls_that_was_turned_on_everywhere_at_once_ends_up_on() {
    let mut site = turn_peer_tls_on_everywhere_at_once();
    // One member that can be dialled is enough for a quorum to form, sooner or later, and the advice then changes.
    let reports = [0, 1].map(|at| site.assert_shows(at, &["has to be unencrypted once more"]));
    assert!(follow_tls_advice(&mut site, 0, &reports[0]));
    assert!(follow_tls_advice(&mut site, 1, &reports[1]));
    site.keys.extend(site.lab.write_keys(0, 1).unwrap());
    for at in [2, 1, 0] {
        if at < 2 {
            let report = site.assert_shows(at, &["its peer traffic is not encrypted"]);
            assert!(follow_tls_advice(&mut site, at, &report));
        }
        let report = site.assert_shows(at, &["now uses TLS", "register it: "]);
        assert!(follow_tls_advice(&mut site, at, &report));
    }
    assert_peer_tls_is_on(&site);
}

#[test]
#[ignore = "long"]
fn peer_tls_ends_up_on_if_the_first_repair_lets_a_quorum_form() {
    let mut site = turn_peer_tls_on_everywhere_at_once();
    let report = site.assert_shows(0, &["has to be unencrypted once more"]);
    assert!(follow_tls_advice(&mut site, 0, &report));
    site.keys.extend(site.lab.write_keys(0, 1).unwrap());
    for at in [1, 2, 0] {
        for _ in 0..ROUNDS_MAX {
            let report = site.assert_shows(at, &[]);
            if !follow_tls_advice(&mut site, at, &report) {
                break;
            }
        }
    }
    assert_peer_tls_is_on(&site);
}

/// The third member has yet to start, so no cluster has formed.
#[test]
#[ignore = "long"]
fn a_wrong_line_in_the_list_of_founders_is_edited_and_not_recovered() {
    let mut site = found_with("sed -i '/INITIAL_CLUSTER=/s/2380\"/2830\"/' $conf", 2);
    let both_values = ["different lists of founders", ":2830", &site.lab.hosts[2].peer_url()];
    site.assert_shows(0, &both_values);
    site.on(0, "sed -i s/2830/2380/ /etc/default/etcd; systemctl restart --no-block etcd; sleep 3");
    let report = site.assert_shows(0, &["keeps the list of founders", "which holds no keys"]);
    obey(&mut site, "node1", &report);
    site.on(0, START);
    site.lab.write_keys(0, 1).unwrap();
}

/// The third member has yet to start, so no cluster has formed.
#[test]
#[ignore = "long"]
fn two_founders_have_different_tokens() {
    let mut site = found_with("put INITIAL_CLUSTER_TOKEN other", 2);
    site.assert_shows(0, &["different tokens", "Run `doctor` on the host of node2"]);
    let report = site.assert_shows(1, &["different tokens", "the value that node1 has"]);
    assert!(obey(&mut site, "node2", &report));
    site.on(1, &format!("{PRELUDE}\nput INITIAL_CLUSTER_TOKEN other\n{START}"));
    site.lab.write_keys(0, 1).unwrap();
}

#[test]
#[ignore = "long"]
fn a_database_is_torn_at_the_first_start() {
    let mut site = Hosts::start(Systemd, reference(V3_6_18, "etcd"), 1);
    site.keys.clear();
    let tear = "systemctl stop etcd; rm -r $data/wal; head -c 16384 /dev/zero > $data/snap/db";
    site.on(0, &format!("{PRELUDE}\n{tear}\n{START}"));
    site.assert_shows(0, &["an interrupted first start", "if the cluster has had keys"]);
    site.travel(Person { knows: vec!["this cluster is new"], ..literal_person() });
}

/// The operator has moved the member's settings to another port, and then the other hosts are lost.
#[test]
#[ignore = "long"]
fn a_recovery_registers_the_url_at_which_the_member_listens() {
    let mut site = Hosts::start(Systemd, reference(V3_6_18, "etcd"), 3);
    site.on(0, "systemctl stop etcd");
    site.lose_two();
    site.on(0, &format!("{PRELUDE}\nnew=2390; {}\n{START}\nquorate recover --yes", HARMFUL[2]));
    let members = site.lab.etcdctl(0, &["member", "list"]).unwrap();
    assert!(members.contains(":2390"), "{members}");
    assert_eq!(site.lab.missing_keys(0, &site.keys).unwrap(), [""; 0]);
}

#[test]
#[ignore = "long"]
fn all_members_have_moved_at_once() {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 3);
    site.on_all(
        "systemctl kill -s KILL etcd; systemctl stop etcd; sed -i s/2380/2390/g /etc/default/etcd",
    );
    site.on_all(START);
    let report = site.assert_shows(0, &["still dial each other's old addresses", ":2380", ":2390"]);
    assert!(!report.contains("a firewall blocks its"));
    site.on_all("sed -i s/2390/2380/g /etc/default/etcd; systemctl restart --no-block etcd");
    site.lab.wait_for_voters(&[0, 1, 2]).unwrap();
    site.keys.extend(site.lab.write_keys(0, 1).unwrap());
    assert_eq!(site.lab.missing_keys(2, &site.keys).unwrap(), [""; 0]);
}

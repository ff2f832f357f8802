//! Members whose log names no known cause, and faults on another host than the operator's.

use testbed::Version::{V3_5_37, V3_6_18};
use testbed::hosts::Layout::{CfsslUnit, PlainUnit, Systemd};
use testbed::hosts::OPERATOR_PASSWORD;
use testbed::{converse, reference};

use super::journeys::by_hand;
use super::site::{Hosts, one_line};
use crate::journey::Person;

/// <https://github.com/kubernetes-sigs/kubespray/issues/424>
#[test]
#[ignore = "long"]
fn the_cluster_has_never_formed() {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 3);
    site.keys.clear();
    site.on_all("systemctl kill -s KILL etcd; systemctl stop etcd; rm -r /var/lib/etcd/default");
    site.on(
        0,
        "systemctl start --no-block etcd; until ss -ltn | grep -q :2380; do sleep 0.1; done",
    );
    for at in [1, 2] {
        site.on(
            at,
            "echo ETCD_INITIAL_CLUSTER_STATE=existing >> /etc/default/etcd; ! systemctl start etcd",
        );
    }
    site.assert_shows(
        1,
        &["node2 is down: it waits to join a cluster that has never formed", "node1 waits for"],
    );
    let mut person = by_hand(
        "On the host of node2: If the cluster is new, set ETCD_INITIAL_CLUSTER_STATE=new",
        |site| {
            site.on(1, "echo ETCD_INITIAL_CLUSTER_STATE=new >> /etc/default/etcd");
        },
    );
    person.does.push(("On the host of node3: ", |site| {
        site.on(2, "echo ETCD_INITIAL_CLUSTER_STATE=new >> /etc/default/etcd");
    }));
    site.travel(person);
}

#[test]
#[ignore = "long"]
fn the_wal_is_missing() {
    let mut site = Hosts::start(Systemd, reference(V3_6_18, "etcd"), 3);
    site.on(0, "systemctl stop etcd; rm -r /var/lib/etcd/default/member/wal
        echo ETCD_INITIAL_CLUSTER_STATE=existing >> /etc/default/etcd; systemctl start etcd || true");
    site.travel(Person::default());
}

#[test]
#[ignore = "long"]
fn an_unknown_error_leads_to_rejoin() {
    let mut site = Hosts::start(PlainUnit, reference(V3_6_18, "etcd"), 3);
    // No table has a WAL segment that is a link to itself.
    site.on(
        0,
        "systemctl stop etcd; cd /opt/etcd/member/wal; wal=$(ls *.wal); rm $wal; ln -s $wal $wal; ! systemctl start etcd",
    );
    site.assert_shows(0, &["unknown reason", "too many levels", "node2 accepts connections"]);
    site.travel(Person { knows: vec!["it fails again"], ..Person::default() });
}

#[test]
#[ignore = "long"]
fn a_firewall_is_told_from_lost_hosts() {
    let site = Hosts::start(PlainUnit, reference(V3_5_37, "etcd"), 3);
    let block = |ports: &str| {
        site.on_all(&format!(
            "iptables-legacy -A INPUT ! -s $ip -p tcp --dport {ports} -j DROP; systemctl kill -s KILL etcd; systemctl restart --no-block etcd"
        ));
    };
    let found = ["a firewall blocks its connections to node2 and node3", "the peer port 2380"];
    block("2380");
    assert!(!site.assert_shows(0, &found).contains("quorate recover"));

    // Only ssh is open, as in a default firewall.
    block("2379:2380");
    site.assert_shows(0, &["sudo quorate doctor --ssh"]);
    let report = one_line(&site.on(0, "quorate doctor --ssh || true"));
    assert!(
        found.iter().all(|it| report.contains(it)) && !report.contains("quorate recover"),
        "{report}"
    );
}

#[test]
#[ignore = "long"]
fn one_verdict_covers_all_hosts() {
    let mut site = Hosts::start(CfsslUnit, reference(V3_6_18, "etcd"), 3);
    let logins =
        |site: &Hosts| site.on(2, "journalctl -u ssh | grep -c 'Accepted\\|Connection' || true");
    site.on(2, "systemctl disable etcd");
    site.lab.hosts[2].remove_tools().unwrap();
    let before = logins(&site);
    site.assert_shows(0, &["HEALTHY"]);
    assert_eq!(logins(&site), before);

    // The operator's laptop has no member and no certificate.
    let laptop = site.lab.add_replacement().unwrap();
    site.on(
        laptop,
        "systemctl disable etcd; rm -r /etc/systemd/system/etcd.service /etc/kubernetes",
    );
    site.lab.add_operator().unwrap();
    let doctor = |host: usize, command: &str| {
        let mut terminal = site.lab.hosts[host].operator_terminal(command);
        let dialogue =
            converse(&mut terminal, 100, &[("password for", OPERATOR_PASSWORD)]).unwrap();
        println!("{}", dialogue.screen);
        (one_line(&dialogue.screen), dialogue.code)
    };
    let (report, code) = doctor(laptop, "quorate doctor --ssh node2");
    for part in [
        "WARNING 3 of 3 alive",
        "Examined over ssh: node1, node2, node3.",
        "on the host of node3, run: sudo systemctl enable etcd",
    ] {
        assert!(report.contains(part) && code == Some(1), "{report}");
    }

    site.on(2, "systemctl enable etcd");
    site.on(1, "systemctl stop ssh");
    let (report, code) = doctor(laptop, "quorate doctor --ssh node1");
    assert!(
        report.contains("Not examined: ssh to node2 failed: connection refused") && code == Some(0),
        "{report}"
    );
}

//! The incidents that involve a member's supervisor, files or address.

use testbed::Version::{V3_5_37, V3_6_18, V3_7_4};
use testbed::hosts::Layout::{CfsslUnit, DockerScript, PlainUnit, Systemd, TunedUnit};
use testbed::{programs, reference};

use super::site::Hosts;
use crate::journey::Person;

pub fn gone_for_good() -> Person<Hosts> {
    Person { knows: vec!["gone for good"], ..Person::default() }
}

pub fn by_hand(words: &'static str, deed: fn(&mut Hosts)) -> Person<Hosts> {
    Person { does: vec![(words, deed)], ..Person::default() }
}

#[test]
fn two_hosts_are_powered_off() {
    let mut site = Hosts::start(DockerScript, reference(V3_5_37, "etcd"), 3);
    site.lose_two();
    site.travel(gone_for_good());
}

#[test]
#[ignore = "long"]
fn only_one_host_survives_a_power_cut() {
    let mut site = Hosts::start(CfsslUnit, reference(V3_6_18, "etcd"), 3);
    site.lose_two();
    site.lab.hosts[0].power_off().unwrap();
    site.lab.hosts[0].power_on().unwrap();
    site.travel(gone_for_good());
}

#[test]
#[ignore = "long"]
fn a_recovery_is_interrupted() {
    let mut site = Hosts::start(TunedUnit, programs::server().to_owned(), 3);
    site.lose_two();
    site.on(0, "sleep 5; quorate recover --yes &
         until grep -qs '\"step\":\"rescue\"' /var/lib/quorate-recovery/work/journal.jsonl; do kill -0 $!; sleep 0.01; done; kill -9 $!");
    site.travel(Person::default());
}

#[test]
#[ignore = "long"]
fn another_host_has_lost_its_data() {
    let mut site = Hosts::start(Systemd, reference(V3_7_4, "etcd"), 3);
    site.on(1, "systemctl stop etcd; rm -r /var/lib/etcd/default");
    site.travel(Person::default());
}

#[test]
#[ignore = "long"]
fn one_member_of_two_has_lost_its_data() {
    let mut site = Hosts::start(CfsslUnit, reference(V3_6_18, "etcd"), 2);
    site.on(0, "systemctl stop etcd; rm -r /var/lib/etcd/member");
    site.travel(by_hand("Add a third member", add_member));
}

fn add_member(site: &mut Hosts) {
    let new = site.lab.add_replacement().unwrap();
    site.on(new, &format!("quorate rejoin --yes --endpoints {}", site.lab.hosts[0].client_url()));
}

/// Starts these members once with the defaults, as their package does, and then with their settings.
fn start_with_defaults(site: &mut Hosts, hosts: &[usize]) {
    site.on_all("systemctl kill -s KILL etcd; systemctl stop etcd; rm -r /var/lib/etcd/default");
    for at in hosts {
        site.on(*at, "mv /etc/default/etcd .; systemctl start etcd; systemctl stop etcd; mv etcd /etc/default");
    }
    site.on_all("systemctl start --no-block etcd");
}

#[test]
#[ignore = "long"]
fn three_members_are_three_clusters() {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 3);
    start_with_defaults(&mut site, &[0, 1, 2]);
    site.keys = site.lab.write_keys(0, 5).unwrap();
    site.travel(Person::default());
}

#[test]
#[ignore = "long"]
fn one_member_is_a_cluster_beside_the_others() {
    let mut site = Hosts::start(Systemd, reference(V3_6_18, "etcd"), 3);
    start_with_defaults(&mut site, &[2]);
    site.keys = site.lab.write_keys(0, 5).unwrap();
    let own_keys = site.lab.write_keys(2, 2).unwrap();
    site.travel(Person { knows: vec!["their cluster has your keys"], ..Person::default() });
    let rescue = site.last_screen.split('`').find(|it| it.contains("restore-keys")).unwrap();
    site.on(2, &rescue.replace('\n', " ").replace("--dry-run", "--yes"));
    assert_eq!(site.lab.missing_keys(0, &own_keys).unwrap(), [""; 0]);
}

/// <https://discuss.pivotal.io/hc/en-us/articles/228109388>
#[test]
#[ignore = "long"]
fn an_emptied_member_has_founded_its_own_cluster() {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 3);
    site.on(2, "systemctl stop etcd; rm -r /var/lib/etcd/default
         echo ETCD_INITIAL_CLUSTER=node3=https://$ip:2380 >> /etc/default/etcd; systemctl start etcd");
    site.travel(Person { knows: vec!["the other cluster has your keys"], ..Person::default() });
}

/// <https://github.com/etcd-io/etcd/issues/7370>
#[test]
#[ignore = "long"]
fn the_data_is_beside_the_data_directory() {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 1);
    site.on(0, "systemctl stop etcd; cd /var/lib/etcd; mv default node1.etcd; chown root .; ! systemctl start etcd");
    site.travel(by_hand("/var/lib/etcd/node1.etcd has some", |site| {
site.on(0, "echo ETCD_DATA_DIR=/var/lib/etcd/node1.etcd >> /etc/default/etcd; chown etcd /var/lib/etcd");
}));
}

/// <https://github.com/etcd-io/etcd/issues/6103>
#[test]
#[ignore = "long"]
fn the_missing_voter_was_started_as_a_new_cluster() {
    let mut site = Hosts::start(Systemd, reference(V3_5_37, "etcd"), 1);
    site.lab.add_replacement().unwrap();
    let [first, second] = [0, 1].map(|at| site.lab.hosts[at].peer_url());
    site.on(0, &format!("quorate ctl --local member add node2 --peer-urls {second}"));
    site.on(1, &format!("echo ETCD_INITIAL_CLUSTER=node1={first},node2={second} >> /etc/default/etcd; systemctl start --no-block etcd"));
    let mut person = by_hand("move /var/lib/etcd/default/member aside", |site| {
        site.on(1, "systemctl stop etcd; mv /var/lib/etcd/default/member .; echo ETCD_INITIAL_CLUSTER_STATE=existing >> /etc/default/etcd");
    });
    person.does.push(("Add a third member", add_member));
    site.travel(person);
}

#[test]
#[ignore = "long"]
fn the_database_is_deleted_under_every_member() {
    let mut site = Hosts::start(PlainUnit, reference(V3_5_37, "etcd"), 3);
    site.on_all("rm /opt/etcd/member/snap/db");
    site.travel(Person::default());
    site.on_all("test -s /opt/etcd/member/snap/db; systemctl restart etcd");
    assert_eq!(site.lab.missing_keys(2, &site.keys).unwrap(), [""; 0]);
}

#[test]
#[ignore = "long"]
fn the_data_is_deleted_under_the_only_member() {
    for server in [reference(V3_6_18, "etcd"), programs::server().to_owned()] {
        let mut site = Hosts::start(Systemd, server, 1);
        // etcd lists its WAL every 30 s from its start, and exits if that fails.
        site.on(0, "systemctl restart etcd; rm -r /var/lib/etcd/default");
        site.travel(by_hand("Stop the clients first", Hosts::stop_client));
    }
}

#[test]
#[ignore = "long"]
fn the_data_is_deleted_under_one_member_of_three() {
    let mut site = Hosts::start(CfsslUnit, reference(V3_7_4, "etcd"), 3);
    site.on(0, "rm -r /var/lib/etcd/member");
    site.travel(Person { knows: vec!["finds the other hosts intact"], ..Person::default() });
}

#[test]
#[ignore = "long"]
fn the_only_members_database_is_damaged() {
    let mut site = Hosts::start(PlainUnit, reference(V3_6_18, "etcd"), 1);
    site.on(0, "quorate backup setup --yes --delta-every off --store file:///mnt/shared/etcd; systemctl stop etcd
         dd if=/dev/zero of=/opt/etcd/member/snap/db bs=4096 count=2 conv=notrunc; ! systemctl start etcd");
    site.travel(Person::default());
    site.on(0, "systemctl stop quorate-backup-agent");
    site.travel(Person::default());
    site.on(0, "systemctl is-active quorate-backup-agent");
}

/// The members load a CA that expires a few seconds later.
fn with_expired_ca(members: usize) -> Hosts {
    let site = Hosts::start(Systemd, reference(V3_6_18, "etcd"), members);
    let dir = site.lab.dir();
    std::fs::copy(dir.join("pki/ca.key"), dir.join("shared/ca.key")).unwrap();
    let end = site.on(0, "date -d '25 seconds' +%s");
    site.on(0, &format!(
        "end={end}
         cd /mnt/shared; : > index
         printf '[ca]\\ndefault_ca=d\\n[d]\\nrand_serial=yes\\ndatabase=index\\nnew_certs_dir=.\\ncopy_extensions=copy\\npolicy=p\\n[p]\\n' > ca.cnf
         openssl x509 -x509toreq -in /etc/etcd/pki/ca.crt -key ca.key -copy_extensions copy -out ca.csr
         openssl ca -batch -notext -config ca.cnf -selfsign -keyfile ca.key -in ca.csr -preserveDN -md sha256 \\
             -enddate $(date -u -d @$end +%y%m%d%H%M%SZ) -out short.crt"));
    site.on_all(
        "cat /mnt/shared/short.crt > /etc/etcd/pki/ca.crt; systemctl restart --no-block etcd",
    );
    site.on(0, &format!("until [ $(date +%s) -gt {} ]; do sleep 1; done", end.trim()));
    site
}

fn renew_ca(site: &mut Hosts) {
    site.on(
        0,
        "cd /mnt/shared; openssl x509 -in short.crt -signkey ca.key -days 3650 -out new.crt",
    );
    site.on_all("cat /mnt/shared/new.crt > /etc/etcd/pki/ca.crt");
}

#[test]
#[ignore = "long"]
fn the_ca_expires() {
    with_expired_ca(3).travel(by_hand("Renew the CA certificate", renew_ca));
}

#[test]
#[ignore = "long"]
fn the_ca_is_renewed_without_a_restart() {
    let mut site = with_expired_ca(1);
    renew_ca(&mut site);
    site.travel(Person::default());
}

/// The operator has already corrected the listen URLs, so the member runs.
#[test]
#[ignore = "long"]
fn the_host_has_a_new_address() {
    const UNIT: &str = "/lib/systemd/system/etcd.service";
    let mut site = Hosts::start(PlainUnit, reference(V3_7_4, "etcd"), 1);
    let old = site.lab.hosts[0].address;
    site.lab.hosts[0].address = (u32::from(old) + 100).into();
    site.on(
        0,
        &format!(
            "ip address del {old}/24 dev eth0; ip address add $ip/24 dev eth0
         sed -i /--listen/s/{old}:/$ip:/ {UNIT}; systemctl daemon-reload; systemctl restart etcd"
        ),
    );
    site.travel(by_hand(
        "replace it in /usr/lib/systemd/system/etcd.service (--advertise-client-urls)",
        |site| {
            site.on(0, &format!("sed -i \"/--advertise/s|//.*:|//$ip:|\" {UNIT}"));
        },
    ));
}

#[test]
#[ignore = "long"]
fn a_firewall_blocks_the_peer_port() {
    const RULE: &str = "INPUT ! -i lo -p tcp --dport 2380 -j DROP";
    let mut site = Hosts::start(TunedUnit, reference(V3_5_37, "etcd"), 3);
    for restart in ["", "systemctl kill -s KILL etcd; systemctl restart --no-block etcd"] {
        site.on_all(&format!("iptables-legacy -A {RULE}; {restart}"));
        site.travel(by_hand("the peer port 2380", |site| {
            site.on_all(&format!("iptables-legacy -D {RULE}"))
        }));
    }
}

#[test]
#[ignore = "long"]
fn an_offline_defragmentation_keeps_the_owner() {
    for server in [reference(V3_5_37, "etcd"), programs::server().to_owned()] {
        let site = Hosts::start(Systemd, server, 1);
        site.on(0, "systemctl stop etcd; quorate ctl defrag --data-dir /var/lib/etcd/default");
        assert_eq!(site.on(0, "find /var/lib/etcd ! -user etcd; systemctl start etcd"), "");
        assert_eq!(site.lab.missing_keys(0, &site.keys).unwrap(), [""; 0]);
    }
}

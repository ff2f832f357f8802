//! Changes a serving member's settings and host. If `doctor` has no objection, the member must outlast a restart and a reboot.

use std::path::PathBuf;

use testbed::Version::{V3_5_37, V3_6_18, V3_7_4};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{programs, reference};

use super::claims::setting;
use super::scenario::Random;

const MEMBERS: [usize; 3] = [0, 1, 2];

/// Scripts. `put` sets a setting, and the file of the settings is restored afterwards.
#[derive(Clone, Copy, Debug)]
struct Change {
    make: &'static str,
    undo: &'static str,
}

const fn edit(make: &'static str) -> Change {
    Change { make, undo: "" }
}

const HARMLESS: [Change; 6] = [
    edit("echo '# A comment.' >> $conf"),
    edit("put snapshot-count 5000"),
    edit("put quota-backend-bytes 4294967296"),
    edit("put heartbeat-interval 150; put election-timeout 1500"),
    edit("put listen-metrics-urls http://127.0.0.1:2381"),
    edit("put initial-cluster-state existing"),
];

const EVERYWHERE: [Change; 11] = [
    edit("put data-dir /var/lib/etcd-new"),
    edit("put wal-dir /var/lib/etcd-wal"),
    edit("put force-new-cluster true"),
    edit("put quota-backend-bytes 8G"),
    edit("put quota-backend-bytes 4096"),
    edit("put heartbeat-interval 500"),
    edit("put listen-peer-urls $scheme://192.0.2.1:2380"),
    edit("put listen-peer-urls $scheme://$ip:2390"),
    edit("put listen-client-urls $scheme://node1:2379"),
    edit("flag --snapshot-cuont=5000"),
    Change {
        make: "systemd-run --unit squatter busybox httpd -f -p 2382; until ss -ltn | grep -q :2382; do sleep 0.1; done
               put listen-metrics-urls http://127.0.0.1:2382",
        undo: "systemctl stop squatter",
    },
];

const IN_A_UNIT: [Change; 5] = [
    Change { make: "systemctl disable etcd", undo: "systemctl enable etcd" },
    Change { make: "chmod -x $(command -v etcd | tee program)", undo: "chmod +x $(cat program)" },
    Change { make: "mv $key away", undo: "mv away $key" },
    edit("put log-outputs /var/log/missing/etcd.log"),
    edit("put auth-token jwt,priv-key=/etc/missing.pem,sign-method=RS256"),
];

const APPEND: &str = r#"flag() { sed "s|$last|& $1|" $conf > edited; cat edited > $conf; }
put() { sed "s|\($last.*\)|\1 --$1=$2|" $conf > edited; cat edited > $conf; }"#;

struct SetUp<'a> {
    layout: Layout,
    server: PathBuf,
    /// Defines `conf`, `data`, `scheme`, `put` and `flag`.
    prelude: &'a str,
    restart: &'a str,
    changes: Vec<Change>,
}

impl SetUp<'_> {
    fn check(mut self) {
        let plan = Plan { api_servers: 0, ..Plan::new(self.layout, self.server.clone()) };
        let mut lab = Lab::start(plan).unwrap();
        let mut keys = lab.write_keys(0, 3).unwrap();
        let seed = setting("QUORATE_TEST_SEED", 0);
        println!("seed {seed}");
        let mut random = Random(seed);
        self.changes.extend(EVERYWHERE);
        let mut rounds = Vec::from_iter(self.changes.iter().map(|change| (*change, true)));
        rounds.extend((0..2).map(|_| (random.pick(&HARMLESS), false)));
        self.run(&lab, "cp $conf original");
        while !rounds.is_empty() {
            let (change, may_harm) = rounds.swap_remove(random.below(rounds.len()));
            let beside = random.pick(&HARMLESS[..3]);
            self.run(&lab, &format!("{}\n{}", beside.make, change.make));
            match lab.hosts[0].check_quiet() {
                Ok(()) => {
                    println!("{change:?} is called healthy");
                    self.restart_and_reboot(&mut lab, &mut keys);
                }
                Err(report) => {
                    assert!(may_harm, "a false alarm for {beside:?} and {change:?}: {report}");
                    let report = report.to_string();
                    println!(
                        "{}\n{}",
                        change.make,
                        report.split("\n\n").nth(1).unwrap_or_default()
                    );
                }
            }
            self.run(&lab, &format!("cat original > $conf\n{}", change.undo));
        }
        lab.hosts[0].check_quiet().unwrap();
        // This comes last, because etcd exits at its next purge of old files, within 30 s.
        self.run(&lab, "mv $data $data.moved");
        assert!(lab.hosts[0].check_quiet().is_err());
    }

    fn run(&self, lab: &Lab, script: &str) {
        let host = &lab.hosts[0];
        host.run(&format!("ip={}\n{}\n{script}", host.address, self.prelude)).unwrap();
    }

    fn restart_and_reboot(&self, lab: &mut Lab, keys: &mut Vec<String>) {
        for is_reboot in [false, true] {
            if is_reboot {
                lab.hosts[0].power_off().unwrap();
                lab.hosts[0].power_on().unwrap();
            } else {
                self.run(lab, self.restart);
            }
            lab.wait_for_voters(&MEMBERS).unwrap();
            keys.extend(lab.write_keys(0, 1).unwrap());
            assert_eq!(lab.missing_keys(0, keys).unwrap(), [""; 0]);
            lab.hosts[0].check_quiet().unwrap();
        }
    }
}

const RESTART_UNIT: &str = "systemctl daemon-reload; systemctl restart etcd";

fn hand_written_unit(server: PathBuf) {
    let prelude = format!(
        "conf=/etc/systemd/system/etcd.service last='--initial-cluster-state new' scheme=https data=/var/lib/etcd
         key=/etc/kubernetes/pki/etcd/peer-key.pem\n{APPEND}"
    );
    let mut changes = IN_A_UNIT.to_vec();
    changes.push(Change { make: "mv /etc/etcd.env away", undo: "mv away /etc/etcd.env" });
    changes.push(edit("sed -i '/^Type=/a Environment=ETCD_NAME=node1' $conf"));
    SetUp { layout: Layout::CfsslUnit, server, prelude: &prelude, restart: RESTART_UNIT, changes }
        .check();
}

#[test]
#[ignore = "long"]
fn etcd_in_a_hand_written_unit() {
    hand_written_unit(reference(V3_7_4, "etcd"));
}

#[test]
#[ignore = "long"]
fn quorate_in_a_hand_written_unit() {
    hand_written_unit(programs::server().to_owned());
}

#[test]
#[ignore = "long"]
fn etcd_from_a_package() {
    let prelude = r#"conf=/etc/default/etcd scheme=https data=/var/lib/etcd/default key=/etc/etcd/pki/server.key
        put() { echo "ETCD_$(tr a-z- A-Z_ <<< $1)=$2" >> $conf; }
        flag() { echo "DAEMON_ARGS=$1" >> $conf; }"#;
    let mut changes = IN_A_UNIT.to_vec();
    changes.push(Change {
        make: "chown root $data/member/snap/db",
        undo: "chown etcd $data/member/snap/db",
    });
    // A renewal as root. The open connections of its peers and clients outlast it.
    changes.push(Change { make: "chown root $key", undo: "chown etcd $key" });
    let server = reference(V3_6_18, "etcd");
    SetUp { layout: Layout::Systemd, server, prelude, restart: RESTART_UNIT, changes }.check();
}

#[test]
#[ignore = "long"]
fn etcd_in_a_container_with_a_script() {
    let prelude = format!(
        "conf=/srv/etcd/start.sh last='--initial-cluster-token ${{TOKEN}}' scheme=http
         data=/var/lib/docker/volumes/etcd-data/_data/etcd\n{APPEND}"
    );
    let changes = vec![
        Change {
            make: "docker update --restart no etcd",
            undo: "docker update --restart unless-stopped etcd",
        },
        Change { make: "systemctl disable docker", undo: "systemctl enable docker" },
    ];
    let server = reference(V3_5_37, "etcd");
    SetUp {
        layout: Layout::DockerScript,
        server,
        prelude: &prelude,
        restart: "docker restart -t 1 etcd",
        changes,
    }
    .check();
}

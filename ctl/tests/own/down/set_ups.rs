//! Each other way to run a member: a hand-written unit, Compose, a unit around a container, and a static pod.

use super::operator::{Case, PLAIN, SetUp, assert_shows, lab, printed};
use testbed::Version::{V3_5_37, V3_6_18, V3_7_4};
use testbed::hosts::Layout;
use testbed::{reference, wait_for};

#[test]
fn a_unit_is_explained_until_it_is_stopped_on_purpose() {
    let lab = lab(Layout::PlainUnit, reference(V3_5_37, "etcd"), 1);
    let host = &lab.hosts[0];
    let wrong_address = Case {
        report: "https://github.com/etcd-io/etcd/issues/7989",
        stage: "sed -i 's|listen-peer-urls [^ ]*|listen-peer-urls http://192.0.2.1:2380|; /^User/a Environment=ETCD_ROOT_PASSWORD=planted' $unit
                systemctl daemon-reload; systemctl restart etcd || true; quorate doctor --bundle support.tar.gz || true",
        shows: &["node1 is down: it listens on 192.0.2.1", "systemd/system/etcd.service", "cannot assign requested address"],
        edit: "sed -i s/192.0.2.1/$ip/ $unit",
    };
    SetUp { prelude: "unit=/lib/systemd/system/etcd.service", ..PLAIN }
        .check(host, [&wrong_address]);
    let archived = host.run("tar -xzOf support.tar.gz").unwrap();
    assert_shows(
        &archived,
        &["creating peer listener failed", "unrecognized environment variable"],
    );
    assert!(!archived.contains("planted"), "{archived}");

    host.run("systemctl stop etcd").unwrap();
    let report = printed(host, "quorate doctor");
    assert_shows(
        &report,
        &["node1 is stopped, and has not failed", "sudo systemctl restart etcd.service"],
    );
    assert!(!report.contains("CRITICAL") && !report.contains("192.0.2.1"), "{report}");
    let report = printed(host, "runuser -u admin quorate doctor");
    assert_shows(
        &report,
        &["Not checked: the journal of etcd.service (permission denied; run this with sudo)"],
    );
}

const COMPOSE: &str = r#"echo services: > compose.yaml
for n in 1 2 3; do cat >> compose.yaml << END; done
  etcd$n:
    image: $image
    restart: always
    ports: ['${n}2379:2379']
    volumes: ['./data$n:/data']
    command: etcd --name=etcd$n --data-dir=/data
    environment:
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd$n:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd$n:2380
      ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
END
docker compose up -d"#;

const IN_COMPOSE: &[Case] = &[
    Case {
        report: "https://github.com/canonical/microk8s/issues/5209",
        stage: "sed -i 's/--name=etcd2/& --enable-v2/' compose.yaml; docker compose up -d",
        shows: &[
            "WARNING etcd2 is down: this release has no flag --enable-v2",
            "the service etcd2 of /root/compose.yaml",
        ],
        edit: "sed -i 's/ --enable-v2//' compose.yaml",
    },
    Case {
        report: "https://github.com/caicloud/cyclone/issues/176",
        stage: "docker compose stop etcd2; systemd-run --unit squatter busybox httpd -f -p 22379
                until ss -ltn | grep -q :22379; do sleep 0.1; done; ! docker compose start etcd2",
        shows: &["WARNING etcd2 is down: one of its ports is in use", "22379"],
        edit: "systemctl stop squatter",
    },
];

/// The container is gone after each attempt, so only the journal has its log.
const IN_A_UNIT: Case = Case {
    report: "https://github.com/apache/apisix-docker/issues/192",
    stage: "docker compose down -t 1; mkdir /srv/etcd; cat > /etc/systemd/system/etcd.service << END
[Service]
Restart=always
ExecStart=/usr/bin/docker run --rm --name etcd --network host --user 1001:1001 -v /srv/etcd:/data $image etcd --name m1 --data-dir /data
END
            systemctl start etcd; until journalctl -u etcd | grep 'process exited'; do sleep 0.2; done",
    shows: &["m1 is down: its data directory belongs to another user", "sudo chown 1001:1001 /srv/etcd"],
    edit: "",
};

const WITHOUT_A_VOLUME: Case = Case {
    report: "https://github.com/autobase-tech/autobase/issues/854",
    stage: "systemctl stop etcd; rm /etc/systemd/system/etcd.service; bare() { docker run -d --name bare --restart always -p 2379:2379 $image etcd --name m2 \
                --listen-client-urls http://$1:2379 --advertise-client-urls http://$ip:2379; }; declare -f bare > bare.sh; bare $ip",
    shows: &[
        "m2 is down: it listens on an address that it does not have",
        "use 0.0.0.0",
        "deletes its data",
    ],
    edit: ". ./bare.sh; docker rm -f bare; bare 0.0.0.0",
};

#[test]
#[ignore = "long"]
fn containers_in_a_crash_loop() {
    let lab = lab(Layout::Engines, reference(V3_6_18, "etcd"), 1);
    let (host, prelude) = (&lab.hosts[0], &format!("image={}", lab.image()));
    host.run(&format!("{prelude}\n{COMPOSE}")).unwrap();
    let connection = "--endpoints 127.0.0.1:22379";
    wait_for("the cluster", || host.run(&format!("quorate ctl {connection} put a b"))).unwrap();
    SetUp { prelude, connection, ..PLAIN }.check(host, IN_COMPOSE);
    let report = printed(host, "quorate doctor");
    assert!(report.contains("3 of 3 alive") && !report.contains("is down"), "{report}");
    SetUp { prelude, connection: "", ..PLAIN }.check(host, [&IN_A_UNIT, &WITHOUT_A_VOLUME]);
}

#[test]
#[ignore = "long"]
fn a_static_pod() {
    let lab = lab(Layout::Kubeadm, reference(V3_6_18, "etcd"), 1);
    let host = &lab.hosts[0];
    let missing_key = Case {
        report: "https://github.com/etcd-io/etcd/issues/9145",
        stage: "mv /etc/kubernetes/pki/etcd/peer.key /root; kill $(pidof etcd)
                timeout 120 sh -c 'until grep -qs fatal /var/log/pods/*etcd*/etcd/*.log; do sleep 0.5; done'",
        shows: &["node1 is down: /etc/kubernetes/pki/etcd/peer.key is missing", "From the log of its pod"],
        edit: "mv /root/peer.key /etc/kubernetes/pki/etcd",
    };
    PLAIN.check(host, [&missing_key]);

    host.run(
        "systemctl stop kubelet; pid=$(pidof etcd); kill $pid; tail --pid $pid -f /dev/null
         kubeadm init phase control-plane apiserver --config kubeadm.yaml; cd /etc/kubernetes/pki
         openssl req -new -key apiserver-etcd-client.key -subj /CN=client |
             openssl x509 -req -CA etcd/ca.crt -CAkey etcd/ca.key -days -1 -out apiserver-etcd-client.crt",
    )
    .unwrap();
    let renew = "sudo kubeadm certs renew apiserver-etcd-client";
    let parts = [
        "down: the kubelet is not running",
        "the client certificate of kube-apiserver has expired",
        renew,
    ];
    assert_shows(&printed(host, "quorate doctor"), &parts);
}

/// The unit has `--flag=value` lines, and plain HTTP on loopback.
#[test]
#[ignore = "long"]
fn an_upgrade_has_removed_several_flags() {
    let lab = lab(Layout::TunedUnit, reference(V3_7_4, "etcd"), 1);
    let case = Case {
        report: "https://github.com/canonical/microk8s/issues/5209",
        stage: "sed -i 's/ --name/ --experimental-initial-corrupt-check=true --experimental-compaction-batch-limit=500&/' $unit
                systemctl daemon-reload; ! systemctl restart etcd",
        shows: &[
            "down: this release has no flag --experimental-initial-corrupt-check",
            "rename --experimental-compaction-batch-limit to --compaction-batch-limit",
            "set --feature-gates=InitialCorruptCheck=true",
        ],
        edit: "sed -i 's/experimental-initial-corrupt-check/feature-gates=InitialCorruptCheck/; s/experimental-//' $unit",
    };
    SetUp { prelude: "unit=/etc/systemd/system/etcd.service", ..PLAIN }
        .check(&lab.hosts[0], [&case]);
}

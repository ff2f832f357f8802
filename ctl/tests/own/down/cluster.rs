//! The reasons that lie between a member's data or certificate and its cluster. The two other members keep serving.

use super::operator::{Case, PLAIN, SetUp, lab};
use std::path::PathBuf;
use testbed::Version::{V3_5_37, V3_6_18};
use testbed::hosts::Layout;
use testbed::{programs, reference};

const REJOIN: &str = "sudo quorate rejoin";

const DATA_LOST: Case = Case {
    report: "https://github.com/etcd-io/etcd/issues/2780",
    stage: "stop; rm -r $data; start",
    shows: &["node1 is down: its data is missing", REJOIN],
    edit: "",
};

const REMOVED: Case = Case {
    report: "https://github.com/etcd-io/etcd/issues/1488",
    stage: "remove",
    shows: &["node1 is down: it was removed from the cluster", REJOIN],
    edit: "",
};

const NOT_ADDED: Case = Case {
    report: "https://github.com/kubernetes/kubeadm/issues/1280",
    stage: "remove; stop; rm -r $data; sed -i 's/-state new/-state existing/' /etc/systemd/system/etcd.service
            systemctl daemon-reload; start",
    shows: &["node1 is down: its --initial-cluster differs from the cluster's member list", REJOIN],
    edit: "",
};

/// The offset lies in the data of the second record, whatever the length of its checksum.
const DAMAGED_WAL: Case = Case {
    report: "https://github.com/etcd-io/etcd/issues/11220",
    stage: "stop; printf XXXX | dd of=$(ls $data/wal/*.wal) bs=1 seek=40 conv=notrunc; start",
    shows: &["node1 is down: its data is damaged", ".wal is damaged at offset", REJOIN],
    edit: "",
};

/// The log ends before the record with the member's ID. etcd's repair leaves the same if that record looks torn.
const TRUNCATED_WAL: Case = Case {
    report: "https://github.com/etcd-io/etcd/issues/14102",
    stage: "stop; truncate -s 16 $data/wal/*.wal; start",
    shows: &["node1 is down: its data is damaged", "cannot use none as id", REJOIN],
    edit: "",
};

const DAMAGED_DATABASE: Case = Case {
    report: "https://github.com/etcd-io/etcd/issues/10518",
    stage: "stop; dd if=/dev/zero of=$data/snap/db bs=4096 count=2 conv=notrunc; start",
    shows: &["node1 is down: its data is damaged", "member/snap/db", REJOIN],
    edit: "",
};

/// Without its certificates, the server cannot ask its peers, and founds the cluster again with another token.
const OTHER_CLUSTER: Case = Case {
    report: "https://github.com/etcd-io/etcd/issues/11562",
    stage: "stop; rm -r $data
            etcd --name node1 --data-dir /var/lib/etcd --initial-advertise-peer-urls https://$ip:2380 --initial-cluster-token old \
                $(grep -o -- '--initial-cluster [^ ]*' /etc/systemd/system/etcd.service) &> /root/old.log &
            until grep -q 'added member' /root/old.log; do sleep 0.2; done; sleep 1; kill -9 $!; start",
    shows: &["node1 is running but cannot join: its data belongs to another cluster", REJOIN],
    edit: "",
};

const EXPIRED_PEER_CERTIFICATE: Case = Case {
    report: "https://github.com/easzlab/kubeasz/issues/1092",
    stage: "stop; cd /etc/kubernetes/pki/etcd; cp peer.pem /root
            openssl x509 -x509toreq -in /root/peer.pem -key peer-key.pem -copy_extensions copy |
                openssl x509 -req -copy_extensions copy -CA ca.pem -CAkey /mnt/shared/ca.key -days -1 -out peer.pem; start",
    shows: &["node1 is running but cannot join: its peer certificate has expired", "etcd/peer.pem"],
    edit: "cp /root/peer.pem /etc/kubernetes/pki/etcd",
};

/// etcd rejects a change of members in the first seconds after one has connected.
const PRELUDE: &str = "data=/var/lib/etcd/member
stop() { systemctl stop etcd; }
start() { systemctl start --no-block etcd; while systemctl -q is-failed etcd || [ $(systemctl is-active etcd) = inactive ]; do sleep 0.1; done; }
remove() {
    id=$(quorate ctl --local member list | grep node1 | cut -d, -f1) pid=$(pidof etcd)
    for _ in {1..30}; do quorate ctl --local member remove $id || ! kill -0 $pid && break; sleep 1; done
    timeout 60 tail --pid $pid -f /dev/null
}";

fn check(server: PathBuf, cases: &[Case]) {
    let lab = lab(Layout::CfsslUnit, server, 3);
    std::fs::copy(lab.dir().join("pki/ca.key"), lab.dir().join("shared/ca.key")).unwrap();
    SetUp { prelude: PRELUDE, ..PLAIN }.check(&lab.hosts[0], cases);
    lab.wait_for_voters(&[0, 1, 2]).unwrap();
}

#[test]
#[ignore = "long"]
fn etcd_has_lost_its_data_or_its_place() {
    check(reference(V3_6_18, "etcd"), &[DATA_LOST, REMOVED, NOT_ADDED, DAMAGED_WAL, TRUNCATED_WAL]);
}

#[test]
#[ignore = "long"]
fn etcd_has_the_wrong_files() {
    check(reference(V3_5_37, "etcd"), &[EXPIRED_PEER_CERTIFICATE, OTHER_CLUSTER, DAMAGED_DATABASE]);
}

#[test]
#[ignore = "long"]
fn quorate_has_the_wrong_files() {
    check(programs::server().to_owned(), &[EXPIRED_PEER_CERTIFICATE, OTHER_CLUSTER, REMOVED]);
}

//! Static pods: running, stopped, parked, and next to other installations.

use quorate_host::installation::{Control, Kind, Owner, ProblemKind, Server, SettingSource};
use testbed::Leaf;

use crate::fixture::{Fixture, Running, assert_contains};
use crate::units::add_debian_package;

pub const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
pub const FLAGS: &str = "--name=cp1 --data-dir=/data --advertise-client-urls=https://10.0.0.1:2379 \
    --listen-client-urls=https://10.0.0.1:2379,https://127.0.0.1:2379 --listen-metrics-urls=http://127.0.0.1:2381 \
    --cert-file=/pki/server.crt --key-file=/pki/server.key --trusted-ca-file=/pki/ca.crt";
const POD_MOUNTS: &str = "9 0 0:50 / / rw - overlay overlay rw\n\
    10 9 8:1 /var/lib/etcd /data rw - ext4 /dev/sda1 rw\n\
    11 9 8:1 /etc/kubernetes/pki/etcd /pki rw - ext4 /dev/sda1 rw\n";

/// Like kubeadm's layout, but with container paths that differ from the host's.
pub fn control_plane() -> Fixture {
    let host = Fixture::new();
    let flags: String = FLAGS.split_whitespace().map(|flag| format!("    - {flag}\n")).collect();
    let manifest = format!(
        "kind: Pod\nmetadata: {{name: etcd}}\nspec:\n  containers:\n  - name: etcd\n    image: registry.k8s.io/etcd:3.6.4-0\n    \
         env: [{{name: ETCD_QUOTA_BACKEND_BYTES, value: '8589934592'}}]\n    command:\n    - etcd\n{flags}    \
         volumeMounts: [{{name: data, mountPath: /data}}, {{name: certs, mountPath: /pki}}]\n  volumes:\n  \
         - {{name: data, hostPath: {{path: /var/lib/etcd}}}}\n  \
         - {{name: certs, hostPath: {{path: /etc/kubernetes/pki/etcd}}}}\n"
    );
    host.write(MANIFEST, &manifest);
    host.write(
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "spec: {containers: [{command: [kube-apiserver]}]}",
    );
    let pki = host.ca("/etc/kubernetes/pki/etcd/ca.crt");
    let server = Leaf { names: &["127.0.0.1", "10.0.0.1"], ..Leaf::default() };
    host.issue(&pki, "/etc/kubernetes/pki/etcd/server.crt", server);
    host.issue(&pki, "/etc/kubernetes/pki/etcd/healthcheck-client.crt", Leaf::default());
    host.add_data("/var/lib/etcd");
    // The kubelet's package creates these with group write access.
    host.chmod("/etc/kubernetes", 0o775);
    host.chmod("/etc/kubernetes/manifests", 0o775);
    host
}

fn run_pod(host: &Fixture, flags: &str) {
    let (command, cgroup) = (&*format!("etcd {flags}"), "/kubepods.slice/cri-containerd-1.scope");
    host.run(Running { command, cgroup, mounts: POD_MOUNTS, ..Running::default() });
}

#[test]
fn a_stopped_static_pod_is_described() {
    let host = control_plane();
    let found = host.single();
    assert_eq!((found.kind, found.server, &*found.name), (Kind::Kubeadm, Server::Etcd, "cp1"));
    assert_eq!(found.endpoints, ["https://127.0.0.1:2379", "https://10.0.0.1:2379"]);
    assert_eq!(found.metrics_urls, ["http://127.0.0.1:2381"]);
    assert_eq!(found.data_dir, host.path("/var/lib/etcd"));
    assert_eq!(
        (found.quota_bytes, found.owner, found.pid),
        (Some(8 << 30), Some(Owner::ROOT), None)
    );
    assert_eq!(found.control, Control::StaticPod { manifest: host.path(MANIFEST) });
    let pki = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"];
    assert_eq!(host.tls(), pki.map(|file| format!("/etc/kubernetes/pki/etcd/{file}")));
    assert_eq!(host.problems(), "");
}

#[test]
fn the_running_process_is_not_a_second_member_and_its_values_win() {
    let host = control_plane();
    run_pod(&host, &FLAGS.replace(":2379", ":3379"));
    let found = host.single();
    assert_eq!((found.pid, &*found.endpoints[0]), (Some(500), "https://127.0.0.1:3379"));
    let source = SettingSource::Flag { file: Some(host.path(MANIFEST)) };
    assert_eq!(found.settings["data-dir"].source, source);
    assert_contains(&host.problems(), "different values for: listen-client-urls");
}

#[test]
fn a_parked_manifest_is_found() {
    let places = [
        "/etc/kubernetes/etcd.yaml",
        "/etc/kubernetes/manifests.off/etcd.yaml",
        "/root/etcd.yaml.bak",
        "/tmp/etcd.yaml",
        "/etc/kubernetes/manifests/.etcd.yaml",
    ];
    for place in places {
        let host = control_plane();
        host.rename(MANIFEST, place);
        let found = host.single();
        assert_eq!(found.parked_manifest, Some(host.path(place)));
        assert_eq!(found.control, Control::StaticPod { manifest: host.path(MANIFEST) });
    }
}

#[test]
fn an_unused_package_is_not_a_second_member_even_if_the_data_is_lost() {
    let host = control_plane();
    add_debian_package(&host);
    host.rename("/var/lib/etcd", "/var/lib/lost");
    host.rename(MANIFEST, "/root/etcd.yaml");
    assert_eq!(host.single().kind, Kind::Kubeadm);
    assert_contains(&host.problems(), "etcd.service: it is not running and has no data");
}

#[test]
fn two_members_with_data_are_named() {
    let host = control_plane();
    add_debian_package(&host);
    host.add_data("/var/lib/etcd/default");
    assert_contains(&host.error(), "- cp1 (kubeadm, stopped, data in /var/lib/etcd)\n");
    assert_contains(
        &host.error(),
        "- node1 (Debian package, stopped, data in /var/lib/etcd/default)\n",
    );
}

#[test]
fn a_damaged_manifest_does_not_make_another_member_the_answer() {
    let host = control_plane();
    add_debian_package(&host);
    host.write(MANIFEST, "spec: [");
    assert_contains(&host.error(), &format!("cannot read {MANIFEST}: invalid YAML"));
}

#[test]
fn a_workloads_pod_is_not_the_hosts_member() {
    let host = Fixture::new();
    run_pod(&host, FLAGS);
    assert_contains(&host.error(), "ignored process 500: it runs in a Kubernetes pod");
}

fn conflicts(host: &Fixture) -> usize {
    host.detect().problems.iter().filter(|problem| problem.kind == ProblemKind::Conflict).count()
}

#[test]
fn a_second_manifest_for_the_member_is_a_conflict() {
    let expected = format!("{MANIFEST}.bak: the kubelet reads both this file and {MANIFEST} for");
    // The same data directory under another pod name, and the same pod with another data directory.
    for (old, new) in [("{name: etcd}", "{name: copy}"), ("/var/lib/etcd", "/var/lib/old")] {
        let host = control_plane();
        let copy = std::fs::read_to_string(host.path(MANIFEST)).unwrap().replace(old, new);
        host.write(&format!("{MANIFEST}.bak"), &copy);
        assert_contains(&host.error(), &expected);
        run_pod(&host, FLAGS);
        assert_eq!(host.single().control, Control::StaticPod { manifest: host.path(MANIFEST) });
        assert_contains(&host.problems(), &expected);
        assert_eq!(conflicts(&host), 1);
    }
}

#[test]
fn an_edited_host_path_does_not_move_a_running_members_data() {
    let host = control_plane();
    run_pod(&host, FLAGS);
    assert_eq!(host.problems(), "");
    let text = std::fs::read_to_string(host.path(MANIFEST)).unwrap();
    host.write(MANIFEST, &text.replace("/var/lib/etcd", "/var/lib/restored"));
    assert_eq!((host.single().data_dir, conflicts(&host)), (host.path("/var/lib/etcd"), 1));
    assert_contains(&host.problems(), "would use /var/lib/restored after a restart");
}

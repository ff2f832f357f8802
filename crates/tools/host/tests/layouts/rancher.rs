//! k3s and RKE2. These trees are written from the products' documentation; neither product runs in the tests.

use quorate_host::installation::{Control, Kind, Product};
use testbed::Leaf;

use crate::fixture::{Fixture, Running, assert_contains};

fn server_node(dir: &str) -> Fixture {
    let host = Fixture::new();
    let tls = format!("{dir}/server/tls/etcd");
    let config = format!(
        "name: node1-5d3f\ndata-dir: {dir}/server/db/etcd\nlisten-client-urls: https://127.0.0.1:2379\n\
         listen-client-http-urls: https://127.0.0.1:2382\nlisten-metrics-urls: http://127.0.0.1:2381\n\
         client-transport-security:\n  cert-file: {tls}/server-client.crt\n  client-cert-auth: true\n  \
         key-file: {tls}/server-client.key\n  trusted-ca-file: {tls}/server-ca.crt\n"
    );
    host.write(&format!("{dir}/server/db/etcd/config"), &config);
    let pki = host.ca(&format!("{tls}/server-ca.crt"));
    host.issue(&pki, &format!("{tls}/server-client.crt"), Leaf::default());
    host.issue(&pki, &format!("{tls}/client.crt"), Leaf::default());
    host
}

#[test]
fn k3s_is_found_in_the_directory_that_its_unit_names() {
    let host = server_node("/srv/k3s");
    let unit = "[Service]\nExecStart=/usr/local/bin/k3s \\\n    server \\\n\t'--data-dir' \\\n\t'/srv/k3s' \\\n\n";
    host.write("/etc/systemd/system/k3s.service", unit);
    let found = host.single();
    assert_eq!((found.kind, &*found.name, found.pid), (Kind::K3s, "node1-5d3f", None));
    assert_eq!(found.metrics_urls, ["http://127.0.0.1:2381", "https://127.0.0.1:2382"]);
    let (unit, data_dir) = ("k3s.service".to_owned(), host.path("/srv/k3s"));
    assert_eq!(found.control, Control::Embedded { product: Product::K3s, unit, data_dir });
    assert_eq!(host.tls()[1], "/srv/k3s/server/tls/etcd/client.crt");

    let exe = "/srv/k3s/data/0/bin/k3s";
    host.run(Running { pid: 400, exe, command: "k3s server", ..Running::default() });
    host.run(Running { exe, command: "k3s kubectl", ..Running::default() });
    assert_eq!(host.single().pid, Some(400));
}

#[test]
fn rke2s_pod_belongs_to_rke2() {
    let host = server_node("/srv/rke2");
    host.write("/etc/rancher/rke2/config.yaml", "data-dir: /old\n");
    host.write("/etc/rancher/rke2/config.yaml.d/50-disk.yaml", "data-dir: /srv/rke2\n");
    host.run(Running {
        command: "etcd --config-file=/srv/rke2/server/db/etcd/config",
        cgroup: "/kubepods.slice/cri-containerd-1.scope",
        mounts: "9 0 0:50 / / rw\n10 9 8:1 /srv/rke2/server/db/etcd /srv/rke2/server/db/etcd rw\n\
                 11 9 8:1 /srv/rke2/server/tls/etcd/server-ca.crt /srv/rke2/server/tls/etcd/server-ca.crt rw\n",
        ..Running::default()
    });
    let found = host.single();
    assert_eq!((found.kind, found.pid), (Kind::Rke2, Some(500)));
    assert_eq!(found.data_dir, host.path("/srv/rke2/server/db/etcd"));
    assert_eq!(host.tls()[1], "/srv/rke2/server/tls/etcd/client.crt");
}

#[test]
fn k3s_on_sqlite_has_no_member() {
    let host = Fixture::new();
    host.write("/var/lib/rancher/k3s/server/db/state.db", "");
    assert_contains(&host.error(), "ignored k3s: it stores its data in SQLite");
}

const K3S_UNIT: &str = "/etc/systemd/system/k3s.service";

fn k3s_unit(arguments: &str) -> String {
    format!(
        "[Service]\nEnvironmentFile=-{K3S_UNIT}.env\nExecStart=/usr/local/bin/k3s {arguments}\n"
    )
}

#[test]
fn a_server_that_never_ran_is_a_member_without_data() {
    let host = Fixture::new();
    host.write(K3S_UNIT, &k3s_unit("server '--cluster-init' '--node-name' 'new1'"));
    let found = host.single();
    assert_eq!((found.kind, &*found.name, found.pid), (Kind::K3s, "new1", None));
    assert_eq!(found.data_dir, host.path("/var/lib/rancher/k3s/server/db/etcd"));
}

#[test]
fn an_agent_or_a_server_with_another_datastore_has_no_member() {
    let (variables, config) = (format!("{K3S_UNIT}.env"), "/etc/rancher/k3s/config.yaml.d/db.yaml");
    for (arguments, file, text) in [
        ("agent", config, ""),
        ("server '--datastore-endpoint' 'http://10.0.0.1:2379'", config, ""),
        ("server", &variables, "K3S_DATASTORE_ENDPOINT='http://10.0.0.1:2379'\n"),
        ("server", config, "datastore-endpoint: http://10.0.0.1:2379\n"),
        ("server", config, "disable-etcd: true\n"),
        ("server", "/var/lib/rancher/k3s/server/db/state.db", ""),
        ("server", "/var/lib/rancher/k3s/agent/kubelet.kubeconfig", ""),
    ] {
        let host = Fixture::new();
        host.write(K3S_UNIT, &k3s_unit(arguments));
        host.write(file, text);
        assert_contains(&host.error(), "no etcd");
    }
}

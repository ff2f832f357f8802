//! Containers. A script prints what `docker inspect` or `podman inspect` would.

use quorate_installation::{Control, Kind, Owner, Server};
use serde_json::{Value, json};

use crate::fixture::{Fixture, Running, assert_contains};
use crate::units::add_kubespray;

fn add_runtime(host: &Fixture, runtime: &str, script: &str) {
    host.write("/run/docker.sock", "");
    host.write("/var/lib/containers/storage/.keep", "");
    host.write("/script", script);
    // Write the script from a child process. If this process wrote it, another test thread could fork while the file is
    // open, and executing it would fail with ETXTBSY.
    let install =
        format!("{{ echo '#!/bin/sh'; cat script; }} | install -D /dev/stdin usr/bin/{runtime}");
    let mut shell = std::process::Command::new("sh");
    assert!(shell.args(["-c", &install]).current_dir(host.path("/")).status().unwrap().success());
}

pub fn add_containers(host: &Fixture, runtime: &str, containers: &Value) {
    let script =
        format!("case \"$*\" in *inspect*) cat <<'END'\n{containers}\nEND\n;; *) echo 1a;; esac");
    add_runtime(host, runtime, &script);
}

fn container() -> Value {
    json!({
        "Name": "/kv", "Path": "etcd", "Args": ["--listen-client-urls", "http://0.0.0.0:2379"],
        "State": {"Pid": 0},
        "Config": {"Image": "quorate", "User": "65532:65532", "WorkingDir": "/var/lib/etcd", "Env": ["ETCD_NAME=m1"]},
        "HostConfig": {"PortBindings": {"2379/tcp": [{"HostIp": "", "HostPort": "12379"}]}},
        "Mounts": [{"Source": "/var/lib/docker/volumes/data/_data", "Destination": "/var/lib/etcd"}],
    })
}

#[test]
fn a_stopped_container_is_described() {
    let host = Fixture::new();
    let mut client = container();
    client["Path"] = json!("etcdctl");
    add_containers(&host, "docker", &json!([client, container()]));
    let found = host.single();
    assert_eq!((found.kind, found.server, found.pid), (Kind::Container, Server::Quorate, None));
    assert_eq!(found.endpoints, ["http://127.0.0.1:12379"]);
    assert_eq!(found.data_dir, host.path("/var/lib/docker/volumes/data/_data/m1.etcd"));
    assert_eq!(found.owner, Some(Owner { uid: 65532, gid: 65532 }));
    assert_eq!(found.control, Control::Container { runtime: "docker".into(), name: "kv".into() });
}

#[test]
fn a_running_container_vouches_for_its_process() {
    let host = Fixture::new();
    let mut bitnami = container();
    bitnami["Path"] = json!("/opt/bitnami/scripts/etcd/entrypoint.sh");
    bitnami["Args"] = json!(["/opt/bitnami/scripts/etcd/run.sh"]);
    bitnami["State"]["Pid"] = json!(500);
    bitnami["HostConfig"] = json!({});
    bitnami["NetworkSettings"] = json!({"Networks": {"podman": {"IPAddress": "10.88.0.2"}}});
    add_containers(&host, "podman", &json!([bitnami]));
    host.run(Running {
        uids: [1001; 4],
        environment: "ETCD_DATA_DIR=/bitnami/etcd/data ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379",
        mounts: "9 0 0:50 / / rw\n",
        network: 2,
        ..Running::default()
    });
    let found = host.single();
    assert_eq!((found.pid, &*found.endpoints[0]), (Some(500), "http://10.88.0.2:2379"));
    assert_eq!(found.data_dir, host.path("/proc/500/root/bitnami/etcd/data"));
    assert_contains(&host.problems(), "the data directory is not on a volume");
}

#[test]
fn kubesprays_unit_controls_its_container() {
    let host = Fixture::new();
    add_kubespray(&host);
    let mut wrapped = container();
    wrapped["State"]["Pid"] = json!(500);
    wrapped["Args"] = json!(["--data-dir=/var/lib/etcd"]);
    wrapped["Mounts"][0]["Source"] = json!("/var/lib/etcd");
    add_containers(&host, "docker", &json!([wrapped]));
    let found = host.single();
    assert_eq!((found.pid, found.control.unit()), (Some(500), Some("etcd.service")));
}

#[test]
fn a_hung_runtime_is_reported_and_skipped() {
    let host = Fixture::new();
    add_kubespray(&host);
    add_runtime(&host, "docker", "exec sleep 60");
    let detection = host.detect();
    assert_contains(&detection.problems[0].to_string(), "`docker ps` did not respond within 5 s");
    assert_eq!(detection.single().unwrap().kind, Kind::Kubespray);
}

#[test]
fn bitnamis_config_file_replaces_its_variables() {
    let host = Fixture::new();
    let mut bitnami = container();
    bitnami["Path"] = json!("/opt/bitnami/scripts/etcd/entrypoint.sh");
    bitnami["Args"] = json!(["/opt/bitnami/scripts/etcd/run.sh"]);
    bitnami["Mounts"] = json!([
        {"Source": "/srv/kv", "Destination": "/bitnami/etcd"},
        {"Source": "/srv/conf", "Destination": "/opt/bitnami/etcd/conf"},
    ]);
    add_containers(&host, "docker", &json!([bitnami]));
    assert_eq!(host.single().data_dir, host.path("/srv/kv/data"));
    host.write("/srv/conf/etcd.yaml", "data-dir: /bitnami/etcd/other\n");
    assert_eq!(host.single().data_dir, host.path("/srv/kv/other"));
}

//! Containers. A script prints what `docker inspect` or `podman inspect` would.

use quorate_host::installation::{Control, Kind, Owner, Server};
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
    let run = "run --env-file=/etc/etcd.env -v /var/lib/etcd:/var/lib/etcd --name=kv quorate etcd";
    host.write("/usr/local/bin/etcd", &format!("#!/bin/bash\n/usr/bin/docker {run} \"$@\"\n"));
    run_client(&host, run, "/");
    let mut wrapped = container();
    wrapped["State"]["Pid"] = json!(500);
    wrapped["Args"] = json!(["--data-dir=/var/lib/etcd"]);
    wrapped["Mounts"][0]["Source"] = json!("/var/lib/etcd");
    add_containers(&host, "docker", &json!([wrapped]));
    let found = host.single();
    assert_eq!((found.pid, found.control.unit()), (Some(500), Some("etcd.service")));
    assert_eq!((found.kind, &*found.container.unwrap().name), (Kind::Kubespray, "kv"));
}

fn run_client(host: &Fixture, arguments: &str, cgroup: &str) {
    let command = &format!("docker {arguments}");
    host.run(Running { pid: 400, exe: "/usr/bin/docker", command, cgroup, ..Running::default() });
}

#[test]
fn the_owner_of_a_running_container_follows_from_evidence() {
    let compose = json!({
        "com.docker.compose.project": "app", "com.docker.compose.service": "db",
        "com.docker.compose.project.working_dir": "/srv", "PODMAN_SYSTEMD_UNIT": "unused.service",
    });
    let (unit, none) = (Some("a.service"), json!({}));
    for (command, client, labels, expected) in [
        ("", "", &none, None),
        ("", "", &compose, None),
        ("", "", &json!({"PODMAN_SYSTEMD_UNIT": "a.service"}), unit),
        ("/usr/bin/docker run -d --name kv quorate", "", &none, unit),
        ("/usr/bin/docker run -d --name other quorate", "", &none, None),
        ("/usr/bin/docker start kv", "", &none, unit),
        ("/usr/bin/docker compose -p app up -d", "", &compose, unit),
        // This unit is not running, so somebody else has started the container.
        ("/usr/bin/docker run --name kv quorate", "", &none, None),
        ("/opt/unreadable", "run --rm quorate", &none, unit),
        ("/opt/unreadable", "compose up", &compose, unit),
        ("/opt/unreadable", "start kv", &none, None),
    ] {
        let (host, mut running) = (Fixture::new(), container());
        (running["State"]["Pid"], running["Config"]["Labels"]) = (json!(500), labels.clone());
        add_containers(&host, "docker", &json!([running]));
        host.write("/etc/systemd/system/a.service", &format!("[Service]\nExecStart={command}\n"));
        run_client(&host, client, "/system.slice/a.service");
        let found = host.single();
        assert_eq!(found.control.unit(), expected, "{command}, {client}, {labels}");
        assert_eq!(found.container.unwrap().compose.is_some(), *labels == compose);
    }
}

#[test]
fn an_empty_container_is_a_leftover_unless_it_is_a_peer() {
    for (initial_cluster, n_members) in
        [("m2=http://m2:2380", 1), ("m1=http://m1:2380,m2=http://m2:2380", 2)]
    {
        let (host, mut running, mut empty) = (Fixture::new(), container(), container());
        running["State"]["Pid"] = json!(500);
        empty["Name"] = json!("/second");
        empty["Config"]["Env"] =
            json!(["ETCD_NAME=m2", format!("ETCD_INITIAL_CLUSTER={initial_cluster}")]);
        add_containers(&host, "docker", &json!([running, empty]));
        assert_eq!(host.detect().installations.len(), n_members, "{initial_cluster}");
    }
}

/// The unit is in the form that Quadlet generates.
#[test]
fn a_stopped_unit_is_described_by_its_run_command() {
    let host = Fixture::new();
    add_runtime(&host, "podman", "");
    host.write("/etc/kv.env", "# settings\nETCD_NAME=m1\nETCD_DATA_DIR=/other\n");
    host.write(
        "/run/systemd/generator/kv.service",
        "[Unit]\nSourcePath=/etc/containers/systemd/kv.container\n[Service]\n\
         ExecStart=/usr/bin/podman run --name=systemd-%N --replace --rm -d -v /srv/kv:/data:Z \
         --publish 12379-12380:2379-2380 --env-file /etc/kv.env --env ETCD_DATA_DIR=/data \
         quay.io/coreos/etcd:v3.5 etcd --listen-client-urls http://0.0.0.0:2379\n",
    );
    let found = host.single();
    assert_eq!((&*found.name, found.control.unit()), ("m1", Some("kv.service")));
    assert_eq!(
        (found.data_dir, &*found.endpoints[0]),
        (host.path("/srv/kv"), "http://127.0.0.1:12379")
    );
    assert_eq!(found.exposed_urls, ["http://0.0.0.0:12379"]);
    let container = found.container.unwrap();
    assert_eq!(container.name, "systemd-kv");
    assert_eq!(container.unit_file, Some(host.path("/etc/containers/systemd/kv.container")));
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

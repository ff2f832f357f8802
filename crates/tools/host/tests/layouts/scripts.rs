//! Members that a script starts, in a container or in a unit.

use quorate_host::installation::{Control, SettingSource};
use serde_json::{Value, json};

use crate::containers::add_containers;
use crate::fixture::{Fixture, Running, assert_contains};

const SCRIPT: &str = "/srv/etcd/start.sh";
const VOLUME: &str = "/var/lib/docker/volumes/kv/_data";
const TEXT: &str = "#!/bin/sh\nset -eu\nNAME=m1\nexport IP=${IP:-10.0.0.1}\netcd --version\n\
    etcd --data-dir etcd --name ${NAME} \\\n  --listen-peer-urls http://$IP:2380 \\\n  \
    --listen-client-urls \"http://${IP}:2379\" --initial-cluster-state new \"$@\"\n";
const COMMAND: &str = "etcd --data-dir etcd --name m1 --listen-client-urls http://10.0.0.1:2379";

fn container(command: &[&str]) -> Value {
    json!({
        "Id": "c0ffee", "Name": "/kv", "Path": command[0], "Args": command[1..], "State": {"Pid": 0},
        "Config": {"Image": "kv", "WorkingDir": "/data", "Hostname": "node1"},
        "HostConfig": {"NetworkMode": "host", "RestartPolicy": {"Name": "unless-stopped"}},
        "Mounts": [
            {"Source": VOLUME, "Destination": "/data", "RW": true},
            {"Source": SCRIPT, "Destination": "/start.sh", "RW": true},
        ],
    })
}

fn docker(script: &str, containers: &Value) -> Fixture {
    let host = Fixture::new();
    host.write(SCRIPT, script);
    add_containers(&host, "docker", containers);
    host
}

fn kv() -> Control {
    Control::Container { runtime: "docker".into(), name: "kv".into() }
}

/// Runs the server as process 500, below `ancestors`. The outermost of them is process 400.
fn run_below(host: &Fixture, ancestors: &[&str], server: Running<'_>) {
    let mut parent = 1;
    for (command, pid) in ancestors.iter().zip(400..) {
        let exe = command.split(' ').next().unwrap();
        host.run(Running { pid, parent, exe, command, ..server });
        parent = pid;
    }
    host.run(Running { parent, ..server });
}

fn run_in_container(host: &Fixture, ancestors: &[&str], cgroup: &str) {
    let mounts = &format!("9 0 0:50 / / rw\n10 9 8:1 {VOLUME} /data rw\n");
    let server = Running { command: COMMAND, dir: "/data", cgroup, mounts, ..Running::default() };
    run_below(host, ancestors, server);
}

#[test]
fn a_container_that_never_started_is_described_by_its_script() {
    for (script, command) in [
        (TEXT.to_owned(), &["/start.sh"][..]),
        (TEXT.replace('\n', "\r\n"), &["bash", "-e", "/start.sh"]),
        (TEXT.to_owned(), &["/sbin/tini", "--", "sh", "-c", "exec /start.sh"]),
        (TEXT.replace("m1", "$1").replace("\"$@\"", ""), &["/start.sh", "m1"]),
        (TEXT.replace("m1", "m0"), &["/start.sh", "--name", "m1"]),
        (TEXT.replace("\netcd --data", "\nBIN=/bin/etcd\n$BIN --data"), &["/start.sh"]),
    ] {
        let host = docker(&script, &json!([container(command)]));
        let found = host.single();
        assert_eq!((&*found.name, found.control, &*host.problems()), ("m1", kv(), ""), "{script}");
        assert_eq!(found.data_dir, host.path(VOLUME).join("etcd"));
        assert_eq!(found.endpoints, ["http://10.0.0.1:2379"]);
        assert_eq!(found.peer_urls, ["http://10.0.0.1:2380"]);
        assert_eq!(
            (found.start_script, found.has_unknown_settings),
            (Some(host.path(SCRIPT)), false)
        );
    }
    let host = docker(&TEXT.replace("m1", "$(hostname)"), &json!([container(&["/start.sh"])]));
    assert_eq!(host.single().name, "node1");
}

#[test]
fn a_running_server_names_its_container_whatever_the_entry_point() {
    for (entry_point, ancestors, cgroup) in [
        ("/start.sh", &["/bin/sh /start.sh"][..], "/"),
        ("/init", &["/init", "/bin/supervisor", "/bin/sh /run"], "/"),
        ("/init", &[], "/system.slice/docker-c0ffee.scope"),
    ] {
        let mut running = container(&[entry_point]);
        running["State"]["Pid"] = json!(400);
        let host = docker(TEXT, &json!([running]));
        run_in_container(&host, ancestors, cgroup);
        let found = host.single();
        assert_eq!((found.pid, found.control, &*host.problems()), (Some(500), kv(), ""));
        assert_eq!(found.data_dir, host.path(VOLUME).join("etcd"));
        let file = (entry_point == "/start.sh").then(|| host.path(SCRIPT));
        assert_eq!(found.start_script, file);
        assert_eq!(found.settings["name"].source, SettingSource::Flag { file });
    }
}

#[test]
fn a_script_that_was_edited_to_use_other_data_is_a_conflict() {
    let mut running = container(&["/start.sh"]);
    running["State"]["Pid"] = json!(400);
    let host = docker(&TEXT.replace("-dir etcd", "-dir new"), &json!([running]));
    run_in_container(&host, &["/bin/sh /start.sh"], "/");
    assert_eq!(host.single().data_dir, host.path(VOLUME).join("etcd"));
    assert_contains(&host.problems(), &format!("would use {VOLUME}/new after a restart"));
}

#[test]
fn a_stopped_container_that_is_not_understood_is_found_by_its_data() {
    let conditional = TEXT.replace("NAME=m1", "if [ -f /a ]; then NAME=a; else NAME=b; fi");
    for (script, entry_point, mode) in [
        (TEXT, "/in-the-image.sh", 0o755),
        (TEXT, "/start.sh", 0o777),
        (&conditional, "/start.sh", 0o755),
        ("#!/bin/sh\netcd --config-file /etc/in-the-image.yml\n", "/start.sh", 0o755),
    ] {
        let host = docker(script, &json!([container(&[entry_point])]));
        host.chmod(SCRIPT, mode);
        for dir in ["etcd.before-1", "before-1", "etcd.undone-1", "undone-1/a", "restore.tmp"] {
            host.add_data(&format!("{VOLUME}/{dir}"));
        }
        assert!(host.detect().installations.is_empty(), "{script}");
        host.add_data(&format!("{VOLUME}/a/b"));
        let found = host.single();
        assert_eq!((found.control, found.has_unknown_settings), (kv(), true));
        assert_eq!((&*found.name, found.data_dir), ("", host.path(VOLUME).join("a/b")));
        assert_eq!([found.endpoints, found.peer_urls].concat(), [""; 0]);
        // Nothing tells which of two directories is the member's.
        host.add_data(&format!("{VOLUME}/copy"));
        assert!(host.detect().installations.is_empty(), "{script}");
    }
}

#[test]
fn one_unknown_value_does_not_hide_the_others() {
    let host = docker(&TEXT.replace("m1", "$(cat /name)"), &json!([container(&["/start.sh"])]));
    let found = host.single();
    assert_eq!((&*found.name, found.has_unknown_settings), ("", true));
    assert_eq!(found.peer_urls, ["http://10.0.0.1:2380"]);
    assert!(found.advertised_client_urls.is_empty());
}

#[test]
fn containers_that_only_mount_the_data_are_not_members() {
    let changed = |pointer: &str, value: Value| {
        let mut other = container(&["/entrypoint.sh"]);
        *other.pointer_mut(pointer).unwrap() = value;
        other
    };
    let others = json!([
        changed("/State/Pid", json!(700)),
        changed("/Mounts/0/RW", json!(false)),
        changed("/Mounts/0/Source", json!("/")),
        container(&["/backup.sh"]),
        container(&["sh", "-c", "mv /data/etcd /data/old"]),
        container(&["sh"]),
        container(&["busybox", "ls", "/data/etcd"]),
    ]);
    let host = docker(TEXT, &others);
    host.add_data(&format!("{VOLUME}/etcd"));
    host.add_data("/var/lib/etcd");
    assert_eq!((host.detect().installations, &*host.problems()), (Vec::new(), ""));

    let mut sidecar = container(&["/entrypoint.sh"]);
    sidecar["Name"] = json!("/sidecar");
    add_containers(&host, "docker", &json!([sidecar, container(&["/start.sh"])]));
    assert_eq!((host.single().control, &*host.problems()), (kv(), ""));
}

fn with_unit(settings: &str, script: &str) -> Fixture {
    let host = Fixture::new();
    host.write("/etc/systemd/system/kv.service", &format!("[Service]\n{settings}\n"));
    host.write(SCRIPT, script);
    host
}

#[test]
fn a_stopped_unit_is_described_by_its_script_or_found_by_its_data() {
    let host = with_unit(&format!("WorkingDirectory=/srv/kv\nExecStart={SCRIPT}"), TEXT);
    let found = host.single();
    assert_eq!((&*found.name, found.control.unit()), ("m1", Some("kv.service")));
    assert_eq!(found.settings["name"].source, SettingSource::Flag { file: found.start_script });
    host.chmod(SCRIPT, 0o777);
    assert_eq!((host.detect().installations, &*host.problems()), (Vec::new(), ""));
    host.add_data("/srv/kv/etcd");
    let found = host.single();
    assert_eq!((&*found.name, found.data_dir), ("", host.path("/srv/kv/etcd")));
}

#[test]
fn a_service_controls_only_a_server_that_its_own_command_runs() {
    let script = "/bin/bash /srv/etcd/start.sh";
    for (settings, ancestors, environment, is_controlled) in [
        ("", &[script, "/bin/sh /inner"][..], "SYSTEMD_EXEC_PID=400", true),
        ("", &[], "", true),
        // cron or a CI runner, a debug shell, a leftover of an earlier run, and rc.local.
        ("", &[script, "/bin/node runner.js", "/bin/sh job"], "", false),
        ("", &["/bin/bash"], "", false),
        ("", &[], "SYSTEMD_EXEC_PID=399", false),
        ("Type=forking", &[script], "", false),
    ] {
        let host = with_unit(&format!("{settings}\nExecStart={SCRIPT}"), "#!/bin/sh\n/inner\n");
        let cgroup = "/system.slice/kv.service";
        run_below(&host, ancestors, Running { cgroup, environment, ..Running::default() });
        let found = host.single();
        assert_eq!(found.control.unit(), is_controlled.then_some("kv.service"), "{ancestors:?}");
        assert_eq!(host.problems(), "");
        // With another process beside it, the server was detached from whatever started it.
        host.run(Running { pid: 300, exe: "/bin/sshd", cgroup, ..Running::default() });
        assert_eq!(host.single().control, Control::Unmanaged);
    }
}

#[test]
fn a_users_own_service_cannot_become_a_member() {
    let host = with_unit(&format!("User=mallory\nExecStart={SCRIPT}"), TEXT);
    host.chmod(SCRIPT, 0o777);
    let cgroup = "/system.slice/kv.service";
    host.run(Running { uids: [4242; 4], cgroup, ..Running::default() });
    assert_contains(&host.error(), "ignored process 500: it belongs neither to root nor");
}

//! systemd services: the packages' units, drop-ins and environment files.

use quorate_host::installation::{Control, Kind, Owner, Server, SettingSource};
use testbed::Leaf;

use crate::fixture::{Fixture, Running, assert_contains};

const QUORATE_UNIT: &str = include_str!("../../../../../packaging/server/quorate-server.service");

/// The settings of the unit in Debian 12's `etcd-server`.
pub fn add_debian_package(host: &Fixture) {
    host.write(
        "/lib/systemd/system/etcd.service",
        "[Service]\nEnvironment=DAEMON_ARGS=\nEnvironment=ETCD_NAME=%H\n\
         Environment=ETCD_DATA_DIR=/var/lib/etcd/default\nEnvironmentFile=-/etc/default/%p\nUser=etcd\n\
         ExecStart=/usr/bin/etcd $DAEMON_ARGS\n",
    );
    host.link("/etc/systemd/system/etcd2.service", "/lib/systemd/system/etcd.service");
    host.enable("etcd.service");
}

pub fn debian() -> Fixture {
    let host = Fixture::new();
    add_debian_package(&host);
    host
}

pub fn add_kubespray(host: &Fixture) {
    let unit =
        "[Service]\nUser=root\nEnvironmentFile=-/etc/etcd.env\nExecStart=/usr/local/bin/etcd\n";
    host.write("/etc/systemd/system/etcd.service", unit);
    host.write(
        "/etc/etcd.env",
        "ETCD_NAME=etcd1\nETCD_DATA_DIR=/var/lib/etcd\nETCD_LISTEN_CLIENT_URLS=https://127.0.0.1:2379\n\
         ETCD_TRUSTED_CA_FILE=/etc/ssl/etcd/ssl/ca.pem\nETCD_CERT_FILE=/etc/ssl/etcd/ssl/member-n1.pem\n\
         ETCD_KEY_FILE=/etc/ssl/etcd/ssl/member-n1-key.pem\nETCDCTL_CERT=/etc/ssl/etcd/ssl/admin-n1.pem\n\
         ETCDCTL_KEY=/etc/ssl/etcd/ssl/admin-n1-key.pem\n",
    );
    let pki = host.ca("/etc/ssl/etcd/ssl/ca.pem");
    host.issue(&pki, "/etc/ssl/etcd/ssl/member-n1.pem", Leaf::default());
    host.issue(&pki, "/etc/ssl/etcd/ssl/admin-n1.pem", Leaf::default());
}

fn systemd(unit: &str) -> Control {
    Control::Systemd { unit: unit.to_owned() }
}

#[test]
fn debians_package_is_found_once_despite_its_alias() {
    let host = debian();
    let found = host.single();
    assert_eq!((found.kind, &*found.name, found.tls), (Kind::Debian, "node1", None));
    assert_eq!(found.endpoints, ["http://127.0.0.1:2379"]);
    assert_eq!(found.peer_urls, ["http://localhost:2380"]);
    assert_eq!(found.data_dir, host.path("/var/lib/etcd/default"));
    assert_eq!(found.owner, Some(Owner { uid: 113, gid: 120 }));
    assert_eq!(found.control, systemd("etcd.service"));
}

#[test]
fn environment_files_override_drop_ins_which_override_the_unit() {
    let host = debian();
    let drop_in = "/etc/systemd/system/etcd2.service.d/10-x.conf";
    host.write(drop_in, "[Service]\nEnvironment=\"ETCD_DATA_DIR=my data\" \\\n  ETCD_NAME=no\nWorkingDirectory=/srv\n");
    host.write(
        "/etc/default/etcd",
        "\u{feff}# etcd\r\nETCD_NAME=\"m1\"\r\nDAEMON_ARGS='--wal-dir /wal'\r\nETCD_ROOT_PASSWORD=x\r\n",
    );
    let found = host.single();
    assert_eq!((&*found.name, found.data_dir), ("m1", host.path("/srv/my data")));
    assert_eq!(found.wal_dir, Some(host.path("/wal")));
    let file = host.path("/etc/default/etcd");
    assert_eq!(found.settings["name"].source, SettingSource::EnvironmentFile { file });
    let file = Some(host.path(drop_in));
    assert_eq!(found.settings["data-dir"].source, SettingSource::Variable { file });
    assert!(!found.settings.contains_key("root-password"));
}

#[test]
fn a_config_file_replaces_flags_and_variables() {
    let host = debian();
    let drop_in = "[Service]\nExecStart=\nExecStart=-/usr/bin/etcd --wal-dir=/no --config-file /etc/etcd.yml\n";
    host.write("/etc/systemd/system/etcd.service.d/override.conf", drop_in);
    host.write(
        "/etc/etcd.yml",
        "Name: m1\nquota-backend-bytes: 8.589934592e+09\nlisten-client-urls: http://[::]:12379\n",
    );
    let found = host.single();
    assert_eq!((found.data_dir, found.wal_dir), (host.path("/m1.etcd"), None));
    assert_eq!(
        (found.quota_bytes, &*found.endpoints[0]),
        (Some(8 << 30), "http://127.0.0.1:12379")
    );
}

#[test]
fn rhels_shell_wrapper_is_understood() {
    let host = Fixture::new();
    host.write(
        "/usr/lib/systemd/system/etcd.service",
        "[Service]\nWorkingDirectory=/var/lib/etcd/\nEnvironmentFile=-/etc/etcd/etcd.conf\nUser=etcd\n\
         ExecStart=/bin/bash -c \"GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\\\"${NAME}\\\" --wal-dir=$WAL/1\"\n",
    );
    host.write("/etc/etcd/etcd.conf", "NAME=m1\nWAL=/wal\n");
    let found = host.single();
    assert_eq!((found.kind, found.data_dir), (Kind::Rhel, host.path("/var/lib/etcd/m1.etcd")));
    assert_eq!(found.wal_dir, Some(host.path("/wal/1")));
}

#[test]
fn kubespray_uses_its_admin_certificate() {
    let host = Fixture::new();
    add_kubespray(&host);
    assert_eq!(host.single().kind, Kind::Kubespray);
    assert_eq!(host.tls()[1], "/etc/ssl/etcd/ssl/admin-n1.pem");
}

#[test]
fn an_instance_of_a_template_is_found_and_a_proxy_is_not() {
    let host = Fixture::new();
    for (name, command) in [
        ("kv@", "/opt/etcd --name %i"),
        ("proxy", "/opt/etcd grpc-proxy start"),
        ("copy", "/bin/tar cf /b /var/lib/etcd"),
    ] {
        let unit = format!("[Service]\nExecStart={command}\n");
        host.write(&format!("/lib/systemd/system/{name}.service"), &unit);
    }
    let link = "/etc/systemd/system/multi-user.target.wants/kv@a.service";
    host.link(link, "/lib/systemd/system/kv@.service");
    let found = host.single();
    assert_eq!(
        (found.kind, &*found.name, found.control),
        (Kind::Systemd, "a", systemd("kv@a.service"))
    );
}

#[test]
fn after_a_migration_the_active_unit_controls_the_data() {
    let host = debian();
    host.write("/lib/systemd/system/quorate-server.service", QUORATE_UNIT);
    host.write("/etc/default/quorate-server", "ETCD_DATA_DIR=/var/lib/etcd/default\n");
    host.add_data("/var/lib/etcd/default");
    assert_eq!(host.single().control, systemd("etcd.service"));
    host.enable("quorate-server.service");
    assert_contains(&host.error(), "this host has 2 members");
    host.run(Running {
        exe: "/usr/bin/quorate-server (deleted)",
        environment: "ETCD_NAME=node1 ETCD_DATA_DIR=/var/lib/etcd/default",
        cgroup: "/system.slice/quorate-server.service",
        ..Running::default()
    });
    let found = host.single();
    assert_eq!(
        (found.kind, found.server, found.pid),
        (Kind::QuoratePackage, Server::Quorate, Some(500))
    );
}

#[test]
fn a_unit_does_not_control_a_process_that_was_started_by_hand() {
    let host = debian();
    host.write("/run/systemd/system/.keep", "");
    host.run(Running { command: "etcd --data-dir /var/lib/etcd/default", ..Running::default() });
    assert_eq!(host.single().control, Control::Unmanaged);
}

#[test]
fn a_masked_unit_and_conflicting_settings_are_reported() {
    let host = debian();
    host.link("/etc/systemd/system/etcd.service", "/dev/null");
    host.write("/etc/default/etcd", "DAEMON_ARGS=--name=flag\n");
    assert_eq!(host.single().name, "flag");
    assert_contains(&host.problems(), "systemctl unmask etcd.service");
    assert_contains(&host.problems(), "both a flag and a variable set name");
}

fn with_service(settings: &str) -> Fixture {
    let host = Fixture::new();
    host.write("/etc/systemd/system/etcd.service", &format!("[Service]\n{settings}\n"));
    host.write("/etc/etcd/.hidden.env", "ETCD_NAME=hidden\n");
    host.write("/etc/etcd/1.env", "ETCD_DATA_DIR=/old\n");
    host.write("/etc/etcd/2.env", "ETCD_DATA_DIR=/data\n");
    host.write("/etc/etcd/3.env.bak", "ETCD_DATA_DIR=/old\n");
    host.write(
        "/etc/etcd/sh",
        "# It's a script.\nBASE='/da'\nexport ETCD_DATA_DIR=\"${BASE}ta\"\n",
    );
    host.write("/etc/etcd/loop", ". /etc/etcd/loop\n");
    host
}

#[test]
fn wildcards_wrappers_and_systemds_variables_set_the_data_directory() {
    let cases = [
        ("EnvironmentFile=-/etc/etcd/*.env\nExecStart=/bin/etcd $OPTIONS", "/data"),
        ("EnvironmentFile=/etc/e?cd/1*\nExecStart=/bin/etcd", "/old"),
        ("ExecStart=/usr/bin/env ETCD_DATA_DIR=/srv/etcd etcd", "/srv/etcd"),
        ("ExecStart=/bin/sh -c 'ETCD_DATA_DIR=/data exec etcd >> /log 2>&1'", "/data"),
        ("ExecStart=/bin/sh -c '. /etc/etcd/sh;exec etcd'", "/data"),
        ("ExecStart=/bin/sh -c 'set -ae; . /etc/etcd/2.env; etcd'", "/data"),
        // The shell does not export this variable.
        ("ExecStart=/bin/sh -c '. /etc/etcd/2.env; etcd'", "/default.etcd"),
        ("ExecStart=/bin/sh -c 'mkdir -p /srv && cd /srv && etcd'", "/srv/default.etcd"),
        ("StateDirectory=kv\nExecStart=/bin/etcd --data-dir=${STATE_DIRECTORY}", "/var/lib/kv"),
        ("StateDirectory=kv\nExecStart=/bin/etcd --data-dir $STATE_DIRECTORY", "/var/lib/kv"),
    ];
    for (settings, data_dir) in cases {
        let host = with_service(settings);
        let found = host.single();
        assert_eq!((&*found.name, found.data_dir), ("default", host.path(data_dir)), "{settings}");
    }
}

#[test]
fn settings_that_are_not_understood_do_not_become_defaults() {
    let cases = [
        ("ExecStart=/bin/etcd --data-dir=${DIR}/m1", "data-dir depends on an unset variable"),
        ("ExecStart=/bin/etcd --data-dir $DIR", "data-dir depends on an unset variable"),
        ("ExecStart=/bin/sh -c 'ETCD_NAME=$(hostname -s) etcd'", "name depends on"),
        ("ExecStart=/bin/sh -c 'etcd $(cat /etc/flags)'", "an argument depends on"),
        ("ExecStart=/bin/sh -c 'eval $(settings); etcd'", "`eval ...` is not supported"),
        ("ExecStart=/bin/sh -c '[ -d /a ] && cd /a; etcd'", "`[ ...` is not supported"),
        ("ExecStart=/bin/sh -c '. /none; etcd'", "it sources /none: no such file"),
        ("ExecStart=/bin/sh -c '. /etc/etcd/loop; etcd'", "`. ...` is not supported"),
        ("ExecStart=/usr/bin/env -C /srv etcd", "`env -C` is not supported"),
    ];
    for (settings, reason) in cases {
        let host = with_service(settings);
        assert_contains(&host.error(), reason);
        // A running member's process has all the settings.
        let cgroup = "/system.slice/etcd.service";
        host.run(Running { command: "etcd --data-dir=/data", cgroup, ..Running::default() });
        assert_eq!((host.single().data_dir, &*host.problems()), (host.path("/data"), ""));
    }
    let host = with_service("EnvironmentFile=-/etc/etcd/[12].env\nExecStart=/bin/etcd");
    assert_contains(&host.error(), "only the wildcards * and ? are supported");
}

#[test]
fn a_byte_order_mark_hides_the_first_assignment_as_in_systemd() {
    let host = debian();
    host.write("/etc/default/etcd", "\u{feff}ETCD_DATA_DIR=/data\nETCD_NAME=m1\n");
    let found = host.single();
    assert_eq!((&*found.name, found.data_dir), ("m1", host.path("/var/lib/etcd/default")));
    assert_contains(&host.problems(), "systemd ignores ETCD_DATA_DIR");
}

#[test]
fn an_edited_config_file_does_not_move_a_running_members_data() {
    let host = with_service("ExecStart=/bin/etcd --config-file /etc/etcd.yml");
    let (command, cgroup) = ("etcd --config-file /etc/etcd.yml", "/system.slice/etcd.service");
    host.run(Running { command, cgroup, ..Running::default() });
    host.add_data("/old");
    host.link("/proc/500/fd/9", "/old/member/snap/db");
    host.link("/alias", "/old");
    host.write("/etc/etcd.yml", "data-dir: /alias\n");
    assert_eq!((host.single().data_dir, &*host.problems()), (host.path("/alias"), ""));

    host.write("/etc/etcd.yml", "data-dir: /restored\n");
    host.write("/proc/stat", "btime 1000\n");
    host.write("/proc/500/stat", &format!("500 (et cd) S{} 77 0\n", " 0".repeat(18)));
    assert_eq!(host.single().data_dir, host.path("/old"));
    assert_contains(&host.problems(), "uses /old, but would use /restored after a restart");
    assert_contains(&host.problems(), "/etc/etcd.yml: it was edited after process 500 started");
}

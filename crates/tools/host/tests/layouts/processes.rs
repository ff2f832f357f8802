//! Servers that have no manifest, unit or container, and are detected only from their process.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use quorate_host::installation::{Control, Detection, Kind, Problem, detect_in};
use testbed::wait::{Polling, block_until, require};
use testbed::{Version, free_ports, reference};

use crate::fixture::{Fixture, HOST_MOUNTS, Running, assert_contains};
use crate::kubeadm::control_plane;

struct Etcd(Child);

impl Drop for Etcd {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Real etcd decides the precedence: it must listen and write where detection says.
#[test]
fn detection_agrees_with_real_etcd() {
    for uses_config_file in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let urls = Vec::from_iter(
            free_ports(3).unwrap().iter().map(|port| format!("http://127.0.0.1:{port}")),
        );
        let config = format!(
            "name: file\nlisten-client-urls: {0}\nadvertise-client-urls: {0}\nlisten-peer-urls: {1}\n",
            urls[2], urls[1]
        );
        fs::write(dir.path().join("etcd.yaml"), config).unwrap();
        let mut command = Command::new(reference(Version::V3_7_4, "etcd"));
        command.args(["-listen-client-urls", &urls[0], "--listen-peer-urls", &urls[1]]);
        command.env("ETCD_ADVERTISE_CLIENT_URLS", &urls[0]).env("ETCD_NAME", "variable");
        command.env("ETCD_CONFIG_FILE", if uses_config_file { "etcd.yaml" } else { "" });
        let etcd = Etcd(command.current_dir(&dir).stderr(Stdio::null()).spawn().unwrap());

        let found = block_until("etcd to be detected", Polling::secs(60).every_ms(100), || {
            let mut all = detect_in(Path::new("/")).installations.into_iter();
            let found =
                all.find(|found| found.pid == Some(etcd.0.id())).ok_or("no installation")?;
            let is_serving = found.data_dir.join("member/wal").exists()
                && found.data_dir.join("member/snap/db").exists()
                && TcpStream::connect(found.endpoints[0].trim_start_matches("http://")).is_ok();
            require(is_serving, format!("{found:?}")).map(|()| found)
        });
        assert_eq!(found.name, if uses_config_file { "file" } else { "variable" });
        if uses_config_file {
            assert_edit_is_noticed(dir.path(), etcd.0.id());
        }
    }
}

fn assert_edit_is_noticed(dir: &Path, pid: u32) {
    let config = dir.join("etcd.yaml");
    let is_edited = |problem: &Problem| Path::new(&problem.subject) == config;
    assert!(!detect_in(Path::new("/")).problems.iter().any(is_edited));
    fs::write(&config, "name: file\ndata-dir: /restored\n").unwrap();
    let later = SystemTime::now() + Duration::from_secs(10);
    fs::File::open(&config).unwrap().set_modified(later).unwrap();
    let detection = detect_in(Path::new("/"));
    let found = detection.installations.iter().find(|found| found.pid == Some(pid)).unwrap();
    assert_eq!(found.data_dir, dir.join("file.etcd"));
    assert!(detection.problems.iter().any(is_edited), "{detection:?}");
}

#[test]
fn container_paths_are_translated_without_a_runtime() {
    let host = Fixture::new();
    host.write("/proc/1/mountinfo", &format!("{HOST_MOUNTS}2 1 8:17 / /mnt/fast\\040disk rw\n"));
    let mounts = "9 0 0:50 / / rw\n10 9 8:17 /kv /data rw\n";
    host.run(Running { command: "etcd --data-dir=/data/m1", mounts, ..Running::default() });
    let found = host.single();
    assert_eq!((found.kind, found.control), (Kind::Process, Control::Unmanaged));
    assert_eq!(found.data_dir, host.path("/mnt/fast disk/kv/m1"));
}

#[test]
fn a_server_in_another_network_does_not_compete() {
    let host = control_plane();
    host.run(Running { network: 2, ..Running::default() });
    assert_eq!(host.single().kind, Kind::Kubeadm);
    assert_contains(&host.problems(), "ignored process 500: it runs in another network namespace");
}

#[test]
fn a_process_with_unknown_settings_needs_more_permissions() {
    let host = Fixture::running(Running::default());
    fs::remove_file(host.path("/proc/500/environ")).unwrap();
    assert_contains(
        &host.error(),
        "cannot read process 500: permission denied\nhint: run the command with sudo",
    );
}

#[test]
fn a_process_that_exits_while_it_is_read_is_not_a_problem() {
    let host = Fixture::running(Running::default());
    // A pipe makes the reader wait until the process is gone.
    let pipe = host.path("/proc/500/environ");
    fs::remove_file(&pipe).unwrap();
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let exit = std::thread::spawn(move || {
        let _open = fs::File::options().write(true).open(&pipe).unwrap();
        fs::remove_dir_all(pipe.parent().unwrap()).unwrap();
    });
    assert_eq!(host.detect(), Detection::default());
    exit.join().unwrap();
}

//! Structured output, `--watch`, progress bars, and generated man pages and completions.

use crate::lab::{Lab, command, ctl, ctl_ok, json};
use prost::Message as _;
use quorate_etcd_files::bbolt::write_file;
use quorate_etcd_files::rows::{Revision, bucket};
use quorate_proto::mvccpb::KeyValue;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use testbed::{Printed, programs};

/// Enough 1 kB rows that a debug build takes a few seconds to restore them.
const LARGE_ROWS: i64 = 300_000;

#[test]
fn a_mistyped_variable_is_logged_without_its_value() {
    let mut get = command(&["ctl", "--endpoints=", "get", "a"]);
    let log = Printed::of(get.env("ETCDCTL_PASWORD", "hunter2")).stderr;
    assert!(log.contains("ETCDCTL_PASWORD") && !log.contains("hunter2"), "{log}");
}

/// Commands that are always plain text in etcdctl support JSON in `quorate ctl`.
#[test]
fn plain_commands_have_json() {
    let lab = Lab::quorate(1);
    lab.ok(&["put", "a", "1"]);
    lab.ok(&["put", "a", "2"]);
    let compacted = lab.json(&["compaction", "2"]);
    assert_eq!(compacted, serde_json::json!({ "compactedRevision": 2, "physical": false }));
    let defragmented = lab.json(&["defrag"]);
    assert_eq!(defragmented["defragmented"][0]["endpoint"], lab.url);
    let file = lab.path("s.db");
    let saved = lab.json(&["snapshot", "save", &file]);
    assert_eq!(saved["path"], file);
    assert_eq!(saved["size"], std::fs::metadata(&file).unwrap().len());
    assert_eq!(saved["serverVersion"], "3.7.0");
    assert_eq!(json(&["version"])["apiVersion"], "3.7");
}

/// `--watch` keeps printing the status.
#[test]
fn status_is_refreshed() {
    let lab = Lab::quorate(1);
    let mut child = command(&["ctl", &lab.endpoint(), "endpoint", "status", "--watch=50ms"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let seen: Vec<String> = lines.take(3).map(Result::unwrap).collect();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(seen.iter().all(|line| line.starts_with(&lab.url)), "{seen:?}");
}

/// A script that redirects output to a file must notice a full disk.
#[test]
fn a_full_disk_is_reported() {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    Printed::of(command(&["ctl", "version"]).stdout(full)).assert_exit(6, "No space left");
}

#[test]
fn pipes_see_no_progress() {
    let lab = Lab::quorate(1);
    let file = lab.path("s.db");
    let output = lab.ctl(&["snapshot", "save", &file]);
    assert!(output.code == Some(0) && !output.stderr.contains('\r'), "{output:?}");
}

/// Runs `quorate ctl` on a terminal until it exits or prints `awaited`. The result includes escape
/// sequences.
fn on_terminal(arguments: &[&str], awaited: &str) -> String {
    let args = [&[programs::quorate().to_str().unwrap(), "ctl"], arguments].concat();
    let line: Vec<String> = args.iter().map(|word| format!("'{word}'")).collect();
    let mut script = Command::new("timeout")
        .args(["60", "script", "--quiet", "--flush", "--command", &line.join(" "), "/dev/null"])
        .env("TERM", "xterm")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut shown, mut buffer) = (Vec::new(), [0; 4096]);
    let mut output = script.stdout.take().unwrap();
    while !String::from_utf8_lossy(&shown).contains(awaited) {
        match output.read(&mut buffer).unwrap() {
            0 => break,
            n => shown.extend_from_slice(&buffer[..n]),
        }
    }
    // `timeout` passes SIGTERM on. After SIGKILL, a program that prints nothing more would keep running.
    let pid = rustix::process::Pid::from_child(&script);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    script.wait().unwrap();
    String::from_utf8_lossy(&shown).into_owned()
}

/// Writes a snapshot that is slow enough to restore for progress to be drawn.
fn large_snapshot(path: &Path) {
    let file = std::fs::File::create(path).unwrap();
    write_file(&file, path, |image| {
        image.begin_bucket(bucket::KEY).unwrap();
        for main in 2..2 + LARGE_ROWS {
            let kv = KeyValue {
                key: format!("k{main}").into(),
                value: vec![b'v'; 1000].into(),
                ..KeyValue::default()
            };
            image.push(&Revision { main, sub: 0 }.encode(), &kv.encode_to_vec()).unwrap();
        }
        image.begin_bucket(bucket::META).unwrap();
        Ok(())
    })
    .unwrap();
}

/// `quorate ctl` accepts `--version`, unlike etcdctl.
#[test]
fn version_is_a_flag_too() {
    assert_eq!(ctl_ok(&["--version"]), ctl_ok(&["version"]));
}

/// Every long transfer shows a bar, its amount and its rate.
#[test]
#[ignore = "long"]
fn terminals_see_progress() {
    let source = Lab::quorate(1);
    let target = Lab::quorate(1);
    source.ok(&["put", "key", &"v".repeat(100_000)]);

    let shown =
        on_terminal(&[&source.endpoint(), "snapshot", "save", &source.path("s.db")], "saved at");
    assert!(shown.contains("saving [#") && shown.contains("B/s"), "{shown:?}");
    let to = target.url.trim_start_matches("http://");
    let shown = on_terminal(&[&source.endpoint(), "make-mirror", to], "keys/s");
    assert!(shown.contains("copying ["), "{shown:?}");

    large_snapshot(&source.dir().join("large.db"));
    let (file, data) = (source.path("large.db"), source.path("data"));
    let restore = ["snapshot", "restore", &file, "--skip-hash-check", "--data-dir", &data];
    let shown = on_terminal(&restore, "restored snapshot");
    assert!(shown.contains("restoring [#") && shown.contains("% "), "{shown:?}");
    assert!(shown.contains("s left)"), "{shown:?}");
}

#[test]
fn usage_shows_required_arguments() {
    assert!(ctl_ok(&["member", "remove", "--help"]).contains("remove [OPTIONS] MEMBER\n"));
    assert!(ctl_ok(&["put", "--help"]).contains("put [OPTIONS] KEY [VALUE]\n"));
    assert!(!ctl_ok(&["defrag", "--help"]).contains("required"));
}

/// `lease keep-alive --once` times out if no member responds, whereas etcdctl waits forever.
#[test]
fn a_single_renewal_times_out() {
    let closed = format!("--endpoints=127.0.0.1:{}", testbed::free_ports(1).unwrap()[0]);
    let output = ctl(&[&closed, "--command-timeout=300ms", "lease", "keep-alive", "--once", "1"]);
    assert_eq!(output.code, Some(2), "{output:?}");
}

#[test]
fn a_timeout_during_a_handshake_names_why_no_connection_works() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = format!("--endpoints=https://{}", listener.local_addr().unwrap());
    // The first handshake outlasts the command, and later connections are refused.
    let _first_connection = std::thread::spawn(move || listener.accept());
    let output = ctl(&[&endpoints, "--dial-timeout=1m", "--command-timeout=2s", "put", "a", "b"]);
    let errors = output.stderr;
    assert!(errors.contains("Error: context deadline exceeded"), "{errors}");
    assert!(errors.contains("Connection refused"), "{errors}");
}

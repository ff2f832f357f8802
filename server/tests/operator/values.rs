//! Integers, booleans and durations in flags and variables, compared with etcd 3.7.4, and the defaults in `--help`.

use super::fixture::{TIMEOUT, configure_member};
use quorate_server::config::FLAGS;
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use testbed::{Version, programs, reference};

const INTEGERS: &[&str] = &[
    "0",
    "1_000",
    "0x1F",
    "0X_1f",
    "0o17",
    "0b11",
    "017",
    "0_17",
    "+5",
    "-5",
    "-0x5",
    "08",
    "_1",
    "1_",
    "1__0",
    "0x",
    "1e3",
    "1.0",
    "4294967296",
    "9223372036854775808",
    "18446744073709551616",
];
const BOOLEANS: &[&str] = &["1", "t", "T", "TRUE", "True", "0", "F", "tRUE", "yes", "2"];
const DURATIONS: &[&str] = &[
    "0",
    "-0",
    "+5s",
    "-5s",
    "--5s",
    "1h2m3.5s",
    ".5s",
    "5.s",
    ".s",
    "5",
    "1d",
    "1_0s",
    "1e3s",
    "2562047h47m16.854775807s",
    "2562047h47m16.854775808s",
];
/// One flag of each Go type. The value is appended.
const CASES: &[(&str, &[&str])] = &[
    ("--snapshot-count=", INTEGERS),
    ("--quota-backend-bytes=", INTEGERS),
    ("--backend-batch-limit=", INTEGERS),
    ("--max-concurrent-streams=", INTEGERS),
    ("--pre-vote=", BOOLEANS),
    ("--feature-gates=InitialCorruptCheck=", BOOLEANS),
    ("--grpc-keepalive-interval=", DURATIONS),
];

/// Both servers accept the same values. The listen port is taken, so a valid configuration fails right after parsing.
#[test]
#[ignore = "long"]
fn values_are_accepted_as_by_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = format!("--listen-peer-urls=http://{}", taken.local_addr().unwrap());
    let outcome = |program: &Path, flag: &str| {
        let mut command = Command::new(program);
        let output = command.args([&listen, flag]).env_clear().current_dir(&dir).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).contains("already in use"))
    };
    let etcd = reference(Version::V3_7_4, "etcd");
    assert_eq!(outcome(&etcd, "--name=default"), (Some(1), true));
    let mut differences = Vec::new();
    for (flag, values) in CASES {
        for flag in values.iter().map(|value| format!("{flag}{value}")) {
            let (ours, theirs) = (outcome(programs::server(), &flag), outcome(&etcd, &flag));
            if ours != theirs {
                differences.push(format!("{flag}: etcd {theirs:?}, Quorate {ours:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

/// Both servers start with octal, hexadecimal, negative and underscore-separated values, and read the same numbers.
#[test]
fn integers_have_the_same_values_as_in_etcd() {
    for program in [programs::server().into(), reference(Version::V3_7_4, "etcd")] {
        let dir = tempfile::tempdir().unwrap();
        let flags =
            ["--snapshot-count=010000", "--backend-batch-limit=-1", "--grpc-keepalive-timeout=-1s"];
        let member = configure_member(&program, dir.path(), "m", &flags.map(str::to_owned));
        let mut process = (member.process)
            .with_variable("ETCD_INITIAL_CLUSTER", &format!("m={}", member.peer_url))
            .with_variable("ETCD_QUOTA_BACKEND_BYTES", "8_589_934_592")
            .with_variable("ETCD_SNAPSHOT_CATCHUP_ENTRIES", "0x100");
        process.start_and_wait(TIMEOUT).unwrap();
        let log = process.log_text();
        let line = log.lines().find(|line| line.contains("starting an etcd server")).unwrap();
        let line: Value = serde_json::from_str(line).unwrap();
        let read = ["snapshot-count", "quota-backend-bytes", "snapshot-catchup-entries"];
        assert_eq!(read.map(|name| line[name].as_u64().unwrap()), [4096, 8 << 30, 256]);
    }
}

/// `--help` shows the default of every flag that has one.
#[test]
fn help_shows_defaults() {
    let output = Command::new(programs::server()).arg("--help").output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    for flag in FLAGS.iter().filter(|flag| !flag.default.is_empty()) {
        let default = format!("[default: {}]", flag.default);
        let expected = [" ", " (ignored) "].map(|gap| format!("{}{gap}{default}", flag.help));
        assert!(expected.iter().any(|text| help.contains(text)), "--{}", flag.name);
    }
}

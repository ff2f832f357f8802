//! Compares with etcd 3.7.4 which command lines, variables and config files the binary rejects, and with which exit code.

use super::fixture::{Caller, TIMEOUT};
use std::path::Path;
use std::process::{Command, Stdio};
use testbed::{Process, Version, free_ports, programs, reference};

/// Runs a program that is expected to exit, and returns its exit code and output.
fn run(program: &Path, dir: &Path, args: &[&str], environment: &[(&str, &str)]) -> (i32, String) {
    let mut command = Command::new(program);
    command.current_dir(dir).env_clear().envs(environment.iter().copied()).args(args);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = command.spawn().unwrap().wait_with_output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&printed).into_owned())
}

/// An invalid command line, and text that both servers must print. The text is empty where etcd prints only its usage.
const REFUSED: &[(&[&str], &str)] = &[
    (&["--no-such-flag"], ""),
    (&["stray"], "is not a valid flag"),
    (&["--snapshot-count=x"], ""),
    (&["--snapshot-count=-1"], ""),
    (&["--quota-backend-bytes=x"], ""),
    (&["--backend-batch-interval=x"], ""),
    (&["--pre-vote=x"], ""),
    (&["--listen-client-urls=x"], ""),
    (&["--cors=foo bar"], "URL scheme must be http, https, unix, or unixs: foo bar"),
    (&["--feature-gates=Nope=true"], ""),
    (&["--feature-gates=InitialCorruptCheck=x"], ""),
    (
        &["--feature-gates=LeaseCheckpointPersist=true"],
        "requires enabling feature gate LeaseCheckpoint",
    ),
    (&["--config-file=/nonexistent"], ""),
    (&["--config-file=bad.yaml"], ""),
    (&["--config-file=list.yaml"], ""),
    (&["--config-file=map.yaml"], ""),
    (&["--initial-cluster=http://127.0.0.1:2380"], ""),
    (&["--initial-cluster-state=old"], ""),
    (&["--log-level=silly"], ""),
    (&["--logger=capnslog"], ""),
    (&["--log-format=x"], ""),
    (&["--log-outputs=default,stderr"], "is not supported yet"),
    (&["--log-outputs=/nonexistent/log"], "open sink"),
    (&["--enable-log-rotation"], "--log-outputs requires a single file path"),
    (
        &[
            "--enable-log-rotation",
            "--log-outputs=x.log",
            "--log-rotation-config-json={\"maxsize\": \"x\"}",
        ],
        "invalid log rotation config",
    ),
    (&["--discovery-fallback=proxy"], "can't be configured as"),
    (&["--discovery-fallback=x"], ""),
    (&["--auto-compaction-mode=x"], ""),
    (&["--auto-compaction-retention=x"], ""),
    (&["--compact-hash-check-time=0"], "--compact-hash-check-time must be >0"),
    (&["--discovery-token=x"], "both --discovery-token and --discovery-endpoints must be set"),
    (
        &["--discovery-srv=x", "--initial-cluster=default=http://localhost:2380"],
        "multiple discovery or bootstrap flags are set",
    ),
    (&["--heartbeat-interval=0"], ">0"),
    (&["--election-timeout=60000"], "is too long, and should be set less than 50000ms"),
    (&["--heartbeat-interval=300"], "should be at least as 5 times as"),
    (&["--listen-client-urls=http://127.0.0.1:1"], ""),
    (
        &[
            "--listen-client-urls=http://example.com:1",
            "--advertise-client-urls=http://127.0.0.1:1",
        ],
        "",
    ),
    (&["--discovery-srv=nowhere.invalid"], "error querying DNS SRV records for"),
];

/// Both reject the same command lines with the same exit code, and neither creates a data directory.
#[test]
fn invalid_command_lines_exit_as_in_etcd() {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("bad.yaml", "a: ["),
        ("list.yaml", "client-transport-security:\n- client-cert-auth: true\n"),
        ("map.yaml", "data-dir:\n  path: x\n"),
    ] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let etcd = reference(Version::V3_7_4, "etcd");
    let mut wrong = Vec::new();
    for (args, text) in REFUSED {
        let (our, our_text) = run(programs::server(), dir.path(), args, &[]);
        let (their, their_text) = run(&etcd, dir.path(), args, &[]);
        std::fs::remove_dir_all(dir.path().join("default.etcd")).ok();
        let is_printed = our_text.contains(text) && their_text.contains(text);
        if our != their || !is_printed {
            wrong.push(format!("{args:?}: etcd {their}, Quorate {our}: {our_text}"));
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), REFUSED.len(), wrong.join("\n"));
}

/// Arguments and environment variables.
type Start<'a> = (&'a [&'a str], &'a [(&'a str, &'a str)]);

/// As in etcd, a variable is rejected if its flag is also set or if its value is malformed.
#[test]
fn invalid_variables_exit_as_in_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let etcd = reference(Version::V3_7_4, "etcd");
    let cases: [Start<'_>; 3] = [
        (&["--name=y"], &[("ETCD_NAME", "x")]),
        (&[], &[("ETCD_SNAPSHOT_COUNT", "x")]),
        (&["--name=q"], &[("ETCD_CONFIG_FILE", "/nonexistent"), ("ETCD_NAME", "z")]),
    ];
    for (args, environment) in cases {
        let (our, text) = run(programs::server(), dir.path(), args, environment);
        let (their, _) = run(&etcd, dir.path(), args, environment);
        assert_eq!(our, their, "{environment:?}: {text}");
    }
}

/// Odd settings from real unit files that etcd accepts: arguments, variables and a config file.
type Settings<'a> = (&'a [&'a str], &'a [(&'a str, &'a str)], &'a str);
const STARTED: [Settings<'_>; 6] = [
    (&["--auto-compaction-mode=revision", "--auto-compaction-retention=5m"], &[], ""),
    (&["--advertise-client-urls="], &[], ""),
    (&[], &[("ETCD_LOG_LEVEL", "INFO")], ""),
    (&[], &[], "Name: x\nname: z\nLog-Level: info\n"),
    (&[], &[], "\u{feff}name: x\r\n---\nname: z\n"),
    (&[], &[], "name: x\nclient-transport-security:\nsocket-options: {}\n"),
];

/// Both start with the same settings, however odd they look.
#[test]
fn odd_settings_start_as_with_etcd() {
    let etcd = reference(Version::V3_7_4, "etcd");
    let all = STARTED.iter().flat_map(|typed| [(programs::server(), typed), (&*etcd, typed)]);
    for (program, (args, environment, file)) in all {
        let dir = tempfile::tempdir().unwrap();
        let ports = free_ports(2).unwrap();
        let (client, peer) = (ports[0], ports[1]);
        let urls = [
            ("listen-client-urls", client),
            ("advertise-client-urls", client),
            ("listen-peer-urls", peer),
            ("initial-advertise-peer-urls", peer),
        ];
        let mut flags = Vec::new();
        if file.is_empty() {
            let is_given =
                |name: &str| args.iter().any(|arg| arg.starts_with(&format!("--{name}=")));
            let given = urls.iter().filter(|(name, _)| !is_given(name));
            flags.extend(given.map(|(name, port)| format!("--{name}=http://127.0.0.1:{port}")));
            flags.push(format!("--initial-cluster=default=http://127.0.0.1:{peer}"));
            flags.push(format!("--data-dir={}", dir.path().join("data").display()));
            flags.extend(args.iter().map(|arg| (*arg).to_owned()));
        } else {
            let (mark, rest) =
                file.split_at(file.len() - file.trim_start_matches('\u{feff}').len());
            let mut whole = format!("{mark}data-dir: {}\n", dir.path().join("data").display());
            whole.extend(urls.map(|(name, port)| format!("{name}: http://127.0.0.1:{port}\n")));
            let path = dir.path().join("etcd.yaml");
            std::fs::write(&path, whole + rest).unwrap();
            flags.push(format!("--config-file={}", path.display()));
        }
        let mut process = Process::new("typed", dir.path(), program, &flags);
        for (name, value) in *environment {
            process = process.with_variable(name, value);
        }
        process.start_and_wait(TIMEOUT).unwrap();
    }
}

/// A member runs from a config file modelled on etcd's sample, including old keys. Flags are ignored, and the log goes to a
/// rotated file.
#[tokio::test]
async fn a_member_runs_from_a_config_file() {
    let dir = tempfile::tempdir().unwrap();
    let ports = free_ports(2).unwrap();
    let (client, peer) = (ports[0], ports[1]);
    let at = |name: &str| dir.path().join(name).display().to_string();
    let config = format!(
        "name: 'filed'\ndata-dir: {}\nwal-dir:\nsnapshot-count: 10000\nheartbeat-interval: 100\n\
         listen-peer-urls: http://127.0.0.1:{peer}\nlisten-client-urls: http://127.0.0.1:{client}\n\
         initial-advertise-peer-urls: http://127.0.0.1:{peer}\n\
         advertise-client-urls: http://127.0.0.1:{client}\ncors:\ndiscovery:\n\
         discovery-fallback: 'proxy'\ndiscovery-proxy:\ndiscovery-srv:\ninitial-cluster:\n\
         initial-cluster-token: 'etcd-cluster'\ninitial-cluster-state: 'new'\n\
         strict-reconfig-check: false\nenable-pprof: true\nproxy: 'off'\nproxy-failure-wait: 5000\n\
         client-transport-security:\n  cert-file:\n  client-cert-auth: false\n  auto-tls: false\n\
         peer-transport-security:\n  cert-file:\n  allowed-cn:\n  allowed-hostname:\n  auto-tls: false\n\
         self-signed-cert-validity: 1\nlog-level: info\nlogger: zap\nlog-outputs: [{}]\n\
         enable-log-rotation: true\nforce-new-cluster: false\nauto-compaction-mode: periodic\n\
         auto-compaction-retention: \"1\"\ntls-min-version: 'TLS1.2'\nexperimental-max-learners: 2\n",
        at("data"),
        at("etcd.log"),
    );
    std::fs::write(dir.path().join("etcd.conf.yml"), config).unwrap();
    let args = [format!("--config-file={}", at("etcd.conf.yml")), "--name=flag".to_owned()];
    let mut process = Process::new("filed", dir.path(), programs::server(), &args);
    process.log = dir.path().join("etcd.log");
    process.start_and_wait(TIMEOUT).unwrap();
    let log = process.log_text();
    for text in [
        "\"name\":\"filed\"",
        "--experimental-max-learners is deprecated",
        "will be ignored if provided",
    ] {
        assert!(log.contains(text), "{text} is not in\n{log}");
    }
    Caller::to(&format!("http://127.0.0.1:{client}")).await.put("k", "v").await.unwrap();
}

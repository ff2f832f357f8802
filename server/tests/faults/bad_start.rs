//! Startup with bad input must print one clear line that says what to do, exit non-zero, and leave the data unchanged.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use testbed::{Process, free_ports, free_url, member_flags, programs};

use super::disk::Tmpfs;
use super::fixture::READY_MAX;
use crate::support::files::tree;

const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A single-node cluster. A test can override its flags, because the last one wins.
pub struct SingleNode {
    dir: TempDir,
    flags: Vec<String>,
}

impl SingleNode {
    pub fn new() -> SingleNode {
        let dir = tempfile::tempdir().unwrap();
        let (client, peer) = (free_url(), free_url());
        let mut flags = member_flags("m1", &dir.path().join("data"), &client, &peer);
        flags.push(format!("--initial-cluster=m1={peer}"));
        SingleNode { dir, flags }
    }

    /// The client address.
    pub fn client(&self) -> &str {
        let flag =
            self.flags.iter().find_map(|flag| flag.strip_prefix("--listen-client-urls=http://"));
        flag.unwrap()
    }

    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn process(&self, extra: &[&str]) -> Process {
        let flags: Vec<String> =
            self.flags.iter().cloned().chain(extra.iter().map(|&f| f.to_owned())).collect();
        Process::new("m1", self.dir.path(), programs::server(), &flags)
    }

    /// Starts the member and waits until it is ready.
    pub fn running(&self, extra: &[&str]) -> Process {
        let mut process = self.process(extra);
        process.start_and_wait(READY_MAX).unwrap();
        process
    }

    /// A stopped member that has data.
    pub fn with_data() -> SingleNode {
        let node = SingleNode::new();
        node.run_once();
        node
    }

    fn run_once(&self) {
        let mut process = self.running(&[]);
        process.stop(READY_MAX).unwrap();
        fs::remove_file(&process.log).unwrap();
    }

    /// Asserts that startup fails and leaves the data unchanged.
    fn assert_fails_unchanged(&self, extra: &[&str], expected: &[&str]) {
        let before = tree(&self.data());
        self.assert_fails_cleanly(extra, expected);
        assert!(before == tree(&self.data()), "the data directory has changed");
    }

    /// Asserts that startup fails without a panic, and with one error line that contains `expected`.
    pub fn assert_fails_cleanly(&self, extra: &[&str], expected: &[&str]) {
        let text = self.fail_before_serving(extra, expected);
        assert!(!text.contains("panicked"), "{text}");
    }

    /// Like `assert_fails_cleanly`, but allows a panic message, and returns the output.
    fn fail_before_serving(&self, extra: &[&str], expected: &[&str]) -> String {
        let text = self.run_until_failure(extra, expected);
        assert!(!text.contains("ready to serve client requests"), "{text}");
        text
    }

    /// Like `fail_before_serving`, but the failure may occur after the member has started serving.
    fn run_until_failure(&self, extra: &[&str], expected: &[&str]) -> String {
        let mut process = self.process(extra);
        process.start().unwrap();
        let log = process.log.clone();
        let (sender, ended) = std::sync::mpsc::channel();
        let pid = process.pid().unwrap();
        std::thread::spawn(move || sender.send(process.wait()));
        let Ok(status) = ended.recv_timeout(EXIT_TIMEOUT) else {
            Command::new("kill").args(["-9", &pid.to_string()]).status().unwrap();
            panic!("the member is still running:\n{}", fs::read_to_string(log).unwrap());
        };
        assert!(!status.unwrap().success());
        let text = fs::read_to_string(&log).unwrap();
        fs::remove_file(&log).unwrap();
        let lines: Vec<String> = text.lines().filter_map(fatal_error).collect();
        let [line] = &lines[..] else { panic!("expected exactly one error line:\n{text}") };
        println!("{line}");
        for word in expected {
            assert!(line.contains(word), "{word:?} is missing in: {line}");
        }
        assert_eq!(repeated(line), None, "repeated in: {line}");
        text
    }
}

/// The text of a usage error or of a fatal log line.
fn fatal_error(line: &str) -> Option<String> {
    if let Some(usage) = line.strip_prefix("quorate-server: ") {
        return Some(usage.to_owned());
    }
    let line: serde_json::Value = serde_json::from_str(line).ok()?;
    line["error"].as_str().filter(|_| line["level"] == "fatal").map(str::to_owned)
}

/// Finds five consecutive non-numeric words that occur twice, which indicates a repeated cause or hint.
fn repeated(line: &str) -> Option<String> {
    let expected: Vec<&str> =
        line.split_whitespace().map(|word| word.trim_matches([',', ';', ':', '.'])).collect();
    let runs: Vec<String> = expected.windows(5).map(|run| run.join(" ")).collect();
    let has_no_digits = |run: &str| !run.contains(|c: char| c.is_ascii_digit());
    let twice =
        runs.iter().enumerate().find(|(n, run)| has_no_digits(run) && runs[..*n].contains(run));
    let restarts = line.to_lowercase().matches("restart the member").count();
    twice.map(|(_, run)| run.clone()).or_else(|| (restarts > 1).then(|| "restart".to_owned()))
}

fn flip(file: &Path, at: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[at] ^= 0xff;
    fs::write(file, bytes).unwrap();
}

fn first_file(dir: &Path, extension: &str) -> PathBuf {
    let all = tree(dir);
    let is_match = |path: &&PathBuf| path.extension().is_some_and(|found| found == extension);
    all.keys().find(is_match).unwrap_or_else(|| panic!("no .{extension} in {dir:?}")).clone()
}

#[test]
fn unknown_flag() {
    SingleNode::new().assert_fails_unchanged(&["--no-such-flag=1"], &["no-such-flag", "--help"]);
}

/// The error names the port, and existing data is unchanged.
#[test]
fn used_port() {
    let node = SingleNode::with_data();
    let held = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = held.local_addr().unwrap().port();
    let url = format!("--listen-client-urls=http://127.0.0.1:{port}");
    node.assert_fails_unchanged(&[&url], &[&port.to_string(), "choose another port"]);
}

/// `--initial-cluster` lacks this member or lists a different peer URL for it.
#[test]
fn mismatched_initial_cluster() {
    let node = SingleNode::new();
    for name in ["other", "m1"] {
        let cluster = format!("--initial-cluster={name}=http://127.0.0.1:1");
        node.assert_fails_unchanged(&[&cluster], &["initial-cluster", "Make"]);
    }
    assert!(!node.data().exists(), "a failed start must not create the data directory");
}

/// Joining a cluster to which this member was not added creates no files.
#[test]
fn wrong_cluster() {
    let (node, other) = (SingleNode::new(), SingleNode::new());
    let mut running = other.running(&[]);
    let peer = |node: &SingleNode| {
        let flag =
            node.flags.iter().find_map(|flag| flag.strip_prefix("--initial-advertise-peer-urls="));
        flag.unwrap().to_owned()
    };
    let cluster = format!("--initial-cluster=m1={},m2={}", peer(&node), peer(&other));
    let expected = ["member count is unequal", "member add"];
    node.assert_fails_unchanged(&[&cluster, "--initial-cluster-state=existing"], &expected);
    assert!(!node.data().exists(), "a failed start must not create the data directory");
    assert!(running.is_running());
}

/// A byte is flipped after the WAL's first frame. The error says where and what to do.
#[test]
fn damaged_log() {
    let node = SingleNode::with_data();
    let log = first_file(&node.data(), "wal");
    // The CRC record takes about the first 16 bytes, and the metadata follows.
    flip(&log, 40);
    node.assert_fails_unchanged(
        &[],
        &[&log.file_name().unwrap().to_string_lossy(), "offset", "Restore"],
    );
}

/// The database is unreadable.
#[test]
fn damaged_state() {
    let node = SingleNode::with_data();
    let files = tree(&node.data().join("member/snap"));
    let state = files.iter().filter(|(_, content)| content.is_some());
    let (state, _) = state.max_by_key(|(_, content)| content.as_ref().map(Vec::len)).unwrap();
    let mut bytes = fs::read(state).unwrap();
    bytes[..4096].fill(0xa5);
    fs::write(state, bytes).unwrap();
    node.assert_fails_unchanged(&[], &["snap", "restore from a snapshot"]);
}

/// The WAL and the database are from different clusters. Nothing is lost: the member starts again with its own WAL.
#[test]
fn mixed_data_dirs() {
    let (one, other) = (SingleNode::with_data(), SingleNode::with_data());
    // Each start appends entries and raises the term, so the WAL of `one` becomes both longer and newer than that of
    // `other`.
    for _ in 0..2 {
        one.run_once();
    }
    assert_rejects_wal_of(&one, &other);
    assert_rejects_wal_of(&other, &one);
}

fn assert_rejects_wal_of(one: &SingleNode, other: &SingleNode) {
    let (log, aside) = (one.data().join("member/wal"), one.dir.path().join("wal-aside"));
    fs::rename(&log, &aside).unwrap();
    let mut copy = Command::new("cp");
    copy.arg("-r").arg(other.data().join("member/wal")).arg(&log);
    assert!(copy.status().unwrap().success());
    one.assert_fails_cleanly(&[], &["does not match", "restore a snapshot"]);
    fs::remove_dir_all(&log).unwrap();
    fs::rename(&aside, &log).unwrap();
    one.running(&[]);
}

/// The WAL is missing, as with a forgotten mount. A member that has lost its votes and acknowledgements must not vote.
#[test]
fn lost_log() {
    let node = SingleNode::with_data();
    let (log, aside) = (node.data().join("member/wal"), node.dir.path().join("wal-aside"));
    fs::rename(&log, &aside).unwrap();
    node.assert_fails_unchanged(&[], &["no WAL", "--wal-dir", "add it again"]);
    fs::create_dir(&log).unwrap();
    node.assert_fails_unchanged(&[], &["no WAL"]);
}

/// As in etcd, an existing empty WAL directory is used.
#[test]
fn empty_wal_dir() {
    let node = SingleNode::new();
    let log = node.dir.path().join("log");
    fs::create_dir(&log).unwrap();
    let _process = node.running(&[&format!("--wal-dir={}", log.display())]);
    first_file(&log, "wal");
}

/// The WAL is older than the database, as after restoring a disk copy or losing its tail. Synced entries are missing, so the
/// member must neither vote nor serve.
#[test]
fn older_log() {
    let node = SingleNode::new();
    node.run_once();
    let (log, older) = (node.data().join("member/wal"), node.dir.path().join("older"));
    let copied = Command::new("cp").arg("-r").args([&log, &older]).status();
    assert!(copied.unwrap().success());
    node.run_once();
    node.run_once();
    fs::remove_dir_all(&log).unwrap();
    fs::rename(&older, &log).unwrap();
    node.assert_fails_cleanly(&[], &["has lost its tail", "add it again"]);
}

/// A zeroed sector in the middle of the WAL looks like a torn write. The entries after it were acknowledged, so the member
/// must not start without them.
#[test]
#[ignore = "long"]
fn zeroed_sector() {
    let node = SingleNode::new();
    let mut process = node.running(&[]);
    for _ in 0..100 {
        put_by_json(node.client());
    }
    // A physical compaction flushes the database.
    post_json(node.client(), "/v3/kv/compaction", r#"{"revision":"2","physical":true}"#);
    process.kill().unwrap();
    fs::remove_file(&process.log).unwrap();
    let log =
        fs::read_dir(node.data().join("member/wal")).unwrap().map(|file| file.unwrap().path());
    let log = log.filter(|path| path.extension().is_some_and(|kind| kind == "wal")).min().unwrap();
    let used = fs::read(&log).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    let file = fs::OpenOptions::new().write(true).open(&log).unwrap();
    file.write_all_at(&[0; 512], (used / 2 / 512 * 512) as u64).unwrap();
    node.assert_fails_cleanly(&[], &["add it again"]);
}

/// One put, over the JSON gateway.
pub fn put_by_json(address: &str) {
    let body = format!(r#"{{"key":"Zm9v","value":"{}"}}"#, "YmFy".repeat(50));
    post_json(address, "/v3/kv/put", &body);
}

/// Sends a request that must succeed to the JSON gateway.
fn post_json(address: &str, path: &str, body: &str) {
    let mut line = TcpStream::connect(address).unwrap();
    let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    write!(line, "POST {path} HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    let mut answer = String::new();
    line.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
}

/// After an interrupted restore, the member must not start empty in place of the restored data.
#[test]
fn interrupted_restore() {
    let node = SingleNode::new();
    fs::create_dir_all(node.data().join("member.tmp/snap")).unwrap();
    node.assert_fails_unchanged(&[], &["was interrupted", "restore again"]);
}

/// Another running member holds the directory.
#[test]
fn data_dir_in_use() {
    let node = SingleNode::new();
    let mut process = node.running(&[]);
    let ports = free_ports(2).unwrap();
    let [client, peer] = ["client", "peer"].map(|kind| {
        let n = usize::from(kind == "peer");
        format!("--listen-{kind}-urls=http://127.0.0.1:{}", ports[n])
    });
    let mut second = node.process(&[&client, &peer]);
    second.start().unwrap();
    assert!(!second.wait().unwrap().success());
    assert!(process.is_running());
}

/// The file system has no room for the database, which is first written as the member starts serving.
#[test]
fn full_disk() {
    let mut node = SingleNode::new();
    let mount = node.dir.path().join("small");
    fs::create_dir(&mount).unwrap();
    let _disk = Tmpfs::mount(&mount, "16k");
    node.flags.push(format!("--data-dir={}", mount.join("data").display()));
    let text = node.run_until_failure(&[], &["small", "disk space"]);
    assert!(!text.contains("panicked"), "{text}");
}

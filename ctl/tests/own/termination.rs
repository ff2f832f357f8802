//! Commands that are interrupted, lose their session or run other programs must exit like etcdctl
//! 3.7.4 and leave nothing behind.

use super::{ctl, ctl_ok, start};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::time::Duration;
use testbed::wait::{Polling, block_until};
use testbed::{Version, programs, reference};

const POLLING: Polling = Polling::secs(60).every_ms(30);

/// etcdctl, and `quorate` under that name.
fn programs(dir: &Path) -> [PathBuf; 2] {
    let link = dir.join("etcdctl");
    std::os::unix::fs::symlink(programs::quorate(), &link).unwrap();
    [reference(Version::V3_7_4, "etcdctl"), link]
}

fn command(program: &Path, url: &str, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args((program == programs::quorate()).then_some("ctl"));
    command.args(["--endpoints", url, "--command-timeout", "30s"]).args(args);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn interrupt(child: &Child) {
    let sent = Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap();
    assert!(sent.success());
}

fn end(mut child: Child) -> Output {
    block_until("the child to exit", POLLING, || child.try_wait().unwrap().is_some());
    child.wait_with_output().unwrap()
}

/// Exit code, standard output and standard error.
fn output_of(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

fn n_keys(url: &str, prefix: &str) -> usize {
    let args = ["--endpoints", url, "-w", "fields", "get", "--prefix", "--count-only", prefix];
    let fields = ctl_ok(&args);
    let count = fields.lines().find_map(|line| line.strip_prefix("\"Count\" : "));
    count.unwrap_or_else(|| panic!("no count: {fields}")).parse().unwrap()
}

fn first_line(child: &mut Child) -> (String, BufReader<ChildStdout>) {
    let mut reader = BufReader::new(child.stdout.take().unwrap());
    let mut line = String::new();
    reader.read_line(&mut line).unwrap();
    (line.trim_end().to_owned(), reader)
}

fn is_echo_off(terminal: &str) -> bool {
    let settings = Command::new("stty").args(["-a", "-F", terminal]).output().unwrap();
    String::from_utf8_lossy(&settings.stdout).split_whitespace().any(|word| word == "-echo")
}

/// Ctrl-C at a password prompt exits with 255 and restores echo.
#[test]
fn ctrl_c_at_a_prompt_restores_the_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    for program in programs(dir.path()) {
        let name = program.display();
        // The shell must survive the SIGINT that the terminal sends to it and to etcdctl.
        let line = format!(
            "tty; trap : INT; '{name}' --endpoints {url} user add somebody; echo \"code=$?\"; stty -a; echo is over"
        );
        let mut child = Command::new("script")
            .args(["-q", "-e", "-c", &line, "/dev/null"])
            .env("SHELL", "/bin/sh")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut input, mut output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let (mut text, mut is_interrupted) = (String::new(), false);
        let mut bytes = [0; 4096];
        while !text.contains("is over") {
            let n = output.read(&mut bytes).unwrap();
            assert!(n > 0, "{name}: {text}");
            text.push_str(&String::from_utf8_lossy(&bytes[..n]));
            if text.contains("Password of") && !is_interrupted {
                is_interrupted = true;
                // The prompt comes before the echo is turned off.
                let terminal = text.lines().find(|line| line.starts_with("/dev/")).unwrap();
                block_until("the echo to be turned off", POLLING, || is_echo_off(terminal));
                // The signal handler may be installed after that.
                std::thread::sleep(Duration::from_secs(1));
                input.write_all(b"abc\x03").unwrap();
            }
        }
        drop(input);
        child.wait().unwrap();
        assert!(text.contains("code=255"), "{name}: {text}");
        assert!(text.split_whitespace().any(|word| word == "echo"), "{name}: {text}");
        assert!(!text.contains("abc"), "{name} shows the password: {text}");
    }
    assert_eq!(ctl_ok(&["--endpoints", url, "user", "list"]).trim(), "");
}

#[test]
fn an_interrupted_wait_for_a_lock_leaves_no_key() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    let [theirs, ours] = programs(dir.path());
    let mut holder = command(&ours, url, &["lock", "L"]).spawn().unwrap();
    assert!(first_line(&mut holder).0.starts_with("L/"));
    let exits = [&theirs, &ours].map(|program| {
        let waiter = command(program, url, &["lock", "L"]).spawn().unwrap();
        block_until("the waiter's key", POLLING, || n_keys(url, "L/") == 2);
        interrupt(&waiter);
        let ended = output_of(&end(waiter));
        block_until("the key's deletion", POLLING, || n_keys(url, "L/") == 1);
        ended
    });
    assert_eq!(exits[1], (Some(1), String::new(), "Error: context canceled\n".to_owned()));
    assert_eq!(exits[0], exits[1]);
    interrupt(&holder);
    assert_eq!(end(holder).status.code(), Some(0));
    assert_eq!(n_keys(url, "L/"), 0);
}

/// If another client revokes the lease, the lock no longer protects anything.
#[test]
fn lock_exits_when_its_lease_is_revoked() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    let exits = programs(dir.path()).map(|program| {
        let mut child = command(&program, url, &["lock", "R", "--ttl", "9"]).spawn().unwrap();
        let (key, _reader) = first_line(&mut child);
        let lease = key.strip_prefix("R/").unwrap();
        ctl_ok(&["--endpoints", url, "lease", "revoke", lease]);
        output_of(&end(child))
    });
    assert_eq!(exits[1].0, Some(1));
    assert_eq!(exits[1].2, "Error: session expired\n");
    assert_eq!(exits[0], exits[1]);
}

/// The warning is immediate, and the exit code of a command that fails is preserved.
#[test]
fn losing_the_lock_during_a_command_is_a_failure_except_as_etcdctl() {
    let dir = tempfile::tempdir().unwrap();
    let [_, as_etcdctl] = programs(dir.path());
    assert_eq!(exit_code_after_losing_the_lock(programs::quorate(), 5), Some(5));
    assert_eq!(exit_code_after_losing_the_lock(programs::quorate(), 0), Some(1));
    assert_eq!(exit_code_after_losing_the_lock(&as_etcdctl, 5), Some(5));
    assert_eq!(exit_code_after_losing_the_lock(&as_etcdctl, 0), Some(0));
}

fn exit_code_after_losing_the_lock(program: &Path, command_code: i32) -> Option<i32> {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    // The command runs for as long as the log exists.
    let log = dir.path().join("stderr");
    let errors = std::fs::File::create(&log).unwrap();
    let script = format!(
        "echo $ETCD_LOCK_KEY; while [ -e '{}' ]; do sleep 0.1; done; exit {command_code}",
        log.display()
    );
    let args = ["lock", "W", "--ttl", "9", "--", "sh", "-c", script.as_str()];
    let mut child = command(program, url, &args).stderr(errors).spawn().unwrap();
    let (key, _reader) = first_line(&mut child);
    ctl_ok(&["--endpoints", url, "lease", "revoke", key.strip_prefix("W/").unwrap()]);
    block_until("the warning", POLLING, || {
        std::fs::read_to_string(&log).unwrap().contains("lost the lock")
    });
    std::fs::remove_file(&log).unwrap();
    end(child).status.code()
}

/// The exit status or signal name is reported, and the command does not inherit stdin.
#[test]
fn commands_under_a_lock_exit_like_etcdctl() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    let [theirs, ours] = programs(dir.path());
    for args in [
        &["lock", "C", "--", "sh", "-c", "kill -9 $$"][..],
        &["lock", "C", "--", "sh", "-c", "kill -2 $$"],
        &["lock", "C", "--", "sh", "-c", "exit 7"],
        &["lock", "C", "cat"],
        &["lock", "C", "no such program"],
    ] {
        let [theirs, ours] = [&theirs, &ours].map(|program| {
            let mut command = command(program, url, args);
            let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
            // The process may have exited without reading stdin.
            let _ = child.stdin.take().unwrap().write_all(b"not for the command\n");
            output_of(&end(child))
        });
        assert_eq!(theirs, ours, "{args:?}");
        assert_eq!(n_keys(url, "C/"), 0, "{args:?}");
    }
    let killed = output_of(
        &command(&ours, url, &["lock", "C", "--", "sh", "-c", "kill -9 $$"]).output().unwrap(),
    );
    assert_eq!(killed, (Some(255), String::new(), "Error: signal: killed\n".to_owned()));
}

#[test]
fn invalid_interactive_watch_lines_match_etcdctl() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    let [theirs, ours] = programs(dir.path());
    for line in ["", "nonsense", "put a 1", "watch", "watch --nonsense"] {
        let [theirs, ours] = [&theirs, &ours].map(|program| {
            let mut command = command(program, url, &["watch", "-i"]);
            let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
            let _ = child.stdin.take().unwrap().write_all(format!("{line}\n").as_bytes());
            output_of(&end(child))
        });
        assert_eq!(theirs, ours, "{line:?}");
    }
}

#[test]
fn an_interrupted_check_deletes_its_keys() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    for program in programs(dir.path()) {
        let child = command(&program, url, &["check", "perf", "--prefix", "/P/"]).spawn().unwrap();
        block_until("the first keys", POLLING, || n_keys(url, "/P/") > 20);
        interrupt(&child);
        let ended = output_of(&end(child));
        assert_eq!(n_keys(url, "/P/"), 0, "{}: {ended:?}", program.display());
    }
}

/// `status`, `hashkv` and `restore` all fail, with etcdutl's exit code.
#[test]
fn a_snapshot_with_a_damaged_row_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = &cluster.client_urls()[0];
    for n in 0..20 {
        ctl_ok(&["--endpoints", url, "put", &format!("key{n}"), "some example value"]);
    }
    let (file, bare) = (dir.path().join("snapshot"), dir.path().join("bare"));
    ctl_ok(&["--endpoints", url, "snapshot", "save", file.to_str().unwrap()]);
    let mut bytes = std::fs::read(&file).unwrap();
    // A copied database has no digest.
    bytes.truncate(bytes.len() - 32);
    let at = bytes.windows(7).position(|found| found == b"\x0a\x05key13").unwrap();
    bytes[at] = 0x0e;
    std::fs::write(&bare, bytes).unwrap();
    let bare = bare.to_str().unwrap();
    let utl = reference(Version::V3_7_4, "etcdutl");
    for args in [&["snapshot", "status", bare][..], &["hashkv", bare]] {
        let theirs = Command::new(&utl).args(args).output().unwrap();
        let ours = ctl(args);
        assert_eq!(ours.status.code(), Some(1), "{args:?}");
        assert_eq!(theirs.status.code(), ours.status.code(), "{args:?}");
        let text = String::from_utf8_lossy(&ours.stderr);
        // Revision 15, the fourteenth key.
        assert!(text.contains("row 000000000000000f5f0000000000000000 of bucket key"), "{text}");
        assert!(text.contains("its value is not a key-value pair"), "{text}");
    }
    let data = dir.path().join("restored");
    let args = ["snapshot", "restore", bare, "--skip-hash-check", "--data-dir"];
    let refused = ctl(&[&args[..], &[data.to_str().unwrap()]].concat());
    let text = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{text}");
    assert!(text.contains("of bucket key"), "{text}");
    assert!(!data.exists(), "a failed restore must leave nothing behind");
}

/// Mirroring a cluster into itself would copy every copy again.
#[test]
fn a_mirror_into_itself_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let url = cluster.client_urls()[0].clone();
    ctl_ok(&["--endpoints", &url, "put", "/a", "1"]);
    let here = url.trim_start_matches("http://");
    let refused = ctl(&["--endpoints", &url, "make-mirror", here, "--dest-prefix", "/copy"]);
    let printed = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success() && printed.contains("copied in an endless loop"),
        "{printed}"
    );
    assert_eq!(ctl_ok(&["--endpoints", &url, "get", "--prefix", "/", "--keys-only"]), "/a\n\n");
    assert_eq!(ctl_ok(&["--endpoints", &url, "lease", "list"]), "found 0 leases\n");
}

//! Commands that are interrupted, lose their session or run other programs must exit like etcdctl
//! 3.7.4 and leave nothing behind.

use crate::lab::{Lab, ctl};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use testbed::wait::{Polling, block_until};
use testbed::{Printed, Version, programs, reference};

const POLLING: Polling = Polling::secs(60).every_ms(30);

/// etcdctl, and `quorate` under that name.
fn programs() -> [PathBuf; 2] {
    [reference(Version::V3_7_4, "etcdctl"), programs::standing_in_for("etcdctl")]
}

fn command(program: &Path, lab: &Lab, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args((program == programs::quorate()).then_some("ctl"));
    command.args(["--endpoints", &lab.url, "--command-timeout", "30s"]).args(args);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn interrupt(child: &Child) {
    let sent = Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap();
    assert!(sent.success());
}

fn end(mut child: Child) -> Printed {
    block_until("the child to exit", POLLING, || child.try_wait().unwrap().is_some());
    child.wait_with_output().unwrap().into()
}

fn failure(code: i32, stderr: &str) -> Printed {
    Printed { code: Some(code), stdout: String::new(), stderr: stderr.to_owned() }
}

fn n_keys(lab: &Lab, prefix: &str) -> usize {
    let fields = lab.ok(&["-w", "fields", "get", "--prefix", "--count-only", prefix]);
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
    let lab = Lab::quorate(1);
    let url = &lab.url;
    for program in programs() {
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
    assert_eq!(lab.ok(&["user", "list"]).trim(), "");
}

#[test]
fn an_interrupted_wait_for_a_lock_leaves_no_key() {
    let lab = Lab::quorate(1);
    let [theirs, ours] = programs();
    let mut holder = command(&ours, &lab, &["lock", "L"]).spawn().unwrap();
    assert!(first_line(&mut holder).0.starts_with("L/"));
    let exits = [&theirs, &ours].map(|program| {
        let waiter = command(program, &lab, &["lock", "L"]).spawn().unwrap();
        block_until("the waiter's key", POLLING, || n_keys(&lab, "L/") == 2);
        interrupt(&waiter);
        let ended = end(waiter);
        block_until("the key's deletion", POLLING, || n_keys(&lab, "L/") == 1);
        ended
    });
    assert_eq!(exits[1], failure(1, "Error: context canceled\n"));
    assert_eq!(exits[0], exits[1]);
    interrupt(&holder);
    assert_eq!(end(holder).code, Some(0));
    assert_eq!(n_keys(&lab, "L/"), 0);
}

/// If another client revokes the lease, the lock no longer protects anything.
#[test]
fn lock_exits_when_its_lease_is_revoked() {
    let lab = Lab::quorate(1);
    let exits = programs().map(|program| {
        let mut child = command(&program, &lab, &["lock", "R", "--ttl", "9"]).spawn().unwrap();
        let (key, _reader) = first_line(&mut child);
        let lease = key.strip_prefix("R/").unwrap();
        lab.ok(&["lease", "revoke", lease]);
        end(child)
    });
    assert_eq!(exits[1].code, Some(1));
    assert_eq!(exits[1].stderr, "Error: session expired\n");
    assert_eq!(exits[0], exits[1]);
}

/// The warning is immediate, and the exit code of a command that fails is preserved.
#[test]
fn losing_the_lock_during_a_command_is_a_failure_except_as_etcdctl() {
    let as_etcdctl = programs::standing_in_for("etcdctl");
    assert_eq!(exit_code_after_losing_the_lock(programs::quorate(), 5), Some(5));
    assert_eq!(exit_code_after_losing_the_lock(programs::quorate(), 0), Some(1));
    assert_eq!(exit_code_after_losing_the_lock(&as_etcdctl, 5), Some(5));
    assert_eq!(exit_code_after_losing_the_lock(&as_etcdctl, 0), Some(0));
}

fn exit_code_after_losing_the_lock(program: &Path, command_code: i32) -> Option<i32> {
    let lab = Lab::quorate(1);
    // The command runs for as long as the log exists.
    let log = lab.dir().join("stderr");
    let errors = std::fs::File::create(&log).unwrap();
    let script = format!(
        "echo $ETCD_LOCK_KEY; while [ -e '{}' ]; do sleep 0.1; done; exit {command_code}",
        log.display()
    );
    let args = ["lock", "W", "--ttl", "9", "--", "sh", "-c", script.as_str()];
    let mut child = command(program, &lab, &args).stderr(errors).spawn().unwrap();
    let (key, _reader) = first_line(&mut child);
    lab.ok(&["lease", "revoke", key.strip_prefix("W/").unwrap()]);
    block_until("the warning", POLLING, || {
        std::fs::read_to_string(&log).unwrap().contains("lost the lock")
    });
    std::fs::remove_file(&log).unwrap();
    end(child).code
}

/// The exit status or signal name is reported, and the command does not inherit stdin.
#[test]
fn commands_under_a_lock_exit_like_etcdctl() {
    let lab = Lab::quorate(1);
    let [theirs, ours] = programs();
    for args in [
        &["lock", "C", "--", "sh", "-c", "kill -9 $$"][..],
        &["lock", "C", "--", "sh", "-c", "kill -2 $$"],
        &["lock", "C", "--", "sh", "-c", "exit 7"],
        &["lock", "C", "cat"],
        &["lock", "C", "no such program"],
    ] {
        let [theirs, ours] = [&theirs, &ours].map(|program| {
            let mut command = command(program, &lab, args);
            let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
            // The process may have exited without reading stdin.
            let _ = child.stdin.take().unwrap().write_all(b"not for the command\n");
            end(child)
        });
        assert_eq!(theirs, ours, "{args:?}");
        assert_eq!(n_keys(&lab, "C/"), 0, "{args:?}");
    }
    let killed =
        Printed::of(&mut command(&ours, &lab, &["lock", "C", "--", "sh", "-c", "kill -9 $$"]));
    assert_eq!(killed, failure(255, "Error: signal: killed\n"));
}

#[test]
fn invalid_interactive_watch_lines_match_etcdctl() {
    let lab = Lab::quorate(1);
    let [theirs, ours] = programs();
    for line in ["", "nonsense", "put a 1", "watch", "watch --nonsense"] {
        let [theirs, ours] = [&theirs, &ours].map(|program| {
            let mut command = command(program, &lab, &["watch", "-i"]);
            let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
            let _ = child.stdin.take().unwrap().write_all(format!("{line}\n").as_bytes());
            end(child)
        });
        assert_eq!(theirs, ours, "{line:?}");
    }
}

#[test]
fn an_interrupted_check_deletes_its_keys() {
    let lab = Lab::quorate(1);
    for program in programs() {
        let child = command(&program, &lab, &["check", "perf", "--prefix", "/P/"]).spawn().unwrap();
        block_until("the first keys", POLLING, || n_keys(&lab, "/P/") > 20);
        interrupt(&child);
        let ended = end(child);
        assert_eq!(n_keys(&lab, "/P/"), 0, "{}: {ended:?}", program.display());
    }
}

/// `status`, `hashkv` and `restore` all fail, with etcdutl's exit code.
#[test]
fn a_snapshot_with_a_damaged_row_is_rejected() {
    let lab = Lab::quorate(1);
    for n in 0..20 {
        lab.ok(&["put", &format!("key{n}"), "some example value"]);
    }
    let file = lab.path("snapshot");
    let bare = &lab.path("bare");
    lab.ok(&["snapshot", "save", &file]);
    let mut bytes = std::fs::read(&file).unwrap();
    // A copied database has no digest.
    bytes.truncate(bytes.len() - 32);
    let at = bytes.windows(7).position(|found| found == b"\x0a\x05key13").unwrap();
    bytes[at] = 0x0e;
    std::fs::write(bare, bytes).unwrap();
    let utl = reference(Version::V3_7_4, "etcdutl");
    for args in [&["snapshot", "status", bare][..], &["hashkv", bare]] {
        assert_eq!(Printed::of(Command::new(&utl).args(args)).code, Some(1), "{args:?}");
        let ours = ctl(args);
        // Revision 15, the fourteenth key.
        ours.assert_exit(1, "row 000000000000000f5f0000000000000000 of bucket key");
        ours.assert_exit(1, "its value is not a key-value pair");
    }
    let data = lab.dir().join("restored");
    let args = ["snapshot", "restore", bare, "--skip-hash-check", "--data-dir"];
    let refused = ctl(&[&args[..], &[data.to_str().unwrap()]].concat());
    refused.assert_exit(1, "of bucket key");
    assert!(!data.exists(), "a failed restore must leave nothing behind");
}

/// Mirroring a cluster into itself would copy every copy again.
#[test]
fn a_mirror_into_itself_is_rejected() {
    let lab = Lab::quorate(1);
    lab.ok(&["put", "/a", "1"]);
    let here = lab.url.trim_start_matches("http://");
    let refused = lab.ctl(&["make-mirror", here, "--dest-prefix", "/copy"]);
    refused.assert_fails("copied in an endless loop");
    assert_eq!(lab.ok(&["get", "--prefix", "/", "--keys-only"]), "/a\n\n");
    assert_eq!(lab.ok(&["lease", "list"]), "found 0 leases\n");
}

//! A person at a terminal reads sentences. Scripts, the daemon and whoever asks get log lines.

use std::fs;
use std::io::Read;

use pty_process::blocking::{self, Command};
use tempfile::TempDir;
use testbed::{free_url, programs};

use crate::run::{ENVIRONMENT, run_with};

/// Makes every command of the agent warn.
const MISTYPED: (&str, &str) = ("QUORATE_BACKUP_KEEP_DAYLY", "7");
const WARNING: &str = "QUORATE_BACKUP_KEEP_DAYLY is not a known setting";

fn on_terminal(line: &str, variables: &[(&str, &str)]) -> String {
    let (mut terminal, other_end) = blocking::open().expect("a terminal");
    let (name, arguments) = line.split_once(' ').expect("arguments");
    let command = Command::new(programs::named(name)).args(arguments.split_whitespace());
    let command = command.env_clear().envs(ENVIRONMENT).envs(variables.iter().copied());
    let mut process = command.spawn(other_end).expect("the program starts");
    let mut shown = Vec::new();
    // On Linux, the end of the output is an error.
    terminal.read_to_end(&mut shown).ok();
    process.wait().expect("the program exits");
    String::from_utf8_lossy(&shown).into_owned()
}

fn store() -> (TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    let flag = format!("--store=file://{}", dir.path().display());
    (dir, flag)
}

#[track_caller]
fn assert_is_sentence(shown: &str) {
    let sentence = format!("warning: {WARNING}");
    assert!(shown.lines().any(|line| line.starts_with(&sentence)), "{shown}");
    assert!(!shown.contains("WARN") && !shown.contains("quorate_backup"), "{shown}");
}

#[test]
fn a_warning_is_a_sentence() {
    let (_dir, store) = store();
    for name in ["quorate backup", "quorate-backup-agent"] {
        assert_is_sentence(&on_terminal(&format!("{name} list {store}"), &[MISTYPED]));
    }
}

#[test]
fn log_lines_appear_when_they_are_asked_for() {
    let (_dir, store) = store();
    for (arguments, expected) in [
        ("list -v", "WARN"),
        ("-v list", "WARN"),
        ("list --log-level=warn", "WARN"),
        ("list --log-format=json", r#""level":"WARN""#),
        ("run --schedule=never", "WARN"),
    ] {
        let shown = on_terminal(&format!("quorate backup {arguments} {store}"), &[MISTYPED]);
        assert!(
            shown.lines().any(|line| line.contains(expected) && line.contains(WARNING)),
            "{shown}"
        );
    }
    let piped = run_with(&format!("quorate backup list {store}"), &[MISTYPED]).stderr;
    assert!(piped.contains(" WARN ") && piped.contains(WARNING), "{piped}");
}

#[test]
fn information_needs_verbose() {
    let (dir, store) = store();
    let spool = tempfile::tempdir().expect("a directory");
    let crashed = spool.path().join("quorate-backup-crashed");
    let line = format!(
        "quorate backup verify --from-file={}/none --spool-dir={} {store}",
        dir.path().display(),
        spool.path().display()
    );
    for (flag, is_shown) in [("", false), ("-v", true)] {
        fs::create_dir(&crashed).expect("a directory");
        fs::write(crashed.join("in-use.lock"), "").expect("written");
        let shown = on_terminal(&format!("{line} {flag}"), &[]);
        assert!(!crashed.exists(), "{shown}");
        assert_eq!(shown.contains("temporary files of a crashed run"), is_shown, "{shown}");
    }
}

#[test]
fn the_log_settings_of_the_service_stay_with_it() {
    let (root, store) = store();
    fs::create_dir_all(root.path().join("etc/default")).expect("a directory");
    let url = store.trim_start_matches("--store=");
    let settings = format!("QUORATE_BACKUP_STORE={url}\nQUORATE_BACKUP_LOG_FORMAT=json\n");
    fs::write(root.path().join("etc/default/quorate-backup-agent"), settings).expect("written");
    let host = ("QUORATE_HOST_ROOT", root.path().to_str().expect("text"));
    assert_is_sentence(&on_terminal("quorate backup list", &[MISTYPED, host]));
}

#[test]
fn a_request_that_times_out_names_doctor() {
    let nobody = free_url();
    let shown =
        on_terminal(&format!("quorate ctl put a b --endpoints={nobody} --command-timeout=1s"), &[]);
    assert!(
        shown.contains("hint: `")
            && shown.contains(&format!("doctor --endpoints={nobody}` says why")),
        "{shown}"
    );
}

#[test]
fn doctor_speaks_and_ctl_logs_as_etcdctl_does() {
    let mistyped = [("ETCDCTL_ENDPOINT", "a:1")];
    let nobody = free_url();
    let shown = on_terminal(&format!("quorate doctor --endpoints={nobody}"), &mistyped);
    assert!(shown.starts_with("warning: ETCDCTL_ENDPOINT is not a known setting"), "{shown}");
    assert!(!shown.contains(r#""level""#), "{shown}");
    assert!(on_terminal("quorate ctl version", &mistyped).contains(r#""level":"warn""#));
}

//! Runs `quorate demo` with and without a terminal, and checks that every step works and that nothing is left behind.

#[path = "../../../xtask/demo/src/terminal.rs"]
mod terminal;
mod traces;
#[path = "../../../xtask/demo/src/visitor.rs"]
mod visitor;

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use testbed::wait::{Polling, block_until};
use testbed::{Cluster, programs};

use terminal::Terminal;
use traces::{assert_all_steps_passed, assert_nothing_left, left_behind};

/// The demo creates all its files under `TMPDIR`.
fn demo(temp_dir: &Path) -> Command {
    let mut demo = Command::new(programs::quorate());
    demo.arg("demo").env("TMPDIR", temp_dir);
    demo
}

/// A member on the same host, and variables that lead to it.
struct RealCluster {
    cluster: Cluster,
    dir: tempfile::TempDir,
}

impl RealCluster {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        Self { cluster: Cluster::launch(programs::server(), dir.path(), 1, &[]), dir }
    }

    fn url(&self) -> &str {
        &self.cluster.members[0].client_url
    }

    fn configure(&self, demo: &mut Command) {
        demo.envs(["ETCDCTL_ENDPOINTS", "QUORATE_BACKUP_ENDPOINTS"].map(|name| (name, self.url())));
        let paths =
            ["ETCD_WAL_DIR", "QUORATE_BACKUP_RECOVER_DIR", "QUORATE_BACKUP_STORE", "QUORATE_RELAY"];
        demo.envs(paths.map(|name| (name, self.dir.path().join("real"))));
    }

    fn assert_untouched(mut self, shown: &str) {
        assert!(!shown.contains(self.url()), "{shown}");
        assert!(!shown.contains(&*self.dir.path().to_string_lossy()), "{shown}");
        assert!(!self.dir.path().join("real").exists());
        assert!(self.cluster.members[0].process.is_running());
        let mut get = Command::new(programs::quorate());
        get.args(["ctl", "--endpoints", self.url(), "get", "", "--from-key"]);
        assert_eq!(testbed::output(&mut get).expect("the member responds").trim(), "");
    }
}

#[test]
fn the_headless_demo_succeeds_and_cleans_up() {
    let temp_dir = tempfile::tempdir().unwrap();
    let real = RealCluster::start();
    let mut demo = demo(temp_dir.path());
    real.configure(&mut demo);
    let printed = assert_all_steps_passed(&demo.args(["--headless", "5"]).output().unwrap());
    assert_nothing_left(temp_dir.path());
    real.assert_untouched(&printed);
    for command in ["backup now", "backup restore", "history", "restore-keys", "recover"] {
        let line = printed.lines().find(|line| line.contains(&format!("quorate {command} ")));
        // Without a store, a pasted command would use the settings of the host's backup service.
        assert!(line.is_some_and(|line| line.contains(" --store")), "{command} in {printed}");
    }
}

/// The dashboard is open before the outage, and its `R` starts a member that is no child of the demo.
#[test]
fn the_dashboard_turns_green_and_recovers_the_cluster() {
    let temp_dir = tempfile::tempdir().unwrap();
    let real = RealCluster::start();
    let trigger = real.dir.path().join("disaster");
    let mut demo = demo(temp_dir.path());
    real.configure(demo.arg("--disaster-when").arg(&trigger));
    let mut terminal = Terminal::run(&demo).unwrap();
    let mut shown = terminal.wait_for("healthy · 3 of 3 alive").unwrap();
    // The FSYNC chart would be empty. This terminal is too small to show it.
    let running = left_behind(temp_dir.path()).join("\n");
    assert!(running.contains("--data-dir") && !running.contains("no-fsync"), "{running}");
    fs::write(&trigger, "").unwrap();
    visitor::recover(&mut terminal, |screen| shown += &screen.contents()).unwrap();
    shown += &terminal.wait_until("a healthy cluster", is_recovered).unwrap();
    terminal.wait_for("End of the tour").unwrap();
    terminal.type_text("q").unwrap();
    assert!(terminal.wait_for_exit().unwrap().success(), "{}", terminal.text());
    assert_nothing_left(temp_dir.path());
    real.assert_untouched(&shown);
}

fn is_recovered(screen: &str) -> bool {
    // A slow disk is the host's fault, and not the recovery's.
    let is_only_slow = screen.contains("▲ slow ")
        && screen
            .lines()
            .filter_map(|line| line.split_once("│  ▲ "))
            .all(|(_, title)| title.starts_with("slow "));
    screen.contains("healthy · 1 of 1 alive")
        || (screen.contains("degraded · 1 of 1 alive") && is_only_slow)
}

#[test]
fn ctrl_c_in_the_dashboard_leaves_nothing() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::run(demo(temp_dir.path()).arg("--calm")).unwrap();
    terminal.wait_for("3 of 3 alive").unwrap();
    terminal.type_text("\x03").unwrap();
    terminal.wait_for_exit().unwrap();
    assert!(!terminal.screen().alternate_screen());
    assert!(terminal.text().contains("removed the data"), "{}", terminal.text());
    assert_nothing_left(temp_dir.path());
}

/// Starts a headless demo in its own process group, and waits until its members and its agent run.
fn running(mut demo: Command, temp_dir: &Path) -> Child {
    demo.args(["--headless", "120"]).stdout(Stdio::piped()).process_group(0);
    let mut demo = demo.spawn().expect("the demo starts");
    let mut lines =
        BufReader::new(demo.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("demo: writing")));
    // The directory, three members, the agent and the janitor.
    assert_eq!(left_behind(temp_dir).len(), 6, "{:?}", left_behind(temp_dir));
    demo
}

/// All its files are in one directory.
#[test]
fn only_the_owner_can_enter_its_directory() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut demo = Command::new("sh");
    demo.args(["-c", r#"umask 0; exec "$0" demo "$@""#]).arg(programs::quorate());
    demo.env("TMPDIR", temp_dir.path());
    let mut demo = running(demo, temp_dir.path());
    let files = fs::read_dir(temp_dir.path()).unwrap().flatten();
    let modes = Vec::from_iter(files.map(|file| file.metadata().unwrap().mode() & 0o777));
    kill_process(Pid::from_child(&demo), Signal::TERM).unwrap();
    demo.wait().unwrap();
    assert_eq!(modes, [0o700]);
}

/// Its output is closed too, as after a hangup.
#[test]
fn a_signal_leaves_nothing() {
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut demo = running(demo(temp_dir.path()), temp_dir.path());
        kill_process(Pid::from_child(&demo), signal).unwrap();
        assert_eq!(demo.wait().unwrap().code(), Some(128 + signal.as_raw()));
        assert_nothing_left(temp_dir.path());
    }
}

#[test]
fn the_janitor_cleans_up_after_sigkill() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut demo = running(demo(temp_dir.path()), temp_dir.path());
    kill_process_group(Pid::from_child(&demo), Signal::KILL).unwrap();
    demo.wait().unwrap();
    block_until("the clean-up", Polling::secs(60), || left_behind(temp_dir.path()).is_empty());
}

#[test]
fn the_janitor_removes_only_a_directory_of_the_demo() {
    let dir = tempfile::tempdir().unwrap();
    let error = fails(demo(dir.path()).arg("--clean-up-after").arg(dir.path()));
    assert!(error.contains("is not a directory of the demo"), "{error}");
    assert!(dir.path().exists());
}

#[test]
fn a_member_that_cannot_start_is_reported_and_leaves_nothing() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let server = dir.path().join("etcd");
    let run_with = |version: &str| {
        // A shell writes the script: a file that this process has open for writing could not be executed.
        let script = format!("#!/bin/sh\necho 'etcd Version: {version}'; echo no room >&2; exit 3");
        let mut write = Command::new("sh");
        write.args(["-c", r#"echo "$1" > "$0" && chmod +x "$0""#]).arg(&server).arg(script);
        testbed::output(&mut write).unwrap();
        fails(demo(temp_dir.path()).args(["--headless", "1", "--server"]).arg(&server))
    };
    let error = run_with("3.5.0");
    assert!(error.contains("exited unexpectedly") && error.contains("no room"), "{error}");
    assert_nothing_left(temp_dir.path());
    let error = run_with("3.3.11");
    assert!(error.contains("nor etcd 3.4 to 3.7: its version is 3.3.11"), "{error}");
}

#[test]
fn what_is_missing_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let error = fails(&mut demo(dir.path()));
    assert!(error.contains("needs a terminal\nhint: add --headless"), "{error}");
    let error = fails(demo(&dir.path().join("missing")).args(["--headless", "1"]));
    assert!(error.contains("hint: set TMPDIR"), "{error}");

    testbed::output(Command::new("cp").arg(programs::quorate()).arg(dir.path())).unwrap();
    let mut alone = Command::new(dir.path().join("quorate"));
    let error = fails(alone.args(["demo", "--headless", "1"]).env("PATH", dir.path()));
    assert!(error.contains("no quorate-server in") && error.contains("hint: put "), "{error}");
}

#[track_caller]
fn fails(demo: &mut Command) -> String {
    let output = demo.output().expect("the demo starts");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{errors}");
    errors
}

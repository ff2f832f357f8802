//! Runs the real binary in a real terminal against a real cluster. Checks what is displayed, that keys work while
//! members hang, that actions run only when confirmed, and that the terminal is restored after exits, signals and
//! panics.

mod actions;
mod agent;
mod background;
mod browse;
mod corrupt;
mod daily_tasks;
mod idle;
mod interaction;
mod keys;
mod limits;
mod load;
mod one_file;
mod past;
mod private_files;
mod recover;
mod rename;
mod scene;
mod screen;
mod search;
mod slow_cluster;
mod tmux;
mod transfer;

use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use testbed::programs;
use testbed::temporary::{Cluster, Setup};

use actions::{confirm, quit, servers, wait_for_end};
use scene::Scene;
use screen::leader;
use tmux::Terminal;

/// The dashboard's request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Starts the dashboard, followed by a command that prints its exit code. Its files go into `home`.
fn start_in(terminal: &Terminal, home: &Path, arguments: &str) {
    let program = programs::quorate().display();
    let home = home.display();
    let bin = programs::dir().display();
    terminal.type_line(&format!(
        "clear; export HOME={home} PATH={bin}:$PATH; unset XDG_CONFIG_HOME XDG_STATE_HOME; cd {home}; {program} --refresh 250ms \
         --timeout {}s {arguments}; echo ended-with=$?",
        REQUEST_TIMEOUT.as_secs()
    ));
}

/// Like [`Scene::connect`], with variables, and without waiting.
fn start(scene: &Scene, prefix: &str) {
    let program = programs::quorate().display();
    let endpoints = scene.cluster.endpoints().join(",");
    let bin = programs::dir().display();
    let command = format!(
        "{prefix} {program} --refresh 250ms --timeout {}s --endpoints {endpoints}",
        REQUEST_TIMEOUT.as_secs()
    );
    scene.type_line(&format!("clear; export PATH={bin}:$PATH; {command}; echo ended-with=$?"));
}

/// End to end: view the cluster, lose a member, open the help, resize and quit.
#[test]
#[ignore = "long"]
fn member_failure_is_shown_live() {
    let mut scene = Scene::new(Cluster::start(3), 80, 24);
    let settings = scene.line_settings();
    scene.connect("");
    scene.wait_for("3 of 3 alive, can lose 1");
    scene.wait_for_all(&[
        "healthy",
        "members",
        "n1",
        "n2",
        "n3",
        "leader",
        "follower",
        "3.7.4",
        "read-only",
        "? help",
    ]);
    scene.cluster.kill(2);
    scene.wait_for("2 of 3 alive, can lose 0");
    scene.wait_for("n3 is dead");
    scene.press_for("?", "help: members");
    scene.press("Escape");
    scene.resize(40, 10);
    scene.wait_for("60x14 needed");
    scene.resize(140, 40);
    scene.wait_for("commit p99");
    scene.cluster.restart(2);
    scene.wait_for("3 of 3 alive, can lose 1");
    scene.press_for("9", "n3 is dead");
    scene.press_for("q", "ended-with=0");
    scene.assert_clean(&settings);
}

/// A plan cannot be confirmed in read-only mode. In write mode `y` moves the leader, and the audit log records it.
#[test]
#[ignore = "long"]
fn the_leader_is_moved() {
    for server in servers() {
        move_the_leader(Cluster::start_as(Setup { server, n_members: 3, flags: vec![] }));
    }
}

fn move_the_leader(cluster: Cluster) {
    let scene = Scene::new(cluster, 120, 40);
    scene.connect("");
    let screen = scene.wait_until("a leader", |screen| leader(screen).is_some());
    let old = leader(&screen).expect("the screen shows a leader");
    let other = old % 3 + 1;
    scene.enter(&format!(":move-leader n{other}"), "Plan: ");
    scene.wait_for("read-only: type :write to enable actions");
    scene.press("y");
    scene.press("Escape");
    scene.enter(":write", "WRITE");
    scene.type_line(&format!(":move-leader n{other}"));
    confirm(&scene);
    scene.wait_until("the new leader", |screen| leader(screen) == Some(other));
    wait_for_end(&scene);
    quit(&scene);
    let audit = scene.path(".local/state/quorate/audit.jsonl");
    let audit = std::fs::read_to_string(audit).expect("the audit file is there");
    let states: Vec<String> = audit
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("one object a line"))
        .map(|line| line["state"].as_str().unwrap_or_default().to_owned())
        .collect();
    assert_eq!(states, ["begun", "done"], "{audit}");
    assert!(audit.contains("move-leader"), "{audit}");
}

/// A session is recorded, and its replay shows the same without a cluster.
#[test]
fn session_is_replayed() {
    let mut scene = Scene::new(Cluster::start(3), 120, 40);
    scene.connect("--record incident.gz");
    scene.cluster.kill(1);
    scene.wait_for("n2 is dead");
    scene.press_for("q", "ended-with=0");
    scene.cluster.kill(0);
    scene.cluster.kill(2);
    scene.start("--replay incident.gz");
    scene.wait_for("REPLAY of");
    scene.wait_for("n2 is dead");
    scene.press_for("9", "n2 is dead");
    scene.press_for("q", "ended-with=0");
    // Playback advances although each of its steps is shorter than the time between two snapshots.
    scene.start("--replay incident.gz --at 2000-01-01T00:00:00Z");
    scene.wait_for("REPLAY of");
    assert!(!scene.screen().contains("n2 is dead"), "{}", scene.screen());
    scene.press_for("p", "n2 is dead");
}

/// While the only member hangs, keys respond immediately and the screen shows the problem.
#[test]
fn input_is_handled_while_the_cluster_hangs() {
    let scene = Scene::new(Cluster::start(1), 80, 24);
    scene.connect("");
    scene.cluster.pause(0);
    scene.wait_for("unreachable");
    for (key, text) in [("?", "help: members"), ("Escape", "FINDINGS"), ("p", "PAUSED")] {
        let pressed = Instant::now();
        scene.press_for(key, text);
        // Waiting for the member would take the full timeout. Half of it leaves room for a busy host.
        assert!(pressed.elapsed() < REQUEST_TIMEOUT / 2, "{key} took {:?}", pressed.elapsed());
    }
    scene.press_for("4", "loading");
    scene.press_for("q", "ended-with=0");
    scene.cluster.resume(0);
}

/// While the display is paused, every key press must still wake the loop.
#[test]
fn every_key_responds_while_frozen() {
    let scene = Scene::new(Cluster::start(1), 80, 24);
    scene.connect("");
    scene.press_for("p", "PAUSED");
    for _ in 0..5 {
        scene.press_for("?", "help: members");
        scene.press("Escape");
        scene.wait_until("no dialog", |screen| !screen.contains("help: members"));
    }
    scene.press("p");
    scene.wait_until("resumed", |screen| !screen.contains("PAUSED"));
    scene.press_for("q", "ended-with=0");
}

/// Keys are browsed as a tree, the last of many is reached directly, and a value is shown unchanged.
#[test]
fn keys_are_browsed() {
    let scene = Scene::new(Cluster::start(1), 80, 24);
    let etcdctl = testbed::reference(testbed::Version::V3_7_4, "etcdctl");
    let (etcdctl, endpoint) = (etcdctl.display(), scene.cluster.endpoint(0));
    let put = format!("{etcdctl} --endpoints {endpoint} put");
    scene.type_line(&format!(
        "{put} /a/x '{{\"id\":18446744073709551617}}'; {put} /b/y other; echo wrote=$?"
    ));
    scene.wait_for("wrote=0");
    // Twenty transactions of a hundred puts each.
    scene.type_line(&format!(
        "for i in $(seq 10 29); do (echo; for j in $(seq 100 199); do echo put /many/k$i$j v; done; echo; echo) | \
         {etcdctl} --endpoints {endpoint} txn >/dev/null || break; done; echo many=$?"
    ));
    scene.wait_for("many=0");
    scene.connect("");
    scene.press_for("4", "2,002 keys");
    scene.enter(":keys /many/", "2,000 keys");
    scene.press_for("G", "k29199");
    scene.enter(":key /a/x", "\"id\": 18446744073709551617");
    scene.press_for("q", "ended-with=0");
}

/// Signals exit with the right code and restore the terminal, even while the cluster hangs.
#[test]
fn signals_leave_a_clean_terminal() {
    let scene = Scene::new(Cluster::start(1), 80, 24);
    let settings = scene.line_settings();
    for (signal, code) in [(Signal::TERM, 143), (Signal::HUP, 129), (Signal::INT, 130)] {
        start(&scene, "");
        scene.wait_for("FINDINGS");
        scene.cluster.pause(0);
        let pid = Pid::from_raw(scene.child()).expect("a process id");
        kill_process(pid, signal).expect("the process can be signalled");
        scene.wait_for(&format!("ended-with={code}"));
        scene.assert_clean(&settings);
        scene.cluster.resume(0);
    }
}

/// Ctrl-Z suspends to the shell, and `fg` brings the dashboard back unchanged.
#[test]
fn suspend_and_continue() {
    let scene = Scene::new(Cluster::start(1), 80, 24);
    let settings = scene.line_settings();
    scene.connect("");
    scene.press_for("C-z", "Stopped");
    scene.enter("clear; fg", "1 of 1 alive");
    scene.press_for("?", "help: members");
    scene.press("q");
    // Suspending dropped the rest of the command line, so no exit code is printed.
    scene.wait_until("the shell", |screen| screen.trim_end().ends_with("shell-is-ready:"));
    scene.assert_clean(&settings);
}

/// A panic in the loop or a worker prints its message on a restored terminal. The test hooks exist in debug builds.
#[test]
fn panics_leave_a_clean_terminal() {
    let scene = Scene::new(Cluster::start(1), 100, 30);
    let settings = scene.line_settings();
    for location in ["loop", "worker"] {
        start(&scene, &format!("QUORATE_TUI_TEST_PANIC={location}"));
        let screen = scene.wait_for("ended-with=101");
        scene.assert_clean(&settings);
        assert!(screen.contains("planted in ") && screen.contains(location), "{screen}");
    }
}

/// The theme follows the environment. With NO_COLOR there is no colour sequence, but bold and dim remain.
#[test]
fn no_color_keeps_bold() {
    let scene = Scene::new(Cluster::start(1), 80, 24);
    // tmux reports no background, so the default is the neutral theme.
    for (variables, title) in
        [("TERM=screen COLORFGBG=", "38;5;31m"), ("COLORFGBG='15;0'", "38;5;80m")]
    {
        start(&scene, variables);
        scene.wait_for("1 of 1 alive");
        let screen = scene.styled_screen();
        assert!(screen.contains(title), "{variables}: {screen:?}");
        scene.press_for("q", "ended-with=0");
    }
    start(&scene, "NO_COLOR=1");
    scene.wait_for("1 of 1 alive");
    let screen = scene.styled_screen();
    for sequence in screen.split("\x1b[").skip(1) {
        let numbers = sequence.split('m').next().unwrap_or_default();
        for number in numbers.split(';') {
            let is_colour =
                number.len() == 2 && (number.starts_with('3') || number.starts_with('4'));
            assert!(!is_colour || number == "39" || number == "49", "{numbers:?} sets a colour");
        }
    }
    assert!(screen.contains("\x1b[1m"), "{screen:?}");
    scene.press_for("q", "ended-with=0");
}

/// Without a terminal the program says what to use instead.
#[test]
fn no_terminal_no_dashboard() {
    let output = std::process::Command::new(programs::quorate())
        .args(["--endpoints", "127.0.0.1:2379"])
        .stdin(std::process::Stdio::null())
        .output()
        .expect("the program runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(errors.contains("Use --once or --output json"), "{errors}");
}

/// Without a terminal, the status is available as text, CSV, JSON and an exit code.
#[test]
fn non_interactive_output() {
    let cluster = Cluster::start(1);
    let endpoint = cluster.endpoint(0);
    let run = |arguments: &[&str]| {
        let output = std::process::Command::new(programs::quorate())
            .args(["--refresh", "200ms", "--timeout", &format!("{}s", REQUEST_TIMEOUT.as_secs())])
            .args(arguments)
            .output()
            .expect("the program runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (_, text) = run(&["--once", "--endpoints", &endpoint]);
    assert!(text.contains("1 of 1 alive, can lose 0") && text.contains("FINDINGS"), "{text}");
    assert!(!text.contains('\x1b'), "no escape sequences in {text:?}");
    let (_, json) = run(&["--output", "json", "--endpoints", &endpoint]);
    let json: serde_json::Value = serde_json::from_str(&json).expect("one JSON object");
    assert_eq!(json["members"][0]["name"], "n1");
    assert_eq!(json["members"][0]["state"]["is"], "healthy");
    assert_eq!(json["quorum"]["value"]["voters"], 1);
    assert_eq!(json["findings"][0]["rule"], "quorum");
    let (_, csv) = run(&["--output", "csv", "--endpoints", &endpoint]);
    assert!(csv.starts_with("MEMBER,STATE,") && csv.contains("n1,leader,"), "{csv}");
    let (code, line) = run(&["--check", "--endpoints", &endpoint]);
    assert_eq!(code, Some(0), "{line}");
    assert_eq!(line.lines().count(), 1, "{line}");
    // A bound socket that does not listen refuses connections, and keeps other tests from getting its port.
    let held = tokio::net::TcpSocket::new_v4().expect("a socket");
    held.bind(std::net::SocketAddr::from(([127, 0, 0, 1], 0))).expect("a free port");
    let nobody = held.local_addr().expect("the socket's address").to_string();
    let (code, text) = run(&["--once", "--endpoints", &nobody]);
    assert_eq!(code, Some(1));
    assert!(text.contains("no contact"), "{text}");
    assert_eq!(run(&["--check", "--endpoints", &nobody]).0, Some(3));
}

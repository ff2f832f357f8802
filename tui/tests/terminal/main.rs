//! The real program in a real terminal with a real cluster: what is seen, that keys answer while members hang, that acts are
//! done and only then, and that the terminal is clean after the end, signals and panics.

mod actions;
mod agent;
#[path = "../../../crates/cluster/tests/model/cluster.rs"]
mod cluster;
mod corrupt;
mod keys;
mod idle;
mod tmux;
mod interaction;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use actions::servers;
use cluster::{Cluster, Setup};
use tmux::Terminal;

/// The limit of the dashboard's questions to members.
const QUESTION_LIMIT: Duration = Duration::from_secs(4);

/// Types the dashboard's command, followed by a line that shows how it ended. Its own files go into `home`.
fn start_in(terminal: &Terminal, home: &Path, arguments: &str) {
    let program = env!("CARGO_BIN_EXE_quorate-tui");
    let home = home.display();
    terminal.type_line(&format!(
        "clear; export HOME={home}; unset XDG_CONFIG_HOME XDG_STATE_HOME; cd {home}; {program} --refresh 250ms \
         --timeout {}s {arguments}; echo ended-with=$?",
        QUESTION_LIMIT.as_secs()
    ));
}

fn start(terminal: &Terminal, prefix: &str, cluster: &Cluster) {
    let program = env!("CARGO_BIN_EXE_quorate-tui");
    let endpoints = cluster.endpoints().join(",");
    let command = format!(
        "{prefix} {program} --refresh 250ms --timeout {}s --endpoints {endpoints}",
        QUESTION_LIMIT.as_secs()
    );
    terminal.type_line(&format!("clear; {command}; echo ended-with=$?"));
}

/// The whole story: look, lose a member, see it, help, resize, quit.
#[test]
fn a_member_dies_while_we_watch() {
    let mut cluster = Cluster::start(3);
    let terminal = Terminal::open(80, 24);
    let settings = terminal.line_settings();
    start(&terminal, "", &cluster);
    terminal.wait_for("3 of 3 alive, can lose 1");
    let screen = terminal.wait_for("healthy");
    for text in ["members", "n1", "n2", "n3", "leader", "follower", "3.7.4", "read-only", "? help"]
    {
        assert!(screen.contains(text), "{text:?} is missing on:\n{screen}");
    }
    cluster.kill(2);
    terminal.wait_for("2 of 3 alive, can lose 0");
    terminal.wait_for("n3 is dead");
    terminal.press("?");
    terminal.wait_for("help: members");
    terminal.press("Escape");
    terminal.resize(40, 10);
    terminal.wait_for("60x14 needed");
    terminal.resize(140, 40);
    terminal.wait_for("IN USE");
    cluster.restart(2);
    terminal.wait_for("3 of 3 alive, can lose 1");
    terminal.press("9");
    terminal.wait_for("n3 is dead");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    terminal.assert_clean(&settings);
}

/// Quorate's server, built beside the dashboard.
fn quorate_server() -> PathBuf {
    program_beside("quorate-server")
}

/// Another program of the workspace, built beside the dashboard.
fn program_beside(name: &str) -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_quorate-tui")).with_file_name(name);
    assert!(
        program.is_file(),
        "{} is missing. Run `cargo build --workspace --bins`, or `cargo xtask test`.",
        program.display()
    );
    program
}

/// A Quorate cluster looks the same: its members, and the new leader after the old one was killed.
#[test]
fn quorate_cluster() {
    let setup = Setup { server: quorate_server(), n_members: 3, flags: vec![] };
    let mut cluster = Cluster::start_as(setup);
    let terminal = Terminal::open(120, 36);
    start(&terminal, "", &cluster);
    terminal.wait_for("3 of 3 alive, can lose 1");
    let screen = terminal.wait_until("a leader", |screen| leader(screen).is_some());
    let old = leader(&screen).expect("just seen");
    cluster.kill(old - 1);
    terminal.wait_for("2 of 3 alive, can lose 0");
    terminal.wait_until("a new leader", |screen| leader(screen).is_some_and(|new| new != old));
    cluster.restart(old - 1);
    terminal.wait_for("3 of 3 alive, can lose 1");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// The number of the member whose row says that it leads.
fn leader(screen: &str) -> Option<usize> {
    let mut rows = screen.lines().filter(|line| line.contains(" leader "));
    let row = rows.find(|line| line.contains(['●', '▲']))?;
    row.split_whitespace().find_map(|word| word.strip_prefix('n')?.parse::<usize>().ok())
}

/// Read-only, a plan cannot be confirmed; with acts allowed `y` moves the leader, and the audit file tells it.
#[test]
fn the_leader_is_moved() {
    for server in servers() {
        move_the_leader(&Cluster::start_as(Setup { server, n_members: 3, flags: vec![] }));
    }
}

fn move_the_leader(cluster: &Cluster) {
    let home = tempfile::tempdir().expect("a folder");
    let terminal = Terminal::open(120, 40);
    start_in(&terminal, home.path(), &format!("--endpoints {}", cluster.endpoints().join(",")));
    terminal.wait_for("3 of 3 alive");
    let screen = terminal.wait_until("a leader", |screen| leader(screen).is_some());
    let old = leader(&screen).expect("just seen");
    let other = old % 3 + 1;
    terminal.type_line(&format!(":move-leader n{other}"));
    terminal.wait_for("Plan: ");
    terminal.wait_for("read-only: type :write to enable actions");
    terminal.press("y");
    terminal.press("Escape");
    terminal.type_line(":write");
    terminal.wait_for("WRITE");
    terminal.type_line(&format!(":move-leader n{other}"));
    terminal.wait_for("y confirm");
    terminal.press("y");
    terminal.wait_until("the new leader", |screen| leader(screen) == Some(other));
    terminal.press("Escape");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    let audit = home.path().join(".local/state/quorate/audit.jsonl");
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
fn a_session_is_played_again() {
    let mut cluster = Cluster::start(3);
    let home = tempfile::tempdir().expect("a folder");
    let terminal = Terminal::open(120, 40);
    let endpoints = cluster.endpoints().join(",");
    start_in(&terminal, home.path(), &format!("--record incident.gz --endpoints {endpoints}"));
    terminal.wait_for("3 of 3 alive");
    cluster.kill(1);
    terminal.wait_for("n2 is dead");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    drop(cluster);
    start_in(&terminal, home.path(), "--replay incident.gz");
    terminal.wait_for("REPLAY of");
    terminal.wait_for("n2 is dead");
    terminal.press("9");
    terminal.wait_for("n2 is dead");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// While the only member hangs, keys answer at once and the screen says what is wrong.
#[test]
fn keys_answer_while_the_cluster_hangs() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::open(80, 24);
    start(&terminal, "", &cluster);
    terminal.wait_for("1 of 1 alive");
    cluster.pause(0);
    terminal.wait_for("unreachable");
    for (key, text) in [("?", "help: members"), ("Escape", "FINDINGS"), ("p", "PAUSED")] {
        let pressed = Instant::now();
        terminal.press(key);
        terminal.wait_for(text);
        // Anything that waited for the member would take the questions' limit; half of it leaves room for a busy machine.
        assert!(pressed.elapsed() < QUESTION_LIMIT / 2, "{key} took {:?}", pressed.elapsed());
    }
    terminal.press("4");
    terminal.wait_for("loading");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    cluster.resume(0);
}

/// While the picture is frozen every single key still has to wake the loop.
#[test]
fn every_key_answers_while_frozen() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::open(80, 24);
    start(&terminal, "", &cluster);
    terminal.wait_for("1 of 1 alive");
    terminal.press("p");
    terminal.wait_for("PAUSED");
    for _ in 0..5 {
        terminal.press("?");
        terminal.wait_for("help: members");
        terminal.press("Escape");
        terminal.wait_until("no dialog", |screen| !screen.contains("help: members"));
    }
    terminal.press("p");
    terminal.wait_until("going on", |screen| !screen.contains("PAUSED"));
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// Keys are browsed as a tree, the last of many is reached at once, and a value is shown as it is stored.
#[test]
fn keys_are_browsed() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::open(80, 24);
    let etcdctl = testbed::reference(testbed::Version::V3_7_4, "etcdctl");
    let (etcdctl, endpoint) = (etcdctl.display(), cluster.endpoint(0));
    let put = format!("{etcdctl} --endpoints {endpoint} put");
    terminal.type_line(&format!(
        "{put} /a/x '{{\"id\":18446744073709551617}}'; {put} /b/y other; echo wrote=$?"
    ));
    terminal.wait_for("wrote=0");
    // Twenty transactions of a hundred puts each.
    terminal.type_line(&format!(
        "for i in $(seq 10 29); do (echo; for j in $(seq 100 199); do echo put /many/k$i$j v; done; echo; echo) | \
         {etcdctl} --endpoints {endpoint} txn >/dev/null || break; done; echo many=$?"
    ));
    terminal.wait_for("many=0");
    start(&terminal, "", &cluster);
    terminal.wait_for("1 of 1 alive");
    terminal.press("4");
    terminal.wait_for("2,002 keys");
    terminal.type_line(":keys /many/");
    terminal.wait_for("2,000 keys");
    terminal.press("G");
    terminal.wait_for("k29199");
    terminal.type_line(":key /a/x");
    terminal.wait_for("\"id\": 18446744073709551617");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// Signals end the program with their code and a clean terminal, also while the cluster hangs.
#[test]
fn signals_leave_a_clean_terminal() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::open(80, 24);
    let settings = terminal.line_settings();
    for (signal, code) in [(Signal::TERM, 143), (Signal::HUP, 129), (Signal::INT, 130)] {
        start(&terminal, "", &cluster);
        terminal.wait_for("FINDINGS");
        cluster.pause(0);
        let pid = Pid::from_raw(terminal.child()).expect("a process id");
        kill_process(pid, signal).expect("the process is ours");
        terminal.wait_for(&format!("ended-with={code}"));
        terminal.assert_clean(&settings);
        cluster.resume(0);
    }
}

/// Ctrl-Z gives the terminal to the shell, `fg` brings the dashboard back as it was.
#[test]
fn suspend_and_continue() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::open(80, 24);
    let settings = terminal.line_settings();
    start(&terminal, "", &cluster);
    terminal.wait_for("1 of 1 alive");
    terminal.press("C-z");
    terminal.wait_for("Stopped");
    terminal.type_line("clear; fg");
    terminal.wait_for("1 of 1 alive");
    terminal.press("?");
    terminal.wait_for("help: members");
    terminal.press("q");
    // What followed the command on its line is gone with the stop.
    terminal.wait_until("the shell", |screen| screen.trim_end().ends_with("shell-is-ready:"));
    terminal.assert_clean(&settings);
}

/// A panic in the loop or in a worker ends with a message on a clean terminal. Planted panics exist in debug builds.
#[test]
fn panics_leave_a_clean_terminal() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::open(100, 30);
    let settings = terminal.line_settings();
    for place in ["loop", "worker"] {
        start(&terminal, &format!("QUORATE_TUI_TEST_PANIC={place}"), &cluster);
        let screen = terminal.wait_for("ended-with=101");
        terminal.assert_clean(&settings);
        assert!(screen.contains("planted in ") && screen.contains(place), "{screen}");
    }
}

/// NO_COLOR: not one colour sequence, but bold and dim are still there.
#[test]
fn no_color_keeps_bold() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::open(80, 24);
    start(&terminal, "TERM=xterm-256color", &cluster);
    terminal.wait_for("1 of 1 alive");
    let screen = terminal.styled_screen();
    assert!(screen.contains("38;5;80m"), "no colour by default: {screen:?}");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    start(&terminal, "NO_COLOR=1", &cluster);
    terminal.wait_for("1 of 1 alive");
    let screen = terminal.styled_screen();
    for sequence in screen.split("\x1b[").skip(1) {
        let numbers = sequence.split('m').next().unwrap_or_default();
        for number in numbers.split(';') {
            let is_colour =
                number.len() == 2 && (number.starts_with('3') || number.starts_with('4'));
            assert!(!is_colour || number == "39" || number == "49", "{numbers:?} sets a colour");
        }
    }
    assert!(screen.contains("\x1b[1m"), "{screen:?}");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

/// Without a terminal the program says what to use instead.
#[test]
fn no_terminal_no_dashboard() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_quorate-tui"))
        .args(["--endpoints", "127.0.0.1:2379"])
        .stdin(std::process::Stdio::null())
        .output()
        .expect("the program runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(errors.contains("Use --once or --output json"), "{errors}");
}

/// Without a terminal the same is told as text, table, values and JSON, and by the exit code.
#[test]
fn one_picture() {
    let cluster = Cluster::start(1);
    let endpoint = cluster.endpoint(0);
    let run = |arguments: &[&str]| {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_quorate-tui"))
            .args(["--refresh", "200ms", "--timeout", "1s"])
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
    assert_eq!(json["members"][0]["health"]["state"], "up");
    assert_eq!(json["quorum"]["value"]["voters"], 1);
    assert_eq!(json["findings"][0]["rule"], "quorum");
    let (_, csv) = run(&["--output", "csv", "--endpoints", &endpoint]);
    assert!(csv.starts_with("MEMBER,STATE,") && csv.contains("n1,leader,"), "{csv}");
    let (code, line) = run(&["--check", "--endpoints", &endpoint]);
    assert_eq!(code, Some(0), "{line}");
    assert_eq!(line.lines().count(), 1, "{line}");
    // A port that we hold and nobody answers on.
    let held = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let nobody = held.local_addr().expect("its address").to_string();
    drop(held);
    let (code, text) = run(&["--once", "--endpoints", &nobody]);
    assert_eq!(code, Some(1));
    assert!(text.contains("no contact"), "{text}");
    assert_eq!(run(&["--check", "--endpoints", &nobody]).0, Some(3));
}

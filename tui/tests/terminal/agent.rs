//! The dashboard runs the real backup agent in its terminal, for a backup and for the recovery wizard.

use std::path::Path;

use testbed::programs;
use testbed::temporary::Cluster;

use crate::start_in;
use crate::tmux::Terminal;

/// Writes a profile that backs up into the test's directory.
fn write_profile(home: &Path, endpoint: &str, agent: &Path) {
    let dir = home.join(".config/quorate");
    std::fs::create_dir_all(&dir).expect("a directory");
    let (agent, home) = (agent.display(), home.display());
    let profile = format!(
        "profiles:\n  trial:\n    endpoints: {endpoint}\n    backup: [\"{agent}\", backup, now, \
         --endpoints, \"http://{endpoint}\", --store, \"file://{home}/store\"]\n"
    );
    std::fs::write(dir.join("dashboard.yaml"), profile).expect("a profile");
}

/// The overview shows the age of the last backup. A backup is taken, then the wizard is opened, finds the backup and is
/// aborted with Ctrl-C. The dashboard returns unchanged each time, and restores the terminal on exit.
#[test]
fn terminal_is_restored_after_running_the_agent() {
    let agent = programs::quorate();
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    write_profile(home.path(), &cluster.endpoint(0), agent);
    let terminal = Terminal::open(120, 40);
    let settings = terminal.line_settings();
    start_in(&terminal, home.path(), "--profile trial --write");
    terminal.wait_for("1 of 1 alive");
    terminal.wait_for("BACKUP");
    terminal.type_line(":backup");
    terminal.wait_for("There is no backup yet.");
    terminal.press("y");
    terminal.wait_for_all(&["finished (exit status: 0).", "Press Enter to return"]);
    terminal.press("Enter");
    terminal.wait_until("the age of the backup", |screen| {
        screen.contains("1 of 1 alive") && screen.contains("s old")
    });
    // Switch screens, to check later that the dashboard returns to the same one.
    terminal.press("9");
    terminal.wait_for("trial › events");
    terminal.type_line(":recover --work-dir recovery --data-dir recovered");
    terminal.wait_for("Data directory of a stopped survivor");
    terminal.type_line("none");
    let screen = terminal.wait_for("to continue");
    assert!(screen.contains(" backup 20"), "the wizard does not know the store:\n{screen}");
    terminal.press("C-c");
    // The same prompt from the backup is still on the screen, above the wizard's output. The new one may wrap.
    terminal.wait_until("the prompt after the wizard", |screen| {
        let text: String = screen.split_whitespace().collect();
        text.rsplit_once("tocontinue").is_some_and(|(_, rest)| rest.contains("PressEntertoreturn"))
    });
    terminal.press("Enter");
    terminal.wait_for_all(&["trial › events", "WRITE", "1 of 1 alive"]);
    // Key presses reach the dashboard again, and its data still updates.
    terminal.press("?");
    terminal.wait_for("help: events");
    terminal.press("Escape");
    terminal.press("1");
    terminal.wait_for("s old");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    terminal.assert_clean(&settings);
    assert!(!home.path().join("recovery").exists(), "the wizard left a work directory");
}

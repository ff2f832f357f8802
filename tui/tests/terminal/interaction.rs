//! Tests the mouse, the profile picker and password login in a real terminal.

use testbed::temporary::Cluster;
use testbed::{Version, reference};

use crate::start_in;
use crate::tmux::Terminal;

/// Mouse capture is off until `m` enables it. One click then selects a row, a second opens it, and `m` disables it.
#[test]
fn mouse_capture_is_enabled_and_released() {
    let cluster = Cluster::start(3);
    let home = tempfile::tempdir().expect("a directory");
    let terminal = Terminal::open(120, 40);
    let settings = terminal.line_settings();
    start_in(&terminal, home.path(), &format!("--endpoints {}", cluster.endpoints().join(",")));
    terminal.wait_for("3 of 3 alive");
    let is_n3 = |line: &str| line.contains(" n3 ") && line.contains("3.7.4");
    let screen = terminal.wait_until("the row of n3", |screen| screen.lines().any(is_n3));
    assert!(!terminal.has_mouse(), "the mouse is captured at startup");
    let line = screen.lines().position(is_n3).expect("the row of n3");
    terminal.press("m");
    terminal.wait_for("mouse on: click to select rows");
    assert!(terminal.has_mouse());
    terminal.click(8, line);
    terminal.wait_until("n3 selected", |screen| {
        screen.lines().any(|line| line.contains("▸ ") && line.contains(" n3 "))
    });
    terminal.click(8, line);
    terminal.wait_for("› n3");
    terminal.press("Escape");
    terminal.press("m");
    terminal.wait_for("mouse off: the terminal selects text again");
    assert!(!terminal.has_mouse());
    // Quitting also releases the mouse.
    terminal.press("m");
    terminal.wait_for("mouse on: click to select rows");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    terminal.assert_clean(&settings);
}

/// Without endpoints, the profiles are listed. An unusable one shows its error, and Esc returns to the list.
#[test]
fn a_cluster_is_chosen() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join(".config/quorate");
    std::fs::create_dir_all(&dir).expect("a directory");
    let endpoint = cluster.endpoint(0);
    let profiles = format!(
        "profiles:\n  broken:\n    endpoints: https://{endpoint}\n    cacert: /nowhere/ca.pem\n  \
         works:\n    endpoints: {endpoint}\n    protected: true\n"
    );
    std::fs::write(dir.join("dashboard.yaml"), profiles).expect("a file");
    let terminal = Terminal::open(100, 30);
    let settings = terminal.line_settings();
    start_in(&terminal, home.path(), "");
    terminal.wait_for_all(&["ENDPOINTS", "broken", "protected"]);
    terminal.press("Enter");
    terminal.wait_for("/nowhere/ca.pem");
    terminal.press("j");
    terminal.press("Enter");
    terminal.wait_for("1 of 1 alive");
    terminal.wait_for("works › members");
    terminal.type_line(":write");
    terminal.wait_for("type works to confirm");
    terminal.type_line("works");
    terminal.wait_for("WRITE");
    // Leaving the cluster ends write mode. Esc must be pressed twice, in case the first press was accidental.
    terminal.press("Escape");
    terminal.wait_for("press Esc again");
    terminal.press("Escape");
    terminal.wait_for("ENDPOINTS");
    // If a command meant for the previous cluster is typed here, its characters do not trigger key bindings.
    terminal.type_line(":put /app/q x");
    terminal.wait_for("ENDPOINTS");
    terminal.press("j");
    terminal.press("Enter");
    terminal.wait_for("works › members");
    terminal.wait_for("read-only");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    terminal.assert_clean(&settings);

    // A key that is pressed while the cluster opens is not lost.
    start_in(&terminal, home.path(), "");
    terminal.wait_for("ENDPOINTS");
    for key in ["j", "Enter", "q"] {
        terminal.press(key);
    }
    terminal.wait_for("ended-with=0");
}

/// With authentication enabled, the dashboard says that credentials are needed. The password is masked, a wrong one is
/// rejected, and the right one gives access to the keys.
#[test]
fn password_login_works() {
    let cluster = Cluster::start(1);
    let (endpoint, home) = (cluster.endpoint(0), tempfile::tempdir().expect("a directory"));
    let etcdctl = reference(Version::V3_7_4, "etcdctl");
    for line in
        ["put /a/secret-key x", "user add root:s3cr3t", "user grant-role root root", "auth enable"]
    {
        let mut command = std::process::Command::new(&etcdctl);
        command.args(["--endpoints", &endpoint]).args(line.split(' '));
        let output = command.output().expect("etcdctl runs");
        assert!(output.status.success(), "{line}: {output:?}");
    }
    let terminal = Terminal::open(120, 40);
    start_in(&terminal, home.path(), &format!("--endpoints {endpoint}"));
    terminal.wait_for("authentication required");
    terminal.type_line(":login root");
    terminal.wait_for("log in as root");
    terminal.type_text("wrong");
    let screen = terminal.wait_for("●●●●●");
    assert!(!screen.contains("wrong"), "{screen}");
    terminal.press("Enter");
    terminal.wait_for("wrong user or password");
    terminal.type_line(":login root");
    terminal.wait_for("log in as root");
    terminal.type_line("s3cr3t");
    // The dialog stays until the new session starts. Keys that the old session has read are lost.
    terminal.wait_until("the new session", |screen| {
        screen.contains("1 of 1 alive") && !screen.contains("log in as root")
    });
    terminal.type_line(":keys /a/");
    let screen = terminal.wait_for("secret-key");
    assert!(!screen.contains("s3cr3t"), "{screen}");
    // The palette history has the user name but not the password.
    terminal.press(":");
    terminal.press("Up");
    terminal.wait_for(":keys /a/");
    terminal.press("Up");
    terminal.wait_for(":login root");
    terminal.press("Escape");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

//! Ways of working in a real terminal: the mouse, the list of clusters, a login by password.

use testbed::{Version, reference};

use crate::cluster::Cluster;
use crate::start_in;
use crate::tmux::Terminal;

/// The mouse is the terminal's until `m` gives it to the dashboard: then a click selects and a second one opens, and `m` gives it back.
#[test]
fn the_mouse_is_taken_and_given_back() {
    let cluster = Cluster::start(3);
    let home = tempfile::tempdir().expect("a folder");
    let terminal = Terminal::open(120, 40);
    let settings = terminal.line_settings();
    start_in(&terminal, home.path(), &format!("--endpoints {}", cluster.endpoints().join(",")));
    let screen = terminal.wait_for("3 of 3 alive");
    assert!(!terminal.has_mouse(), "it is taken at the start");
    let line = screen.lines().position(|line| line.contains("● n3 ")).expect("the row of n3");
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
    // Whoever leaves with the mouse in hand gets it back as well.
    terminal.press("m");
    terminal.wait_for("mouse on: click to select rows");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    terminal.assert_clean(&settings);
}

/// Without endpoints the clusters of the file are listed; one that cannot be used says why, Esc leads back to the list.
#[test]
fn a_cluster_is_chosen() {
    let cluster = Cluster::start(1);
    let home = tempfile::tempdir().expect("a folder");
    let folder = home.path().join(".config/quorate");
    std::fs::create_dir_all(&folder).expect("a folder");
    let endpoint = cluster.endpoint(0);
    let profiles = format!(
        "profiles:\n  broken:\n    endpoints: https://{endpoint}\n    cacert: /nowhere/ca.pem\n  \
         works:\n    endpoints: {endpoint}\n    protected: true\n"
    );
    std::fs::write(folder.join("dashboard.yaml"), profiles).expect("a file");
    let terminal = Terminal::open(100, 30);
    let settings = terminal.line_settings();
    start_in(&terminal, home.path(), "");
    let screen = terminal.wait_for("ENDPOINTS");
    assert!(screen.contains("broken") && screen.contains("protected"), "{screen}");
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
    // Another cluster ends it. One Esc may be one too many.
    terminal.press("Escape");
    terminal.wait_for("press Esc again");
    terminal.press("Escape");
    terminal.wait_for("ENDPOINTS");
    // What is typed for the cluster that was left is no key here.
    terminal.type_line(":put /app/q x");
    terminal.wait_for("ENDPOINTS");
    terminal.press("j");
    terminal.press("Enter");
    terminal.wait_for("works › members");
    terminal.wait_for("read-only");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
    terminal.assert_clean(&settings);
}

/// With authentication on the dashboard says what is missing. The password is typed in a field that shows dots; a wrong one is
/// refused, the right one opens the keys.
#[test]
fn a_login_by_password() {
    let cluster = Cluster::start(1);
    let (endpoint, home) = (cluster.endpoint(0), tempfile::tempdir().expect("a folder"));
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
    terminal.wait_for("1 of 1 alive");
    terminal.type_line(":keys /a/");
    let screen = terminal.wait_for("secret-key");
    assert!(!screen.contains("s3cr3t"), "{screen}");
    // The history of the palette knows the user, not the password.
    terminal.press(":");
    terminal.press("Up");
    terminal.wait_for(":keys /a/");
    terminal.press("Up");
    terminal.wait_for(":login root");
    terminal.press("Escape");
    terminal.press("q");
    terminal.wait_for("ended-with=0");
}

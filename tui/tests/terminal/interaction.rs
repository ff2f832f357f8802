//! Tests the mouse, the profile picker and password login in a real terminal.

use testbed::temporary::Cluster;
use testbed::{Version, reference};

use crate::scene::Scene;

/// Mouse capture is off until `m` enables it. One click then selects a row, a second opens it, and `m` disables it.
#[test]
fn mouse_capture_is_enabled_and_released() {
    let scene = Scene::new(Cluster::start(3), 120, 40);
    let settings = scene.line_settings();
    scene.connect("");
    let is_n3 = |line: &str| line.contains(" n3 ") && line.contains("3.7.4");
    let screen = scene.wait_until("the row of n3", |screen| screen.lines().any(is_n3));
    assert!(!scene.has_mouse(), "the mouse is captured at startup");
    let line = screen.lines().position(is_n3).expect("the row of n3");
    scene.press_for("m", "mouse on: click to select rows");
    assert!(scene.has_mouse());
    scene.click(8, line);
    scene.wait_until("n3 selected", |screen| {
        screen.lines().any(|line| line.contains("▸ ") && line.contains(" n3 "))
    });
    scene.click(8, line);
    scene.wait_for("› n3");
    scene.press_for("Escape m", "mouse off: the terminal selects text again");
    assert!(!scene.has_mouse());
    // Quitting also releases the mouse.
    scene.press_for("m", "mouse on: click to select rows");
    scene.press_for("q", "ended-with=0");
    scene.assert_clean(&settings);
}

/// Without endpoints, the profiles are listed. An unusable one shows its error, and Esc returns to the list.
#[test]
fn a_cluster_is_chosen() {
    let scene = Scene::new(Cluster::start(1), 100, 30);
    let endpoint = scene.cluster.endpoint(0);
    let profiles = format!(
        "profiles:\n  broken:\n    endpoints: https://{endpoint}\n    cacert: /nowhere/ca.pem\n  \
         works:\n    endpoints: {endpoint}\n    protected: true\n"
    );
    scene.write(".config/quorate/dashboard.yaml", profiles);
    let settings = scene.line_settings();
    scene.start("");
    scene.wait_for_all(&["ENDPOINTS", "broken", "protected"]);
    scene.press_for("Enter", "/nowhere/ca.pem");
    scene.press_for("j Enter", "1 of 1 alive");
    scene.wait_for("works › members");
    scene.enter(":write", "type works to confirm");
    scene.enter("works", "WRITE");
    // Leaving the cluster ends write mode. Esc must be pressed twice, in case the first press was accidental.
    scene.press_for("Escape", "press Esc again");
    scene.press_for("Escape", "ENDPOINTS");
    // If a command meant for the previous cluster is typed here, its characters do not trigger key bindings.
    scene.enter(":put /app/q x", "ENDPOINTS");
    scene.press_for("j Enter", "works › members");
    scene.wait_for("read-only");
    scene.press_for("q", "ended-with=0");
    scene.assert_clean(&settings);

    // A key that is pressed while the cluster opens is not lost.
    scene.start("");
    scene.wait_for("ENDPOINTS");
    scene.press_for("j Enter q", "ended-with=0");
}

/// With authentication enabled, the dashboard says that credentials are needed. The password is masked, a wrong one is
/// rejected, and the right one gives access to the keys.
#[test]
fn password_login_works() {
    let scene = Scene::new(Cluster::start(1), 120, 40);
    let endpoint = scene.cluster.endpoint(0);
    let etcdctl = reference(Version::V3_7_4, "etcdctl");
    for line in
        ["put /a/secret-key x", "user add root:s3cr3t", "user grant-role root root", "auth enable"]
    {
        let mut command = std::process::Command::new(&etcdctl);
        command.args(["--endpoints", &endpoint]).args(line.split(' '));
        testbed::output(&mut command).expect(line);
    }
    scene.start(&format!("--endpoints {endpoint}"));
    scene.wait_for("authentication required");
    scene.enter(":login root", "log in as root");
    scene.type_text("wrong");
    let screen = scene.wait_for("●●●●●");
    assert!(!screen.contains("wrong"), "{screen}");
    scene.press_for("Enter", "wrong user or password");
    scene.enter(":login root", "log in as root");
    scene.type_line("s3cr3t");
    // The dialog stays until the new session starts. Keys that the old session has read are lost.
    scene.wait_until("the new session", |screen| {
        screen.contains("1 of 1 alive") && !screen.contains("log in as root")
    });
    let screen = scene.enter(":keys /a/", "secret-key");
    assert!(!screen.contains("s3cr3t"), "{screen}");
    // The palette history has the user name but not the password.
    scene.press_for(": Up", ":keys /a/");
    scene.press_for("Up", ":login root");
    scene.press_for("Escape q", "ended-with=0");
}

//! The dashboard runs the real backup agent in its terminal, for a backup and for the recovery wizard.

use testbed::programs;
use testbed::temporary::Cluster;

use crate::scene::Scene;

/// Writes a profile that backs up into the test's directory.
fn write_profile(scene: &Scene) {
    let agent = programs::quorate().display();
    let home = scene.home().display();
    let endpoint = scene.cluster.endpoint(0);
    let profile = format!(
        "profiles:\n  trial:\n    endpoints: {endpoint}\n    backup: [\"{agent}\", backup, now, \
         --endpoints, \"http://{endpoint}\", --store, \"file://{home}/store\"]\n"
    );
    scene.write(".config/quorate/dashboard.yaml", profile);
}

/// The overview shows the age of the last backup. A backup is taken, then the wizard is opened, finds the backup and is
/// aborted with Ctrl-C. The dashboard returns unchanged each time, and restores the terminal on exit.
#[test]
fn terminal_is_restored_after_running_the_agent() {
    let scene = Scene::new(Cluster::start(1), 120, 40);
    write_profile(&scene);
    let settings = scene.line_settings();
    scene.start("--profile trial --write");
    scene.wait_for("1 of 1 alive");
    scene.wait_for("BACKUP");
    scene.enter(":backup", "There is no backup yet.");
    scene.press("y");
    scene.wait_for_all(&["finished (exit status: 0).", "Press Enter to return"]);
    scene.press("Enter");
    scene.wait_until("the backup", |screen| {
        screen.contains("1 of 1 alive") && screen.contains("no loss")
    });
    // Switch screens, to check later that the dashboard returns to the same one.
    scene.press_for("9", "trial › events");
    scene.type_line(":recover --work-dir recovery --data-dir recovered");
    scene.wait_for("Data directory of a stopped survivor");
    let screen = scene.enter("none", "to continue");
    assert!(screen.contains(" backup 20"), "the wizard does not know the store:\n{screen}");
    scene.press("C-c");
    // The same prompt from the backup is still on the screen, above the wizard's output. The new one may wrap.
    scene.wait_until("the prompt after the wizard", |screen| {
        let text: String = screen.split_whitespace().collect();
        text.rsplit_once("tocontinue").is_some_and(|(_, rest)| rest.contains("PressEntertoreturn"))
    });
    scene.press("Enter");
    scene.wait_for_all(&["trial › events", "WRITE", "1 of 1 alive"]);
    // Key presses reach the dashboard again, and its data still updates.
    scene.press_for("?", "help: events");
    scene.press_for("Escape 1", "no loss");
    scene.press_for("q", "ended-with=0");
    scene.assert_clean(&settings);
    assert!(!scene.path("recovery").exists(), "the wizard left a work directory");
}

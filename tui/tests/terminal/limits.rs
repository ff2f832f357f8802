//! Values and keys whose structure would multiply their size. The dashboard keeps responding, in bounded memory.

use std::process::Command;

use testbed::programs;
use testbed::temporary::Cluster;

use crate::scene::Scene;
use crate::tmux::Terminal;

const MEMORY_MAX_KB: u64 = 400_000;

/// The limit on the address space keeps a failing test from exhausting the host.
fn open(key: &str, versions: &[&str]) -> Scene {
    let scene = Scene::new(Cluster::start(1), 120, 44);
    scene.put_all(versions.iter().map(|value| (key, *value)));
    scene.type_line("ulimit -v 3000000; unset VISUAL; export EDITOR='sed -i 1,2s/0/1/'");
    scene.connect("--write");
    scene.wait_for("WRITE");
    scene
}

fn assert_memory_is_bounded(terminal: &Terminal) {
    let peak = terminal.peak_kib();
    assert!(peak < MEMORY_MAX_KB, "{peak} KiB");
}

fn cancel_plan(terminal: &Terminal, line: &str) -> String {
    let screen = terminal.enter(line, "y confirm");
    terminal.press("Escape");
    terminal.wait_until("the plan to close", |screen| !screen.contains("Plan:"));
    screen
}

/// Opens the value and its diff, and plans to change it with `:put` and `:edit`. Returns the plan of `:put`.
fn view_and_change(value: &str, shown: &str) -> String {
    let scene = open("/a", &[&value.replacen('0', "2", 1), value]);
    scene.enter(":key /a", shown);
    scene.press("Tab");
    scene.wait_until("the diff", |screen| screen.contains("DIFF") && screen.contains(" - "));
    cancel_plan(&scene, ":edit /a");
    let plan = cancel_plan(&scene, ":put /a 'a: b: c'");
    assert_memory_is_bounded(&scene);
    plan
}

#[test]
#[ignore = "long"]
fn deep_json_is_plain_text() {
    view_and_change(&format!("[0,{}{}]", "[".repeat(700_000), "]".repeat(700_000)), "[0,[[[[");
}

#[test]
#[ignore = "long"]
fn deep_yaml_is_plain_text() {
    let plan = view_and_change(&format!("a0: {}", r#"[a,"]","#.repeat(200_000)), r#"[a,"]",[a,"#);
    assert!(!plan.contains("SYNTAX"), "{plan}");
}

#[test]
fn yaml_aliases_are_not_expanded() {
    let value = format!("a0: &a [{}]\nb: [{}]\n", "x,".repeat(30_000), "*a,".repeat(30_000));
    let plan = view_and_change(&value, "[x,x,x,");
    assert!(plan.contains("no longer valid YAML"), "{plan}");
}

#[test]
#[ignore = "long"]
fn a_definition_with_countless_versions_is_not_converted() {
    let value = format!(
        r#"{{"a":0,"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"CustomResourceDefinition","metadata":{{}},"spec":{{"validation":[{}0],"versions":[{}{{}}]}}}}"#,
        "0,".repeat(30_000),
        "{},".repeat(30_000)
    );
    view_and_change(&value, r#""kind": "CustomResourceDefinition""#);
}

#[test]
#[ignore = "long"]
fn a_key_with_half_a_million_slashes_is_found_and_measured() {
    let scene = open(&format!("{}needle", "/a".repeat(500_000)), &["x"]);
    scene.press_for("4", "/a/");
    scene.type_line("/needle");
    scene.wait_for_all(&["1 found among 1 key", "a/aneedle"]);
    assert_memory_is_bounded(&scene);

    let mut du = Command::new("sh");
    du.args(["-c", r#"ulimit -v 3000000; "$0" ctl du --depth 1000000 --endpoints "$1" -w json"#]);
    let usage = testbed::output(du.arg(programs::quorate()).arg(scene.cluster.endpoint(0)));
    // The root, and one prefix for each slash in the first 1,024 bytes, except the leading one.
    assert_eq!(usage.expect("du succeeds").matches(r#""children""#).count(), 512);
}

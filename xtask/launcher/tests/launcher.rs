//! Checks what the launcher builds. It selects this test in every build, so this file must stay free of dependencies too.

use std::fs;
use std::path::Path;
use std::process::Command;

/// What the launcher prints in a directory in which nothing is built, with `echo` in place of cargo.
fn first_run(arguments: &[&str]) -> String {
    let launcher =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("launcher-{}", arguments.concat()));
    fs::remove_file(&launcher).ok();
    fs::hard_link(env!("CARGO_BIN_EXE_xtask-launcher"), &launcher).expect("a link");
    let output = Command::new(launcher).args(arguments).env("CARGO", "echo").output();
    String::from_utf8(output.expect("the launcher starts").stdout).expect("UTF-8")
}

const BUILD: &str = "build --workspace --test launcher --bin";

#[test]
fn the_demo_gives_its_time_and_then_builds_once() {
    let printed = first_run(&["demo"]);
    let (estimate, build) = printed.split_once('\n').expect("two lines");
    assert!(estimate.starts_with("demo: the first build takes about "), "{printed}");
    let programs = "--bin quorate-server --bin quorate-backup-agent --bin quorate-tui";
    assert_eq!(build, format!("{BUILD} xtask-demo {programs}\n"));
}

#[test]
fn only_what_will_run_is_built() {
    assert_eq!(first_run(&["demo", "--programs=bin"]), format!("{BUILD} xtask-demo\n"));
    assert_eq!(first_run(&["check"]), format!("{BUILD} xtask\n"));
}

//! The simulator as CI runs it: fixed seeds, fresh seeds, and proof that a seed repeats.

use std::process::Command;

fn simulate(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-simulator")).args(arguments).output();
    let output = output.expect("the simulator starts");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
fn fixed_seeds_pass() {
    assert!(simulate(&["--seed", "1", "--runs", "30"]).contains("30 seeds passed"));
}

#[test]
fn fresh_seeds_pass() {
    assert!(simulate(&["--runs", "10"]).contains("10 seeds passed"));
}

#[test]
fn a_seed_gives_the_same_trace_in_another_process() {
    let trace = |seed| simulate(&["--child", "--trace", "--seed", seed]);
    let traces = ["1", "2", "3"].map(trace);
    assert!(traces == ["1", "2", "3"].map(trace), "compare two runs with --trace");
    assert!(traces[0].lines().count() > 100 && traces[0] != traces[1]);
}

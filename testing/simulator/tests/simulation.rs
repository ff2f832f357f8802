//! Runs the simulator: fixed seeds, fresh seeds, named scenarios, and proof that a seed repeats.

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
#[ignore = "needs `cargo xtask test`, because its result can differ between runs"]
fn fresh_seeds_pass() {
    assert!(simulate(&["--runs", "10"]).contains("10 seeds passed"));
}

#[test]
#[ignore = "long"]
fn many_fresh_seeds_pass() {
    assert!(simulate(&["--runs", "400"]).contains("400 seeds passed"));
}

/// Runs a scenario of `src/targeted`, which holds its checks, and returns the trace.
fn scenario(name: &str, seed: u64) -> String {
    simulate(&["--child", "--trace", "--seed", &seed.to_string(), "--scenario", name])
}

fn meets_its_time_limits(name: &str) {
    for trace in (1..=5).map(|seed| scenario(name, seed)) {
        assert!(trace.contains("the election took"), "{trace}");
    }
}

#[test]
fn a_pause_of_the_whole_host_causes_no_election() {
    assert!(scenario("host-pause", 1).contains("HostPause"));
}

#[test]
fn renewals_on_one_stream_share_their_round_trips() {
    assert_eq!(scenario("renewal-burst", 1).matches("the renewals took").count(), 3);
}

#[test]
fn requests_do_not_wait_for_the_round_trips_of_others() {
    assert_eq!(scenario("distant-members", 1).matches("the slowest").count(), 9);
}

/// Runs seeds until `count` of them have made a member stop. Two in five do.
fn survives_conflicts(count: usize) {
    let traces = (1..=20 + 4 * count as u64).map(|seed| scenario("rollback", seed));
    let outcomes = ["agrees with its leader", "log conflicts with that of its leader"];
    let conflicts = traces.filter(|trace| outcomes.iter().all(|text| trace.contains(text)));
    assert_eq!(conflicts.take(count).count(), count);
}

#[test]
fn no_member_serves_another_history_after_a_rollback() {
    survives_conflicts(1);
}

#[test]
#[ignore = "long"]
fn many_rollbacks_pass() {
    survives_conflicts(30);
}

#[test]
fn leader_loss_is_short() {
    meets_its_time_limits("leader-loss");
}

#[test]
fn blackholed_leader_does_not_delay_its_successor() {
    meets_its_time_limits("blackholed-leader");
}

#[test]
fn a_failover_needs_no_new_connection() {
    for trace in (1..=5).map(|seed| scenario("no-new-connections", seed)) {
        assert!(trace.contains("the survivors serve"), "{trace}");
    }
}

fn serve_in_time(seeds: std::ops::RangeInclusive<u64>) {
    for name in ["silent-loss", "idle-firewall", "moved-member", "one-way"] {
        for trace in seeds.clone().map(|seed| scenario(name, seed)) {
            assert!(trace.contains("the members served in time"), "{trace}");
        }
    }
}

#[test]
fn members_serve_again_on_a_silent_network() {
    serve_in_time(1..=2);
}

#[test]
#[ignore = "long"]
fn many_silent_networks_pass() {
    serve_in_time(3..=30);
}

#[test]
fn a_seed_gives_the_same_trace_in_another_process() {
    let trace = |seed| simulate(&["--child", "--trace", "--seed", seed]);
    let traces = ["1", "2", "3"].map(trace);
    assert!(traces == ["1", "2", "3"].map(trace), "compare two runs with --trace");
    assert!(traces[0].lines().count() > 100 && traces[0] != traces[1]);
}

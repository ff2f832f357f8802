//! Runs the benchmark at a tiny size, and checks that it measures something and cleans up.

use std::process::Command;

use serde_json::Value;

/// Every phase ends with a wait for deferred flushes, so more objects would not change much.
const TINY: [&str; 5] = ["--rounds=1", "--objects=600", "--updates=200", "--seconds=1", "--json"];

/// Returns the medians of `cargo xtask bench`.
fn bench(arguments: &[&str]) -> Vec<Value> {
    report("medians", arguments)
}

fn report(part: &str, arguments: &[&str]) -> Vec<Value> {
    let temporary = tempfile::tempdir().expect("create a directory");
    let mut command = Command::new(crate::XTASK);
    command.args(["bench", "--skip-etcd", &crate::server_flag()]).args(TINY).args(arguments);
    let output =
        testbed::output(command.env("TMPDIR", temporary.path())).expect("run the benchmark");
    let left: Vec<_> = temporary.path().read_dir().expect("list the directory").collect();
    assert!(left.is_empty(), "left behind: {left:?}");
    let mut report: Value = serde_json::from_str(&output).expect("parse the report");
    serde_json::from_value(report[part].take()).expect("read the report")
}

fn value(medians: &[Value], phase: &str, metric: &str) -> f64 {
    value_of("quorate", medians, phase, metric)
}

fn value_of(subject: &str, medians: &[Value], phase: &str, metric: &str) -> f64 {
    let row = medians.iter().find(|row| row["phase"] == phase && row["metric"] == metric);
    let value = row.and_then(|row| row[subject].as_f64());
    value.unwrap_or_else(|| panic!("the report has no {metric} for {phase}"))
}

#[test]
#[ignore = "long"]
fn the_default_phases_are_measured() {
    let medians = bench(&[]);
    let phases =
        "create update steady list keys-only snapshot compact churn idle restart scattered";
    for phase in phases.split(' ') {
        assert!(value(&medians, phase, "cpu") > 0.0, "{phase}");
        assert!(value(&medians, phase, "peak_rss") > 1.0, "{phase}");
    }
    assert!(value(&medians, "steady", "syncs") > 0.0);
    // The schedule is 200 requests per second, and the first one is due at once.
    assert!(value(&medians, "steady", "throughput") < 202.0);
}

#[test]
#[ignore = "long"]
fn members_are_replaced_and_restarted_under_load() {
    let medians = bench(&[
        "--only=replace,rolling-restart",
        "--maintenance-rate=50",
        "--server-flag=--snapshot-count=100",
        "--server-flag=--snapshot-catchup-entries=100",
    ]);
    assert!(value(&medians, "replace", "snapshots") >= 1.0);
    assert!(value(&medians, "rolling-restart", "throughput") > 0.0);
    assert!(value(&medians, "rolling-restart", "longest_gap") > 0.0);
}

#[test]
#[ignore = "long"]
fn the_api_server_phases_are_measured() {
    let medians = bench(&["--only=api-create,api-list"]);
    assert!(value(&medians, "api-create", "syncs") > 0.0);
    assert!(value(&medians, "api-list", "cpu") > 0.0);
}

#[test]
#[ignore = "long"]
fn the_slow_disk_limits_the_update_rate() {
    let medians = bench(&["--only=slow-disk", "--disk-throughput=25", "--p99-limit=500"]);
    assert!(value(&medians, "slow-disk", "p50") > 5.0);
    // Three members log each value of 6 kB on average.
    assert!(value(&medians, "slow-disk", "device_written") > 15.0);
}

#[test]
#[ignore = "long"]
fn the_outages_are_timed() {
    let medians = bench(&["--only=outages"]);
    assert_eq!(medians.len(), 20);
    // The followers wait for about one election timeout before they replace the leader.
    assert!(value(&medians, "outages", "idle-peers-5s") > 2.0);
}

#[test]
#[ignore = "long"]
fn the_agent_and_the_script_back_up_and_restore() {
    let medians = bench(&[
        "--only=backup,restore,backup-small-keys,restore-small-keys,restore-deltas",
        "--delta-puts=500",
        "--backup-mib=8",
        "--backup-keys=20500",
        &format!("--agent={}", testbed::programs::quorate().display()),
    ]);
    for subject in ["quorate", "etcd"] {
        for (data, megabytes) in [("", 8.0), ("-small-keys", 2.0)] {
            let value =
                |step, metric| value_of(subject, &medians, &format!("{step}{data}"), metric);
            assert!(value("backup", "slowest_put") > 0.0, "{subject}{data}");
            for step in ["backup", "restore"] {
                assert!(value(step, "command_read") > megabytes, "{subject}: {step}{data}");
            }
        }
        assert!(value_of(subject, &medians, "backup", "command_cpu") > 0.0, "{subject}");
        assert!(value_of(subject, &medians, "backup", "stored") > 1.0, "{subject}");
        assert!(value_of(subject, &medians, "restore-deltas", "command_read") > 8.0, "{subject}");
    }
}

/// The command fails if any task fails its check.
#[test]
#[ignore = "long"]
fn the_tasks_and_their_peers_succeed() {
    let agent = format!("--agent={}", testbed::programs::quorate().display());
    let rows = report("tasks", &["--tasks", "--size=tiny", "--seed=7", &agent]);
    assert!(rows.iter().any(|row| row["task"] == "restore-keys"));
    for row in &rows {
        assert!(row["quorate"]["medians"]["members_rss_mb"].as_f64() > Some(1.0), "{row}");
        assert!(row["peer"]["medians"]["p99_ms"].as_f64() > Some(0.0), "{row}");
    }
}

#[test]
#[ignore = "long"]
fn the_server_cases_are_measured() {
    let bursts = "large-writes,deletions,large-lists,bulk-renewals,logins,connections,slow-watcher";
    let others = "renew,renew-one-member,snapshot-under-writes,manual-recovery";
    let agent = format!("--agent={}", testbed::programs::quorate().display());
    let medians = bench(&[&format!("--only={bursts},{others}"), &agent]);
    for phase in bursts.split(',') {
        for metric in ["p50", "get", "list", "put", "event", "renewal"] {
            assert!(value(&medians, phase, metric) > 0.0, "{phase}: {metric}");
        }
    }
    assert!(value(&medians, "renew", "cpu") > 0.0);
    assert!(value(&medians, "snapshot-under-writes", "slowest_put") > 0.0);
    assert!(value(&medians, "manual-recovery", "startup") > 0.0);
}

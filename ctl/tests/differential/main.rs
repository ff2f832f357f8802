//! The differential suite: runs every invocation in `scripts/` with etcdctl 3.7.4 and with
//! Quorate, each against its own fresh server with the same ports and therefore the same IDs.
//! Stdout, stderr and the exit code must match, except for nondeterministic values (`mask.rs`) and
//! intentional differences (`differences.rs`).
//!
//! Scripts run against etcd 3.7.4, and most also against Quorate. `files.rs` covers etcdutl, and
//! `discovery.rs` covers DNS discovery.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod differences;
mod discovery;
mod files;
mod help;
mod mask;
mod script;
mod side;
mod v2;

use script::{Invocation, Run};
use side::{Ports, Security, Side, program};
use std::path::PathBuf;
use std::sync::Arc;
use testbed::programs;

/// Normalizes a run by removing the intentional differences.
type Rules = fn(&Invocation, Run) -> Run;

/// Runs a script on two sides at the same time and compares invocation by invocation.
fn compare(invocations: &[Invocation], [theirs, ours]: [Side; 2], rules: Rules) {
    let ports = Ports::choose();
    let runs = std::thread::scope(|scope| {
        let first = scope.spawn(|| theirs.run(invocations, ports, 0));
        let second = ours.run(invocations, ports, 1);
        [first.join().unwrap(), second]
    });
    must_agree(invocations, runs, |invocation, run| rules(invocation, mask::apply(&run)));
}

/// Compares the runs of etcd's program and of ours. `cargo xtask test` retries a comparison that is inconclusive.
fn must_agree(
    invocations: &[Invocation],
    [theirs, ours]: [Vec<Run>; 2],
    rules: impl Fn(&Invocation, Run) -> Run,
) {
    let mut report = String::new();
    let mut only_timeouts = true;
    for ((invocation, theirs), ours) in invocations.iter().zip(theirs).zip(ours) {
        let [theirs, ours] = [theirs, ours].map(|run| rules(invocation, run));
        if theirs != ours && !differences::is_crash(&theirs) {
            only_timeouts &= theirs.timed_out() != ours.timed_out();
            let line = &invocation.line;
            report +=
                &format!("\n$ {line}\n--- etcd's\n{}--- ours\n{}", theirs.show(), ours.show());
        }
    }
    let note = if only_timeouts { "inconclusive, because only one side timed out" } else { "" };
    assert!(report.is_empty(), "outputs differ:\n{report}\n{note}");
}

/// Runs etcdctl on the first server, and ours on the second.
fn compare_on([theirs, ours]: [PathBuf; 2], script: &str, security: Option<Arc<Security>>) {
    let theirs = Side { program: program("etcdctl"), server: theirs, security: security.clone() };
    let ours = Side { program: programs::standing_in_for("etcdctl"), server: ours, security };
    compare(&script::parse(script), [theirs, ours], differences::apply);
}

fn etcd() -> PathBuf {
    program("etcd")
}

fn quorate() -> PathBuf {
    programs::server().to_owned()
}

fn on_etcd(script: &str) {
    compare_on([etcd(), etcd()], script, None);
}

fn on_quorate(script: &str) {
    compare_on([quorate(), quorate()], script, None);
}

/// Compares Quorate on Quorate with etcdctl on etcd.
fn end_to_end(script: &str) {
    compare_on([etcd(), quorate()], script, None);
}

fn on_etcd_with_tls(script: &str) {
    compare_on([etcd(), etcd()], script, Some(Arc::new(Security::make())));
}

fn on_quorate_with_tls(script: &str) {
    compare_on([quorate(), quorate()], script, Some(Arc::new(Security::make())));
}

macro_rules! scripts {
    ($($name:ident: $servers:ident / $full:ident;)*) => {
        $(mod $name {
            const SCRIPT: &str = include_str!(concat!("scripts/", stringify!($name), ".txt"));

            #[test]
            fn $servers() {
                crate::$servers(SCRIPT);
            }

            #[test]
            #[ignore = "long"]
            fn $full() {
                crate::$full(SCRIPT);
            }

            pub fn count() -> usize {
                crate::script::parse(SCRIPT).len()
            }
        })*

        /// Guards against accidentally shrinking the suite.
        #[test]
        fn suite_is_large_enough() {
            let total: usize = [$($name::count()),*].iter().sum();
            assert!(total >= 600, "only {total} invocations");
        }
    };
}

// Each line is `script: test that always runs / test that is added in full runs`.
scripts! {
    // get, put, del, compaction in every format, with their errors.
    kv: on_etcd / on_quorate;
    // txn: its grammar, its formats, its errors.
    txn: on_etcd / on_quorate;
    // Leases.
    lease: on_etcd / on_quorate;
    // Members and alarms.
    cluster: on_etcd / on_quorate;
    // Endpoints, defragmentation, leadership, snapshots.
    maintenance: on_etcd / on_quorate;
    // Watches: events, history, progress, commands, interactive lines.
    watch: on_etcd / on_quorate;
    // Users, roles, authentication.
    auth: end_to_end / on_etcd;
    // Locks and elections.
    election: on_etcd / on_quorate;
    // Flags, environment, unknown commands, unreachable endpoints.
    flags: on_etcd / on_quorate;
    // TLS with client certificates, combined with users.
    secure: on_etcd_with_tls / on_quorate_with_tls;
}

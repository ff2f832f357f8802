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
fn compare(script: &str, sides: [Side; 2]) {
    compare_with(&script::parse(script), sides, differences::apply);
}

fn compare_with(invocations: &[Invocation], sides: [Side; 2], rules: Rules) {
    must_agree(|| differing(invocations, &sides, rules));
}

/// Runs a comparison. `cargo xtask test` retries one that is inconclusive.
fn must_agree(compare: impl FnOnce() -> Difference) {
    let Difference { text, only_timeouts } = compare();
    let note = if only_timeouts { "inconclusive, because only one side timed out" } else { "" };
    assert!(text.is_empty(), "outputs differ:\n{text}\n{note}");
}

struct Difference {
    text: String,
    /// Every difference is a timeout on one side, so the result is inconclusive.
    only_timeouts: bool,
}

fn differing(invocations: &[Invocation], [theirs, ours]: &[Side; 2], rules: Rules) -> Difference {
    let ports = Ports::choose();
    let (their_runs, our_runs) = std::thread::scope(|scope| {
        let first = scope.spawn(|| theirs.run(invocations, ports, 0));
        let second = ours.run(invocations, ports, 1);
        (first.join().unwrap(), second)
    });
    report_differences(invocations, [theirs.name, ours.name], [their_runs, our_runs], rules)
}

/// Reports the differences between the runs of two programs.
fn report_differences(
    invocations: &[Invocation],
    names: [&str; 2],
    runs: [Vec<Run>; 2],
    rules: Rules,
) -> Difference {
    let [their_runs, our_runs] = runs;
    let mut report = Difference { text: String::new(), only_timeouts: true };
    for ((invocation, theirs_run), ours_run) in invocations.iter().zip(their_runs).zip(our_runs) {
        let apply = |run: Run| rules(invocation, mask::apply(&run));
        let (theirs_run, ours_run) = (apply(theirs_run), apply(ours_run));
        if theirs_run != ours_run && !differences::is_crash(&theirs_run) {
            report.only_timeouts &= theirs_run.timed_out() != ours_run.timed_out();
            let shown = (theirs_run.show(), ours_run.show());
            report.text.push_str(&format!(
                "\n$ {}\n--- {}\n{}--- {}\n{}",
                invocation.line, names[0], shown.0, names[1], shown.1
            ));
        }
    }
    report
}

/// Runs both clients against the same kind of server.
fn compare_on(server: PathBuf, script: &str, security: Option<Arc<Security>>) {
    let link = Link::make();
    let side =
        |name, program| Side { name, program, server: server.clone(), security: security.clone() };
    let sides = [side("etcdctl", program("etcdctl")), side("ours", link.path("etcdctl"))];
    compare(script, sides);
}

fn on_etcd(script: &str) {
    compare_on(program("etcd"), script, None);
}

fn on_quorate(script: &str) {
    compare_on(programs::server().to_owned(), script, None);
}

/// Compares Quorate on Quorate with etcdctl on etcd.
fn end_to_end(script: &str) {
    let link = Link::make();
    let (etcd, etcdctl) = (program("etcd"), program("etcdctl"));
    let theirs = Side { name: "etcdctl on etcd", program: etcdctl, server: etcd, security: None };
    let (server, program) = (programs::server().to_owned(), link.path("etcdctl"));
    let ours = Side { name: "ours on Quorate", program, server, security: None };
    compare(script, [theirs, ours]);
}

fn on_etcd_with_tls(script: &str) {
    compare_on(program("etcd"), script, Some(Arc::new(Security::make())));
}

fn on_quorate_with_tls(script: &str) {
    compare_on(programs::server().to_owned(), script, Some(Arc::new(Security::make())));
}

/// Symlinks to `quorate` named `etcdctl` and `etcdutl`, which make it behave like those.
struct Link {
    dir: tempfile::TempDir,
}

impl Link {
    fn make() -> Link {
        let dir = tempfile::tempdir().unwrap();
        let link = Link { dir };
        for name in ["etcdctl", "etcdutl"] {
            let program = programs::quorate();
            std::os::unix::fs::symlink(program, link.path(name)).unwrap();
        }
        link
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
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

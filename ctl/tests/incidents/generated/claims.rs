//! Runs the seeds, and holds each report against the real cluster.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use serde_json::Value;
use testbed::wait::require;

use super::scenario::{Scenario, Step, Vantage};
use super::site::Site;
use crate::incident::HOST_RULES;
use crate::lab::{Server, eventually};
use crate::operator::text;

/// The members' own view lags a fault by their timeouts, and no tool can know more than they do.
const MEMBERS_NOTICE_WITHIN: Duration = Duration::from_secs(12);

pub fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect(name))
}

#[test]
#[ignore = "long"]
fn claims_hold() {
    let first = setting("QUORATE_TEST_SEED", 0);
    let end = first + setting("QUORATE_TEST_SEEDS", 6);
    let next = AtomicU64::new(first);
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let fails = |seed: &u64| std::panic::catch_unwind(|| run(&Scenario::of(*seed))).is_err();
        let failed = seeds.take_while(|seed| *seed < end).filter(fails);
        failed.map(|seed| format!("seed {seed}: {:?}", Scenario::of(seed))).collect::<Vec<_>>()
    };
    let failed: Vec<String> = std::thread::scope(|scope| {
        let workers: Vec<_> =
            (0..setting("QUORATE_TEST_JOBS", 3)).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "failed:\n{}", failed.join("\n"));
}

/// Runs one fault on three members, on one server or on all.
fn single_fault(turn: usize, step: Step, vantage: Vantage) {
    for &server in testbed::thorough(&Server::ALL[turn..=turn], &Server::ALL) {
        run(&Scenario { server, size: 3, steps: vec![step], vantage });
    }
}

macro_rules! single_faults {
    ($($name:ident: $turn:literal, $step:expr, $vantage:expr;)*) => {$(
        #[test]
        #[ignore = "long"]
        fn $name() {
            single_fault($turn, $step, $vantage);
        }
    )*};
}

const SICK_HOST: Vantage = Vantage::SickHost { at: 2, has_initial_flags: true };

single_faults! {
    large_packets_are_dropped: 1, Step::NarrowNetwork, Vantage::Outside;
    large_packets_are_dropped_for_a_follower: 0, Step::NarrowFollower, Vantage::Outside;
    wrong_id_from_outside: 1, Step::WrongId(2), Vantage::Outside;
    wrong_id_on_its_host: 2, Step::WrongId(2), SICK_HOST;
    foreign_ca_from_outside: 2, Step::ForeignCa(2), Vantage::Outside;
    foreign_ca_on_its_host: 1, Step::ForeignCa(2), SICK_HOST;
    paused_on_its_host: 2, Step::Pause(2), Vantage::SickHost { at: 2, has_initial_flags: false };
    killed_on_its_host: 0, Step::Kill(2), Vantage::SickHost { at: 2, has_initial_flags: false };
}

fn run(scenario: &Scenario) {
    let mut site = Site::start(scenario);
    scenario.steps.iter().for_each(|step| site.apply(*step));
    let running: Vec<usize> =
        (0..scenario.size).filter(|at| site.members[*at].is_running()).collect();
    if !scenario.steps.is_empty() {
        // The second write reaches a leader that the faults have only just put in place.
        (0..2).for_each(|_| offer_large_write(&site, &running, MEMBERS_NOTICE_WITHIN / 2));
    }
    let report = with_retrying_client(&site, &running, || observe(&site, scenario, running.len()));
    let model = &report["reachability"];
    let context = format!("{scenario:?}\n{}", summary(&report));
    println!("{context}");
    check_members_and_links(&site, &report, &context);
    if report["verdict"] == "healthy" {
        eventually("a large write", || {
            let commits = running.iter().any(|at| site.write_large(*at, 100_000).is_ok());
            require(commits, format!("no write of 100 kB commits\n{context}"))
        });
    }
    if report["findings"].to_string().contains("quorate recover") {
        assert_ne!(model["quorum"], "working", "recover is named beside a majority\n{context}");
    }
    if model["quorum"] == "broken" {
        assert!(running.iter().all(|at| site.write(*at).is_err()), "a write succeeds\n{context}");
    }
    if let Some(n_failures) = model["can_lose"]["at_least"].as_u64() {
        for stopped in subsets(&running, n_failures as u32) {
            assert_survives(&mut site, &running, &stopped, &context);
        }
    }
}

/// No probe shows that large packets are dropped, and one that did would cause the outage. The write goes to the
/// leader: one that a follower forwards blocks that follower's heartbeats, and may never reach the log. It is small
/// enough for the socket's buffer, because etcd turns a larger one into elections, which are easy to see.
fn offer_large_write(site: &Site, running: &[usize], wait: Duration) {
    std::thread::scope(|scope| {
        for &at in running {
            scope.spawn(move || {
                (site.is_leader(at) == Some(true)).then(|| site.write_large(at, 4_000))
            });
        }
        std::thread::sleep(wait);
    });
}

/// An election can discard the entry that does not fit through the network. A real client then sends it again.
fn with_retrying_client<T>(site: &Site, running: &[usize], run: impl FnOnce() -> T) -> T {
    let is_narrow = running.iter().any(|at| site.is_narrow(*at, *at));
    std::thread::scope(|scope| {
        // Dropping the sender ends the client, even after a panic.
        let (_running, ended) = mpsc::sync_channel::<()>(0);
        scope.spawn(move || {
            while is_narrow && ended.try_recv() == Err(TryRecvError::Empty) {
                offer_large_write(site, running, Duration::from_millis(300));
            }
        });
        run()
    })
}

/// A busy host makes members time out, so that `doctor` claims less than it could. It is then asked again. Where the
/// evidence suffices, it must say all that is true.
fn observe(site: &Site, scenario: &Scenario, n_running: usize) -> Value {
    let are_killed = scenario.steps.iter().all(|step| matches!(step, Step::Kill(_)));
    let knows_all = scenario.steps.is_empty()
        || (are_killed && scenario.vantage == Vantage::Outside && n_running > 0);
    let mut attempts = 0;
    eventually("a final report", || {
        let report = site.diagnose(scenario.vantage);
        let model = &report["reachability"];
        attempts += 1;
        let makes_claim = model["quorum"] == "broken" || !model["can_lose"].is_null();
        let is_final = match (knows_all, names_the_fault(&report, scenario)) {
            (true, _) => is_complete(&report, scenario, n_running),
            (false, Some(is_named)) => {
                let summary = summary(&report);
                assert!(is_named || attempts < 3, "the fault is missed: {scenario:?}\n{summary}");
                is_named
            }
            (false, None) => makes_claim || attempts >= 2,
        };
        let incomplete = format!(
            "the evidence shows more: {scenario:?}\n{}\n{}",
            summary(&report),
            connections(&report)
        );
        if is_final { Ok(report) } else { Err(incomplete) }
    })
}

/// For a single fault that must be recognised from the vantage point, whether it is.
fn names_the_fault(report: &Value, scenario: &Scenario) -> Option<bool> {
    let [step] = scenario.steps[..] else { return None };
    let is_on_its_host = match scenario.vantage {
        Vantage::SickHost { .. } => true,
        Vantage::Outside => false,
        _ => return None,
    };
    let findings = report["findings"].as_array().unwrap().iter();
    // These hosts have a unit file, but no systemd and no journal.
    let findings =
        findings.filter(|finding| !text(&finding["title"]).ends_with("log cannot be read"));
    let mut findings =
        findings.filter(|finding| HOST_RULES.iter().all(|rule| finding["rule"] != *rule));
    let first = findings.next().map_or("", |finding| text(&finding["title"]));
    let sees_majority = report["reachability"]["quorum"] == "working";
    Some(match (step, is_on_its_host) {
        (Step::NarrowNetwork, false) => first.starts_with("writes do not commit"),
        (Step::NarrowFollower, false) => {
            report["verdict"] != "healthy" && !first.contains("disk") && sees_majority
        }
        (Step::WrongId(_), _) => first.contains("belongs to another cluster") && sees_majority,
        // Its own host has no certificate that the others accept.
        (Step::ForeignCa(_), _) => {
            first.ends_with("from another CA") && (sees_majority || is_on_its_host)
        }
        (Step::Kill(_) | Step::Pause(_), true) => sees_majority,
        _ => return None,
    })
}

/// Whether the report says all that is true of a cluster whose only faults are killed members.
fn is_complete(report: &Value, scenario: &Scenario, n_running: usize) -> bool {
    let Some(spare) = n_running.checked_sub(scenario.size / 2 + 1) else {
        return report["state"] == "no_quorum";
    };
    let bound = if matches!(scenario.vantage, Vantage::Tunnel(_)) { "at_most" } else { "at_least" };
    let is_excused = |finding: &Value| {
        finding["severity"] == "info"
            || HOST_RULES
                .iter()
                .chain(&["release", "leader-changes"])
                .any(|rule| finding["rule"] == *rule)
    };
    let is_healthy = report["findings"].as_array().unwrap().iter().all(is_excused);
    report["reachability"]["can_lose"][bound] == spare && (is_healthy || !scenario.steps.is_empty())
}

/// No member or link is called working or broken unless it is.
fn check_members_and_links(site: &Site, report: &Value, context: &str) {
    let index = |id: &Value| {
        let member =
            report["members"].as_array().unwrap().iter().find(|member| member["id"] == *id)?;
        text(&member["name"]).strip_prefix('m')?.parse::<usize>().ok()
    };
    for member in report["reachability"]["members"].as_array().unwrap() {
        let is_running = index(&member["id"]).is_none_or(|at| site.members[at].is_running());
        assert!(is_running || member["state"] != "working", "{member}\n{context}");
    }
    for link in report["reachability"]["links"].as_array().unwrap() {
        let Some((from, to)) = index(&link["from"]).zip(index(&link["to"])) else { continue };
        let holds = match text(&link["state"]) {
            // etcd also calls a peer active for a moment when that peer connects to it.
            "working" => site.can_connect(from, to) || site.can_connect(to, from),
            "broken" => {
                link["evidence"] == "member_down"
                    || !site.can_connect(from, to)
                    || site.is_narrow(from, to)
            }
            _ => true,
        };
        assert!(holds, "m{from} to m{to}: {link}\n{context}");
    }
}

/// Suspends the members, which is harder on the others than killing them, and leaves the faults as they are.
fn assert_survives(site: &mut Site, running: &[usize], stopped: &[usize], context: &str) {
    stopped.iter().for_each(|at| site.members[*at].set_paused(true));
    let rest: Vec<usize> = running.iter().copied().filter(|at| !stopped.contains(at)).collect();
    let what = format!("a write without the members {stopped:?}\n{context}");
    eventually(&what, || rest.iter().any(|at| site.write(*at).is_ok()));
    stopped.iter().for_each(|at| site.members[*at].set_paused(false));
}

fn subsets(members: &[usize], size: u32) -> Vec<Vec<usize>> {
    assert!(size as usize <= members.len(), "cannot lose {size} of {members:?}");
    let masks = (0..1u32 << members.len()).filter(|mask| mask.count_ones() == size);
    let subset =
        |mask: u32| (0..members.len()).filter(move |at| mask >> at & 1 == 1).map(|at| members[at]);
    masks.map(|mask| subset(mask).collect()).collect()
}

fn summary(report: &Value) -> String {
    let model = &report["reachability"];
    let mut lines = format!(
        "  {}, quorum {}, commits {}, can lose {}",
        report["state"], model["quorum"], report["is_committing"], model["can_lose"]
    );
    let findings = report["findings"].as_array().unwrap().iter();
    for finding in findings.filter(|finding| finding["severity"] != "info") {
        lines += &format!("\n  {}: {}", text(&finding["title"]), text(&finding["evidence"]));
    }
    lines
}

/// What each member reports about its peers.
fn connections(report: &Value) -> String {
    let fields = ["name", "inactive_peers", "n_unproven_peers", "latency_window_seconds"];
    let line = |member: &Value| fields.map(|field| format!(" {field}={}", member[field])).concat();
    report["members"].as_array().unwrap().iter().map(line).collect::<Vec<_>>().join("\n")
}

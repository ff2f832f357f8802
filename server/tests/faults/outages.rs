//! On a network that falls silent, the server serves again whenever etcd 3.7.4 does. `cargo xtask bench --only outages` compares the
//! delays.

use testbed::outages::{Fault, Names, Recovery, Scenario, Trial, run_side_by_side};
use testbed::{Version, programs, reference};

/// Runs both servers with both election timeouts.
fn compare(fault: Fault) {
    let etcd = reference(Version::V3_7_4, "etcd");
    let scenarios =
        Scenario::ELECTION_TIMEOUTS.map(|election_timeout| Scenario { fault, election_timeout });
    let trials = scenarios.map(|scenario| {
        [&etcd, programs::server()].map(|program| Trial { scenario, program, flags: &[] })
    });
    let recoveries = run_side_by_side(trials.as_flattened()).unwrap();
    let (pairs, _) = recoveries.as_chunks();
    let mut failures = Vec::new();
    for (scenario, [etcds, ours]) in scenarios.iter().zip(pairs) {
        println!("{scenario}: etcd {}, Quorate {}", describe(etcds), describe(ours));
        if let (Ok(_), Err(logs)) = (etcds, ours) {
            failures.push(format!(
                "{scenario}: only etcd served within {:?}\n{logs}",
                scenario.limit()
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(
        pairs.iter().any(|[etcds, _]| etcds.is_ok()),
        "etcd never served, so nothing was compared"
    );
}

fn describe(recovery: &Recovery) -> String {
    recovery
        .as_ref()
        .map_or("did not serve".to_owned(), |delay| format!("served after {delay:.1?}"))
}

#[test]
#[ignore = "long"]
fn silent_loss() {
    compare(Fault::SilentLoss(Names::Resolve));
}

#[test]
#[ignore = "long"]
fn silent_loss_without_dns() {
    compare(Fault::SilentLoss(Names::Fail));
}

#[test]
#[ignore = "long"]
fn a_firewall_forgets_idle_peers() {
    compare(Fault::IdlePeers(Names::Resolve));
}

#[test]
#[ignore = "long"]
fn a_firewall_forgets_idle_peers_without_dns() {
    compare(Fault::IdlePeers(Names::Fail));
}

#[test]
#[ignore = "long"]
fn a_firewall_forgets_an_idle_watch() {
    compare(Fault::IdleWatch(Names::Resolve));
}

#[test]
#[ignore = "long"]
fn a_firewall_forgets_an_idle_watch_without_dns() {
    compare(Fault::IdleWatch(Names::Fail));
}

#[test]
#[ignore = "long"]
fn a_member_returns_at_a_new_address() {
    compare(Fault::NewAddress(Names::Resolve));
}

#[test]
#[ignore = "long"]
fn a_member_returns_at_a_new_address_without_dns() {
    compare(Fault::NewAddress(Names::Fail));
}

#[test]
#[ignore = "long"]
fn a_failover_needs_a_member_that_cannot_be_dialled() {
    compare(Fault::ClosedPeerPort);
}

#[test]
#[ignore = "long"]
fn a_failover_needs_a_member_that_cannot_resolve_its_peers() {
    compare(Fault::UnresolvedPeers);
}

//! What the dashboard says when a comparison ends, and when a recovery replaces the cluster.

use std::time::Duration;

use quorate_observe::{
    ClusterId, ClusterSnapshot, UnmatchedEndpoint, UnmatchedState, Value, samples,
};
use quorate_tui::app::Effect;
use quorate_tui::style::Symbols;

use super::session::Session;

#[test]
fn compare_announces_its_result_once() {
    let compared = |third_hash| {
        let mut cluster = samples::healthy();
        let data = cluster.audit.data.as_mut().expect("a comparison");
        data.at = samples::moment() + Duration::from_secs(1);
        data.result.hashes[2].hash = third_hash;
        cluster
    };
    let waiting = || {
        let session = Session::new(samples::healthy(), 120, 40).press(":compare\n");
        session.on_snapshot(samples::healthy()).lacks("compare:")
    };
    let session = waiting().on_snapshot(compared(77));
    let session = session.shows("compare: 3 members have the same data at revision 1,204,000");
    session.press("j").on_snapshot(compared(77)).lacks("compare:");
    waiting().on_snapshot(compared(78)).shows("compare:").lacks("have the same data");
}

#[test]
fn a_recovered_cluster_does_not_inherit_the_backup_age() {
    let mut recovered =
        ClusterSnapshot { cluster_id: Value::Known(ClusterId(7)), ..samples::healthy() };
    let session = Session::healthy().shows("12m old");
    let session = session.on_snapshot(recovered.clone()).lacks("12m old");
    assert!(session.effects.contains(&Effect::Refresh));
    let backup = recovered.audit.backup.as_mut().expect("a status");
    backup.at = samples::moment() + Duration::from_secs(1);
    backup.result.as_mut().expect("a status").last_success = None;
    session.on_snapshot(recovered).shows("BACKUP ▲ none");
}

#[test]
fn an_old_cluster_without_a_quorum_is_not_said_to_accept_writes() {
    let replaced = |mut cluster: ClusterSnapshot| {
        cluster.audit.successor_id = Some(ClusterId(7).to_string());
        cluster.unmatched_endpoints.push(UnmatchedEndpoint {
            endpoint: "http://10.0.0.9:2379".into(),
            state: UnmatchedState::OtherCluster { cluster_id: ClusterId(7) },
            failure: None,
        });
        Session::new(cluster, 160, 45).press("2")
    };
    replaced(samples::healthy()).shows("two clusters are running");
    replaced(samples::no_quorum()).shows("a recovery has replaced").lacks("two clusters");
}

/// It stands directly before a number, as in `^495 ms`.
#[test]
fn the_ascii_symbol_of_a_high_value_is_no_letter() {
    assert!(!Symbols::ASCII.info.contains(char::is_alphanumeric));
}

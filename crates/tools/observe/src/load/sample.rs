//! A sample load for tests of findings and screens.

use std::time::Duration;

use super::{LeaseLoad, MemberLoad, MethodLoad, PeerRoundTrip};
use crate::samples::IDS;

/// The load of a busy but healthy etcd member.
pub fn load() -> MemberLoad {
    let method = |(name, per_second, p99): (&str, f64, Option<f64>)| {
        let p50_seconds = p99.map(|p99| p99 / 4.0);
        let load = MethodLoad { per_second, p50_seconds, p99_seconds: p99, ..Default::default() };
        (name.to_owned(), load)
    };
    let methods = [
        ("Range", 912.0, Some(0.006)),
        ("Txn", 437.5, Some(0.014)),
        ("LeaseKeepAlive", 12.0, None),
        ("LeaseGrant", 0.4, Some(0.009)),
    ];
    MemberLoad {
        window: Duration::from_secs(10),
        methods: methods.map(method).into(),
        client_sent_bytes_per_second: Some(5_400_000.0),
        client_received_bytes_per_second: Some(310_000.0),
        response_bytes_per_second: Some(1_900_000.0),
        peer_sent_bytes_per_second: 1_700_000.0,
        peer_received_bytes_per_second: 640_000.0,
        peer_round_trips: vec![PeerRoundTrip { peer: IDS[1], seconds: 0.0014 }],
        writes_per_second: Some(1_312.4),
        written_bytes_per_second: Some(820_000.0),
        peak_bytes_per_second: 2_100_000.0,
        keys: Some(48_211),
        watchers: Some(1_204),
        slow_watchers: Some(0),
        slow_watchers_for: Duration::ZERO,
        pending_events: Some(0),
        events_per_second: Some(1_700.0),
        pending_proposals: Some(3.0),
        failed_proposals_per_second: Some(0.0),
        cpu_cores: Some(0.62),
        leases: Some(LeaseLoad {
            granted_per_second: 1.2,
            ended_per_second: 1.1,
            renewed_per_second: 36.0,
            added_since_start: 214,
            mean_ttl_seconds: Some(15.0),
        }),
        top: None,
    }
}

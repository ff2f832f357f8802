//! Compares the time of the first election after startup with etcd 3.7.4. The single-member case is tested in
//! `raft`.

use std::time::{Duration, Instant};
use testbed::{Cluster, both_servers};

const WAITS: &str = "--initial-election-tick-advance=false";

/// Without the initial tick advance, three members wait a full election timeout before electing a leader.
#[test]
fn without_tick_advance_members_wait_a_full_election_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let election = Duration::from_secs(4);
    let timeout = format!("--election-timeout={}", election.as_millis());
    std::thread::scope(|scope| {
        for (kind, program) in both_servers() {
            let (dir, timeout) = (dir.path().join(kind), &timeout);
            scope.spawn(move || {
                let begun = Instant::now();
                Cluster::launch(&program, &dir, 3, &[timeout, WAITS]);
                assert!(begun.elapsed() >= election, "{kind}: {:?}", begun.elapsed());
            });
        }
    });
}

//! A leader is paused with SIGSTOP and resumes without knowing that it was replaced.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use testbed::wait::until;

use super::fixture::{Fixture, seeded_rng};
use super::load::Load;
use super::{crash, query};
use crate::support::requests;

const ROUNDS: usize = 5;
const PAUSED_READS: usize = 8;

/// Neither reads queued at the paused leader nor reads sent as it resumes return an overwritten value.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn woken_leader_serves_no_stale_read() {
    let mut rng = seeded_rng("pause");
    let fixture = Fixture::start(&[]);
    let load = Load::start(&fixture.urls, &mut rng);
    let limit = Duration::from_secs(8);
    for round in 0..ROUNDS {
        load.next_epoch();
        load.more_writes(30).await;
        let (n, term) = query::leader(&fixture.urls, Duration::from_secs(20)).await;
        put(&fixture.urls[n], "canary", &format!("{round} before")).await;
        fixture.cluster.members[n].process.signal(Signal::STOP).unwrap();
        let others = fixture.urls_except(n);
        let new_term = query::leader(&others, Duration::from_secs(20)).await.1;
        assert!(new_term > term);
        let after = format!("{round} after");
        put(&others[0], "canary", &after).await;
        // These reads begin after the put was acknowledged, so returning the `before` value would be a
        // stale read.
        let url = fixture.urls[n].clone();
        let reads: Vec<_> = (0..PAUSED_READS)
            .map(|_| {
                tokio::spawn({
                    let url = url.clone();
                    async move { query::get(&url, "canary", false, limit).await }
                })
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(50)).await;
        fixture.cluster.members[n].process.signal(Signal::CONT).unwrap();
        let woken = Instant::now();
        while woken.elapsed() < Duration::from_millis(300) {
            if let Ok(found) = query::get(&url, "canary", false, limit).await {
                assert_eq!(found.as_deref(), Some(after.as_str()));
            }
        }
        for read in reads {
            if let Ok(found) = read.await.unwrap() {
                assert_eq!(found.as_deref(), Some(after.as_str()));
            }
        }
    }
    load.more_writes(30).await;
    let history = load.stop().await;
    crash::verify_members(&fixture, &history).await;
}

/// Retries a put until it is acknowledged, because an election may have just ended.
pub async fn put(url: &str, key: &str, value: &str) {
    until("a put", Duration::from_secs(30), async || {
        query::kv(url, Duration::from_secs(5)).put(requests::put(key, value)).await
    })
    .await;
}

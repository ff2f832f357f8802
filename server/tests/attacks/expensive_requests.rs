//! Requests that are cheap to send but expensive to serve. The server must stay up, serve others and bound its memory.

use super::fixture::{Fixture, TIMEOUT, nested};
use crate::support::requests::{always, put, range};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use testbed::programs;
use testbed::wait::{Polling, until};

/// Retries until the request is served, because it may be rejected under load.
async fn until_served<T, F: Future<Output = Result<T, tonic::Status>>>(call: impl Fn() -> F) -> T {
    until("a request to be served", Polling::new(TIMEOUT).every_ms(100), async || call().await)
        .await
}

/// The deepest accepted transaction can be decoded by followers and after a restart. An undecodable entry would freeze the
/// cluster permanently, and sending one needs no login.
#[tokio::test]
async fn the_deepest_transaction_can_be_replayed() {
    let mut fixture = Fixture::start(programs::server(), 3, &[]);
    let mut accepted = Vec::new();
    for levels in 40..=52 {
        for innermost in [pb::TxnRequest::default(), always(vec![Op::RequestPut(put("a", "b"))])] {
            let at = levels % 3;
            if fixture.anonymous_at(at).txn(nested(innermost, levels)).await.is_ok() {
                accepted.push(levels);
            }
        }
    }
    assert!(accepted.contains(&40) && !accepted.contains(&52), "{accepted:?}");
    for member in 0..3 {
        fixture.anonymous_at(member).put("a", "b").await.unwrap();
    }
    for member in 0..3 {
        let process = &mut fixture.cluster.members[member].process;
        process.kill().unwrap();
        process.start_and_wait(TIMEOUT).unwrap();
        let anonymous = fixture.anonymous_at(member);
        until_served(|| anonymous.put("a", "c")).await;
    }
}

/// A transaction with 43,000 deletes and as many puts is validated in seconds, so the check is not quadratic.
#[tokio::test]
#[ignore = "long"]
async fn the_widest_transaction() {
    let fixture = Fixture::start(programs::server(), 1, &[]);
    let mut n = 0_u32;
    let mut leaf = |is_put: bool| {
        let op = || {
            n += 1;
            let key = bytes::Bytes::copy_from_slice(&n.to_be_bytes());
            match is_put {
                true => Op::RequestPut(pb::PutRequest { key, ..Default::default() }),
                false => {
                    let range_end = [&key[..], b"0"].concat().into();
                    Op::RequestDeleteRange(pb::DeleteRangeRequest {
                        key,
                        range_end,
                        prev_kv: false,
                    })
                }
            }
        };
        always(std::iter::repeat_with(op).take(24).collect())
    };
    let mut half = |is_put: bool| {
        let middle = (0..40).map(|_| {
            Op::RequestTxn(always((0..45).map(|_| Op::RequestTxn(leaf(is_put))).collect()))
        });
        Op::RequestTxn(always(middle.collect()))
    };
    let txn = always(vec![half(false), half(true)]);
    fixture.anonymous().txn(txn).await.unwrap();
    assert_eq!(fixture.anonymous().get("\0").await.unwrap().header.unwrap().revision, 2);
}

/// Hundreds of unread range streams and snapshots exhaust neither the threads nor the memory that other clients need.
#[tokio::test]
async fn unread_responses_do_not_starve_other_clients() {
    let fixture = Fixture::start(programs::server(), 1, &["--max-answer-bytes-in-flight=33554432"]);
    let reader = fixture.anonymous();
    let value = "x".repeat(400_000);
    for n in 0..12 {
        reader.put(&format!("k{n}"), &value).await.unwrap();
    }
    let greedy = fixture.anonymous();
    let mut unread = Vec::new();
    for _ in 0..600 {
        unread.push(greedy.kv().range_stream(greedy.request(range("k", "l"))).await.unwrap());
    }
    let mut refused = 0;
    let mut snapshots = Vec::new();
    for _ in 0..40 {
        let request = greedy.request(pb::SnapshotRequest {});
        match greedy.maintenance().snapshot(request).await {
            Ok(snapshot) => snapshots.push(snapshot),
            Err(status) => {
                assert_eq!(status.message(), "etcdserver: too many requests");
                refused += 1;
            }
        }
    }
    assert!(refused > 0 && !snapshots.is_empty(), "{refused} of 40 refused");
    // Several connections, so that each serving thread has one.
    for _ in 0..4 {
        let reader = fixture.anonymous();
        let count = || {
            let request = pb::RangeRequest { count_only: true, ..range("k", "l") };
            let mut kv = reader.kv();
            let request = reader.request(request);
            async move { kv.range(request).await }
        };
        assert_eq!(until_served(count).await.into_inner().count, 12);
    }
    let peak = fixture.cluster.usage().unwrap().peak_rss_bytes;
    assert!(peak < 500 << 20, "{} MiB", peak >> 20);
}

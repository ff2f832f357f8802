//! A member keeps serving during defragmentation, and during a flood of large responses.

use super::fixture::{Caller, TIMEOUT, until_logged};
use super::probes::page;
use crate::support::servers::ours;
use bytes::Bytes;
use http::uri::PathAndQuery;
use quorate_proto::etcdserverpb as pb;
use std::path::Path;
use std::time::{Duration, Instant};
use tonic::Request;
use tonic::client::Grpc;

const LIVE_KEYS: usize = 480;
const VALUE_BYTES: usize = 100 << 10;
/// The server reads up to 16 MiB ahead of what it has written, so it is still reading when half of this is written.
const LIVE_BYTES: u64 = (LIVE_KEYS * VALUE_BYTES) as u64;

/// Defragments once, and sends a write and a read as soon as the new value log `copy` has data. Returns the size of that file
/// after both responses.
async fn bytes_copied_when_served(caller: &Caller, copy: &Path, key: &str) -> u64 {
    let copied = || copy.metadata().map_or(0, |file| file.len());
    let get = async |key: &str| {
        let request = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
        caller.kv().range(request).await.unwrap().into_inner().kvs.remove(0).value
    };
    let mut maintenance = caller.maintenance();
    let defragmentation =
        tokio::spawn(async move { maintenance.defragment(pb::DefragmentRequest {}).await });
    while copied() < VALUE_BYTES as u64 && !defragmentation.is_finished() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (written, read) = tokio::join!(caller.put(key, "v"), get("big0"));
    let when_served = copied();
    written.unwrap();
    assert_eq!(read.len(), VALUE_BYTES);

    defragmentation.await.unwrap().unwrap();
    assert!(copied() >= LIVE_BYTES, "{} is not the new value log", copy.display());
    assert_eq!(get(key).await, "v");
    when_served
}

/// Requires this order: the copy starts, a write and a read are sent, both complete, and the copy reaches half of the data. A
/// server that blocks requests can never produce it. A busy host can delay the requests, so the test has several attempts.
#[tokio::test]
async fn defragmentation_does_not_block_requests() {
    const ATTEMPTS: usize = 50;
    let dir = tempfile::tempdir().unwrap();
    // On a slow disk, one WAL sync could outlast the copy.
    let cluster = ours(dir.path(), 1, &["--unsafe-no-fsync"]);
    let caller = Caller::to(&cluster.client_urls()[0]).await;
    let value = Bytes::from(vec![b'x'; VALUE_BYTES]);
    for n in 0..LIVE_KEYS * 3 / 2 {
        caller.put(&format!("big{}", n % LIVE_KEYS), value.clone()).await.unwrap();
    }
    let revision = caller.status().await.header.unwrap().revision;
    let compaction = pb::CompactionRequest { revision, physical: true };
    caller.kv().compact(compaction).await.unwrap();
    let before = caller.status().await.db_size;

    let state = cluster.members[0].data_dir.join("member/snap/state");
    for attempt in 1..=ATTEMPTS {
        // Each defragmentation creates the next generation of the database.
        let copy = state.join(format!("{:06}.values", attempt + 1));
        let copied = bytes_copied_when_served(&caller, &copy, &format!("small{attempt}")).await;
        println!("attempt {attempt}: served with {copied} of {LIVE_BYTES} bytes copied");
        if copied < LIVE_BYTES / 2 {
            let after = caller.status().await.db_size;
            assert!(after < before, "{before} to {after} bytes");
            return;
        }
    }
    panic!("requests waited for the copy in all {ATTEMPTS} defragmentations");
}

/// etcdctl gives up after 5 s by default. With `StopGRPCServiceOnDefrag`, gRPC health follows the same state as the gauge.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn an_abandoned_defragmentation_is_reported_as_finished() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &[]);
    let (url, process) = (&cluster.client_urls()[0], &cluster.members[0].process);
    let caller = Caller::to(url).await;
    caller.put_keys("key", 2000, vec![b'x'; 10 << 10]).await;
    let mut maintenance = caller.maintenance();
    tokio::select! {
        _ = maintenance.defragment(pb::DefragmentRequest {}) => {}
        () = until_logged(process, "starting defragment", 1) => {}
    }
    until_logged(process, "finished defragment", 1).await;
    let metrics = page(url.trim_start_matches("http://"), "/metrics", TIMEOUT).unwrap();
    assert!(metrics.contains("\netcd_disk_defrag_inflight 0"), "{metrics}");
}

/// Many clients request a large range and do not read it. Memory stays within the budget, other requests are served, and large
/// ones succeed again once those clients disconnect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn floods_of_large_responses_are_bounded() {
    const CLIENTS: usize = 48;
    const RESPONSE_BYTES: u64 = 32 << 20;
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &["--max-answer-bytes-in-flight=67108864"]);
    let url = cluster.client_urls()[0].clone();
    let caller = Caller::to(&url).await;
    for n in 0..RESPONSE_BYTES >> 20 {
        caller.put(&format!("big{n}"), vec![b'x'; 1 << 20]).await.unwrap();
    }
    let usage = || cluster.members[0].process.usage().unwrap().peak_rss_bytes;
    let before = usage();
    let all = pb::RangeRequest { key: "b".into(), range_end: "c".into(), ..Default::default() };
    let mut flood = tokio::task::JoinSet::new();
    for _ in 0..CLIENTS {
        let (url, all) = (url.clone(), all.clone());
        flood.spawn(async move {
            let mut grpc = Grpc::new(Caller::to(&url).await.channel);
            grpc.ready().await.unwrap();
            let path = PathAndQuery::from_static("/etcdserverpb.KV/Range");
            let codec = tonic_prost::ProstCodec::<pb::RangeRequest, pb::RangeResponse>::default();
            // Use a streaming call, so that the test can leave the response unread.
            let answer = grpc.server_streaming(Request::new(all), path, codec).await;
            let is_refused = answer.is_err();
            std::future::pending::<()>().await;
            is_refused
        });
    }
    let end = Instant::now() + Duration::from_secs(6);
    let mut n_small = 0;
    while Instant::now() < end {
        caller.put("small", "v").await.unwrap();
        n_small += 1;
    }
    let during = usage();
    flood.shutdown().await;
    let whole = caller.kv().range(all).await.unwrap().into_inner();
    assert_eq!(whole.kvs.len() as u64, RESPONSE_BYTES >> 20);
    let (asked, grown) = (CLIENTS as u64 * RESPONSE_BYTES, during.saturating_sub(before));
    println!(
        "{CLIENTS} clients asked for {} MiB and read nothing: peak memory grew by {} MiB; {n_small} puts meanwhile",
        asked >> 20,
        grown >> 20
    );
    assert!(n_small > 10);
    assert!(grown < asked / 3, "{grown} bytes for {asked}");
}

//! Floods of unfinished requests and unread responses that would exceed memory. The member must bound its memory, serve small
//! requests immediately, and serve large ones once the stalled clients have been dropped.

use super::calls::{connect, framed, open, send};
use super::fixture::{POLLING, SingleNode, metric, wait_for_metric};
use crate::support::requests::{self, always, create, range, watch_of};
use bytes::Bytes;
use h2::RecvStream;
use h2::client::SendRequest;
use prost::Message;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;
use testbed::programs;
use testbed::wait::{Polling, block_until, require, until};

/// `BUDGET` is the memory budget for in-flight requests or responses. `PEAK_MAX` limits the process's total memory.
const BUDGET: usize = 32 << 20;
const PEAK_MAX: u64 = 500 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

const PUT: &str = "/etcdserverpb.KV/Put";

fn member(dir: &Path) -> SingleNode {
    let (requests, answers) = (
        format!("--max-request-bytes-in-flight={BUDGET}"),
        format!("--max-answer-bytes-in-flight={BUDGET}"),
    );
    SingleNode::plain(programs::server(), dir, "m1", &[&requests, &answers])
}

fn put(key: &str, bytes: usize) -> PutRequest {
    requests::put(key, vec![b'v'; bytes])
}

fn all() -> RangeRequest {
    range("k", "l")
}

/// Sends a request and waits for the response headers.
async fn begin(client: &SendRequest<Bytes>, path: &str, message: &impl Message) -> RecvStream {
    let (response, mut stream) = open(client, path, &[]).await;
    send(&mut stream, framed(message), true).await;
    response.await.unwrap().into_body()
}

/// Returns an RPC's status and response size.
async fn call(port: u16, path: &str, message: &impl Message) -> (String, usize) {
    let client = connect(port, 1 << 20).await;
    let (response, mut stream) = open(&client, path, &[]).await;
    send(&mut stream, framed(message), true).await;
    let Ok(response) = response.await else { return ("reset".to_owned(), 0) };
    let status = |headers: &http::HeaderMap| {
        headers.get("grpc-status").map(|status| status.to_str().unwrap().to_owned())
    };
    if let Some(status) = status(response.headers()) {
        return (status, 0);
    }
    let mut body = response.into_body();
    let mut bytes = 0;
    while let Some(Ok(data)) = body.data().await {
        bytes += data.len();
        body.flow_control().release_capacity(data.len()).unwrap();
    }
    let trailers = body.trailers().await.ok().flatten();
    (trailers.as_ref().and_then(status).unwrap_or_else(|| "reset".to_owned()), bytes)
}

/// Retries until the RPC succeeds.
async fn retry_until_ok(port: u16, path: &str, message: &impl Message) -> usize {
    until(&format!("{path} to be served"), Polling::new(TIMEOUT).every_ms(200), async || {
        let (status, bytes) = call(port, path, message).await;
        require(status == "0", status).map(|()| bytes)
    })
    .await
}

#[track_caller]
fn assert_memory_bounded(member: &mut SingleNode, after: &str) {
    let peak = member.process.usage().unwrap().peak_rss_bytes;
    println!("after {after}: {} MiB at most", peak >> 20);
    assert!(member.process.is_running() && peak < PEAK_MAX, "{after}: {} MiB", peak >> 20);
}

/// 600 gRPC requests stall after 900 KiB. Most are rejected immediately, and the rest when their memory is needed. Small writes
/// succeed throughout, and large ones again at the end.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn grpc_requests_that_never_end() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let port = member.client;
    let part = framed(&put("never", 1_400_000)).slice(..900 << 10);
    let mut held = Vec::new();
    for n in 0..600 {
        if n % 100 == 0 {
            held.push((connect(port, 1 << 20).await, Vec::new()));
        }
        let (client, calls) = held.last_mut().unwrap();
        let (response, mut stream) = open(client, PUT, &[]).await;
        send(&mut stream, part.clone(), false).await;
        calls.push((response, stream));
    }
    let refused = || metric(port, "quorate_requests_refused_total{reason=\"full\"}");
    block_until("most requests to be rejected", POLLING, || refused() > 500);
    assert!(metric(port, "quorate_request_bytes_in_flight") <= BUDGET as u64);
    assert_eq!(call(port, PUT, &put("small", 10)).await.0, "0");
    retry_until_ok(port, PUT, &put("large", 1_400_000)).await;
    assert!(metric(port, "quorate_requests_refused_total{reason=\"stalled\"}") > 0);
    assert_memory_bounded(&mut member, "unfinished gRPC requests");
    drop(held);
    wait_for_metric("no request bytes in flight", port, "quorate_request_bytes_in_flight", 0);
}

/// RPCs that send only headers count too, because a stream uses memory before its first byte.
#[tokio::test(flavor = "multi_thread")]
async fn rpcs_without_a_message() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let port = member.client;
    let client = connect(port, 1 << 20).await;
    let mut held = Vec::new();
    for _ in 0..8000 {
        held.push(open(&client, PUT, &[]).await);
    }
    let refused = || metric(port, "quorate_requests_refused_total{reason=\"full\"}");
    block_until("the other requests to be rejected", POLLING, || refused() > 3000);
    retry_until_ok(port, PUT, &put("small", 10)).await;
    assert_memory_bounded(&mut member, "calls without a request");
}

/// Whether the request has been rejected for lack of memory yet.
fn is_refused(socket: &TcpStream) -> bool {
    let mut head = [0; 12];
    socket.set_nonblocking(true).unwrap();
    let n = socket.peek(&mut head).unwrap_or(0);
    [&b"HTTP/1.1 429"[..], b"HTTP/1.1 504"].contains(&&head[..n])
}

/// Unfinished requests to the JSON gateway and unfinished WebSocket messages are bounded like unfinished gRPC requests.
#[test]
#[ignore = "long"]
fn json_that_never_ends() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let port = member.client;
    let connect = || {
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_write_timeout(Some(TIMEOUT)).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket
    };
    let begun = ["{\"key\":\"", &"Y".repeat(2 << 20)].concat();
    let posts: Vec<_> = (0..30)
        .map(|_| {
            let mut socket = connect();
            let head = "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999\r\n\r\n";
            // A rejected connection is closed during the write.
            let _ = socket.write_all([head, &begun].concat().as_bytes());
            socket
        })
        .collect();
    assert_memory_bounded(&mut member, "unfinished JSON");
    // Which requests are rejected depends on timing: those that found the budget full, or those that were evicted.
    block_until("a rejected request", POLLING, || posts.iter().any(is_refused));
    drop(posts);
    wait_for_metric("no request bytes in flight", port, "quorate_request_bytes_in_flight", 0);
    let sockets: Vec<_> = (0..30)
        .map(|_| {
            let mut socket = connect();
            let head = "GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                        Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
            socket.write_all(head.as_bytes()).unwrap();
            socket.read_exact(&mut [0; 12]).unwrap();
            // One frame of nine million bytes, with a zero mask.
            let mut frame = vec![0x81, 0xff];
            frame.extend_from_slice(&9_000_000_u64.to_be_bytes());
            frame.extend_from_slice(&[0; 4]);
            frame.extend_from_slice(begun.as_bytes());
            let _ = socket.write_all(&frame);
            socket
        })
        .collect();
    assert_memory_bounded(&mut member, "unfinished websocket messages");
    drop(sockets);
    wait_for_metric("no request bytes in flight", port, "quorate_request_bytes_in_flight", 0);
}

/// Clients request 5 MB 200 times, through reads, streams and writes, and read nothing. Memory stays bounded, and a client
/// that does read is served once the stalled clients have been dropped.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn unread_responses() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let port = member.client;
    for n in 0..12 {
        assert_eq!(call(port, PUT, &put(&format!("k{n:02}"), 400_000)).await.0, "0");
    }
    let txn = always(vec![Op::RequestPut(put("other", 1)), Op::RequestRange(all())]);
    let delete = DeleteRangeRequest { key: "k00".into(), prev_kv: true, ..Default::default() };
    // A flow-control window of 0 blocks the whole response, and one of 100 bytes lets a little through.
    for window in [0, 100] {
        let greedy = connect(port, window).await;
        let mut unread = Vec::new();
        for _ in 0..70 {
            let (range, txn) = (all(), txn.clone());
            let client = greedy.clone();
            unread.push(tokio::spawn(async move {
                (
                    begin(&client, "/etcdserverpb.KV/Range", &range).await,
                    begin(&client, "/etcdserverpb.KV/RangeStream", &range).await,
                    begin(&client, "/etcdserverpb.KV/Txn", &txn).await,
                )
            }));
        }
        let taken = || metric(port, "quorate_answer_bytes_in_flight");
        block_until("a full budget", POLLING, || taken() as usize > BUDGET - (5 << 20));
        let whole = retry_until_ok(port, "/etcdserverpb.KV/Range", &all()).await;
        assert!(whole > 4_000_000, "{whole}");
        assert!(retry_until_ok(port, "/etcdserverpb.KV/RangeStream", &all()).await > 4_000_000);
        assert!(metric(port, "quorate_answers_dropped_total") > 0);
        assert_memory_bounded(&mut member, "unread responses");
        drop(greedy);
        unread.iter().for_each(tokio::task::JoinHandle::abort);
    }
    // The previous values of a delete count too, and reach a client that reads them.
    assert!(retry_until_ok(port, "/etcdserverpb.KV/DeleteRange", &delete).await > 400_000);
    wait_for_metric("no response bytes in flight", port, "quorate_answer_bytes_in_flight", 0);
}

/// Clients read a list that takes all the memory for large responses, slowly enough that it never ends. Others wait for
/// the same list, and outnumber the read permits.
#[tokio::test(flavor = "multi_thread")]
async fn small_responses_overtake_large_ones() {
    const RANGE: &str = "/etcdserverpb.KV/Range";
    let dir = tempfile::tempdir().unwrap();
    let budget = "--max-answer-bytes-in-flight=2000000";
    let member = SingleNode::plain(programs::server(), dir.path(), "m1", &[budget]);
    let port = member.client;
    for (key, bytes) in [("k1", 1_000_000), ("k2", 1_000_000), ("w", 6000)] {
        assert_eq!(call(port, PUT, &put(key, bytes)).await.0, "0");
    }
    // More keys than a small read may fetch.
    for page in 0..3 {
        let put = |n| Op::RequestPut(put(&format!("p{page}{n}"), 20));
        let txn = always((0..100).map(put).collect());
        assert_eq!(call(port, "/etcdserverpb.KV/Txn", &txn).await.0, "0");
    }
    let slow = connect(port, 100).await;
    let mut body = begin(&slow, RANGE, &all()).await;
    let reader = tokio::spawn(async move {
        while let Some(Ok(data)) = body.data().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
            body.flow_control().release_capacity(data.len()).unwrap();
        }
    });
    let mut waiting = Vec::new();
    for _ in 0..=std::thread::available_parallelism().unwrap().get() {
        let (response, mut stream) = open(&slow, RANGE, &[]).await;
        send(&mut stream, framed(&all()), true).await;
        waiting.push(tokio::spawn(response));
    }

    for request in [range("w", ""), range("p", "q")] {
        let (status, bytes) = call(port, RANGE, &request).await;
        assert!(status == "0" && bytes > 6000, "status {status}, {bytes} bytes");
    }
    let client = connect(port, 1 << 20).await;
    let mut events = begin(&client, "/etcdserverpb.Watch/Watch", &watch_from(1)).await;
    let mut bytes = 0;
    while bytes < 6000 {
        bytes +=
            tokio::time::timeout(TIMEOUT, events.data()).await.unwrap().unwrap().unwrap().len();
    }
    assert!(!reader.is_finished() && waiting.iter().all(|read| !read.is_finished()));
    assert!(metric(port, "quorate_answer_bytes_in_flight") <= 2_000_000);
}

fn watch_from(start_revision: i64) -> WatchRequest {
    create(WatchCreateRequest { start_revision, prev_kv: true, ..watch_of("w", "") })
}

/// 200 watchers each leave 80 MB of events unread, 16 GB in total. Memory stays bounded, writes continue, and a watcher that
/// reads gets every event.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn unread_watch_events() {
    unread_events(200, 200, 200_000, PEAK_MAX).await;
}

/// Like `unread_watch_events`, but with events of almost 3 MB. Building and encoding just one event for each of 400 streams
/// would take over 2 GB.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn unread_large_events() {
    unread_events(400, 5, 1_400_000, 1 << 30).await;
}

async fn unread_events(n_streams: u64, n_events: usize, value_bytes: usize, peak_max: u64) {
    const WATCH: &str = "/etcdserverpb.Watch/Watch";
    let dir = tempfile::tempdir().unwrap();
    let mut member = member(dir.path());
    let port = member.client;
    let mut held = Vec::new();
    // The first flow-control window size blocks all events, and the second lets a little through.
    for window in [0, 100_000] {
        for _ in 0..n_streams / 200 {
            let client = connect(port, window).await;
            for _ in 0..100 {
                let (response, mut stream) = open(&client, WATCH, &[]).await;
                send(&mut stream, framed(&watch_from(0)), false).await;
                held.push((client.clone(), response, stream));
            }
        }
    }
    wait_for_metric("all watchers", port, "etcd_debugging_mvcc_watcher_total", n_streams);
    for _ in 0..n_events {
        assert_eq!(call(port, PUT, &put("w", value_bytes)).await.0, "0");
    }
    let client = connect(port, 1 << 20).await;
    let (response, mut stream) = open(&client, WATCH, &[]).await;
    send(&mut stream, framed(&watch_from(1)), false).await;
    let mut body = response.await.unwrap().into_body();
    let mut bytes = 0;
    // Every event but the first also carries the previous value.
    while bytes < (2 * n_events - 1) * value_bytes {
        let data = tokio::time::timeout(TIMEOUT, body.data()).await.unwrap().unwrap().unwrap();
        bytes += data.len();
        body.flow_control().release_capacity(data.len()).unwrap();
    }
    let peak = member.process.usage().unwrap().peak_rss_bytes;
    println!("{n_streams} streams, events of {value_bytes} bytes: {} MiB at most", peak >> 20);
    assert!(member.process.is_running() && peak < peak_max, "{} MiB", peak >> 20);
    drop(held);
    block_until("the watchers to be removed", POLLING, || {
        metric(port, "etcd_debugging_mvcc_watcher_total") <= 1
    });
}

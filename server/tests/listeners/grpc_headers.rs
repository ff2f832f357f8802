//! The request headers that gRPC defines: `grpc-timeout`, `:method` and `content-type`.

use super::calls::{connect, framed, open, send};
use super::fixture::{POLLING, SingleNode, both, curl, metric};
use crate::support::requests::{self, create, watch_of};
use bytes::Bytes;
use h2::client::ResponseFuture;
use quorate_proto::v3electionpb::{CampaignRequest, LeaderRequest};
use quorate_proto::v3lockpb::LockRequest;
use std::time::{Duration, Instant};
use testbed::programs;
use testbed::wait::block_until;

const PUT: &str = "/etcdserverpb.KV/Put";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const TIMEOUT: &[(&str, &str)] = &[("grpc-timeout", "500m")];
/// Shorter than the 60 s lease that a lock gets by default, so that its expiry cannot make a test pass.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The `grpc-status` with which an RPC ends, or the error code of its RST_STREAM.
async fn outcome(response: ResponseFuture) -> String {
    let status = async {
        let (head, mut body) = response.await?.into_parts();
        while body.data().await.transpose()?.is_some() {}
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        Ok::<_, h2::Error>(trailers["grpc-status"].to_str().unwrap().to_owned())
    };
    let status = tokio::time::timeout(TEST_TIMEOUT, status).await.expect("the RPC never ended");
    status.unwrap_or_else(|error| format!("{:?}", error.reason().unwrap()))
}

/// The number of keys with this prefix.
fn count(member: &SingleNode, prefix: &str) -> usize {
    let keys = member.etcdctl(&format!("get {prefix} --prefix --keys-only"));
    keys.assert_success().split_whitespace().count()
}

fn put() -> Bytes {
    framed(&requests::put("k", ""))
}

fn watch() -> Bytes {
    framed(&create(watch_of("k", "")))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_lock_or_campaign_leaves_the_queue() {
    let dir = tempfile::tempdir().unwrap();
    let lock = framed(&LockRequest { name: "lock".into(), lease: 0 });
    let campaign = framed(&CampaignRequest { name: "election".into(), ..Default::default() });
    let cases = [
        ("/v3lockpb.Lock/Lock", "lock/", lock),
        ("/v3electionpb.Election/Campaign", "election/", campaign),
    ];
    for (kind, member) in both(dir.path(), &[]) {
        let client = connect(member.client, 1 << 20).await;
        for (path, prefix, request) in &cases {
            let call = async |timeout| {
                let (response, mut stream) =
                    open(&client, path, &[("grpc-timeout", timeout)]).await;
                send(&mut stream, request.clone(), true).await;
                outcome(response).await
            };
            assert_eq!(call("1H").await, "0", "{kind}: {path}");
            let started = Instant::now();
            let status = call("500m").await;
            assert!(started.elapsed() >= Duration::from_millis(500), "{kind}: {path}");
            // In etcd, the handler's status races with a RST_STREAM.
            assert!(status == "4" || (kind == "etcd" && status != "0"), "{kind}: {path}: {status}");
            if kind == "ours" {
                // These expire before, during and after the transaction that creates the key.
                for timeout in ["1n", "100u", "500u", "1m", "2m", "5m", "20m"] {
                    assert_eq!(call(timeout).await, "4", "{path}: {timeout}");
                }
            }
            block_until("only the holder's key", POLLING, || count(&member, prefix) == 1);
            assert!(started.elapsed() < TEST_TIMEOUT, "{kind}: {path}");
        }
        if kind == "ours" {
            let expired = r#"grpc_server_handled_total{grpc_code="DeadlineExceeded",grpc_method="Lock",grpc_service="v3lockpb.Lock",grpc_type="unary"}"#;
            assert!(metric(member.client, expired) > 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_rpc_ends_at_its_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let observe = framed(&LeaderRequest { name: "election".into() });
    // Path, request, whether the request is complete, the client's window, and the acceptable outcomes.
    let cases = [
        (WATCH, watch(), false, 1 << 20, &["4"][..]),
        ("/etcdserverpb.Lease/LeaseKeepAlive", Bytes::new(), false, 1 << 20, &["4"]),
        ("/v3electionpb.Election/Observe", observe, true, 1 << 20, &["4"]),
        (PUT, put().slice(..6), false, 1 << 20, &["4"]),
        // Blocked by flow control in the middle of a message, unless the machine is too slow to get that far.
        (WATCH, watch(), false, 3, &["CANCEL", "4"]),
    ];
    for (kind, member) in both(dir.path(), &[]) {
        for (path, request, is_complete, window, expected) in cases.clone() {
            let client = connect(member.client, window).await;
            let (response, mut stream) = open(&client, path, TIMEOUT).await;
            send(&mut stream, request, is_complete).await;
            if kind == "etcd" && window == 3 {
                // etcd's trailers can stay queued behind the blocked data.
                continue;
            }
            let status = outcome(response).await;
            assert!(kind == "etcd" || expected.contains(&status.as_str()), "{path}: {status}");
        }
        block_until("the watchers to be removed", POLLING, || {
            metric(member.client, "etcd_debugging_mvcc_watcher_total") == 0
        });
    }
}

#[test]
fn a_gateway_stream_ends_at_its_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let member = SingleNode::plain(programs::server(), dir.path(), "m1", &[]);
    let url = format!("http://127.0.0.1:{}/v3/watch", member.client);
    let body = r#"{"create_request":{"key":"aw=="}}"#;
    let args = ["-sS", "--max-time", "30", "-H", "Grpc-Timeout: 2S", "-d", body, &url];
    let text = curl(&args).assert_success();
    assert!(text.contains(r#"{"code":4,"message":"context deadline exceeded"}"#), "{text}");
}

/// The HTTP status and the gRPC status of a put with these headers.
async fn put_with(
    port: u16,
    method: &str,
    content_type: &str,
    timeout: &str,
) -> (u16, Option<tonic::Status>) {
    let request = http::Request::builder()
        .method(method)
        .uri(format!("http://localhost{PUT}"))
        .header("content-type", content_type)
        .header("grpc-timeout", timeout);
    let mut client = connect(port, 1 << 20).await.ready().await.unwrap();
    let (response, mut stream) = client.send_request(request.body(()).unwrap(), false).unwrap();
    send(&mut stream, put(), true).await;
    let response = response.await.unwrap();
    (response.status().as_u16(), tonic::Status::from_header_map(response.headers()))
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_rpcs_are_rejected_and_not_executed() {
    const GRPC: &str = "application/grpc";
    let dir = tempfile::tempdir().unwrap();
    let members: Vec<_> = both(dir.path(), &[]).collect();
    let cases = [
        ("GET", "1H", 405),
        ("PUT", "1H", 405),
        ("POST", "0n", 200),
        ("POST", "5", 400),
        ("POST", "5s", 400),
        ("POST", "-5S", 400),
        ("POST", "123456789S", 400),
    ];
    for (method, timeout, expected) in cases {
        let mut statuses = Vec::new();
        for (kind, member) in &members {
            let (code, status) = put_with(member.client, method, GRPC, timeout).await;
            assert_eq!(code, expected, "{kind}: {method} {timeout}");
            statuses.push(status.map(|status| (status.code(), status.message().to_owned())));
        }
        assert_eq!(statuses[0], statuses[1], "{method} {timeout}");
    }
    let body = dir.path().join("put");
    std::fs::write(&body, put()).unwrap();
    for (kind, member) in &members {
        let (code, _) = put_with(member.client, "POST", "application/grpc-web", "1H").await;
        assert_eq!(code, 415, "{kind}");
        let (url, body) =
            (format!("http://127.0.0.1:{}{PUT}", member.client), format!("@{}", body.display()));
        let args = [
            "-sS",
            "--http1.1",
            "-H",
            "content-type: application/grpc",
            "--data-binary",
            &body,
            &url,
        ];
        let text = curl(&args).assert_success();
        assert_eq!(text, "404 page not found\n", "{kind}");
        assert_eq!(count(member, "k"), 0, "{kind}");
        assert_eq!(put_with(member.client, "POST", "application/grpc+proto", "1H").await.0, 200);
        assert_eq!(count(member, "k"), 1, "{kind}");
    }
}

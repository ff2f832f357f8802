//! Checks that the WAL stores a request's bytes exactly as the client sent them.

use crate::support::requests::b;
use crate::wire::Caller;
use bytes::Bytes;
use prost::Message;
use quorate_proto::etcdserverpb as pb;
use std::path::Path;
use testbed::{Cluster, programs};

/// Sends a message byte for byte.
async fn send(url: &str, method: &str, message: &[u8]) {
    let socket = tokio::net::TcpStream::connect(url.trim_start_matches("http://")).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("{url}/etcdserverpb.KV/{method}"));
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    let (answer, mut stream) = client.send_request(request, false).unwrap();
    let prefixed = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
    stream.send_data(prefixed.into(), true).unwrap();
    assert_eq!(answer.await.unwrap().headers().get("grpc-message"), None);
}

/// Encodes the value before the key. That is valid protobuf, but none of our encoders would produce it.
fn reversed(key: &str, value: Bytes) -> Vec<u8> {
    let value = pb::PutRequest { value, ..Default::default() };
    let key = pb::PutRequest { key: b(key), ..Default::default() };
    [value.encode_to_vec(), key.encode_to_vec()].concat()
}

fn in_field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::bytes::encode(number, &content.to_vec(), &mut field);
    field
}

/// The start of a member's WAL. The rest of the file is preallocated space.
fn log_of(data_dir: &Path) -> Vec<u8> {
    let first = data_dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let mut log = std::fs::read(first).unwrap();
    log.truncate(1 << 20);
    log
}

/// The WAL has the client's bytes on both the leader and a follower. Unknown fields are dropped.
#[tokio::test]
async fn a_put_is_logged_as_it_was_sent() {
    let dir = tempfile::tempdir().unwrap();
    let program = programs::server();
    let mut cluster = Cluster::launch(program, dir.path(), 3, &[]);
    let urls = cluster.client_urls();
    let value: Bytes = (0..40_000).map(|n| (n % 251) as u8).collect();
    let sent = ["k0", "k1", "k2"].map(|key| reversed(key, value.clone()));
    for (url, message) in urls.iter().zip(&sent) {
        send(url, "Put", message).await;
    }
    // `TxnRequest.success` and `RequestOp.request_put` are both field 2.
    let txn = in_field(2, &in_field(2, &reversed("k4", value.clone())));
    send(&urls[0], "Txn", &txn).await;
    let unknown = &in_field(15, b"of a later release")[..];
    send(&urls[0], "Put", &[&reversed("k3", value.clone())[..], unknown].concat()).await;

    for url in &urls {
        let all = pb::RangeRequest { key: b("k"), range_end: b("l"), ..Default::default() };
        let pairs = Caller::to(url).await.kv().range(all).await.unwrap().into_inner().kvs;
        assert_eq!(pairs.iter().filter(|pair| pair.value == value).count(), 5, "{url}");
    }
    cluster.stop().unwrap();
    for member in ["m1", "m2", "m3"] {
        let log = log_of(&dir.path().join(member));
        let holds = |bytes: &[u8]| log.windows(bytes.len()).any(|window| window == bytes);
        assert!(sent.iter().all(|message| holds(message)) && holds(&txn));
        assert!(!holds(unknown));
    }
}

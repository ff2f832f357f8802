//! Compressed RPCs behave as in etcd 3.7.4, and the size limit applies after decompression.

use super::calls::{connect, flagged, open, send};
use super::fixture::{SingleNode, etcd};
use crate::support::requests::{create, put, range, watch_of};
use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use prost::Message;
use std::io::{Read, Write};
use testbed::programs;

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";

fn zipped(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn encoded_put(bytes: usize) -> Vec<u8> {
    put("key", vec![b'v'; bytes]).encode_to_vec()
}

/// What a client observes: the response encoding, the first message's compression flag and decompressed length, and the status.
#[derive(Debug, PartialEq, Eq)]
struct Observed {
    encoding: Option<String>,
    flag: Option<u8>,
    is_valid: bool,
    status: String,
    text: String,
}

fn text(headers: &http::HeaderMap, name: &str) -> Option<String> {
    headers.get(name).map(|value| value.to_str().unwrap().to_owned())
}

/// Decodes a status message, because servers may differ in which characters they escape.
fn unescaped(text: &str) -> String {
    let mut parts = text.split('%');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (code, rest) = part.split_at(2);
        plain.push(char::from(u8::from_str_radix(code, 16).unwrap()));
        plain.push_str(rest);
    }
    plain
}

/// Sends one message and reads to the end, or, on a stream, to the first message.
async fn ask(port: u16, path: &str, headers: &[(&str, &str)], message: Bytes) -> Observed {
    let client = connect(port, 1 << 20).await;
    let (response, mut stream) = open(&client, path, headers).await;
    let is_stream = path.ends_with("/Watch");
    send(&mut stream, message, !is_stream).await;
    let response = response.await.unwrap();
    let head = response.headers().clone();
    let mut body = response.into_body();
    let mut bytes = BytesMut::new();
    while let Some(data) = body.data().await {
        let data = data.unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        bytes.extend_from_slice(&data);
        if is_stream {
            break;
        }
    }
    let trailers = if is_stream { None } else { body.trailers().await.unwrap() };
    let reported = trailers.unwrap_or_else(|| head.clone());
    let flag = bytes.first().copied();
    let is_valid = match flag {
        None => false,
        Some(0) => true,
        Some(_) => GzDecoder::new(&bytes[5..]).read_to_end(&mut Vec::new()).is_ok(),
    };
    Observed {
        encoding: text(&head, "grpc-encoding"),
        flag,
        is_valid,
        status: text(&reported, "grpc-status").unwrap_or_default(),
        text: unescaped(&text(&reported, "grpc-message").unwrap_or_default()),
    }
}

/// Covers valid and invalid compressed requests, and the client's encoding headers.
#[tokio::test]
async fn compressed_rpcs_match_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let ours = SingleNode::plain(programs::server(), dir.path(), "ours", &[]);
    let etcd = SingleNode::plain(&etcd(), dir.path(), "etcd", &[]);
    let gzip: &[(&str, &str)] = &[("grpc-encoding", "gzip"), ("grpc-accept-encoding", "gzip")];
    let range = range("key", "").encode_to_vec();
    let watch = zipped(&create(watch_of("key", "")).encode_to_vec());
    type Case<'a> = (&'a str, &'a str, &'a [(&'a str, &'a str)], Bytes);
    let cases: [Case<'_>; 14] = [
        ("uncompressed", PUT, &[], flagged(0, &encoded_put(1000))),
        ("compressed", PUT, gzip, flagged(1, &zipped(&encoded_put(1000)))),
        ("compressed, large", PUT, gzip, flagged(1, &zipped(&encoded_put(1 << 20)))),
        ("a large response", RANGE, gzip, flagged(1, &zipped(&range))),
        ("gzip declared, but uncompressed", PUT, gzip, flagged(0, &encoded_put(1000))),
        (
            "compressed, without grpc-accept-encoding",
            RANGE,
            &[("grpc-encoding", "gzip")],
            flagged(1, &zipped(&range)),
        ),
        (
            "uncompressed, with grpc-accept-encoding",
            RANGE,
            &[("grpc-accept-encoding", "gzip")],
            flagged(0, &range),
        ),
        ("identity declared", RANGE, &[("grpc-encoding", "identity")], flagged(0, &range)),
        ("on a stream", "/etcdserverpb.Watch/Watch", gzip, flagged(1, &watch)),
        ("too large after decompression", PUT, gzip, flagged(1, &zipped(&encoded_put(10 << 20)))),
        ("noise", PUT, gzip, flagged(1, &[7; 100])),
        ("compressed, without grpc-encoding", PUT, &[], flagged(1, &zipped(&encoded_put(1)))),
        (
            "identity declared, but compressed",
            PUT,
            &[("grpc-encoding", "identity")],
            flagged(1, &[1]),
        ),
        ("unknown encoding", PUT, &[("grpc-encoding", "snappy")], flagged(1, &[1])),
    ];
    for (name, path, headers, message) in cases {
        let ours = ask(ours.client, path, headers, message.clone()).await;
        let etcd = ask(etcd.client, path, headers, message).await;
        println!("{name}: {etcd:?}");
        assert_eq!(ours, etcd, "{name}");
    }
}

/// A client library with compression enabled works with every service.
#[tokio::test]
async fn a_client_that_compresses() {
    use quorate_proto::etcdserverpb as pb;
    use tonic::codec::CompressionEncoding::Gzip;
    let dir = tempfile::tempdir().unwrap();
    let member = SingleNode::plain(programs::server(), dir.path(), "m1", &[]);
    let channel = tonic::transport::Endpoint::new(member.url()).unwrap().connect().await.unwrap();
    macro_rules! client {
        ($client:path) => {
            <$client>::new(channel.clone()).send_compressed(Gzip).accept_compressed(Gzip)
        };
    }
    type Channel = tonic::transport::Channel;
    let mut kv = client!(pb::kv_client::KvClient<Channel>);
    let value = vec![b'v'; 100_000];
    kv.put(put("a", &value)).await.unwrap();
    let got = kv.range(range("a", "")).await.unwrap();
    assert_eq!(got.into_inner().kvs[0].value, value);
    let mut lease = client!(pb::lease_client::LeaseClient<Channel>);
    lease.lease_grant(pb::LeaseGrantRequest { ttl: 100, id: 7 }).await.unwrap();
    let mut cluster = client!(pb::cluster_client::ClusterClient<Channel>);
    cluster.member_list(pb::MemberListRequest::default()).await.unwrap();
    let mut maintenance = client!(pb::maintenance_client::MaintenanceClient<Channel>);
    maintenance.status(pb::StatusRequest {}).await.unwrap();
    let mut auth = client!(pb::auth_client::AuthClient<Channel>);
    auth.auth_status(pb::AuthStatusRequest {}).await.unwrap();
}

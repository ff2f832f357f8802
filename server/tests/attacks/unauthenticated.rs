//! Calls every RPC without a token and with an invalid one, so that a new RPC without an authentication check fails at once.

use super::fixture::{Caller, Fixture, TIMEOUT};
use crate::support::requests::{always, create, range, watch_of};
use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::v3electionpb as epb;
use testbed::programs;
use tokio_stream::StreamExt;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Code, Status};

/// A codec that passes messages through as bytes.
#[derive(Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Raw;
    type Decoder = Raw;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Raw {
        Raw
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// The paths of all methods in the descriptors, including the peer protocol.
fn methods() -> Vec<String> {
    let set = prost_types::FileDescriptorSet::decode(quorate_proto::DESCRIPTORS).unwrap();
    let mut paths = Vec::new();
    for file in &set.file {
        for service in &file.service {
            let of = |method: &prost_types::MethodDescriptorProto| {
                format!("/{}.{}/{}", file.package(), service.name(), method.name())
            };
            paths.extend(service.method.iter().map(of));
        }
    }
    paths
}

/// A message that passes request validation.
fn message(path: &str) -> Vec<u8> {
    let leader = epb::LeaderKey { name: "k".into(), key: "k".into(), rev: 1, lease: 1 };
    match path {
        "/etcdserverpb.KV/Txn" => always(vec![Op::RequestRange(range("k", ""))]).encode_to_vec(),
        "/etcdserverpb.Watch/Watch" => create(watch_of("k", "")).encode_to_vec(),
        "/etcdserverpb.Cluster/MemberAdd" => {
            let peer_ur_ls = vec!["http://127.0.0.1:1".to_owned()];
            pb::MemberAddRequest { peer_ur_ls, is_learner: true }.encode_to_vec()
        }
        "/v3electionpb.Election/Proclaim" => {
            epb::ProclaimRequest { leader: Some(leader), value: "v".into() }.encode_to_vec()
        }
        "/v3electionpb.Election/Resign" => {
            epb::ResignRequest { leader: Some(leader) }.encode_to_vec()
        }
        "/etcdserverpb.KV/Compact" => vec![0x08, 1],
        // The first field is a key or a name.
        path if ["KV/", "Auth/", "Lock/", "Election/"].iter().any(|part| path.contains(part)) => {
            vec![0x0a, 1, b'k']
        }
        _ => Vec::new(),
    }
}

/// The server's first response: its error, or the contents of the first message.
async fn first_response(caller: &Caller, path: &str) -> (Option<Code>, String) {
    let mut client = tonic::client::Grpc::new(caller.channel.clone());
    client.ready().await.unwrap();
    // Keep the request stream open, because some RPCs end when it does.
    let requests = tokio_stream::iter([message(path)]).chain(tokio_stream::pending());
    let unary = tokio_stream::iter([message(path)]);
    let is_stream = ["Watch/Watch", "LeaseKeepAlive", "Peer/Append", "Peer/Relay"];
    let path_and_query = path.parse().unwrap();
    let answer = if is_stream.iter().any(|end| path.ends_with(end)) {
        client.streaming(caller.request(requests), path_and_query, Raw).await
    } else {
        client.streaming(caller.request(unary), path_and_query, Raw).await
    };
    let output = match answer {
        Err(status) => Err(status),
        Ok(answer) => {
            let mut stream = answer.into_inner();
            tokio::time::timeout(TIMEOUT, stream.message()).await.unwrap()
        }
    };
    match output {
        Err(status) => (Some(status.code()), status.message().to_owned()),
        Ok(message) => (None, String::from_utf8_lossy(&message.unwrap_or_default()).into_owned()),
    }
}

/// On every member, anonymous clients and forged tokens can use only the RPCs that need no authentication.
#[tokio::test]
async fn every_rpc_requires_authentication() {
    let fixture = Fixture::start(programs::server(), 3, &[]);
    fixture.with_alice(&[]).await;
    let paths = methods();
    assert!(paths.len() > 45, "{paths:?}");
    let mut open = Vec::new();
    for member in 0..3 {
        let anonymous = fixture.anonymous_at(member);
        let foreign_token =
            Caller { token: Some("abcdefghijklmnop.1".to_owned()), ..fixture.anonymous_at(member) };
        for (who, caller, refusal) in [
            ("nobody", anonymous, "etcdserver: user name is empty"),
            ("wrong-token", foreign_token, "etcdserver: invalid auth token"),
        ] {
            for path in &paths {
                let (code, text) = first_response(&caller, path).await;
                let is_refused = text.contains(refusal)
                    // The peer protocol is served on a different port.
                    || (path.starts_with("/quoratepb.") && code == Some(Code::Unimplemented))
                    // etcd uses this message for every error, and no data is returned.
                    || (path.ends_with("/Observe") && text == "election: observe closed early");
                if !is_refused {
                    open.push(format!("{who} {path} {code:?}"));
                }
            }
        }
    }
    open.sort_unstable();
    open.dedup();
    let login = "/etcdserverpb.Auth/Authenticate Some(InvalidArgument)";
    let expected = [
        format!("nobody {}", "/etcdserverpb.Auth/AuthStatus None"),
        format!("nobody {login}"),
        format!("wrong-token {login}"),
    ];
    assert_eq!(open, expected);
}

//! Tests connections over an in-memory pipe, with the `h2` client and with raw frames for invalid input.

use super::connection::{CONNECTION_WINDOW, Connection, Limits};
use super::frame::{
    DATA, END_HEADERS, END_STREAM, ErrorCode, FrameHeader, GOAWAY, HEADERS, PING, RST_STREAM,
    SETTINGS, WINDOW_UPDATE, put_frame_header,
};
use super::fuzzing::LIMITS;
use crate::echo::{Echo, MESSAGE_MAX};
use bytes::{Bytes, BytesMut};
use h2::client::SendRequest;
use proptest::prelude::*;
use std::future::poll_fn;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

/// Serves one end of a pipe and returns the other. The client must not send the preface.
fn served(bytes_max: usize, limits: Limits) -> DuplexStream {
    let (client, server) = duplex(100_000);
    tokio::spawn(async move {
        let mut connection = Connection::new(server, Echo::new(bytes_max), &limits);
        poll_fn(|cx| connection.poll(cx)).await;
        // The client may be gone already.
        let _ = connection.close().await;
    });
    client
}

/// An `h2` client with this initial stream window.
async fn client(window: u32) -> SendRequest<Bytes> {
    let mut pipe = served(64 << 20, LIMITS);
    let mut preface = h2::client::Builder::new();
    preface.initial_window_size(window);
    // Strips the preface, which `Connection` does not expect.
    let (ours, mut theirs) = duplex(100_000);
    tokio::spawn(async move {
        theirs.read_exact(&mut [0; 24]).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut theirs, &mut pipe).await;
    });
    let (client, connection) = preface.handshake(ours).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Sends a request, and returns the HTTP status, the body and `grpc-status`.
async fn send_and_read(
    client: &SendRequest<Bytes>,
    path: &str,
    mut body: Bytes,
) -> (u16, Bytes, String) {
    let request = http::Request::post(format!("http://localhost{path}")).body(()).unwrap();
    let mut client = client.clone().ready().await.unwrap();
    let (answer, mut sender) = client.send_request(request, false).unwrap();
    while !body.is_empty() {
        sender.reserve_capacity(body.len());
        let Some(Ok(room)) = poll_fn(|cx| sender.poll_capacity(cx)).await else { break };
        sender.send_data(body.split_to(room), false).unwrap();
    }
    // The server may already have closed the stream.
    let _ = sender.send_data(Bytes::new(), true);
    let (head, mut body) = answer.await.unwrap().into_parts();
    let mut all = BytesMut::new();
    while let Some(piece) = body.data().await {
        let piece = piece.unwrap();
        body.flow_control().release_capacity(piece.len()).unwrap();
        all.extend_from_slice(&piece);
    }
    let trailers = body.trailers().await.unwrap().unwrap_or(head.headers);
    let status = trailers.get("grpc-status").map_or("", |value| value.to_str().unwrap());
    (head.status.as_u16(), all.freeze(), status.to_owned())
}

fn message(bytes: usize) -> Bytes {
    let prefix = u32::try_from(bytes).unwrap().to_be_bytes();
    [&[0], &prefix[..], &vec![b'm'; bytes]].concat().into()
}

#[tokio::test]
async fn all_sizes_echo_with_any_window() {
    for window in [1, 1000, 65_535, 1 << 20] {
        let client = client(window).await;
        let sizes = if window == 1 { &[0, 1, 100][..] } else { &[0, 1, 16_384, 70_000, 3_000_000] };
        for &size in sizes {
            let body = Bytes::from(vec![b'b'; size]);
            let (status, answer, _) = send_and_read(&client, "/echo", body.clone()).await;
            assert!(status == 200 && answer == body, "{window} {size}");
            let (_, answer, status) =
                send_and_read(&client, "/test.Test/Echo", message(size)).await;
            assert!(status == "0" && answer == message(size), "{window} {size}");
        }
    }
}

#[tokio::test]
async fn a_fast_download_does_not_starve_other_sockets() {
    let mut input = BytesMut::new();
    let mut put = |kind, flags, stream, payload: &[u8]| {
        put_frame_header(&mut input, payload.len(), kind, flags, stream);
        input.extend_from_slice(payload);
    };
    // Windows of 1 GiB, so that flow control never pauses the responses.
    put(SETTINGS, 0, 0, &[0, 4, 0x40, 0, 0, 0]);
    put(WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]);
    for stream in [1, 3, 5, 7] {
        put(HEADERS, END_HEADERS, stream, b"\x83\x86\x04\x06/large");
        put(DATA, END_STREAM, stream, MESSAGE_MAX.to_string().as_bytes());
    }
    let serve = async move {
        let ((_open, silence), mut sent) = (duplex(1), Vec::new());
        let socket = tokio::io::join(AsyncReadExt::chain(&input[..], silence), &mut sent);
        let mut connection = Connection::new(socket, Echo::new(64 << 20), &LIMITS);
        let (other, _) = tokio::net::UnixStream::pair().unwrap();
        tokio::select! {
            biased;
            ready = other.readable() => ready.unwrap(),
            () = poll_fn(|cx| connection.poll(cx)) => panic!("the connection ended"),
        }
        drop(connection);
        sent.len()
    };
    let sent = tokio::spawn(serve).await.unwrap();
    assert!((1 << 20..2 * MESSAGE_MAX).contains(&sent), "{sent}");
}

#[tokio::test]
async fn a_truncated_prefix_fails_only_its_rpc() {
    let client = client(1 << 20).await;
    for bytes in 1..5 {
        let (_, _, status) = send_and_read(&client, "/test.Test/Echo", vec![0; bytes].into()).await;
        assert_eq!(status, "12", "{bytes}");
    }
    let (_, answer, _) = send_and_read(&client, "/test.Test/Echo", message(3)).await;
    assert_eq!(answer, message(3));
}

#[tokio::test]
async fn the_connection_window_is_replenished() {
    let client = client(1 << 20).await;
    let body = Bytes::from(vec![b'b'; CONNECTION_WINDOW as usize / 2]);
    for _ in 0..5 {
        let pending_response = send_and_read(&client, "/echo", body.clone());
        let (_, answer, _) =
            tokio::time::timeout(Duration::from_secs(60), pending_response).await.unwrap();
        assert!(answer == body);
    }
}

#[tokio::test]
async fn concurrent_requests_get_their_own_responses() {
    let client = client(65_535).await;
    let calls = (0..1000).map(|n: usize| {
        let client = client.clone();
        tokio::spawn(async move {
            let (path, body) = match n % 3 {
                0 => ("/echo", Bytes::from(n.to_string().repeat(n))),
                1 => ("/test.Test/Echo", message(n * 40)),
                _ => ("/large", Bytes::from((n * 100).to_string())),
            };
            let (_, answer, _) = send_and_read(&client, path, body.clone()).await;
            if n % 3 == 2 { answer.len() == n * 100 } else { answer == body }
        })
    });
    for (n, call) in futures::future::join_all(calls).await.into_iter().enumerate() {
        assert!(call.unwrap(), "{n}");
    }
}

/// A wakeup after a stream has closed must not stop the slot's next stream from being woken.
#[tokio::test]
async fn late_wakeups_are_harmless() {
    let client = client(65_535).await;
    for _ in 0..10 {
        let request = http::Request::post("http://localhost/test.Test/Never").body(()).unwrap();
        let mut ready = client.clone().ready().await.unwrap();
        let (answer, mut sender) = ready.send_request(request, false).unwrap();
        sender.send_data(message(1), true).unwrap();
        send_and_read(&client, "/later", Bytes::new()).await;
        drop((answer, sender));
        let later = send_and_read(&client, "/later", Bytes::new());
        tokio::time::timeout(Duration::from_secs(60), later).await.unwrap();
    }
}

/// Incomplete, compressed and oversized messages bypass the unary fast path.
#[tokio::test]
async fn irregular_messages_take_the_general_path() {
    let client = client(65_535).await;
    let too_long = message(MESSAGE_MAX + 1);
    for body in
        [Bytes::new(), message(10).slice(..9), Bytes::from_static(b"\x01\0\0\0\x01x"), too_long]
    {
        let (_, _, status) = send_and_read(&client, "/test.Test/Echo", body).await;
        assert_eq!(status, "12");
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    put_frame_header(&mut bytes, payload.len(), kind, flags, stream);
    bytes.extend_from_slice(payload);
    bytes.to_vec()
}

/// `GET http://a/x` without a table.
const GET: &[u8] = b"\x82\x86\x04\x02/x\x01\x01a";
/// `POST http://a/test.Test/Never`.
const CALL: &[u8] = b"\x83\x86\x04\x10/test.Test/Never\x01\x01a";

/// Sends valid settings and then `frames`. Returns the type and error code of the server's RST_STREAM or GOAWAY, if any.
async fn protocol_error(frames: &[Vec<u8>]) -> Option<(u8, u32)> {
    let mut pipe = served(1 << 20, LIMITS);
    pipe.write_all(&[frame(SETTINGS, 0, 0, &[]), frames.concat()].concat()).await.unwrap();
    pipe.write_all(&frame(PING, 0, 0, b"the end.")).await.unwrap();
    loop {
        let mut head = [0; 9];
        pipe.read_exact(&mut head).await.ok()?;
        let head = FrameHeader::read(&head).unwrap();
        let mut payload = vec![0; head.length];
        pipe.read_exact(&mut payload).await.ok()?;
        let at = match head.kind {
            RST_STREAM => 0,
            GOAWAY => 4,
            PING if payload == b"the end." => return None,
            _ => continue,
        };
        return Some((head.kind, u32::from_be_bytes(payload[at..at + 4].try_into().unwrap())));
    }
}

/// A violation resets the stream, or closes the connection if the shared state is no longer reliable.
#[tokio::test]
async fn protocol_violations_get_the_right_error_code() {
    let headers = |stream, block: &[u8]| frame(HEADERS, END_HEADERS | END_STREAM, stream, block);
    let open = |stream, block: &[u8]| frame(HEADERS, END_HEADERS, stream, block);
    let twice = [GET, b"\x82"].concat();
    let late = [GET, b"\x00\x01a\x01b\x86"].concat();
    let stream = |reason| Some((RST_STREAM, reason as u32));
    let connection = |reason| Some((GOAWAY, reason as u32));
    let window = |stream, more: u32| frame(WINDOW_UPDATE, 0, stream, &more.to_be_bytes());
    let cases = [
        ("a valid request", vec![headers(1, GET)], None),
        ("no path", vec![headers(1, b"\x82\x86")], stream(ErrorCode::Protocol)),
        ("two methods", vec![headers(1, &twice)], stream(ErrorCode::Protocol)),
        ("a scheme after a header", vec![headers(1, &late)], stream(ErrorCode::Protocol)),
        (
            "upper case",
            vec![headers(1, &[GET, b"\x00\x01A\x01b"].concat())],
            stream(ErrorCode::Protocol),
        ),
        ("an even stream ID", vec![headers(2, GET)], connection(ErrorCode::Protocol)),
        ("no stream", vec![headers(0, GET)], connection(ErrorCode::Protocol)),
        (
            "a decreasing stream ID",
            vec![headers(3, GET), headers(1, GET)],
            stream(ErrorCode::StreamClosed),
        ),
        ("invalid HPACK", vec![headers(1, b"\xff\xff")], connection(ErrorCode::Compression)),
        ("data before headers", vec![frame(DATA, 0, 1, b"x")], connection(ErrorCode::Protocol)),
        (
            "data after the end",
            vec![open(1, CALL), frame(DATA, 1, 1, &message(1)), frame(DATA, 0, 1, b"x")],
            stream(ErrorCode::StreamClosed),
        ),
        (
            "headers after the end",
            vec![open(1, CALL), frame(DATA, 1, 1, &message(1)), headers(1, CALL)],
            stream(ErrorCode::StreamClosed),
        ),
        (
            "another frame among headers",
            vec![frame(HEADERS, 0, 1, GET), frame(PING, 0, 0, &[0; 8])],
            connection(ErrorCode::Protocol),
        ),
        ("zero stream increment", vec![open(1, CALL), window(1, 0)], stream(ErrorCode::Protocol)),
        ("zero connection increment", vec![window(0, 0)], connection(ErrorCode::Protocol)),
        (
            "stream window overflow",
            vec![open(1, CALL), window(1, 0x7fff_ffff)],
            stream(ErrorCode::FlowControl),
        ),
        (
            "connection window overflow",
            vec![window(0, 0x7fff_ffff)],
            connection(ErrorCode::FlowControl),
        ),
        ("PUSH_PROMISE", vec![frame(5, 0, 1, &[0; 4])], connection(ErrorCode::Protocol)),
        ("an unknown frame", vec![frame(99, 0, 1, &[0; 4])], None),
        ("a short ping", vec![frame(PING, 0, 0, &[0; 7])], connection(ErrorCode::FrameSize)),
        (
            "too much padding",
            vec![open(1, CALL), frame(DATA, 8, 1, &[9, 0])],
            connection(ErrorCode::Protocol),
        ),
    ];
    for (name, frames, expected) in cases {
        assert_eq!(protocol_error(&frames).await, expected, "{name}");
    }
    let many: Vec<_> = (0..101).map(|n| open(2 * n + 1, CALL)).collect();
    assert_eq!(protocol_error(&many).await, stream(ErrorCode::Refused));
}

#[tokio::test]
async fn shutdown_finishes_open_streams_and_ignores_new_ones() {
    let (mut pipe, server) = duplex(100_000);
    let mut connection = Connection::new(server, Echo::new(1 << 20), &LIMITS);
    let open = frame(HEADERS, END_HEADERS, 1, b"\x83\x86\x04\x05/echo\x01\x01a");
    pipe.write_all(&[frame(SETTINGS, 0, 0, &[]), open].concat()).await.unwrap();
    let step = poll_fn(|cx| std::task::Poll::Ready(connection.poll(cx).is_pending()));
    assert!(step.await);
    connection.begin_shutdown();
    let serving = tokio::spawn(async move { poll_fn(|cx| connection.poll(cx)).await });
    let mut kinds = Vec::new();
    loop {
        let mut head = [0; 9];
        if pipe.read_exact(&mut head).await.is_err() {
            break;
        }
        let head = FrameHeader::read(&head).unwrap();
        let mut payload = vec![0; head.length];
        pipe.read_exact(&mut payload).await.unwrap();
        kinds.push((head.kind, head.stream));
        if head.kind == PING {
            let late = frame(HEADERS, END_HEADERS | END_STREAM, 3, GET);
            let rest = frame(DATA, END_STREAM, 1, b"all");
            let bytes = [frame(PING, 1, 0, &payload), late, rest].concat();
            pipe.write_all(&bytes).await.unwrap();
        }
    }
    serving.await.unwrap();
    assert_eq!(kinds.iter().filter(|kind| **kind == (GOAWAY, 0)).count(), 2);
    assert!(
        kinds.contains(&(DATA, 1)) && !kinds.iter().any(|(_, stream)| *stream == 3),
        "{kinds:?}"
    );
}

/// Random frames on a few streams. Most sequences are invalid.
fn frames() -> impl Strategy<Value = Vec<u8>> {
    let block = prop_oneof![
        Just(GET.to_vec()),
        Just(CALL.to_vec()),
        Just(b"\x83\x86\x04\x05/echo\x01\x01a".to_vec()),
        proptest::collection::vec(any::<u8>(), 0..40),
    ];
    let payload = prop_oneof![
        block,
        Just(message(30).to_vec()),
        Just(vec![0, 4, 0, 0, 0, 9]),
        any::<[u8; 4]>().prop_map(|bytes| bytes.to_vec()),
        any::<[u8; 8]>().prop_map(|bytes| bytes.to_vec()),
    ];
    let one = (0..11_u8, any::<u8>(), 0..8_u32, payload)
        .prop_map(|(kind, flags, stream, payload)| frame(kind, flags, stream, &payload));
    proptest::collection::vec(one, 1..60).prop_map(|all| all.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_frames_never_panic_or_truncate_output(bytes in frames(), piece in 1..200_usize) {
        super::fuzzing::feed(&bytes, piece);
    }
}

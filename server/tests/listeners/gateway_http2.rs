//! The JSON gateway over HTTP/2. With TLS it matches etcd 3.7.4. It also works without TLS, where etcd serves only gRPC.

use super::calls;
use super::fixture::{HTTP, HTTPS, SingleNode, certificate_flags, curl};
use bytes::{Bytes, BytesMut};
use h2::client::SendRequest;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use testbed::{Pki, both_servers, programs};

/// Path and body. A request without a body is a GET.
const REQUESTS: &[(&str, Option<&str>)] = &[
    ("/v3/kv/put", Some(r#"{"key":"Zm9v","value":"YmFy"}"#)),
    ("/v3/kv/range", Some(r#"{"key":"Zm9v","count_only":true}"#)),
    ("/v3/kv/range", Some(r#"{"key":"Zm9v","revision":"99"}"#)),
    ("/v3/kv/range", Some("{no json")),
    ("/v3/auth/enable", Some("{}")),
    ("/v3/lease/keepalive", Some(r#"{"ID":"1"}{"ID":"2"}"#)),
    ("/v3/no/such/path", Some("{}")),
    ("/v3/kv/range", None),
    ("/health", None),
    ("/nothing", None),
];

/// The status, HTTP version, content type and body, with cluster-specific values masked.
fn answer(flags: &[&str], url: &str, body: Option<&str>) -> String {
    let format = "\n%{http_version} %{http_code} %{content_type}";
    let mut args = vec!["-sS", "--max-time", "30", "-w", format];
    args.extend_from_slice(flags);
    if let Some(body) = body {
        args.extend(["-d", body]);
    }
    args.push(url);
    // If there is no response, the empty output is compared.
    let output = curl(&args).out;
    let lines = output.lines().map(|line| match serde_json::from_str(line) {
        Ok(serde_json::Value::Object(mut object)) => {
            object.remove("header");
            if let Some(result) = object.get_mut("result").and_then(|result| result.as_object_mut())
            {
                result.remove("header");
            }
            serde_json::Value::Object(object).to_string()
        }
        _ => line.to_owned(),
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// With TLS the responses match etcd's, and without TLS they are the same as with it.
#[test]
fn the_gateway_speaks_http2() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let args = certificate_flags(&pki);
    let ca = pki.ca().display().to_string();
    let mut all = Vec::new();
    for (kind, program) in both_servers() {
        let member = SingleNode::start(&program, dir.path(), kind, (&[HTTP, HTTPS], HTTP), &args);
        let over = |flags: &[&str], scheme: &str| -> Vec<String> {
            let url = |path: &str| format!("{scheme}://127.0.0.1:{}{path}", member.client);
            REQUESTS.iter().map(|(path, body)| answer(flags, &url(path), *body)).collect()
        };
        let tls = over(&["--cacert", &ca, "--http2"], "https");
        let plain = over(&["--http2-prior-knowledge"], "http");
        all.push((tls, plain));
    }
    let [(our_tls, our_plain), (their_tls, their_plain)] = &all[..] else { unreachable!() };
    for (n, (our, their)) in our_tls.iter().zip(their_tls).enumerate() {
        assert!(their.contains("\n2 ") || their.starts_with("2 "), "no HTTP/2: {their}");
        assert_eq!(our, their, "{:?}", REQUESTS[n]);
        // etcd cannot be compared here, because it treats all plaintext HTTP/2 as gRPC.
        assert_eq!(&our_plain[n], our, "{:?}", REQUESTS[n]);
        assert!(
            !their_plain[n].contains(" application/json"),
            "{:?}: {}",
            REQUESTS[n],
            their_plain[n]
        );
    }
}

/// Sends the body only after the response headers have arrived. Returns the response's status and body.
async fn request_with_late_body(client: &SendRequest<Bytes>, path: &str) -> (u16, Bytes) {
    let request = http::Request::post(format!("http://localhost{path}"));
    let request = request.header("content-length", "2").body(()).unwrap();
    let mut client = client.clone().ready().await.unwrap();
    let (answer, mut sender) = client.send_request(request, false).unwrap();
    let (head, mut body) = answer.await.unwrap().into_parts();
    // curl 7.88 fails here if the stream is already closed.
    sender.send_data(Bytes::from_static(b"{}"), true).unwrap();
    let mut all = BytesMut::new();
    while let Some(data) = body.data().await {
        all.extend_from_slice(&data.unwrap());
    }
    (head.status.as_u16(), all.freeze())
}

/// A request that is rejected because of its headers can still send its body, over HTTP/2 and HTTP/1.1.
#[test]
fn rejected_requests_may_finish() {
    let dir = tempfile::tempdir().unwrap();
    let member = SingleNode::plain(programs::server(), dir.path(), "late", &[]);
    let refused = [
        ("/v3/no/such/path", 404),
        ("/nothing", 404),
        ("/version", 405),
        ("/etcdserverpb.KV/Range", 415),
    ];
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = calls::connect(member.client, 1 << 20).await;
        for (path, status) in refused {
            let (answered, body) = request_with_late_body(&client, path).await;
            assert_eq!(answered, status, "{path}: {body:?}");
            assert!(!body.is_empty(), "{path}");
        }
    });
    let mut line = TcpStream::connect(("127.0.0.1", member.client)).unwrap();
    line.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    for (path, status) in [("/nothing", "404"), ("/version", "405"), ("/v3/no/such/path", "404")] {
        let head = format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n");
        line.write_all(head.as_bytes()).unwrap();
        let mut answer = [0; 12];
        line.read_exact(&mut answer).unwrap();
        assert_eq!(answer, *format!("HTTP/1.1 {status}").as_bytes());
        line.write_all(b"{}").unwrap();
        rest_of_response(&mut line);
    }
}

/// Reads a response with a `Content-Length` to its end.
fn rest_of_response(line: &mut TcpStream) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        line.read_exact(&mut byte).unwrap();
        head.extend_from_slice(&byte);
    }
    let head = String::from_utf8(head).unwrap().to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    line.read_exact(&mut vec![0; length.parse().unwrap()]).unwrap();
}

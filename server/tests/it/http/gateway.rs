//! Sends curl-style requests to every gateway path, and compares status, headers and body with etcd 3.7.4.

use super::raw::{HttpRequest, ask, get, post};
use crate::support::servers::launch_both;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;
use testbed::{Cluster, wait_for};

type Table = Vec<(&'static str, HttpRequest)>;

/// One member of each server, with the same flags.
pub fn both(dir: &Path, extra: &[&str]) -> (Cluster, Cluster) {
    let [ours, etcd] = launch_both(dir, 1, extra);
    // A member is healthy before it has set the cluster and storage versions that `/version` reports.
    for cluster in [&ours, &etcd] {
        let has_versions = || {
            let versions = ask(&cluster.members[0].client_url, &get("/version")).body;
            anyhow::ensure!(versions.matches("3.7.0").count() == 2, "{versions}");
            Ok(())
        };
        wait_for("the cluster and storage versions", has_versions).unwrap();
    }
    (ours, etcd)
}

/// Asserts that `seen` returns the same for the client URL of each server.
#[track_caller]
pub fn assert_same(extra: &[&str], seen: impl Fn(&str) -> String) {
    let dir = tempfile::tempdir().unwrap();
    let (ours, etcd) = both(dir.path(), extra);
    assert_eq!(seen(&ours.members[0].client_url), seen(&etcd.members[0].client_url));
}

/// Sends the same requests to both servers, and reports all differences together.
pub fn compare(ours: &str, etcds: &str, table: &Table) {
    let mut differences = Vec::new();
    for (name, request) in table {
        let (our, etcd) = (ask(ours, request).seen(), ask(etcds, request).seen());
        if our != etcd {
            differences.push(format!("{name}: {request:?}\n--- etcd\n{etcd}\n--- ours\n{our}\n"));
        }
    }
    assert!(differences.is_empty(), "{} differ\n{}", differences.len(), differences.join("\n"));
}

fn kv() -> Table {
    let put = |body: &str| post("/v3/kv/put", body);
    let range = |body: &str| post("/v3/kv/range", body);
    let txn = |body: &str| post("/v3/kv/txn", body);
    vec![
        ("put", put(r#"{"key":"Zm9v","value":"YmFy"}"#)),
        ("put prev", put(r#"{"key":"Zm9v","value":"+/8=","prev_kv":true}"#)),
        ("put camel case", put(r#"{"key":"Zm8","value":"-_8","prevKv":true}"#)),
        ("put followed by a second object", put(r#"{"key":"Zm9vMg=="} {"key":""}"#)),
        ("put unknown fields", put(r#"{"key":"Zm9v","x":[1,{"y":"]"}],"z":null}"#)),
        ("put number forms", put(r#"{"key":"Zm9v","lease":"1.0e2"}"#)),
        ("put big bare number", put(r#"{"key":"YQ==","lease":9007199254740993}"#)),
        ("put nothing", put("")),
        ("put empty object", put("{}")),
        ("put blanks", put(" \r\n\t")),
        ("range", range(r#"{"key":"Zm9v"}"#)),
        ("range all", range(r#"{"key":"AA==","range_end":"AA=="}"#)),
        (
            "range options",
            range(
                r#"{"key":"AA==","range_end":"AA==","limit":1,"sort_order":"DESCEND","sort_target":3,"keys_only":true}"#,
            ),
        ),
        ("range count", range(r#"{"key":"Zm9v","countOnly":true}"#)),
        ("range missing", range(r#"{"key":"bWlzc2luZw=="}"#)),
        ("range future", range(r#"{"key":"Zm9v","revision":"999"}"#)),
        ("range enum by unknown name", range(r#"{"key":"Zm9v","sort_order":"X"}"#)),
        ("range enum by unknown number", range(r#"{"key":"Zm9v","sort_order":9}"#)),
        (
            "txn",
            txn(
                r#"{"compare":[{"target":"VERSION","result":"GREATER","key":"Zm9v","version":"0"}],
                   "success":[{"request_put":{"key":"dA==","value":"MQ=="}},{"requestRange":{"key":"Zm9v"}},
                   {"request_txn":{"success":[{"request_delete_range":{"key":"bm9uZQ=="}}]}}]}"#,
            ),
        ),
        ("empty txn", txn("{}")),
        (
            "txn takes the failure branch",
            txn(
                r#"{"compare":[{"target":2,"key":"Zm9v","mod_revision":0}],"failure":[{"request_range":{"key":"Zm9v"}}]}"#,
            ),
        ),
        ("txn two targets", txn(r#"{"compare":[{"version":"0","key":"Zg==","mod_revision":3}]}"#)),
        ("delete", post("/v3/kv/deleterange", r#"{"key":"Zm9vMg==","prev_kv":true}"#)),
        ("delete none", post("/v3/kv/deleterange", r#"{"key":"Zm9vMg=="}"#)),
        ("compact", post("/v3/kv/compaction", r#"{"revision":3}"#)),
        ("compact again", post("/v3/kv/compaction", r#"{"revision":3}"#)),
        ("range compacted", range(r#"{"key":"Zm9v","revision":1}"#)),
    ]
}

fn leases() -> Table {
    vec![
        ("grant", post("/v3/lease/grant", r#"{"TTL":1000,"ID":7}"#)),
        ("grant again", post("/v3/lease/grant", r#"{"TTL":"1000","ID":"7"}"#)),
        ("grant too long", post("/v3/lease/grant", r#"{"TTL":9000000001}"#)),
        ("attach", post("/v3/kv/put", r#"{"key":"bA==","lease":7}"#)),
        ("leases", post("/v3/lease/leases", "")),
        ("leases, other path", post("/v3/kv/lease/leases", "{}")),
        ("keep alive", post("/v3/lease/keepalive", r#"{"ID":7}"#)),
        ("keep two alive", post("/v3/lease/keepalive", "{\"ID\":7}\n{\"ID\":\"8\"}")),
        ("keep-alive with an empty body", post("/v3/lease/keepalive", "")),
        ("keep-alive with malformed JSON", post("/v3/lease/keepalive", "{\"ID\":7}}")),
        ("revoke", post("/v3/kv/lease/revoke", r#"{"ID":"7"}"#)),
        ("revoke again", post("/v3/lease/revoke", r#"{"ID":"7"}"#)),
        ("time to live", post("/v3/lease/timetolive", r#"{"ID":"7","keys":true}"#)),
        ("time to live, other path", post("/v3/kv/lease/timetolive", r#"{"ID":"7"}"#)),
    ]
}

fn cluster_and_maintenance() -> Table {
    vec![
        ("remove unknown", post("/v3/cluster/member/remove", r#"{"ID":"12345"}"#)),
        ("promote unknown", post("/v3/cluster/member/promote", r#"{"ID":12345}"#)),
        (
            "update unknown",
            post("/v3/cluster/member/update", r#"{"ID":1,"peerURLs":["http://127.0.0.1:1"]}"#),
        ),
        (
            "add malformed",
            post("/v3/cluster/member/add", r#"{"peerURLs":["nope"],"isLearner":true}"#),
        ),
        ("add none", post("/v3/cluster/member/add", "{}")),
        ("alarms", post("/v3/maintenance/alarm", "{}")),
        ("status", post("/v3/maintenance/status", "{}")),
        ("hash", post("/v3/maintenance/hash", "{}")),
        ("hash kv", post("/v3/maintenance/hashkv", r#"{"revision":0}"#)),
        ("hash kv future", post("/v3/maintenance/hashkv", r#"{"revision":"1000"}"#)),
        ("defragment", post("/v3/maintenance/defragment", "{}")),
        ("transfer", post("/v3/maintenance/transfer-leadership", r#"{"targetID":"1"}"#)),
        ("downgrade", post("/v3/maintenance/downgrade", r#"{"action":"VALIDATE","version":"x"}"#)),
        ("downgrade cancel", post("/v3/maintenance/downgrade", r#"{"action":2}"#)),
    ]
}

/// Malformed requests and unknown paths.
fn rejections() -> Table {
    let put = |body: &str| post("/v3/kv/put", body);
    let mut table = vec![
        ("cut off", put(r#"{"key":"Zm9v""#)),
        ("no JSON", put("key=Zm9v")),
        ("array", put("[]")),
        ("null", put("null")),
        ("string", put("\"x\"")),
        ("number", put(" 17")),
        ("number for bytes", put(r#"{"key":1}"#)),
        ("object for bytes", put(r#"{"key":{"a":1}}"#)),
        ("bad base64", put(r#"{"key":"***"}"#)),
        ("bad padding", put(r#"{"key":"Zm9vMg="}"#)),
        ("text for number", put("{\"key\":\"Zm9v\",\n\t\"lease\":\"abc\"}")),
        ("fraction", put(r#"{"key":"Zm9v","lease":1.5}"#)),
        ("too large number", put(r#"{"key":"Zm9v","lease":9223372036854775808}"#)),
        ("string for boolean", put(r#"{"key":"Zm9v","prev_kv":"true"}"#)),
        ("twice", put(r#"{"key":"Zm9v","key":"Zm9v"}"#)),
        ("twice in both spellings", put(r#"{"key":"Zm9v","prev_kv":true,"prevKv":true}"#)),
        ("no list", post("/v3/kv/txn", r#"{"compare":{}}"#)),
        ("null in a list", post("/v3/kv/txn", r#"{"compare":[null]}"#)),
        ("unpaired surrogate", put(r#"{"key":"\ud83d"}"#)),
        ("missing comma", put(r#"{"key":"Zm9v" "lease":1}"#)),
        ("missing colon", put(r#"{"key" "Zm9v"}"#)),
        ("control character", put("{\"key\":\"\u{1}\"}")),
        ("bare word", put(r#"{"key":nul}"#)),
        ("umlaut", put("{\u{e4}:1}")),
        ("unknown path", post("/v3/nope", "{}")),
        ("no path", post("/v3/", "{}")),
        ("slash at the end", post("/v3/kv/put/", "{}")),
        ("gone prefix", post("/v3alpha/kv/put", "{}")),
        ("old prefix", post("/v3beta/kv/range", r#"{"key":"Zm9v"}"#)),
        ("range stream", post("/v3/kv/rangestream", "{}")),
        ("get", get("/v3/kv/put")),
        ("delete", get("/v3/kv/range").method("DELETE")),
        ("options", get("/v3/kv/put").method("OPTIONS")),
        ("folder", get("/v3")),
        ("double slash", post("//v3/kv/put", "{}")),
        ("bad time", put("{}").header("Grpc-Timeout", "zz")),
        ("no time", put(r#"{"key":"Zm9v"}"#).header("Grpc-Timeout", "0n")),
        ("some time", put(r#"{"key":"Zm9v"}"#).header("Grpc-Timeout", "30S")),
        ("useless token", put(r#"{"key":"Zm9v"}"#).header("Authorization", "nobody")),
        ("metadata", put(r#"{"key":"Zm9v"}"#).header("Grpc-Metadata-Hasleader", "true")),
    ];
    let large = "A".repeat(2_400_000);
    table.push((
        "larger than --max-request-bytes",
        put(&format!(r#"{{"key":"YQ==","value":"{large}"}}"#)),
    ));
    table
}

/// Covers every path and every kind of invalid request.
#[test]
fn responses_match_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, etcd) = both(dir.path(), &[]);
    let (ours, etcd) = (&ours.members[0].client_url, &etcd.members[0].client_url);
    for table in [kv(), leases(), cluster_and_maintenance(), rejections()] {
        compare(ours, etcd, &table);
    }
    for hosts in ["", "Host: a\r\nHost: b\r\n"] {
        let head = format!("GET /version HTTP/1.1\r\n{hosts}\r\n");
        assert_eq!(send_raw(ours, &head), send_raw(etcd, &head), "{head:?}");
    }
}

/// Sends raw request headers, and returns the status code and the body.
fn send_raw(url: &str, head: &str) -> (String, String) {
    let mut socket = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    socket.write_all(head.as_bytes()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap_or_default().to_owned(), body.to_owned())
}

/// With the gateway disabled, its paths behave like any unknown path.
#[test]
fn the_gateway_can_be_disabled() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, etcd) = both(dir.path(), &["--enable-grpc-gateway=false"]);
    let table = vec![
        ("put", post("/v3/kv/put", "{}")),
        ("folder", get("/v3/")),
        ("version", get("/version")),
    ];
    compare(&ours.members[0].client_url, &etcd.members[0].client_url, &table);
}

/// An unlisted host gets an error that explains the fix, and only listed origins get CORS headers.
#[test]
fn unlisted_hosts_and_origins_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--host-whitelist=good.example,127.0.0.1", "--cors=http://good.example:8080"];
    let (ours, etcd) = both(dir.path(), &flags);
    let with = |name: &'static str, value: &str| get("/version").header(name, value);
    let table = vec![
        ("own host", get("/version")),
        ("good host", with("Host", "good.example:2379")),
        ("foreign host", with("Host", "evil.example:2379")),
        ("foreign host, gateway", post("/v3/kv/range", "{}").header("Host", "evil.example")),
        ("good origin", with("Origin", "http://good.example:8080")),
        ("foreign origin", with("Origin", "http://evil.example:8080")),
        ("preflight", with("Origin", "http://good.example:8080").method("OPTIONS")),
        ("gateway", post("/v3/kv/range", "{}").header("Origin", "http://good.example:8080")),
    ];
    compare(&ours.members[0].client_url, &etcd.members[0].client_url, &table);
}

//! `request stats` and `apply request took too long`, compared with real etcd.

use super::fixture::{Caller, POLLING};
use crate::support::requests::{always, delete, put, range, txn};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::request_op::Request as Op;
use serde_json::Value;
use std::path::Path;
use testbed::wait::until;
use testbed::{Cluster, Version, programs, reference};

const EVERYTHING_IS_SLOW: [&str; 2] =
    ["--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns"];
const MESSAGES: [&str; 2] = ["request stats", "apply request took too long"];
/// The number of requests that `log_of` sends.
const REQUESTS: usize = 8;

/// Sends one request of each kind and returns the log.
async fn log_of(program: &Path) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::launch(program, directory.path(), 1, &EVERYTHING_IS_SLOW);
    let url = cluster.members[0].client_url.clone();
    let caller = Caller::to(&url).await;
    let put = put("k/1", "secret");
    let delete = pb::DeleteRangeRequest { prev_kv: true, ..delete("k/", "k0") };
    let range = pb::RangeRequest { limit: 5, ..range("k/", "k0") };
    let compare = pb::Compare {
        key: "k/1".into(),
        target: CompareTarget::Value.into(),
        target_union: Some(TargetUnion::Value("secret".into())),
        ..Default::default()
    };
    let get = Op::RequestRange(range.clone());
    let read = always(vec![get.clone()]);
    let write = txn(vec![compare], vec![Op::RequestPut(put.clone())], vec![get]);
    caller.kv().put(put).await.unwrap();
    caller.kv().range(range.clone()).await.unwrap();
    caller.kv().range(pb::RangeRequest { revision: 99, ..range }).await.unwrap_err();
    caller.kv().txn(read).await.unwrap();
    caller.kv().txn(write).await.unwrap();
    caller.kv().delete_range(delete).await.unwrap();
    let user = pb::AuthUserAddRequest {
        name: "ann".into(),
        password: "secret".into(),
        ..Default::default()
    };
    caller.auth().user_add(user).await.unwrap();
    let mut curl = tokio::process::Command::new("curl");
    curl.args(["-sf", &format!("{url}/v3/kv/put"), "-d", r#"{"key":"Z3c=","value":"c2VjcmV0"}"#]);
    assert!(curl.output().await.unwrap().status.success());
    // A separate thread writes the log, so a line can appear after the response.
    until("a log line for every request", POLLING, async || {
        let log = cluster.members[0].process.log_text();
        MESSAGES.iter().all(|message| lines(&log, message).len() >= REQUESTS)
    })
    .await;
    drop(caller);
    cluster.members[0].process.kill().unwrap();
    cluster.members[0].process.log_text()
}

/// The log lines with this message about the test's requests, with nondeterministic values masked.
fn lines(log: &str, message: &str) -> Vec<Value> {
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut lines: Vec<Value> = lines.filter(|line| line["msg"] == message).collect();
    lines.retain(|line| !line["request"].as_str().is_some_and(|text| text.contains("cluster_")));
    for (name, value) in lines.iter_mut().flat_map(|line| line.as_object_mut().unwrap()) {
        // Go's protobuf inserts random spaces, and the sizes of responses include random ids.
        let words = value.as_str().unwrap_or_default().split_whitespace();
        let words = words.filter(|word| !word.starts_with("header:") && !word.starts_with("size:"));
        let text = words.collect::<Vec<_>>().join(" ").replace(" >", ">");
        // Unlike etcd, we quote user names.
        let text = text.replace("name:ann", r#"name:"ann""#);
        *value = match name.as_str() {
            "ts" | "caller" | "took" | "start time" | "time spent" => Value::Null,
            // We log the error as the client sees it.
            "error" => text.trim_start_matches("etcdserver: ").into(),
            "remote" => text.split(':').next().into(),
            "response size" => value.as_i64().unwrap().signum().into(),
            "request" | "response" | "request content" => {
                text.replace('{', "<").replace('}', ">").into()
            }
            _ => continue,
        };
    }
    lines
}

#[tokio::test]
async fn slow_requests_are_logged_with_etcds_fields() {
    let ours = log_of(programs::server()).await;
    let theirs = log_of(&reference(Version::V3_7_4, "etcd")).await;
    for message in MESSAGES {
        let (ours, theirs) = (lines(&ours, message), lines(&theirs, message));
        assert_eq!((ours.len(), theirs.len()), (REQUESTS, REQUESTS), "{ours:#?}\n{theirs:#?}");
        for (ours, theirs) in ours.iter().zip(&theirs) {
            assert_eq!(ours, theirs);
        }
    }
    // The last string is the start of a bcrypt hash in base64.
    for secret in ["secret", "c2VjcmV0", "$2", "JDJ"] {
        assert!(!ours.contains(secret), "{ours}");
    }
}

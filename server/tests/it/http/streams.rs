//! Gateway streams over HTTP: they are flushed line by line, and either side can end them.

use super::gateway::{assert_same, both};
use super::raw::{ask, mask, normalized_headers, post, send};
use std::time::Duration;

use testbed::wait::block_until;

/// A watch delivers past and new events as in etcd, flushing each line immediately.
#[test]
fn watch_equals_etcds() {
    assert_same(&[], |url| {
        let put = |body: &str| assert_eq!(ask(url, &post("/v3/kv/put", body)).status, 200);
        put(r#"{"key":"Zm9v","value":"MQ=="}"#);
        let create = r#"{"create_request":{"key":"Zm9v","start_revision":"1","prev_kv":true}}"#;
        let mut watch = send(url, &post("/v3/watch", create));
        let mut lines = vec![watch.status.to_string(), normalized_headers(&watch.headers)];
        lines.extend(watch.lines(2));
        put(r#"{"key":"Zm9v","value":"Mg=="}"#);
        lines.extend(watch.lines(1));
        assert_eq!(ask(url, &post("/v3/kv/deleterange", r#"{"key":"Zm9v"}"#)).status, 200);
        lines.extend(watch.lines(1));
        mask(&lines.join("\n"))
    });
}

/// Covers a compacted revision, an empty range and a negative revision.
#[test]
fn rejected_watches_match_etcd() {
    assert_same(&[], |url| {
        for value in ["MQ==", "Mg=="] {
            let put = format!(r#"{{"key":"Zm9v","value":"{value}"}}"#);
            assert_eq!(ask(url, &post("/v3/kv/put", &put)).status, 200);
        }
        let compact = post("/v3/kv/compaction", r#"{"revision":3}"#);
        assert_eq!(ask(url, &compact).status, 200);
        let mut lines = Vec::new();
        for (n, create) in [
            (2, r#"{"create_request":{"key":"Zm9v","start_revision":1}}"#),
            (1, r#"{"create_request":{"key":"Zm9v","range_end":"YQ=="}}"#),
            (1, r#"{"create_request":{"key":"Zm9v","start_revision":-1}}"#),
            (2, r#"{"create_request":{"key":"Zm9v"}} {"cancel_request":{}} "#),
        ] {
            lines.extend(send(url, &post("/v3/watch", create)).lines(n));
        }
        mask(&lines.join("\n"))
    });
}

/// A snapshot through the gateway is a bbolt file followed by its SHA-256.
#[test]
fn snapshot_is_complete() {
    use base64::Engine as _;
    use sha2::{Digest, Sha256};
    let dir = tempfile::tempdir().unwrap();
    let (ours, _etcd) = both(dir.path(), &[]);
    let url = &ours.members[0].client_url;
    let mut stream = send(url, &post("/v3/maintenance/snapshot", "{}"));
    let (mut text, mut file) = (String::new(), Vec::new());
    while let Some(chunk) = stream.chunk() {
        text.push_str(&chunk);
    }
    for line in text.lines() {
        let message: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(message["result"]["version"], "3.7.0");
        let blob = message["result"]["blob"].as_str().unwrap_or_default();
        file.extend(base64::engine::general_purpose::STANDARD.decode(blob).unwrap());
    }
    assert_eq!(file.len() % 512, 32);
    let (database, hash) = file.split_at(file.len() - 32);
    assert_eq!(Sha256::digest(database)[..], *hash);
}

/// A watcher is removed when its client disconnects.
#[test]
fn killed_clients_leave_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, _etcd) = both(dir.path(), &[]);
    let url = &ours.members[0].client_url;
    let watchers = || {
        let text = ask(url, &super::raw::get("/metrics")).body;
        let line = text.lines().find(|line| line.starts_with("etcd_debugging_mvcc_watcher_total "));
        line.unwrap().rsplit(' ').next().unwrap().to_owned()
    };
    let create = r#"{"create_request":{"key":"Zm9v"}}"#;
    let mut streams: Vec<_> = (0..8).map(|_| send(url, &post("/v3/watch", create))).collect();
    for stream in &mut streams {
        stream.lines(1);
    }
    assert_eq!(watchers(), "8");
    drop(streams);
    block_until("the removal of the watchers", Duration::from_secs(60), || watchers() == "0");
}

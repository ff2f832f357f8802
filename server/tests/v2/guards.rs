//! When the v2 API is unavailable, who may use it, and its size limits.

use super::client::{StreamingResponse, ask, wait_for_expiry};
use super::fixture::ours;
use testbed::wait::{Polling, block_until, require};
use testbed::{Cluster, programs};

/// The API requires `--enable-v2`, as in etcd since 3.4.
#[test]
fn the_v2_api_is_disabled_by_default() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::launch(programs::server(), dir.path(), 1, &[]);
    for line in ["GET /", "PUT /a < value=1", "GET ~/v2/machines", "GET ~/v2/members"] {
        let answer = ask(&cluster.members[0].client_url, line);
        assert_eq!((answer.status, &answer.body[..]), (404, "404 page not found\n"), "{line}");
    }
}

/// Sends a v3 request through the gateway.
fn call(url: &str, path: &str, body: &str) {
    let line = format!("POST ~/v3/auth/{path} <application/json< {body}");
    let answer = ask(url, &line);
    assert_eq!(answer.status, 200, "{path}: {}", answer.body);
}

/// With authentication enabled, only root can access v2 keys. Old clients use basic auth.
#[test]
fn with_authentication_only_root_passes() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &["--bcrypt-cost=4"]);
    let url = &cluster.members[0].client_url;
    ask(url, "PUT /a < value=1");
    let stream = StreamingResponse::begin(url, "GET /a?wait=true&stream=true");
    call(url, "user/add", r#"{"name":"root","password":"secret"}"#);
    call(url, "user/add", r#"{"name":"eve","password":"guess"}"#);
    call(url, "role/add", r#"{"name":"root"}"#);
    call(url, "user/grant", r#"{"user":"root","role":"root"}"#);
    call(url, "enable", "{}");
    let lines =
        ["GET /a", "HEAD /a", "PUT /a < value=2", "POST /q", "DELETE /a", "GET /a?wait=true"];
    let by = |user: Option<&str>, line: &str| {
        let url = user.map_or(url.clone(), |user| url.replace("//", &format!("//{user}@")));
        ask(&url, line)
    };
    for line in lines {
        for user in [None, Some("eve:guess"), Some("root:guess"), Some("nobody:secret")] {
            let answer = by(user, line);
            assert_eq!(answer.status, 401, "{user:?} {line}: {}", answer.body);
            let is_rejected = answer.body.contains("\"errorCode\":110") || line.starts_with("HEAD");
            assert!(is_rejected, "{}", answer.body);
        }
    }
    assert_eq!(
        by(None, "POST ~/v2/members <application/json< {\"peerURLs\":[\"http://a:1\"]}").status,
        401
    );
    let root = Some("root:secret");
    assert_eq!(by(root, "GET /a").status, 200);
    assert!(
        by(root, "PUT /a < value=3").body.contains("\"value\":\"1\""),
        "rejected requests must not change the value"
    );
    // An anonymous stream opened before authentication was enabled does not get the event.
    assert_eq!(stream.rest(), "");
    let put = by(root, "PUT /t?ttl=1 < value=x");
    assert_eq!(put.status, 201);
    wait_for_expiry(&url.replace("//", "//root:secret@"), "/t", &put);
    assert_eq!(by(root, "GET /t").status, 404, "keys must expire with authentication enabled");
}

/// As in etcd, the cluster's first v2 write needs only a quorum.
#[test]
fn the_first_write_needs_only_a_quorum() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::launch(programs::server(), dir.path(), 3, &[]);
    cluster.members[2].process.kill().unwrap();
    // Add the flag later, as in an upgraded cluster.
    let process = &mut cluster.members[0].process;
    process.kill().unwrap();
    process.add_argument("--enable-v2=true");
    process.start_and_wait(std::time::Duration::from_secs(60)).unwrap();
    let url = cluster.members[0].client_url.clone();
    // A write that is relayed to a killed leader times out. A quorum read waits for the next leader.
    block_until("a leader", Polling::secs(60).every_ms(250), || {
        let answer = ask(&url, "GET /?quorum=true");
        require(answer.status == 200, answer.body)
    });
    let created = ask(&url, "PUT /a < value=1");
    assert_eq!(created.status, 201, "{}", created.body);
    assert_eq!(ask(&url, "PUT /a < value=2").status, 200);
}

/// Large values and deep or long paths are accepted or rejected, and the member keeps running.
#[test]
fn oversized_requests_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &[]);
    let url = &cluster.members[0].client_url;
    let file = dir.path().join("form");
    let put = |bytes: usize| {
        std::fs::write(&file, format!("value={}", "x".repeat(bytes))).unwrap();
        ask(url, &format!("PUT /big < @{}", file.display()))
    };
    assert_eq!(put(1_000_000).status, 201);
    for bytes in [3_000_000, 11_000_000] {
        let refused = put(bytes);
        assert_eq!(refused.status, 400, "{bytes}: {}", refused.body);
        assert!(refused.body.contains("too large"), "{}", refused.body);
    }
    let deep = "/a".repeat(20_000);
    assert!(
        ask(url, &format!("PUT {deep} < value=1")).body.contains("more than 256 path segments")
    );
    assert_eq!(ask(url, &format!("GET {deep}")).status, 404);
    let folded = "/b".repeat(256);
    assert_eq!(ask(url, &format!("PUT {folded} < value=1")).status, 201);
    assert_eq!(ask(url, "GET /b?recursive=true").body.matches("\"key\"").count(), 256);
    assert_eq!(ask(url, "GET /%zz").status, 400);
}

/// Migration reports the v2 keys that it would drop. With `--enable-v2`, the member does not start.
#[test]
fn migration_does_not_drop_v2_keys_silently() {
    let dir = tempfile::tempdir().unwrap();
    let mut etcd = super::fixture::etcd(dir.path());
    ask(&etcd.members[0].client_url, "PUT /a < value=1");
    etcd.stop().unwrap();
    let directory = dir.path().join("m1");
    let limit = std::time::Duration::from_secs(60);
    let process = &mut etcd.members[0].process;
    process.set_program(programs::server());
    process.start().unwrap();
    process.wait_ready(limit).unwrap_err();
    let refused = process.log_text();
    assert!(refused.contains("contains v2 API keys"), "{refused}");
    assert!(
        !directory.join("member.takeover").exists() && directory.join("member/snap/db").exists()
    );
    process.kill().unwrap();
    process.add_argument("--enable-v2=false");
    process.start_and_wait(limit).unwrap();
    let taken = process.log_text();
    assert!(taken.contains("are not migrated") && taken.contains("ready to serve"), "{taken}");
}

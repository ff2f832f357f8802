//! Compares the health endpoints with etcd 3.7.4 in every state: healthy, out of space, corrupt and leaderless. Each check is
//! also excluded, run alone and run verbosely.

use super::raw::{ask, get, mask, post};
use std::path::Path;
use testbed::wait::{Polling, block_until, require};
use testbed::{Cluster, Version, programs, reference};

const PAGES: &[&str] = &[
    "/health",
    "/health?serializable=true",
    "/health?serializable=false",
    "/health?exclude=NOSPACE",
    "/health?exclude=NOSPACE&exclude=CORRUPT",
    "/health?exclude=",
    "/livez",
    "/livez?verbose",
    "/livez?verbose=false",
    "/livez?exclude=serializable_read&verbose",
    "/livez?exclude=nonsense",
    "/livez/serializable_read",
    "/livez/serializable_read?verbose",
    "/livez/data_corruption",
    "/readyz",
    "/readyz?verbose",
    "/readyz?verbose&exclude=data_corruption",
    "/readyz?exclude=data_corruption",
    "/readyz?exclude=linearizable_read&verbose",
    "/readyz?exclude=data_corruption&exclude=linearizable_read&exclude=non_learner&verbose",
    "/readyz?exclude=data_corruption,linearizable_read",
    "/readyz/data_corruption",
    "/readyz/linearizable_read?verbose",
    "/readyz/serializable_read",
    "/readyz/non_learner?exclude=non_learner",
    "/readyz/nonsense",
    "/readyz/",
];

fn answer(url: &str, page: &str) -> String {
    let answer = ask(url, &get(page));
    let kind = answer.headers.iter().find(|(name, _)| name == "content-type");
    let sniff = answer.headers.iter().any(|(name, _)| name == "x-content-type-options");
    // etcd lists the checks in any order.
    let mut lines: Vec<String> = mask(&answer.body).lines().map(str::to_owned).collect();
    lines.sort();
    format!("{page}: {} {kind:?} {sniff} {lines:?}", answer.status)
}

/// Requests all endpoints concurrently, because each takes seconds without a leader.
fn answers(url: &str) -> Vec<String> {
    std::thread::scope(|scope| {
        let asked: Vec<_> =
            PAGES.iter().map(|page| scope.spawn(move || answer(url, page))).collect();
        asked.into_iter().map(|answer| answer.join().unwrap()).collect()
    })
}

/// Asserts that both clusters give the same response for every endpoint.
#[track_caller]
fn compare(state: &str, ours: &Cluster, etcd: &Cluster) {
    let [our, their] = [ours, etcd].map(|cluster| answers(&cluster.members[0].client_url));
    for (our, their) in our.iter().zip(&their) {
        assert_eq!(our, their, "{state}");
    }
}

fn alarm(cluster: &Cluster, action: u8, alarm: u8) {
    let url = &cluster.members[0].client_url;
    let body = format!(r#"{{"action":{action},"memberID":"0","alarm":{alarm}}}"#);
    let answer = ask(url, &post("/v3/maintenance/alarm", &body));
    assert_eq!(answer.status, 200, "{}", answer.body);
}

/// Moves the same two three-member clusters through each state in turn.
#[test]
fn health_pages_equal_etcds_in_every_state() {
    let dir = tempfile::tempdir().unwrap();
    let start = |program: &Path, name: &str, extra: &[&str]| {
        Cluster::launch(program, &dir.path().join(name), 3, extra)
    };
    // Otherwise Quorate would disarm the alarm, because the quota is not really exceeded.
    let stays = ["--nospace-disarm-after=0s"];
    let mut ours = start(programs::server(), "ours", &stays);
    let mut etcd = start(&reference(Version::V3_7_4, "etcd"), "etcd", &[]);
    compare("well", &ours, &etcd);
    for (state, kind) in [("out of space", 1), ("corrupt", 2)] {
        for cluster in [&ours, &etcd] {
            alarm(cluster, 1, kind);
        }
        compare(state, &ours, &etcd);
        for cluster in [&ours, &etcd] {
            alarm(cluster, 2, kind);
        }
        compare(&format!("no longer {state}"), &ours, &etcd);
    }
    for cluster in [&mut ours, &mut etcd] {
        for member in &mut cluster.members[1..] {
            member.process.kill().unwrap();
        }
        let url = &cluster.members[0].client_url;
        block_until("the loss of the leader", Polling::secs(60).every_ms(100), || {
            let health = ask(url, &get("/health")).body;
            require(health.contains("RAFT NO LEADER"), health)
        });
    }
    compare("without a leader", &ours, &etcd);
}

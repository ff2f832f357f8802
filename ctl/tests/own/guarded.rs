//! `--dry-run` and `--guarded` against a real three-member cluster.

use super::doctor::{etcd, metric};
use super::{ctl, ctl_ok, json, start, start_with_stable_leader, wait_until_caught_up};
use testbed::wait::{Polling, block_until};
use testbed::{Version, programs};

/// A dry run prints the plan and changes nothing. A guarded run defragments the leader last, and is
/// rejected up front if a member is down.
#[test]
#[ignore = "long"]
fn guarded_defragmentation() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = start(dir.path(), 3);
    let urls = cluster.client_urls().join(",");
    let base = ["--endpoints", &urls, "--command-timeout", "20s"];
    let with = |args: &[&'static str]| -> Vec<&str> { [&base[..], args].concat() };
    let plan = json(&with(&["defrag", "--cluster", "--dry-run"]));
    assert_eq!(plan["blocked"], false, "{plan}");
    assert_eq!(plan["steps"].as_array().unwrap().len(), 3);
    assert!(plan["steps"][2]["what"].as_str().unwrap().contains("(leader)"), "{plan}");
    let shown = ctl_ok(&with(&["defrag", "--cluster", "--dry-run"]));
    assert!(shown.contains("Nothing was changed."), "{shown}");
    let headings: Vec<&str> = shown.lines().skip(2).filter(|line| !line.starts_with(' ')).collect();
    assert_eq!(headings[..4], ["Impact", "Rollback", "Checks", "Steps"]);
    let refused = ctl(&with(&["repair", "m2", "--guarded"]));
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && text.contains("none needs replacing"), "{text}");
    let done = ctl_ok(&with(&["defrag", "--cluster", "--guarded"]));
    assert_eq!(done.lines().filter(|line| line.starts_with("Done: defragment")).count(), 3);
    let idle = ctl_ok(&with(&["defrag", "--cluster", "--guarded", "--min-percent", "30%"]));
    assert_eq!(idle.trim(), "Nothing to do: no voter has 30% and 50 MiB to reclaim");
    let all = json(&with(&["defrag", "--cluster", "--guarded", "--min-percent=0", "--min-mib=0"]));
    assert_eq!(all["done"].as_array().unwrap().len(), 3, "{all}");
    let unguarded = ctl(&with(&["defrag", "--min-mib=1"]));
    assert!(!unguarded.status.success() && unguarded.stdout.is_empty());
    // The offline form has no plan to print, and must not run instead.
    let offline =
        String::from_utf8(ctl(&["defrag", "--data-dir=absent", "--dry-run"]).stderr).unwrap();
    assert!(
        offline.contains("--dry-run") && !offline.contains("Failed to defragment"),
        "{offline}"
    );

    cluster.members[0].process.kill().unwrap();
    // If m1 was the leader, other checks block the plan until the election is over.
    wait_until_caught_up(&cluster.client_urls()[1..]);
    let refused = ctl(&with(&["defrag", "--cluster", "--guarded"]));
    let text = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        text.contains("unhealthy members: m1") && text.contains("Nothing was changed"),
        "{text}"
    );
    let shown = ctl(&with(&["defrag", "--cluster", "--dry-run"]));
    assert_eq!(shown.status.code(), Some(1), "a blocked plan must fail");
    assert!(String::from_utf8_lossy(&shown.stdout).contains("BLOCKED"));
}

/// A learner is planned, added and removed. No member can be added while another is down.
#[test]
#[ignore = "long"]
fn guarded_membership_changes() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = start(dir.path(), 3);
    let urls = cluster.client_urls().join(",");
    let base = ["--endpoints", &urls, "--command-timeout", "20s"];
    let peer = "--peer-urls=http://127.0.0.1:1";
    let add = ["member", "add", "n4", peer, "--learner"];
    let plan = json(&[&base[..], &add, &["--dry-run"]].concat());
    assert_eq!(plan["steps"][0]["action"], "add_member", "{plan}");
    let list = |base: &[&str]| json(&[base, &["member", "list"]].concat());
    assert_eq!(list(&base)["members"].as_array().unwrap().len(), 3);
    let added = add_when_ready(&[&base[..], &add, &["--guarded"]].concat());
    assert!(added.contains("added as learner to cluster"), "{added}");
    assert!(added.contains("ETCD_NAME=\"n4\""), "{added}");
    // One change at a time: the learner has not started yet.
    let second = ["member", "add", "n5", "--peer-urls=http://127.0.0.1:2", "--guarded"];
    let refused = ctl(&[&base[..], &second].concat());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("has not started yet"));
    let id = added.split_whitespace().nth(1).unwrap();
    let removed = ctl_ok(&[&base[..], &["member", "remove", id, "--guarded"]].concat());
    assert!(removed.contains("removed from cluster"), "{removed}");

    cluster.members[2].process.kill().unwrap();
    // If m3 was the leader, other checks block the plan until the election is over.
    wait_until_caught_up(&cluster.client_urls()[..2]);
    let refused = ctl(&[&base[..], &add, &["--guarded"]].concat());
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(text.contains("remove them before adding a member"), "{text}");
    assert_eq!(list(&base)["members"].as_array().unwrap().len(), 3);
}

#[test]
fn members_are_selected_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let endpoints = format!("--endpoints={}", cluster.client_urls()[0]);
    let list = json(&[&endpoints, "member", "list"]);
    let id = format!("{:x}", list["members"][0]["ID"].as_u64().unwrap());
    let peer = format!("--peer-urls={}", list["members"][0]["peerURLs"][0].as_str().unwrap());
    assert!(ctl_ok(&[&endpoints, "move-leader", "m1"]).contains(&id));
    assert!(ctl_ok(&[&endpoints, "member", "update", "m1", &peer]).contains(&id));
    let promotion = ctl(&[&endpoints, "member", "promote", "m1"]);
    assert!(String::from_utf8_lossy(&promotion.stderr).contains("learner"), "{promotion:?}");
    let refused = ctl(&[&endpoints, "member", "remove", "m9"]);
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(text.contains(&format!("no member \"m9\". The members are m1 ({id})")), "{text}");
}

#[test]
fn repair_lists_the_members_for_a_mistyped_name() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let refused = ctl(&["--endpoints", &cluster.client_urls()[0], "repair", "n1", "--dry-run"]);
    let text = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(128));
    assert!(text.contains("there is no member \"n1\". The members are m1 ("), "{text}");
    assert!(!text.contains("member add"), "{text}");
}

/// Without a response from any member, a plan would be guesswork.
#[test]
fn no_plan_for_an_unreachable_cluster() {
    for flag in ["--dry-run", "--guarded"] {
        let add = ["member", "add", "n4", "--peer-urls=http://127.0.0.1:1", flag];
        let base = ["--endpoints", "127.0.0.1:1", "--command-timeout", "2s"];
        let refused = ctl(&[&base[..], &add].concat());
        let text = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(1));
        assert!(refused.stdout.is_empty());
        assert!(text.contains("failed to fetch the member list (127.0.0.1:1: "), "{text}");
    }
}

/// Logins count the pollers, because each logs in when it starts, however many rounds it needs.
#[tokio::test]
async fn an_addition_polls_no_more_than_another_plan() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = etcd(Version::V3_7_4, dir.path(), 1);
    let url = &cluster.client_urls()[0];
    ctl_ok(&["--endpoints", url, "user", "add", "root:secret"]);
    ctl_ok(&["--endpoints", url, "auth", "enable"]);
    let counter = r#"grpc_server_started_total{grpc_method="Authenticate",grpc_service="etcdserverpb.Auth",grpc_type="unary"}"#;
    let base = ["--endpoints", url, "--user=root:secret", "--command-timeout=60s", "--dry-run"];
    let logins = async |command: &[&str]| {
        let before = metric(url, counter).await;
        ctl_ok(&[command, &base].concat());
        metric(url, counter).await - before
    };
    let add = ["member", "add", "n2", "--learner", "--peer-urls=http://127.0.0.1:1"];
    assert_eq!(logins(&add).await, logins(&["defrag", "--cluster"]).await);
}

/// A cluster rejects new members until all have been connected for five seconds (`etcdserver:
/// unhealthy cluster`).
fn add_when_ready(args: &[&str]) -> String {
    block_until("a healthy cluster", Polling::secs(60).every_ms(200), || {
        let output = ctl(args);
        if output.status.success() {
            return Ok(String::from_utf8(output.stdout).unwrap());
        }
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(text.contains("unhealthy cluster"), "{text}");
        Err(text)
    })
}

/// Works even if the leader is not among the endpoints.
#[test]
fn guarded_leadership_transfer() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start_with_stable_leader(programs::server(), dir.path());
    let url = cluster.client_urls()[0].clone();
    let base = ["--endpoints", &url, "--command-timeout", "20s"];
    let status = json(&[&base[..], &["endpoint", "status", "--cluster"]].concat());
    let leader = status[0]["Status"]["leader"].as_u64().unwrap();
    let ids = status.as_array().unwrap().iter();
    let mut ids = ids.map(|item| item["Status"]["header"]["member_id"].as_u64().unwrap());
    let target = format!("{:x}", ids.find(|id| *id != leader).unwrap());
    let moved = ctl_ok(&[&base[..], &["move-leader", &target, "--guarded"]].concat());
    assert_eq!(moved, format!("Leadership transferred from {leader:x} to {target}\n"));
}

//! `--dry-run` and `--guarded` against a real three-member cluster.

use super::doctor::metric;
use crate::lab::{Lab, ctl, ctl_ok, json, wait_until_caught_up, when_connected};
use testbed::{Version, programs};

/// A dry run prints the plan and changes nothing. A guarded run defragments the leader last, and is
/// rejected up front if a member is down.
#[test]
#[ignore = "long"]
fn guarded_defragmentation() {
    let mut lab = Lab::quorate(3);
    let urls = lab.cluster.client_urls().join(",");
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
    ctl(&with(&["repair", "m2", "--guarded"])).assert_fails("none needs replacing");
    let done = ctl_ok(&with(&["defrag", "--cluster", "--guarded"]));
    assert_eq!(done.lines().filter(|line| line.starts_with("Done: defragment")).count(), 3);
    let idle = ctl_ok(&with(&["defrag", "--cluster", "--guarded", "--min-percent", "30%"]));
    assert_eq!(idle.trim(), "Nothing to do: no voter has 30% and 50 MiB to reclaim");
    let all = json(&with(&["defrag", "--cluster", "--guarded", "--min-percent=0", "--min-mib=0"]));
    assert_eq!(all["done"].as_array().unwrap().len(), 3, "{all}");
    let unguarded = ctl(&with(&["defrag", "--min-mib=1"]));
    assert!(unguarded.code != Some(0) && unguarded.stdout.is_empty());
    // The offline form has no plan to print, and must not run instead.
    let offline = ctl(&["defrag", "--data-dir=absent", "--dry-run"]).stderr;
    assert!(
        offline.contains("--dry-run") && !offline.contains("Failed to defragment"),
        "{offline}"
    );

    lab.cluster.members[0].kill();
    // If m1 was the leader, other checks block the plan until the election is over.
    wait_until_caught_up(&lab.cluster.client_urls()[1..]);
    let refused = ctl(&with(&["defrag", "--cluster", "--guarded"]));
    refused.assert_exit(1, "unhealthy members: m1");
    refused.assert_exit(1, "Nothing was changed");
    let shown = ctl(&with(&["defrag", "--cluster", "--dry-run"]));
    assert_eq!(shown.code, Some(1), "a blocked plan must fail");
    assert!(shown.stdout.contains("BLOCKED"));
}

/// A learner is planned, added and removed. No member can be added while another is down.
#[test]
#[ignore = "long"]
fn guarded_membership_changes() {
    let mut lab = Lab::quorate(3);
    let urls = lab.cluster.client_urls().join(",");
    let base = ["--endpoints", &urls, "--command-timeout", "20s"];
    let peer = "--peer-urls=http://127.0.0.1:1";
    let add = ["member", "add", "n4", peer, "--learner"];
    let plan = json(&[&base[..], &add, &["--dry-run"]].concat());
    assert_eq!(plan["steps"][0]["action"], "add_member", "{plan}");
    let list = |base: &[&str]| json(&[base, &["member", "list"]].concat());
    assert_eq!(list(&base)["members"].as_array().unwrap().len(), 3);
    let added = when_connected(&[&base[..], &add, &["--guarded"]].concat());
    assert!(added.contains("added as learner to cluster"), "{added}");
    assert!(added.contains("ETCD_NAME=\"n4\""), "{added}");
    // One change at a time: the learner has not started yet.
    let second = ["member", "add", "n5", "--peer-urls=http://127.0.0.1:2", "--guarded"];
    ctl(&[&base[..], &second].concat()).assert_fails("has not started yet");
    let id = added.split_whitespace().nth(1).unwrap();
    let removed = ctl_ok(&[&base[..], &["member", "remove", id, "--guarded"]].concat());
    assert!(removed.contains("removed from cluster"), "{removed}");

    lab.cluster.members[2].kill();
    // If m3 was the leader, other checks block the plan until the election is over.
    wait_until_caught_up(&lab.cluster.client_urls()[..2]);
    let refused = ctl(&[&base[..], &add, &["--guarded"]].concat());
    refused.assert_fails("remove them before adding a member");
    assert_eq!(list(&base)["members"].as_array().unwrap().len(), 3);
}

#[test]
fn a_peer_name_that_does_not_resolve_is_rejected() {
    let lab = Lab::quorate(1);
    let update =
        ["member", "update", "m1", "--peer-urls=http://mistyped.invalid:2380", "--guarded"];
    lab.ctl(&update).assert_fails("mistyped.invalid does not resolve");
    assert!(!lab.ok(&["member", "list"]).contains("mistyped"));
}

#[test]
fn members_are_selected_by_name() {
    let lab = Lab::quorate(1);
    let list = lab.json(&["member", "list"]);
    let id = format!("{:x}", list["members"][0]["ID"].as_u64().unwrap());
    let peer = format!("--peer-urls={}", list["members"][0]["peerURLs"][0].as_str().unwrap());
    assert!(lab.ok(&["move-leader", "m1"]).contains(&id));
    assert!(lab.ok(&["member", "update", "m1", &peer]).contains(&id));
    lab.ctl(&["member", "promote", "m1"]).assert_fails("learner");
    let refused = lab.ctl(&["member", "remove", "m9"]);
    refused.assert_fails(&format!("no member \"m9\". The members are m1 ({id})"));
}

#[test]
fn repair_lists_the_members_for_a_mistyped_name() {
    let refused = Lab::quorate(1).ctl(&["repair", "n1", "--dry-run"]);
    refused.assert_exit(128, "there is no member \"n1\". The members are m1 (");
    assert!(!refused.stderr.contains("member add"), "{refused:?}");
}

/// Without a response from any member, a plan would be guesswork.
#[test]
fn no_plan_for_an_unreachable_cluster() {
    for flag in ["--dry-run", "--guarded"] {
        let add = ["member", "add", "n4", "--peer-urls=http://127.0.0.1:1", flag];
        let base = ["--endpoints", "127.0.0.1:1", "--command-timeout", "2s"];
        let refused = ctl(&[&base[..], &add].concat());
        refused.assert_exit(1, "failed to fetch the member list (127.0.0.1:1: ");
        assert!(refused.stdout.is_empty());
    }
}

/// Logins count the pollers, because each logs in when it starts, however many rounds it needs.
#[tokio::test]
async fn an_addition_polls_no_more_than_another_plan() {
    let lab = Lab::etcd(Version::V3_7_4, 1);
    let url = &lab.url;
    lab.run_all(&["user add root:secret", "auth enable"]);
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

/// Works even if the leader is not among the endpoints.
#[test]
fn guarded_leadership_transfer() {
    let lab = Lab::with_stable_leader(programs::server());
    let base = ["--endpoints", &lab.url, "--command-timeout", "20s"];
    let status = json(&[&base[..], &["endpoint", "status", "--cluster"]].concat());
    let leader = status[0]["Status"]["leader"].as_u64().unwrap();
    let ids = status.as_array().unwrap().iter();
    let mut ids = ids.map(|item| item["Status"]["header"]["member_id"].as_u64().unwrap());
    let target = format!("{:x}", ids.find(|id| *id != leader).unwrap());
    let moved = ctl_ok(&[&base[..], &["move-leader", &target, "--guarded"]].concat());
    assert_eq!(moved, format!("Leadership transferred from {leader:x} to {target}\n"));
}

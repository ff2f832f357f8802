//! Outages in which a whole report must be right, and not only one finding.

use serde_json::Value;

use testbed::programs;

use crate::incident::{both_tools, on_servers};
use crate::journey::{Person, travel};
use crate::lab::{Lab, PASSWORDS, PATIENCE, Server, eventually};
use crate::operator::{Diagnosis, Tool, text};
use crate::staging::members;

fn wait_for(lab: &Lab, tool: Tool, is_wanted: impl Fn(&Diagnosis) -> bool) -> Diagnosis {
    eventually("the diagnosis", || {
        let diagnosis = lab.diagnose(tool);
        let summary =
            format!("{tool:?}: {}\n{}", diagnosis.json["reachability"], diagnosis.summary());
        if is_wanted(&diagnosis) { Ok(diagnosis) } else { Err(summary) }
    })
}

fn rules(diagnosis: &Diagnosis) -> Vec<&str> {
    diagnosis.findings().iter().map(|finding| text(&finding["rule"])).collect()
}

/// The member serves no clients, and there are no metrics. Only its settings on this host lead to its peer port.
#[test]
fn one_member_back_after_a_power_cut() {
    on_servers("one_member_back_after_a_power_cut", 0, &Server::ALL, |mut lab| {
        members::power_cut(&mut lab);
        let diagnosis = wait_for(&lab, Tool::Doctor, |found| found.json["state"] == "no_quorum");
        assert_eq!(diagnosis.json["exit_code"], 2);
        assert!(diagnosis.summary().contains("quorate recover"), "{}", diagnosis.summary());
    });
}

#[test]
fn check_without_flags_reports_the_outage_after_a_power_cut() {
    let mut lab = Lab::new(Server::Etcd35);
    members::power_cut(&mut lab);
    eventually("the loss of quorum", || {
        let output = lab.command(programs::quorate()).arg("--check").output().unwrap();
        let is_reported = String::from_utf8_lossy(&output.stdout).contains("quorum lost");
        (is_reported && output.status.code() == Some(2)).then_some(()).ok_or(format!("{output:?}"))
    });
}

#[test]
#[ignore = "long"]
fn two_moved_members_leave_no_fault_tolerance() {
    on_servers("two_moved_members", 0, &[Server::Etcd35, Server::Etcd37], |mut lab| {
        lab.cluster(3, &[]);
        // If a moved member led, the other could not reach it, and would never serve its metrics.
        lab.elect(0);
        for name in ["m2", "m3"] {
            members::move_peer_port(&mut lab, name);
            lab.member(name).process.wait_ready(PATIENCE).unwrap();
        }
        both_tools(|tool| {
            wait_for(&lab, tool, |found| {
                found.json["reachability"]["can_lose"]["at_most"] == 0
                    && rules(found).starts_with(&["member-up", "quorum", "member-up"])
            })
        });
    });
}

/// It cannot get the snapshot, so it serves no clients. Replacing it would register the same URL again.
#[test]
#[ignore = "long"]
fn a_moved_member_that_needs_a_snapshot_is_not_replaced() {
    on_servers("moved_and_behind", 0, &[Server::Etcd37], |mut lab| {
        lab.cluster(3, &["--snapshot-count=10", "--snapshot-catchup-entries=10"]);
        lab.elect(0);
        lab.member("m3").kill();
        (0..100).for_each(|_| lab.assert_writable());
        members::move_peer_port(&mut lab, "m3");
        let is_stale = |finding: &Value| text(&finding["title"]).contains("its peer URL");
        let diagnosis = wait_for(&lab, Tool::Doctor, |found| found.findings().iter().any(is_stale));
        assert!(
            !diagnosis.json["findings"].to_string().contains("replace"),
            "{}",
            diagnosis.summary()
        );
        travel(&mut lab, Person::default());
        lab.member("m3").process.wait_ready(PATIENCE).unwrap();
    });
}

/// The members advertise addresses at which nothing listens here.
#[test]
fn a_tunnel_to_a_follower_shows_a_healthy_cluster() {
    on_servers("a_tunnel_to_a_follower", 1, &[Server::Etcd37, Server::Quorate], |mut lab| {
        lab.cluster_advertising_nothing(3, &[]);
        lab.elect(0);
        lab.endpoints = vec![lab.members[1].client_url.clone()];
        both_tools(|tool| {
            wait_for(&lab, tool, |found| {
                let can_lose = &found.json["reachability"]["can_lose"];
                found.json["state"] == "healthy"
                    && found.json["quorum"]["value"]["up"] == 3
                    && (&can_lose["at_least"], &can_lose["at_most"]) == (&0.into(), &1.into())
            })
        });
    });
}

/// A learner keeps naming the leader that it last knew.
#[test]
fn a_learner_does_not_hide_a_lost_quorum() {
    on_servers("a_learner_does_not_hide_a_lost_quorum", 1, &Server::ALL, |mut lab| {
        members::forget_learner(&mut lab);
        let leader = lab.status(0).leader;
        let follower = usize::from(lab.status(0).header.unwrap().member_id == leader);
        lab.members[follower].kill();
        both_tools(|tool| {
            let found = wait_for(&lab, tool, |found| found.json["state"] == "no_quorum");
            let rules = rules(&found);
            assert!(rules.starts_with(&["quorum", "member-up"]), "{}", found.summary());
            assert!(
                !rules.contains(&"serving") && !rules.contains(&"leader-agreement"),
                "{}",
                found.summary()
            );
        });
    });
}

/// Without a leader no password can be checked, and recent servers report nothing without one.
#[test]
#[ignore = "long"]
fn a_lost_quorum_is_seen_with_and_without_the_password() {
    let name = "a_lost_quorum_is_seen_with_and_without_the_password";
    on_servers(name, 1, &Server::ALL, |mut lab| {
        lab.cluster(3, &["--bcrypt-cost=4"]);
        lab.run_all(&PASSWORDS);
        lab.endpoints = vec![lab.members[0].client_url.clone()];
        // Every member has then applied `auth enable`.
        lab.tool_flags.push("--user=root:secret".into());
        wait_for(&lab, Tool::Doctor, |found| found.json["quorum"]["value"]["up"] == 3);
        lab.members[1..].iter_mut().for_each(testbed::Member::kill);
        let found = wait_for(&lab, Tool::Doctor, |found| found.json["state"] == "no_quorum");
        let command = "sudo quorate recover --user=root --password-file=FILE";
        assert!(found.json["findings"].to_string().contains(command), "{}", found.summary());
        lab.tool_flags.clear();
        let found = wait_for(&lab, Tool::Doctor, |found| found.json["state"] == "no_quorum");
        assert_eq!(found.json["exit_code"], 2, "{}", found.summary());
    });
}

/// The printed commands must not use the endpoint that is down.
#[test]
#[ignore = "long"]
fn a_paused_members_endpoint_leads_to_the_others() {
    on_servers("a_paused_members_endpoint_leads_to_the_others", 1, &Server::ALL, |mut lab| {
        members::hang(&mut lab);
        lab.endpoints = vec![lab.members[2].client_url.clone()];
        both_tools(|tool| {
            wait_for(&lab, tool, |found| {
                let first = &found.json["findings"][0];
                let replace = first["remedies"][1]["commands"][0].as_str().unwrap_or_default();
                rules(found).starts_with(&["member-up", "quorum"])
                    && replace.contains(&lab.members[0].client_url)
            })
        });
    });
}

//! Changing members while the data differs or cannot be compared, on real servers.

use super::audit::says;
use super::doctor::{MARK, doctor_until, entry, filled, has_finding, scans};
use crate::lab::{Lab, ctl, ctl_ok, json, quorate, when_connected};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use testbed::{Member, Printed, Version, free_url, programs, reference};

/// Restarts `m3` with another value for the marked key.
pub(super) fn damage_m3(lab: &mut Lab) {
    lab.cluster.members[2].stop();
    let file = lab.path("m3/member/snap/db");
    let mut data = std::fs::read(&file).unwrap();
    for at in 0..data.len() {
        if data[at] == MARK[0] && data[at..].starts_with(MARK) {
            data[at] += 1;
        }
    }
    std::fs::write(file, data).unwrap();
    lab.cluster.members[2].start();
    lab.cluster.wait_ready().unwrap();
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// Runs a remedy's commands as printed, and returns their output.
fn follow(remedy: &Value, dir: &Path) -> String {
    let programs = [reference(Version::V3_7_4, "etcdctl"), programs::quorate().to_owned()];
    let path =
        std::env::join_paths(programs.iter().map(|program| program.parent().unwrap())).unwrap();
    let commands: Vec<_> = remedy["commands"].as_array().unwrap().iter().map(text).collect();
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().env("PATH", path).current_dir(dir).args(["-c", &commands.join(" && ")]);
    Printed::of(&mut shell).ok()
}

/// The leader `m3` has wrong data, and `m2` is lost. A replacement for `m2` would outvote `m1`, the only good member.
#[test]
#[ignore = "long"]
fn the_only_good_member_is_not_outvoted() {
    let (mut lab, all, ids) = wrong_member();
    let [m1, m2, m3] = ids.each_ref().map(String::as_str);
    let removal = ctl(&[&all, "member", "remove", m2, "--guarded"]);
    removal.assert_fails("m3 holds different data, and this member does not");
    ctl_ok(&[&all, "move-leader", m3]);
    lab.cluster.members[1].kill();

    let report = doctor_until(&[&all], |report| {
        has_finding(report, "consistency", "no majority")
            && has_finding(report, "member-up", "m2 is dead")
    });
    assert!(!report["findings"].to_string().contains("member add"), "{:#}", report["findings"]);
    assert!(
        text(&entry(&report, "findings", "member-up").unwrap()["advice"]).contains("Do not add")
    );
    let finding = entry(&report, "findings", "consistency").unwrap();
    assert!(follow(&finding["remedies"][0], lab.dir()).contains("/marked"));

    let m1_only = lab.endpoint();
    when_connected(&[&m1_only, "member", "remove", m2]);
    let peer = free_url();
    let add = [&m1_only, "member", "add", "m4", "--learner", "--peer-urls", &peer, "--guarded"];
    ctl(&add).assert_fails("the voters hold different data");

    // Follow the finding's remedy.
    let m3_only = format!("--endpoints={}", lab.cluster.client_urls()[2]);
    ctl_ok(&[&m3_only, "move-leader", m1]);
    when_connected(&[&m1_only, "member", "remove", m3]);
    ctl(&[&m1_only, "repair", "m3", "--guarded"]).assert_fails("`quorate ctl repair --help`");
    let help = ctl_ok(&["repair", "--help"]).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(help.contains("member add NAME --learner"), "{help}");
    let added = when_connected(&add);
    let id = added.split_whitespace().nth(1).unwrap();
    let report =
        doctor_until(&[&m1_only], |report| has_finding(report, "member-started", "never started"));
    assert!(report["findings"].to_string().contains(&format!("repair {id} --name NAME --guarded")));

    let Member { process: _m4, client_url: url, .. } = start_m4(lab.dir(), &peer, &added);
    let report = doctor_until(&[&m1_only], |report| {
        entry(report, "findings", "learner")
            .is_some_and(|finding| text(&finding["advice"]).contains("not hashed"))
    });
    assert!(says("not_checked", "the data of m4 was not hashed")(&report));
    ctl_ok(&[&m1_only, "member", "promote", id, "--guarded"]);
    doctor_until(&[&m1_only], says("passed", "2 voters had the same data"));
    let value = ctl_ok(&["--endpoints", &url, "get", "/marked", "--print-value-only"]);
    assert_eq!(value.trim().as_bytes(), MARK);
}

/// Starts the member with the settings that `member add` has printed.
fn start_m4(dir: &Path, peer: &str, added: &str) -> Member {
    let initial = added.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="));
    let member = Member::at(&reference(Version::V3_6_18, "etcd"), dir, "m4", &free_url(), peer);
    let mut member = member.joining(initial.unwrap().trim_matches('"'));
    member.start();
    member
}

/// No safe comparison exists for a large etcd database that was never compacted.
#[tokio::test]
#[ignore = "long"]
async fn an_addition_says_that_the_voters_were_not_compared() {
    let (mut lab, _) = filled(&reference(Version::V3_7_4, "etcd"), 66 << 20).await;
    let endpoint = lab.endpoint();
    let add = [&endpoint, "member", "add", "m4", "--learner", "--peer-urls=http://127.0.0.1:1"];
    let plan = json(&[&add[..], &["--dry-run"]].concat());
    let is_warned = |finding: &Value| finding.to_string().contains("was not fully compared");
    assert!(is_warned(&plan["checks"]) && plan["blocked"] == false, "{plan:#}");
    assert_eq!(scans(&lab).await, 0);
    lab.cluster.members[2].kill();
    doctor_until(&[&endpoint, "--skip-hashes"], |report| {
        entry(report, "findings", "member-up").is_some_and(is_warned)
    });
}

/// Three etcd members, of which `m3` has wrong data. Returns them, their `--endpoints` and their IDs.
fn wrong_member() -> (Lab, String, [String; 3]) {
    let mut lab = Lab::with_stable_leader(&reference(Version::V3_6_18, "etcd"));
    let all = lab.all_endpoints();
    ctl_ok(&[&all, "put", "/marked", str::from_utf8(MARK).unwrap()]);
    ctl_ok(&["--endpoints", &lab.cluster.client_urls()[2], "get", "/marked"]);
    damage_m3(&mut lab);
    let report = doctor_until(&[&all], says("findings", "m3 holds different data"));
    let ids = [0, 1, 2].map(|at| text(&report["members"][at]["id"]).to_owned());
    (lab, all, ids)
}

/// The first remedy of the finding for `rule`, once its commands contain `words`.
fn first_remedy(endpoints: &str, rule: &str, words: &str) -> Value {
    let remedy = |report: &Value| Some(entry(report, "findings", rule)?["remedies"][0].clone());
    let fits = |report: &Value| {
        remedy(report).is_some_and(|remedy| remedy["commands"].to_string().contains(words))
    };
    remedy(&doctor_until(&[endpoints], fits)).unwrap()
}

/// The learner may have copied the wrong leader, and nothing shows that once the leader is gone.
#[test]
#[ignore = "long"]
fn a_learner_is_removed_before_the_wrong_leader() {
    let (mut lab, all, [.., m3]) = wrong_member();
    ctl_ok(&[&all, "move-leader", &m3]);
    let peer = free_url();
    let added = when_connected(&[&all, "member", "add", "m4", "--learner", "--peer-urls", &peer]);
    let _m4 = start_m4(lab.dir(), &peer, &added);
    let report = doctor_until(&[&all], says("findings", "fix this first: m4 is a learner"));
    let repair = format!("repair {} --guarded", text(&report["members"][2]["id"]));
    assert!(!report["findings"].to_string().contains(&repair), "{:#}", report["findings"]);
    let removal = format!("member remove {}", added.split_whitespace().nth(1).unwrap());
    first_remedy(&all, "consistency", &removal);

    lab.cluster.members[1].kill();
    doctor_until(&[&all], |report| has_finding(report, "consistency", "no majority"));
    follow(&first_remedy(&all, "consistency", &removal), lab.dir());
    doctor_until(&[&all], |report| report["members"].as_array().unwrap().len() == 3);
}

/// Raises the alarm as a server's periodic check does.
fn raise_corrupt(url: &str, member: &str) {
    let id = u64::from_str_radix(member, 16).unwrap();
    let request = format!(r#"{{"action":"ACTIVATE","memberID":"{id}","alarm":"CORRUPT"}}"#);
    let mut curl = Command::new("curl");
    curl.env_clear().args(["-sSf", "-d", &request, &format!("{url}/v3/maintenance/alarm")]);
    Printed::of(&mut curl).ok();
}

/// A wrong leader raises CORRUPT on a good member. The alarm outlasts the leader's removal.
#[test]
#[ignore = "long"]
fn an_alarm_on_a_good_member_is_disarmed_once_no_voter_differs() {
    let (lab, all, [m1, m2, m3]) = wrong_member();
    ctl_ok(&[&all, "move-leader", &m3]);
    let m1_only = lab.endpoint();
    raise_corrupt(&lab.url, &m1);
    ctl(&[&all, "alarm", "disarm", "--guarded"]).assert_fails("Repair m3");
    ctl_ok(&[&all, "move-leader", &m1]);
    for (leaving, evidence) in [(m3, "although 2 voters had the same data"), (m2, "only one voter")]
    {
        raise_corrupt(&lab.url, &m1);
        when_connected(&[&m1_only, "member", "remove", &leaving]);
        doctor_until(&[&m1_only], |report| {
            entry(report, "findings", "alarm")
                .is_some_and(|finding| text(&finding["evidence"]).contains(evidence))
        });
        ctl_ok(&[&m1_only, "alarm", "disarm", "--dry-run"]);
        ctl(&[&m1_only, "put", "key", "value"]).assert_fails("corrupt");
        follow(&first_remedy(&m1_only, "alarm", "alarm disarm --guarded"), lab.dir());
        ctl_ok(&[&m1_only, "put", "key", "value"]);
    }
}

/// Quorate names no member if no majority agrees.
#[test]
#[ignore = "long"]
fn an_alarm_that_names_no_member_is_disarmed() {
    let lab = Lab::quorate(3);
    let endpoint = lab.endpoint();
    raise_corrupt(&lab.url, "0");
    follow(&first_remedy(&endpoint, "alarm", "alarm disarm --guarded"), lab.dir());
    ctl_ok(&[&endpoint, "put", "key", "value"]);
}

#[test]
fn a_fix_for_two_alarms_is_printed_once() {
    let lab = Lab::quorate(1);
    raise_corrupt(&lab.url, "a");
    raise_corrupt(&lab.url, "b");
    let report = quorate(&["doctor", &lab.endpoint()]).stdout;
    assert!(report.contains("alarm CORRUPT on removed member b"), "{report}");
    assert_eq!(report.matches("alarm disarm --guarded").count(), 1, "{report}");
    assert!(report.contains("As above: disarm the alarm"), "{report}");
}

/// Two members lose their volumes and found the cluster again. The third serves no clients, but has the only copy.
#[test]
fn the_survivor_of_a_second_founding_is_not_removed() {
    let mut lab = Lab::with_stable_leader(programs::server());
    let at = |n: usize| format!("--endpoints={}", lab.cluster.client_urls()[n]);
    let (first, survivor) = (at(0), at(2));
    let put = json(&[&survivor, "put", "old", "x"]);
    let id = format!("{:x}", put["header"]["member_id"].as_u64().unwrap());
    for member in lab.cluster.members.iter_mut().rev() {
        member.stop();
    }
    for member in &lab.cluster.members[..2] {
        std::fs::remove_dir_all(&member.data_dir).unwrap();
    }
    lab.cluster.start_again(&[0, 1]);
    lab.cluster.members[2].start();

    let report =
        doctor_until(&[&first], |report| has_finding(report, "consistency", "two clusters"));
    assert!(!report.to_string().contains("member remove"), "{report}");
    ctl(&[&first, "member", "remove", &id, "--guarded"]).assert_fails("only copy");
}

//! Checks that the exports and the `--check` status have the wording of the screens.

use std::time::Duration;

use quorate_observe::{ClusterSnapshot, Fault, MemberState, Refusal, Role, Value, samples};
use quorate_tui::{export, once};

use super::session::Session;

/// The name and content of the file that `e` writes after these keys.
fn exported(cluster: ClusterSnapshot, keys: &str) -> (String, String) {
    Session::of(cluster, 120, 40).press(keys).press("e").written.pop().expect("a file")
}

fn assert_has_rows(csv: &str, rows: &[&str]) {
    for row in rows {
        assert!(csv.lines().any(|line| line == *row), "{row:?} is missing:\n{csv}");
    }
}

#[test]
fn file_names_and_headers() {
    let members = "MEMBER,STATE,ID,VERSION,TERM,INDEX,LAG,DATABASE,IN USE,SIZE,QUOTA,ALARMS,FSYNC,RTT,READ,ENDPOINT";
    let charts = "MEMBER,DATABASE,WRITES,FSYNC P99,COMMIT P99,READ,RTT,LAG,MEMORY,FILES";
    let screens = [
        ("", "members", members),
        ("\n", "member", "VALUE,FIELD"),
        ("2", "findings", "TITLE,SEVERITY,RULE,EVIDENCE,ADVICE"),
        ("3", "charts", charts),
        ("4\t\n", "keys", "PREFIX,KEYS,SIZE,SHARE,WRITES"),
        ("5", "watch", "REVISION,TYPE,KEY,SIZE,VERSION"),
        ("6", "leases", "LEASE,TTL,GRANTED,KEYS,FIRST KEY"),
        ("7", "permissions", "USER,ROLE,KEYS,ACCESS"),
        ("7\t", "users", "USER,ROLES"),
        ("7\t\t", "roles", "ROLE,KEYS,ACCESS"),
        ("8", "alarms", "ALARM,MEMBER,ID"),
        ("9", "events", "TIME,SOURCE,EVENT"),
    ];
    for (keys, name, header) in screens {
        let (file, csv) = exported(samples::nospace(), keys);
        assert_eq!(file, format!("quorate-{name}-20260314T031207Z.csv"));
        assert_eq!(csv.lines().next(), Some(header));
    }
}

#[test]
fn member_states() {
    let since = Duration::from_secs(3);
    let states = [
        (MemberState::Healthy, "follower"),
        (MemberState::NotPolled, "not polled"),
        (MemberState::NeverStarted, "never started"),
        (MemberState::Impaired { fault: Fault::NoLeader }, "no leader"),
        (MemberState::AccessDenied { refusal: Refusal::PeerPort, reason: "x".into() }, "no access"),
        (MemberState::Silent { since }, "no response"),
        (MemberState::Dead { since }, "dead 3s"),
        (MemberState::Hung { since }, "hung 3s"),
        (MemberState::Lost { since }, "lost 3s"),
        (MemberState::Unreachable { since, has_peer_contact: true }, "unreachable"),
        (MemberState::NotReady { since }, "not ready 3s"),
    ];
    for (state, word) in states {
        let mut cluster = samples::healthy();
        cluster.members[2].state = state;
        cluster.members[1].role = Value::<Role>::unknown("not reported");
        let session = Session::new(cluster, 80, 24).press("e");
        let csv = &session.written[0].1;
        assert!(csv.contains(&format!("\nn3,{word},")) && csv.contains("\nn2,up,"), "{csv}");
        assert_eq!(*csv, export::csv(&once::members(&session.app.world)), "--output csv");
    }
}

#[test]
fn json_states() {
    let json = |cluster| {
        let text = once::json(&Session::new(cluster, 80, 24).app.world).expect("JSON");
        serde_json::from_str::<serde_json::Value>(&text).expect("one object")
    };
    let one_down = json(samples::one_down());
    let (healthy, dead) = (&one_down["members"][0], &one_down["members"][2]);
    assert_eq!(healthy["state"]["is"], "healthy");
    assert_eq!(healthy["addresses"][0]["contact"]["contact"], "responding");
    assert_eq!(dead["peer_reports"][0]["contact"]["is"], "lost_contact");
    let nobody = json(samples::nobody());
    assert_eq!(nobody["state"], "no_contact");
    assert_eq!(nobody["unmatched_endpoints"][0]["state"]["state"], "no_response");
}

#[test]
fn cells() {
    let mut slow = samples::healthy();
    slow.members[0].fsync_p99 = Value::Known(Duration::from_millis(620));
    let row = "n1,leader,8211f1d0f64f3269,3.7.4,4,\"1,310,022\",0,20%,298 MiB,412 MiB,2.0 GiB,none,620 ms,<1 ms,1 ms,\
               http://127.0.0.1:23790";
    assert_has_rows(&exported(slow, "").1, &[row]);
    assert_has_rows(&exported(samples::healthy(), "7").1, &["old-ci,–,–,none (no role)"]);
    assert!(exported(samples::one_down(), "9").1.contains(",observed,"));
    let space = exported(samples::healthy(), "4\t\n").1;
    assert!(space.contains("\n/registry/pods/,"), "prefixes are whole: {space}");
    let details = [
        "healthy,state",
        "http://127.0.0.1:23790 (advertised): responding,address",
        "yes,voter",
        "expires in 200d,certificate",
        "this member,leader",
        "1.9 ms,WAL fsync p99",
        "1.3 ms,linearizable read",
    ];
    assert_has_rows(&exported(samples::healthy(), "\n").1, &details);
    let details = ["n1: lost contact 12s ago,peer", "unknown: member not responding,lag"];
    assert_has_rows(&exported(samples::one_down(), "G\n").1, &details);
}

#[test]
fn check_names_causes_and_not_rules() {
    let line = |cluster| once::check(&Session::new(cluster, 80, 24).app.world).0;
    assert!(!line(samples::one_down()).contains("not checked"));
    let unreachable = line(samples::unreachable());
    assert!(unreachable.ends_with("; not checked: quorum / no status from n3"), "{unreachable}");
    let mut long_name = samples::unreachable();
    long_name.members[2].name = "n".repeat(120);
    assert!(line(long_name).ends_with("; not checked: quorum and more"));
}

#[test]
fn check_status() {
    let mut near_file_limit = samples::healthy();
    near_file_limit.members[2].open_files = Value::Known(60_000);
    let since = Duration::from_secs(30);
    let mut cut_off = samples::no_quorum();
    for member in &mut cut_off.members[..2] {
        member.state = MemberState::Unreachable { since, has_peer_contact: false };
    }
    let mut denied = samples::no_quorum();
    for member in &mut denied.members {
        member.state =
            MemberState::AccessDenied { refusal: Refusal::LoginNeeded, reason: "x".into() };
    }
    let clusters = [
        (ClusterSnapshot::empty(), "connecting"),
        (samples::healthy(), "healthy; 3 of 3 alive, can lose 1"),
        (samples::one_down(), "degraded; 2 of 3 alive, can lose 0"),
        (near_file_limit, "warning; 3 of 3 alive, can lose 1"),
        (samples::nospace(), "critical; 3 of 3 alive, can lose 1"),
        (samples::no_quorum(), "no quorum; 1 of 3 alive, 2 needed"),
        (cut_off, "no leader visible"),
        (denied, "no access"),
        (samples::nobody(), "no contact"),
    ];
    for (cluster, status) in clusters {
        let (line, _) = once::check(&Session::new(cluster, 80, 24).app.world);
        assert!(line.starts_with(&format!("prod-eu: {status}")), "{line}");
    }
}
